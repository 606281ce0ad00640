# The steps of .ci/run, for each push and pull request.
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

env:
  CARGO_INCREMENTAL: "0"

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 150
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: mamba-org/setup-micromamba@v2
      - run: sudo --preserve-env env "PATH=$PATH" make test
      - run: sudo --preserve-env env "PATH=$PATH" make verify
      - run: sudo --preserve-env env "PATH=$PATH" make test-install
      - run: sudo --preserve-env env "PATH=$PATH" make test-kube SCENARIOS=ci
