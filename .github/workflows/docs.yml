# Builds the documentation site, and publishes that of the main branch. In the repository's
# settings, the source of Pages must be "GitHub Actions".
name: Docs

on:
  push:
    branches: [main]
  pull_request:
    paths: ["**.md", "docs/**", ".ci/site/**", ".github/workflows/docs.yml"]

permissions:
  contents: read

concurrency: docs-${{ github.ref }}

jobs:
  build:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    permissions:
      contents: read
      pages: read
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version: 1.26.x # the action turns toolchain downloads off, and some modules need more than go.mod's
          check-latest: true
      - id: pages
        if: github.event_name == 'push'
        uses: actions/configure-pages@v6
      - run: make docs
        env:
          SITE_URL: ${{ steps.pages.outputs.base_url }}
          SOURCE_URL: ${{ github.server_url }}/${{ github.repository }}/blob/${{ github.sha }}
      - uses: actions/upload-pages-artifact@v5
        with:
          path: site

  # Only this job may publish, and it runs none of the project's code.
  publish:
    if: github.event_name == 'push'
    needs: build
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    permissions:
      pages: write
      id-token: write
    environment:
      name: github-pages
      url: ${{ steps.deploy.outputs.page_url }}
    steps:
      - id: deploy
        uses: actions/deploy-pages@v5
