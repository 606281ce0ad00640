#!/usr/bin/env bash
# Builds trial.go with each release of etcd's client that has a directory here, into $1/go-client-RELEASE.
set -euo pipefail
cd "$(dirname "$0")"
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

for release in 3.*; do
  cp trial.go "$release"/go.{mod,sum} "$work"
  [[ $release != 3.4.* ]] || sed -i 's|etcd/client/v3|etcd/clientv3|' "$work/trial.go"
  go -C "$work" build -trimpath -buildvcs=false -ldflags='-s -w' -o "$1/go-client-$release" .
done
