#!/usr/bin/env bash
# Puts cargo-deny into the directory $1. Prefers conda-forge's build.
set -euo pipefail
cd "$(dirname "$0")"
source ../packages.sh

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

version=0.19.0
conda_unpack "$work/deny" "cargo-deny=$version" || cargo_install "$work/deny" cargo-deny "$version"
cp "$work/deny/bin/cargo-deny" "$1"

# Fails here if a shared library is missing.
"$1/cargo-deny" --version
