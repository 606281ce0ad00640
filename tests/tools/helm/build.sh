#!/usr/bin/env bash
# Puts Helm 4 into $1/helm: conda-forge's build if micromamba can get it, and otherwise one from its Go module.
set -euo pipefail
source "$(dirname "$0")/../packages.sh"

version=4.2.0
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

if ! conda_unpack "$work/helm" "kubernetes-helm=$version"; then
  GOBIN=$work/helm/bin go install -ldflags="-s -w -X helm.sh/helm/v4/internal/version.version=v$version" \
    "helm.sh/helm/v4/cmd/helm@v$version"
fi
cp "$work/helm/bin/helm" "$1/helm"
"$1/helm" version
