#!/usr/bin/env bash
# Puts zstd into the directory $1: this machine's, or else Debian's. Needs no root.
set -euo pipefail
source "$(dirname "$0")/../packages.sh"

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

if installed=$(command -v zstd); then
  ln -s "$(realpath "$installed")" "$1/zstd"
elif apt_unpack "$work" zstd; then
  cp "$work/usr/bin/zstd" "$1"
else
  echo "cannot get zstd from apt: install it and run this again" >&2
  exit 1
fi

# Fails here if a shared library is missing.
"$1/zstd" --version
