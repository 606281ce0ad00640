#!/usr/bin/env bash
# Builds the unmodified storage tests of k8s.io/apiserver into $1/kubernetes-tests.
# go.mod replaces the etcd server that they embed with the directory `server`, which starts a process.
set -euo pipefail
cd "$(dirname "$0")"
# Kubernetes needs a newer Go than the other tools. The go command downloads it as a module.
export GOTOOLCHAIN=go1.27.5

for package in storage/{cacher,cacher/delegator,etcd3,storagebackend/factory} registry/generic/registry; do
  go test -c -vet=off -trimpath -ldflags='-s -w' -o "$1/kubernetes-tests/${package##*/}/test" \
    "k8s.io/apiserver/pkg/$package"
done
