# Builds the release files once, and checks each part that is due on its own machine. Only the push of a tag vVERSION
# publishes the files, so any other run is a rehearsal. See docs/develop/releasing.md.
name: Release

on:
  push:
    tags: ["v*"]
  schedule:
    - cron: "17 9 * * 0"
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: release-${{ github.ref }}

env:
  CARGO_INCREMENTAL: "0"

jobs:
  advisories:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: mamba-org/setup-micromamba@v2
      - run: make advisories

  build:
    runs-on: ubuntu-24.04
    timeout-minutes: 240
    outputs:
      parts: ${{ steps.list.outputs.parts }}
    steps:
      - uses: actions/checkout@v5
        with:
          # The committed passes count only if the history reaches the candidate.
          fetch-depth: 0
          persist-credentials: false
      - uses: ./.github/actions/prepare
      - run: sudo --preserve-env env "PATH=$PATH" make release-build ARCHS="amd64 arm64" "REPOSITORY=$GITHUB_REPOSITORY"
      - id: list
        run: make --silent release-matrix >>"$GITHUB_OUTPUT"
      - run: df -h .
        if: ${{ !cancelled() }}
      - uses: actions/upload-artifact@v4
        with:
          name: release-files
          overwrite: true
          path: |
            target/dist
            target/release-check

  check:
    needs: build
    runs-on: ubuntu-24.04
    timeout-minutes: 210
    strategy:
      fail-fast: false
      matrix:
        part: ${{ fromJSON(needs.build.outputs.parts) }}
    steps:
      - uses: actions/checkout@v5
        with:
          # The upgrade tests build the last release.
          fetch-depth: 0
          persist-credentials: false
      - uses: ./.github/actions/prepare
      - uses: actions/download-artifact@v5
        with:
          name: release-files
          path: target
      - run: sudo --preserve-env env "PATH=$PATH" make release-part "PART=$RELEASE_PART" PULL=1
        env:
          RELEASE_PART: ${{ matrix.part }}
      - run: df -h .
        if: ${{ !cancelled() }}
      # A repeated job replaces only its own result. As in release-files, the paths are stored relative to target.
      - uses: actions/upload-artifact@v4
        if: ${{ !cancelled() }}
        with:
          name: release-result-${{ matrix.part }}
          overwrite: true
          path: |
            target/release-check/lto/${{ matrix.part }}
            target/conformance/*.log

  # Reads the artifacts as `publish` does, so that a rehearsal covers that too.
  status:
    needs: [build, check]
    if: ${{ !cancelled() && needs.build.result == 'success' }}
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/download-artifact@v5
        with:
          pattern: release-*
          merge-multiple: true
          path: target
      - run: make release-collect release-status

  # Only this job has credentials, and it runs no test.
  publish:
    needs: [advisories, status]
    if: github.event_name == 'push' && github.ref_type == 'tag'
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
          pattern: release-*
          merge-multiple: true
          path: target
      - run: make release-collect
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
          overwrite: true
          path: |
            target/*-apple-darwin/release/kvorumctl
            target/*-apple-darwin/release/kubectl-kvorum
