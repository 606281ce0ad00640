#!/usr/bin/env bash
# conda-kube.sh KUBERNETES COREDNS DIRECTORY: puts conda-forge's builds of these two versions into the directory.
set -euo pipefail
source "$(dirname "$0")/packages.sh"

kubernetes=$1 coredns=$2 directory=$3
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

if ! conda_unpack "$work/conda" kubernetes-{server,node,client}="$kubernetes" "coredns=$coredns"; then
  echo "cannot get Kubernetes $kubernetes from conda-forge: this needs micromamba and a build for $(uname -m)" >&2
  exit 1
fi
cp "$work"/conda/bin/{kube-{apiserver,controller-manager,proxy,scheduler},kubectl,kubelet,coredns} "$directory"

# Fails here if a shared library is missing.
"$directory/kubelet" --version
"$directory/coredns" -version
