#!/usr/bin/env bash
# Puts mdbook into the directory $1. Prefers conda-forge's build.
set -euo pipefail
cd "$(dirname "$0")"
source ../packages.sh

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

version=0.5.2
conda_unpack "$work/mdbook" "mdbook=$version" || cargo_install "$work/mdbook" mdbook "$version"
cp "$work/mdbook/bin/mdbook" "$1"

# Fails here if a shared library is missing.
"$1/mdbook" --version
