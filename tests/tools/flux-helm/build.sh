#!/usr/bin/env bash
# Builds Flux's Helm controller, and copies its CRD, into the directory $1.
set -euo pipefail
cd "$(dirname "$0")"
# The controller needs a newer Go than the other tools. The go command downloads it as a module.
export GOTOOLCHAIN=go1.27.3
# Optimizations would only make the build slower.
go build -trimpath -gcflags='all=-N -l -dwarf=false' -ldflags='-s -w' -o "$1/" tool
cat "$(go list -m -f '{{.Dir}}' github.com/fluxcd/helm-controller)"/config/crd/bases/*.yaml >"$1/flux-helm-crds.yaml"
