#!/usr/bin/env bash
# Lints and renders every chart for the oldest supported Kubernetes.
#
#   charts.sh HELM [OLD_HELM]   the released charts must also refuse the program OLD_HELM
set -euo pipefail
cd "$(dirname "$0")/../.."

helm=${1:?usage: charts.sh HELM [OLD_HELM]}
old_helm=${2:-}
oldest=--kube-version=1.31.0
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

# refuses TEXT COMMAND...
refuses() {
  local output
  ! output=$("${@:2}" 2>&1) && [[ $output == *"$1"* ]] && return
  echo "charts.sh: '${*:2}' did not fail with '$1': ${output:0:1000}" >&2
  exit 1
}

tests/tidy/files.sh chart | while read -r file; do
  chart=$work/${file%/*}
  mkdir -p "$chart/charts"
  cp -R "${file%/*}/." "$chart"
  # The charts of the tests depend on the released ones, which are in no repository.
  dependencies=$("$helm" dependency list "$chart" | awk '$NF == "missing" { print $1 }')
  for dependency in $dependencies; do cp -R "charts/$dependency" "$chart/charts"; done

  "$helm" lint --strict --quiet "$oldest" "$chart"
  # `helm lint` passes a template that calls `fail`.
  "$helm" template "$oldest" "$chart" >/dev/null

  [[ $file == charts/* || -n $dependencies ]] || continue
  refuses ">=1.31.0" "$helm" template --kube-version=1.30.9 "$chart"
  [[ -z $old_helm ]] || refuses "needs Helm 3.14 or later" "$old_helm" template "$oldest" "$chart"
done
