# Builds the archives for a version tag, and attaches them to a draft release.
name: Release

on:
  push:
    tags: ["v[0-9]*"]

permissions:
  contents: read

jobs:
  build:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      # go.mod names the oldest Go that works. The archives need the latest security fixes.
      - uses: actions/setup-go@v6
        with:
          go-version: 1.26.x
          check-latest: true
          cache: false
      - name: Check for known vulnerabilities
        run: |
          go install golang.org/x/vuln/cmd/govulncheck@v1.10.0
          for module in . integrations/gocloud integrations/watermill; do
            govulncheck -C "$module" ./...
          done
      - run: make dist
        env:
          VERSION: ${{ github.ref_name }}
      - name: Run the Linux build
        run: |
          tar -C "$RUNNER_TEMP" --strip-components=1 -xzf dist/onceline_*_linux_amd64.tar.gz
          "$RUNNER_TEMP/onceline" version
      - uses: actions/upload-artifact@v7
        with:
          name: archives
          path: dist/
          if-no-files-found: error

  # Only this job may write to the repository, and it runs none of the project's code.
  draft:
    needs: build
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v8
        with:
          name: archives
          path: dist
      - run: gh release create "$GITHUB_REF_NAME" dist/* --draft --verify-tag --title "$GITHUB_REF_NAME" --notes "See CHANGELOG.md for the changes and upgrade steps."
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
