#!/usr/bin/env bash
# Puts actionlint into the directory $1. Prefers conda-forge's build.
set -euo pipefail
source "$(dirname "$0")/../packages.sh"

conda_or_go "$1" actionlint 1.7.12 github.com/rhysd/actionlint/cmd/actionlint
"$1/actionlint" --version
