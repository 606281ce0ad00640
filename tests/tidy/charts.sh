#!/usr/bin/env bash
# Lints and renders every chart for the oldest supported Kubernetes, and checks what the charts tell Helm and Argo CD to keep.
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

# render CHART KIND FLAG...: prints the objects of one kind, as Argo CD would get them.
render() {
  "$helm" template app "charts/$1" "$oldest" "${@:3}" |
    awk -v kind="kind: $2" '/^---$/ { if (found) printf "%s", text; text = ""; found = 0 } { text = text $0 "\n" } $0 == kind { found = 1 }
      END { if (found) printf "%s", text }'
}

# expect COUNT PATTERN CHART KIND FLAG...: that many lines of those objects match.
expect() {
  local objects count
  objects=$(render "${@:3}")
  count=$(grep -cE -- "$2" <<<"$objects" || true)
  [[ -n $objects && $count == "$1" ]] && return
  echo "charts.sh: '${*:3}' has $count lines with '$2', expected $1: ${objects:0:1000}" >&2
  exit 1
}

shared='^  (replicas|deletionProtection|paused|hibernate):'
expect 0 "$shared|argocd" kvorum-cluster KvorumCluster
expect 1 'kvorum.dev/chart-fields: ""$' kvorum-cluster KvorumCluster
expect 4 "$shared" kvorum-cluster KvorumCluster --set replicas=3,deletionProtection=false,paused=false,hibernate=false
expect 0 argocd kvorum-cluster KvorumCluster --set deletionProtection=false

options='argocd\.argoproj\.io/sync-options'
production=--values=charts/kvorum-cluster/values-production.yaml
expect 1 "$options: Delete=confirm$" kvorum-cluster KvorumCluster "$production"
expect 1 "$options: Replace=false,Delete=confirm$" kvorum-cluster KvorumCluster "$production" --set "annotations.$options=Replace=false"
expect 0 "argocd|chart-fields" kvorum-cluster KvorumBackupSchedule "$production"
expect 1 "$options: Delete=confirm$" kvorum-cluster KvorumBackupSchedule "$production" --set backupSchedule.deletionProtection=true
for sample in manifests/samples/*.yaml; do
  [[ $(grep -c 'deletionProtection: true' "$sample") == "$(grep -c "$options: Delete=confirm" "$sample")" ]] && continue
  echo "charts.sh: $sample must set deletionProtection and Delete=confirm together" >&2
  exit 1
done

password=--set=nameOverride=etcd,auth.rbac.rootPassword=secret
protected=$password,operator.enabled=false,kvorum.deletionProtection=true
migrating=$password,migration.enabled=true
expect 1 'kvorum.dev/predecessor-claim: data-app-etcd-0$' kvorum-etcd KvorumCluster "$password"
expect 0 'predecessor-claim|cut-over|argocd' kvorum-etcd KvorumCluster "$password,migration.ignoreSource=true"
expect 0 cut-over kvorum-etcd KvorumCluster "$migrating"
expect 1 'kvorum.dev/cut-over: "true"$' kvorum-etcd KvorumCluster "$migrating,migration.cutOver=true"
expect 1 "$options: Delete=confirm$" kvorum-etcd KvorumCluster "$protected"

kept="helm.sh/resource-policy: keep$|$options: Prune=false$|compare-options: IgnoreExtraneous$"
expect 0 "$kept" kvorum-etcd Service "$password"
expect 0 resource-policy kvorum-etcd Secret "$password"
expect 2 "$kept" kvorum-etcd Secret "$password"
for values in "$protected" "$migrating" "$migrating,migration.cutOver=true"; do
  expect 3 "$kept" kvorum-etcd Service "$values"
  expect 3 "$kept" kvorum-etcd Secret "$values"
done
expect 2 resource-policy kvorum-etcd Secret "$protected,migration.enabled=true"
expect 1 "$options: Replace=false,Prune=false$" kvorum-etcd Service "$migrating" --set "service.annotations.$options=Replace=false"
