#!/usr/bin/env bash
# Builds cert-manager's controllers, and copies their CRDs, into the directory $1.
set -euo pipefail
cd "$(dirname "$0")"

# `make lint` skips this program, because vetting it compiles cert-manager.
go vet -trimpath .
go build -trimpath -ldflags='-s -w' -o "$1/cert-manager" .
module=$(go list -m -f '{{.Dir}}' github.com/cert-manager/cert-manager)
for crd in "$module"/deploy/crds/cert-manager.io_*.yaml; do
  echo ---
  cat "$crd"
done >"$1/cert-manager-crds.yaml"
