#!/usr/bin/env bash
# Serves the Git repository $1 on loopback, and starts Flux's controllers. down.sh stops them.
source "$(dirname "$0")/lib.sh"

address=127.0.74.1
mkdir -p "$state"/flux/{cgi-bin,artifacts}
printf '#!/bin/sh\nexec git http-backend\n' >"$state/flux/cgi-bin/git"
chmod +x "$state/flux/cgi-bin/git"
launch git env GIT_PROJECT_ROOT="${1:?usage: flux.sh REPOSITORY}" GIT_HTTP_EXPORT_ALL=1 \
  busybox httpd -f -p "$address:9080" -h "$state/flux"

kubectl apply --server-side -f "$tools/flux-crds.yaml"
kubectl wait --for=condition=Established -f "$tools/flux-crds.yaml"
controller() {
  launch "$1" env -i HOME="$state/flux" KUBECONFIG="$state/kubeconfig" "$tools/$1" --metrics-addr=0 --health-addr=0 "${@:2}"
}
controller source-controller --storage-path="$state/flux/artifacts" --storage-addr="$address:9090" --storage-adv-addr="$address:9090"
controller kustomize-controller
