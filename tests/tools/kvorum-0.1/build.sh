#!/usr/bin/env bash
# Builds Kvorum 0.1 from this repository's history into the directory $1, for the upgrade tests.
set -euo pipefail
cd "$(dirname "$0")/../../.."

release=6b891b0
if ! git cat-file -e "$release^{commit}"; then
  echo "commit $release is not in this clone: run 'git fetch --unshallow'" >&2
  exit 1
fi
host=$(tests/tools/rust.sh)
source=$(mktemp -d)
trap 'rm -rf "$source"' EXIT
git archive "$release" | tar -x -C "$source"

# Static, so that the programs also run in the container images.
cd "$source"
CARGO_INCREMENTAL=0 CARGO_PROFILE_DEV_DEBUG=false RUSTFLAGS='-C target-feature=+crt-static' \
  cargo build --locked --bins --target "$host" --target-dir target
for program in kvorum kvorumctl kvorum-operator; do
  install -m 755 "target/$host/debug/$program" "$1/$program-0.1"
done
