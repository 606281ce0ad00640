#!/usr/bin/env bash
# Shows that the counts can fail: mutations.sh DIRECTORY TARGET
# Applies each patch in mutations/ to a copy of the tree in DIRECTORY, and builds its server for the target triple.
# The figure that the patch names must then rise.
set -euo pipefail
cd "$(dirname "$0")/../../.."

work=$(realpath -m "${1:?usage: mutations.sh DIRECTORY TARGET}")
target=${2:?usage: mutations.sh DIRECTORY TARGET}
counts=$PWD/tests/long/counts

rm -rf "$work/tree"
mkdir -p "$work/tree"
cp -R .cargo Cargo.lock Cargo.toml README.md rust-toolchain.toml src tests "$work/tree"
cd "$work/tree"
# Mutated artifacts must stay out of the real target directory, and git must not find the real repository.
export CARGO_TARGET_DIR=$work/target GIT_CEILING_DIRECTORIES=$work
unset KVORUM_UPDATE

for patch in "$counts"/mutations/*.patch; do
  name=$(basename -s .patch "$patch")
  check=$(sed -n 's/^Check: //p' "$patch")
  git apply "$patch"
  "${CARGO:-cargo}" build --quiet --release --target "$target" --no-default-features --features server --bin kvorum
  if "$counts/count.py" "$work/target/$target/release/kvorum" &>"$work/$name.log" ||
    ! found=$(grep "^ROSE $check " "$work/$name.log"); then
    echo "mutations.sh: $name did not raise '$check'; see $work/$name.log" >&2
    exit 1
  fi
  echo "$name: $found"
  git apply --reverse "$patch"
done
