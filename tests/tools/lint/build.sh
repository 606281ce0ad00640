#!/usr/bin/env bash
# Puts shellcheck into the directory $1. Prefers conda-forge's build.
set -euo pipefail
cd "$(dirname "$0")"
source ../packages.sh

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

if conda_unpack "$work/shellcheck" shellcheck=0.11.0; then
  cp "$work/shellcheck/bin/shellcheck" "$1"
elif command -v shellcheck >/dev/null; then
  cp "$(command -v shellcheck)" "$1"
elif apt_unpack "$work" shellcheck; then
  cp "$work/usr/bin/shellcheck" "$1"
else
  echo "cannot get shellcheck from micromamba or apt: install it and run this again" >&2
  exit 1
fi

# Fails here if a shared library is missing.
"$1/shellcheck" --version
