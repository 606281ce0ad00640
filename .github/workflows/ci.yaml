# Runs .ci/run for each push and pull request.
name: CI

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

concurrency:
  group: ci-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 150
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: ./.github/actions/prepare
      # install.sh rebuilds only the tools that have changed, and Cargo only the dependencies.
      - uses: actions/cache@v4
        with:
          path: ~/.cache/kvorum-tools
          key: tools-${{ runner.arch }}-${{ hashFiles('tests/tools/**') }}
          restore-keys: tools-${{ runner.arch }}-
      - uses: actions/cache@v4
        with:
          path: |
            ~/.cache/kvorum-ci
            ~/.cargo/registry
          key: cargo-${{ runner.arch }}-${{ hashFiles('Cargo.lock', 'Cargo.toml', 'rust-toolchain.toml', '.cargo/config.toml') }}
          restore-keys: cargo-${{ runner.arch }}-
      - run: sudo --preserve-env env "PATH=$PATH" "HOME=$HOME" .ci/run
      # The caches are saved without root.
      - run: sudo chown -R "$USER" ~/.cache ~/.cargo
