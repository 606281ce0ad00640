#!/usr/bin/env bash
# Puts SeaweedFS into $1/weed: conda-forge's build if micromamba can get it, and otherwise one from its Go module.
set -euo pipefail
source "$(dirname "$0")/../packages.sh"

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"

if conda_unpack "$work/conda" seaweedfs=4.18; then
  cp "$work/conda/bin/weed" "$1"
else
  # Its release tags are not Go module versions, so this pins a commit.
  module=github.com/seaweedfs/seaweedfs@v0.0.0-20261109003541-7506e5f91cd6
  go mod download "$module"
  go build -C "$(go env GOMODCACHE)/$module" -ldflags='-s -w' -o "$1/weed" ./weed
fi
"$1/weed" version
