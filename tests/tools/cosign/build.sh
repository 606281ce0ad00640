#!/usr/bin/env bash
# Puts cosign into the directory $1. Prefers conda-forge's build.
set -euo pipefail
source "$(dirname "$0")/../packages.sh"

conda_or_go "$1" cosign 3.0.4 github.com/sigstore/cosign/v3/cmd/cosign
"$1/cosign" version
