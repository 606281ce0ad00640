#!/usr/bin/env bash
# Builds Flux's source and kustomize controllers, and copies their CRDs, into the directory $1.
set -euo pipefail
cd "$(dirname "$0")"
# Optimizations would only make the build slower.
go build -trimpath -gcflags='all=-N -l -dwarf=false' -ldflags='-s -w' -o "$1/" tool
for name in source kustomize; do
  cat "$(go list -m -f '{{.Dir}}' "github.com/fluxcd/$name-controller")"/config/crd/bases/*.yaml
done >"$1/flux-crds.yaml"
