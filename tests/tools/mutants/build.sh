#!/usr/bin/env bash
# Builds cargo-mutants into the directory $1.
set -euo pipefail
cd "$(dirname "$0")"
source ../packages.sh

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cargo_install "$work" cargo-mutants 27.1.0
mv "$work/bin/cargo-mutants" "$1"
