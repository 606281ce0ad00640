#!/usr/bin/env bash
# release.sh RELEASE COMMIT DIRECTORY: builds an earlier Kvorum from this repository's history, for the upgrade tests.
# A RELEASE that ends in -optimized gets the release profile, for benchmarks.
#
# KVORUM_RELEASE_TARGET_DIR   a copy of Cargo's target directory, whose compiled dependencies the build reuses. Do not
#                             name the original, because the build replaces its programs.
set -euo pipefail
cd "$(dirname "$0")/../.."

release=$1 commit=$2 directory=$3
if ! git cat-file -e "$commit^{commit}"; then
  echo "commit $commit is not in this clone: run 'git fetch --unshallow'" >&2
  exit 1
fi
host=$(tests/tools/rust.sh)
source=$(mktemp -d)
trap 'rm -rf "$source"' EXIT
git archive "$commit" | tar -x -C "$source"

target=$source/target
targets=(--bins)
output=debug
[[ -z ${KVORUM_RELEASE_TARGET_DIR:-} ]] || target=$(realpath "$KVORUM_RELEASE_TARGET_DIR")
if [[ $release == *-optimized ]]; then
  targets+=(--release)
  output=release
elif [[ -n ${KVORUM_RELEASE_TARGET_DIR:-} ]]; then
  # As in the Makefile, this resolves the features of dependencies as `cargo test` does.
  targets+=(--examples)
fi

# Static, so that the programs also run in the container images.
cd "$source"
CARGO_INCREMENTAL=0 CARGO_PROFILE_DEV_DEBUG=false RUSTFLAGS='-C target-feature=+crt-static' \
  cargo build --locked "${targets[@]}" --target "$host" --target-dir "$target"
for program in kvorum kvorumctl kvorum-operator; do
  install -m 755 "$target/$host/$output/$program" "$directory/$program-$release"
done
