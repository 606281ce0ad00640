#!/usr/bin/env bash
# Puts the llvm-profdata of rustc's LLVM into the directory $1: conda-forge's build, or else rustup's component.
# The link to rust-toolchain.toml makes install.sh repeat this for another Rust.
set -euo pipefail
cd "$(dirname "$0")"

version=$(rustc -vV | sed -n 's/^LLVM version: //p')
major=${version%%.*}

# Unlike conda_unpack, this installs the shared libraries too.
if command -v micromamba >/dev/null &&
  micromamba create --quiet --yes --override-channels --channel conda-forge --prefix "$1/.conda" "llvm-tools-$major=$version"; then
  ln -s ".conda/bin/llvm-profdata-$major" "$1/llvm-profdata"
elif rustup component add llvm-tools; then
  ln -s "$(dirname "$(rustc --print target-libdir)")/bin/llvm-profdata" "$1"
else
  echo "cannot get llvm-profdata $version: install micromamba or rustup, or build with PROFILE=release" >&2
  exit 1
fi

# Fails here if a shared library is missing.
"$1/llvm-profdata" --version
