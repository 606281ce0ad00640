name: Prepare the runner
description: Frees disk space for the builds, and installs micromamba for the test tools.

runs:
  using: composite
  steps:
    # GitHub promises only 14 GB, which Cargo's and Go's caches can fill. Kvorum uses none of these SDKs.
    - if: runner.environment == 'github-hosted'
      shell: bash
      run: sudo rm -rf /usr/local/lib/android /usr/local/.ghcup /usr/share/dotnet /usr/share/swift /opt/hostedtoolcache/CodeQL
    - shell: bash
      run: df -h .
    - uses: mamba-org/setup-micromamba@v2
