name: CI

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

jobs:
  ci:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v6
      - uses: actions/setup-go@v6
        with:
          go-version: 1.26.x # the action turns toolchain downloads off, and some modules need more than go.mod's
          check-latest: true
          cache-dependency-path: "**/go.sum"
      - name: Install servers and tools
        run: sudo --preserve-env env "PATH=$PATH" .ci/install
      - run: .ci/run
      - name: Keep the reports of a failed run
        if: failure()
        uses: actions/upload-artifact@v7
        with:
          name: ci-reports
          path: ci-reports/*/*.*
