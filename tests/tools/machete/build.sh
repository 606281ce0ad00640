#!/usr/bin/env bash
# Puts cargo-machete into the directory $1. Prefers conda-forge's build.
set -euo pipefail
cd "$(dirname "$0")"
source ../packages.sh

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

version=0.9.1
conda_unpack "$work/cargo-machete" "cargo-machete=$version" || cargo_install "$work/cargo-machete" cargo-machete "$version"
cp "$work/cargo-machete/bin/cargo-machete" "$1"

# Fails here if a shared library is missing.
"$1/cargo-machete" --version
