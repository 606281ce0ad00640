#!/usr/bin/env bash
# Builds the operator under which the sequences in known_faults.rs must fail: mutations.sh DIRECTORY PROGRAMS
# Applies all patches in mutations/ to a copy of the tree in DIRECTORY, and writes the image kvorum-operator:mutated to
# DIRECTORY/kvorum-operator.tar. PROGRAMS is the directory of the unchanged programs.
set -euo pipefail
cd "$(dirname "$0")/../../.."

work=$(realpath -m "${1:?usage: mutations.sh DIRECTORY PROGRAMS}")
programs=$(realpath "${2:?usage: mutations.sh DIRECTORY PROGRAMS}")
root=$PWD
host=$(tests/tools/rust.sh)

rm -rf "$work/tree" "$work/programs"
mkdir -p "$work/tree" "$work/programs"
cp -R .cargo Cargo.lock Cargo.toml README.md rust-toolchain.toml src tests "$work/tree"
cd "$work/tree"
# Mutated artifacts must stay out of the real target directory, and git must not find the real repository.
export CARGO_TARGET_DIR=$work/target GIT_CEILING_DIRECTORIES=$work

git apply "$root"/tests/kube/sequences/mutations/*.patch
"${CARGO:-cargo}" build --quiet --target "$host" --no-default-features --features operator --bin kvorum-operator
ln -s "$programs"/{kvorum,kvorumctl} "$work/target/$host/debug/kvorum-operator" "$work/programs"
KVORUM_BINARIES=$work/programs KVORUM_TAG=mutated "$root/manifests/images/build.sh" "$work" >/dev/null
