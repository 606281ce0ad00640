#!/usr/bin/env bash
# Renders manifests/install.yaml from the chart, with its default values:
#   render.sh                 writes it
#   render.sh --check         fails if it is out of date
#   render.sh --print CHART   prints it for another copy of the chart
# helm is taken from KVORUM_TOOLS_BIN, the cache of tests/tools/install.sh, or PATH.
set -euo pipefail

root=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
chart=$root/charts/kvorum-operator
install=$root/manifests/install.yaml

# Each copy and its original. A chart reads only its own files, and a Flux GitRepository omits symbolic links.
declare -A copies=(
  ["$chart/files/crds"]=$root/crds
  ["$root/charts/kvorum-etcd/crds"]=$root/crds
  ["$root/charts/kvorum-etcd/files/crd-downgrade-policy.yaml"]=$chart/files/crd-downgrade-policy.yaml
  ["$root/charts/kvorum-etcd/templates/_rules.tpl"]=$chart/templates/_rules.tpl
  ["$root/charts/kvorum-etcd/templates/version-check.yaml"]=$chart/templates/version-check.yaml
  ["$root/charts/kvorum-cluster/templates/version-check.yaml"]=$chart/templates/version-check.yaml
)

main() {
  PATH=${KVORUM_TOOLS_BIN:-$HOME/.cache/kvorum-tools/bin}:$PATH
  case ${1:-} in
    "")
      copy_files
      render >"$install.new"
      mv "$install.new" "$install"
      ;;
    --check)
      render | diff --unified "$install" - || fail "manifests/install.yaml is stale: run manifests/release/render.sh"
      for copy in "${!copies[@]}"; do
        diff --recursive --no-dereference "${copies[$copy]}" "$copy" || fail "$copy is stale: run manifests/release/render.sh"
      done
      ;;
    --print) chart=${2:?--print needs a chart} render ;;
    *) fail "usage: render.sh [--check | --print CHART]" ;;
  esac
}

copy_files() {
  local copy
  for copy in "${!copies[@]}"; do
    rm -rf "$copy"
    cp -R "${copies[$copy]}" "$copy"
  done
}

# Helm does not manage these objects, so they get none of its labels and annotations.
render() {
  cat <<'END'
# The Kvorum operator, its RBAC rules and the CRDs. Rendered by manifests/release/render.sh; do not edit.
#   kubectl apply --server-side -f install.yaml
# To remove the operator, delete its namespace. `kubectl delete -f` on this file also deletes all clusters.
apiVersion: v1
kind: Namespace
metadata:
  name: kvorum-system
  labels:
    pod-security.kubernetes.io/enforce: restricted
END
  helm template kvorum-operator "$chart" --namespace kvorum-system --set crds.keep=false,helmLabels=false
}

fail() {
  echo "render.sh: $*" >&2
  exit 1
}

main "$@"
