#!/usr/bin/env bash
# Builds Velero's server and its AWS plugin, and copies Velero's CRDs, into the directory $1.
set -euo pipefail
cd "$(dirname "$0")"
# Optimizations would only make the build slower.
go build -trimpath -gcflags='all=-N -l -dwarf=false' -ldflags='-s -w' -o "$1/" . tool
cat "$(go list -m -f '{{.Dir}}' github.com/vmware-tanzu/velero)"/config/crd/*/bases/*.yaml >"$1/velero-crds.yaml"
