#!/usr/bin/env bash
# Builds programs for another architecture, and installs the toolchain for that if it is missing.
#   cross.sh TARGET CARGO_ARGUMENT...    TARGET is a Rust target such as aarch64-unknown-linux-gnu
set -euo pipefail
source "$(dirname "$0")/programs.sh"
source "$root/tests/tools/packages.sh"

target=${1:?usage: cross.sh TARGET CARGO_ARGUMENT...}
machine=${target%%-*}
compiler=$machine-linux-gnu-gcc
cd "$root"

command -v "$compiler" >/dev/null ||
  apt_install "gcc-${machine//_/-}-linux-gnu" "libc6-dev-$(architecture_of "$machine")-cross"
[[ -d $(rustc --print target-libdir --target "$target") ]] || rustup target add "$target"
exec cargo build --target "$target" --config "target.$target.linker='$compiler'" "${@:2}"
