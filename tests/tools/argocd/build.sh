#!/usr/bin/env bash
# Builds Argo CD's application controller and repo server, and copies their CRDs, into the directory $1.
set -euo pipefail
cd "$(dirname "$0")"
# Optimizations would only make the build slower.
go build -trimpath -gcflags='all=-N -l -dwarf=false' -ldflags='-s -w' -o "$1/argocd" .
module=$(go list -m -f '{{.Dir}}' github.com/argoproj/argo-cd/v3)
for crd in "$module"/manifests/crds/{application,appproject}-crd.yaml; do
  echo ---
  cat "$crd"
done >"$1/argocd-crds.yaml"
