# A tag vVERSION builds the release files once, checks them, and publishes those files. See docs/releasing.md.
name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

concurrency:
  group: release-${{ github.ref }}

jobs:
  check:
    runs-on: ubuntu-24.04
    timeout-minutes: 360
    steps:
      - uses: actions/checkout@v5
        with:
          # The upgrade tests build the last release.
          fetch-depth: 0
          persist-credentials: false
      - uses: mamba-org/setup-micromamba@v2
      - run: sudo --preserve-env env "PATH=$PATH" make advisories
      - run: sudo --preserve-env env "PATH=$PATH" make release-check ARCHS="amd64 arm64" "REPOSITORY=$GITHUB_REPOSITORY"
        env:
          CARGO_INCREMENTAL: "0"
      - uses: actions/upload-artifact@v4
        if: ${{ !cancelled() }}
        with:
          name: release
          path: |
            target/dist
            target/release-check

  # Only this job has credentials, and it runs no test.
  publish:
    needs: check
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    permissions:
      contents: write
      packages: write
      id-token: write
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0
          persist-credentials: false
      - uses: mamba-org/setup-micromamba@v2
      - uses: actions/download-artifact@v5
        with:
          name: release
          path: target
      # skopeo, Helm and cosign all read Docker's credentials.
      - uses: docker/login-action@v3
        with:
          registry: ghcr.io
          username: ${{ github.actor }}
          password: ${{ github.token }}
      - run: make publish "TAG=$GITHUB_REF_NAME" "REPOSITORY=$GITHUB_REPOSITORY"
        env:
          GH_TOKEN: ${{ github.token }}

  # No test has run on macOS, so these programs are an artifact of the run and not release files.
  macos:
    name: macOS clients (untested)
    runs-on: macos-15
    timeout-minutes: 60
    continue-on-error: true
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: make clients
      - uses: actions/upload-artifact@v4
        with:
          name: macos-clients-untested
          path: |
            target/*-apple-darwin/release/kvorumctl
            target/*-apple-darwin/release/kubectl-kvorum
