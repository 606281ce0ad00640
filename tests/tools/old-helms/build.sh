#!/usr/bin/env bash
# Puts conda-forge's builds of the oldest supported Helm, and of one that the charts refuse, into the directory $1.
set -euo pipefail
source "$(dirname "$0")/../packages.sh"

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

for version in 3.14.4 3.9.0; do
  if ! conda_unpack "$work/$version" "kubernetes-helm=$version"; then
    echo "cannot get Helm $version from conda-forge: this needs micromamba and a build for $(uname -m)" >&2
    exit 1
  fi
  cp "$work/$version/bin/helm" "$1/helm-${version%.*}"
done
