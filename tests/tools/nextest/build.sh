#!/usr/bin/env bash
# Puts cargo-nextest into the directory $1. Prefers conda-forge's build.
set -euo pipefail
cd "$(dirname "$0")"
source ../packages.sh

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

version=0.9.132
conda_unpack "$work/cargo-nextest" "cargo-nextest=$version" || cargo_install "$work/cargo-nextest" cargo-nextest "$version"
cp "$work/cargo-nextest/bin/cargo-nextest" "$1"

# Fails here if a shared library is missing.
"$1/cargo-nextest" --version
