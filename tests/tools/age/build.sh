#!/usr/bin/env bash
# Puts age and age-keygen into the directory $1. Prefers conda-forge's build.
set -euo pipefail
source "$(dirname "$0")/../packages.sh"

version=1.3.1
if conda_unpack "$1/conda" "age=$version"; then
  cp "$1"/conda/bin/{age,age-keygen} "$1"
else
  GOBIN=$1 go install filippo.io/age/cmd/{age,age-keygen}@"v$version"
fi
rm -rf "$1/conda"
"$1/age" --version
