# Flux's Helm controller. Each HelmRelease is manifests/gitops/helmrelease.yaml with other values, and an edit stands for a commit.
# shellcheck shell=bash disable=SC2154  # run.sh sets the variables.

# What users commonly copy in place of the sample's settings.
uninstall_on_failure='install: {strategy: null, timeout: 15s, remediation: {remediateLastFailure: true}}, healthCheckExprs: null'
roll_back_on_failure='upgrade: {strategy: null, timeout: 15s, remediation: {remediateLastFailure: true}}, healthCheckExprs: null'
correct_drift='driftDetection: {mode: enabled}'

# prepare_migration [SPEC]: installs and fills the old etcd. Sets secret to its password, and kept to the UIDs of its objects.
prepare_migration() {
  helm_release app old '{replicas: 0, etcd: {replicaCount: 1}}' "$@"
  await_release app True
  fill_old_etcd
  secret=$(password app)
  kept=$(uids service/app-etcd secret/app-etcd statefulset/app-etcd)
  keep_old_etcd
}

# Follows docs/move/bitnami.md, with the chart's own operator, a change of the chart's name, and drift correction.
test_flux_migration() {
  local values='replicaCount: 1, migration: {enabled: true}' secret kept
  prepare_migration "$correct_drift"
  helm_release app parent "{etcd: {$values}}" "$correct_drift"
  await_following
  await_release app False
  [[ $(condition helmrelease/app Released message) == *KvorumCluster*Failed* ]] || fail "the upgrade did not fail on the cluster's health"
  await_client app
  as_root app put key second >/dev/null
  retry_release app
  expect_served "$secret" second

  helm_release app parent "{replicas: 0, etcd: {$values}}" "$correct_drift"
  await_release app False
  promote_and_stop_etcd
  # Flux may retry the last commit before the next one arrives.
  retry_release app
  expect "the old etcd's size" 0 "$(field statefulset/app-etcd .spec.replicas)"
  helm_release app parent '{etcd: {replicaCount: 1, migration: {enabled: true, cutOver: true}}}' "$correct_drift"
  await_release app True
  await_client app
  expect_served "$secret" second
  expect "the Service, the Secret and the StatefulSet" "$kept" "$(uids service/app-etcd secret/app-etcd statefulset/app-etcd)"

  k delete statefulset,service,secret,configmap,serviceaccount,pvc --selector "$old_etcd" >/dev/null
  k delete secret app-etcd-kv-source --ignore-not-found >/dev/null
  reconcile app
  await_release app True
  await_ready app-etcd-kv
  await "the headless Service is Kvorum's" has_field service/app-etcd-headless '.metadata.labels.kvorum\.dev/alias-of' app-etcd-kv
  expect_served "$secret" second
}

# Drift correction and a rollback keep the fields that the values never set, and the plugin's requests.
test_flux_drift() {
  local fields='.spec.replicas} {.spec.deletionProtection} {.spec.paused' before
  helm_release db kvorum-cluster '{}' "$correct_drift"
  await_release db True
  put db key first
  k scale kvc/db --replicas 1 >/dev/null
  helm_release db kvorum-cluster '{labels: {team: a}}' "$correct_drift"
  await_release db True
  k scale kvc/db --replicas 2 >/dev/null
  await_ready db
  edit_spec db 'deletionProtection: true, paused: true'
  correct_label
  expect "the size, the protection and the pause after a correction" "2 true true" "$(field kvc/db "$fields")"

  helm_release db kvorum-cluster "{labels: {team: b}, backupSchedule: $(broken_schedule)}" "$correct_drift, $roll_back_on_failure"
  await_reason helmrelease/db Remediated RollbackSucceeded
  expect "the size, the protection and the pause after a rollback" "2 true true" "$(field kvc/db "$fields")"

  edit_spec db 'replicas: 1, paused: false'
  helm_release db kvorum-cluster '{labels: {team: a}}' "$correct_drift, interval: 5s"
  await_release db True
  await_ready db
  back_up db good
  put db key second
  restore_in_place db --backup good
  before=$(field kvc/db '.status.members[0].name')
  quietly plugin replace db "$before" --timeout "${timeout}s"
  correct_label
  await_ready db
  has_no "pod/$before" || fail "$before was not replaced"
  expect_key db key first
}

# Shows that Flux has corrected the cluster's drift.
correct_label() {
  k label kvc/db --overwrite team=drifted >/dev/null
  reconcile db
  await "Flux corrects the drift" has_field kvc/db .metadata.labels.team a
}

broken_schedule() { echo "{schedule: '@yearly', store: $(store | sed s/s3-credentials/missing/)}"; }

# valuesFrom, dependsOn, hibernation, and a forced upgrade that a policy rejects.
test_flux_sample() {
  local from='valuesFrom: [{kind: ConfigMap, name: values}]' kept
  helm_release app parent "{replicas: 0, etcd: {$installed_operator}}" 'dependsOn: [{name: db}]'
  await_reason helmrelease/app Ready DependencyNotReady
  k create configmap values --from-literal 'values.yaml=replicas: 1' >/dev/null
  helm_release db kvorum-cluster '{auth: {}}' "$from"
  await_release db True
  is_ready db || fail "the release is Ready before its cluster"
  expect "the size from the ConfigMap" 1 "$(field kvc/db .spec.replicas)"
  put db key first
  kept=$(uids kvc/db secret/db-root)
  await_release app True

  helm_release db kvorum-cluster '{auth: {}, hibernate: true}' "$from"
  await_release db True
  expect "the phase" Hibernated "$(field kvc/db .status.phase)"
  helm_release db kvorum-cluster '{auth: {}}' "$from"
  await_release db True
  expect_key db key first

  helm_release db kvorum-cluster '{}' "$from, upgrade: {force: true, serverSideApply: disabled}"
  await_release db False
  [[ $(condition helmrelease/db Released message) == *"omits spec.auth"* ]] || fail "the forced upgrade failed for another reason"
  helm_release db kvorum-cluster '{auth: {}, labels: {team: a}}' "$from, upgrade: {force: true, serverSideApply: disabled}"
  await_release db True
  expect "the cluster and its password" "$kept" "$(uids kvc/db secret/db-root)"
  expect_key db key first
}

# A restore outlasts the timeout. The sample leaves it alone, and a remediation only interrupts it.
test_flux_stalled_restore() {
  local values kept
  values="{replicas: 1, bootstrap: {restore: {role: Copy, store: $(store source)}}}"
  helm_release db kvorum-cluster "$values" 'install: {timeout: 15s}'
  helm_release interrupted kvorum-cluster "$values" "$uninstall_on_failure"
  create_cluster source 'replicas: 1'
  await_release db False
  await_reason kvc/db Ready SourceNotFound
  kept=$(uids kvc/db)
  await_reason helmrelease/interrupted Remediated UninstallSucceeded

  back_up source good
  helm_release db kvorum-cluster "$values"
  helm_release interrupted kvorum-cluster "$values"
  retry_release interrupted
  retry_release db
  await_release db True
  await_release interrupted True
  expect "the cluster" "$kept" "$(uids kvc/db)"
  expect_key db key first
  expect_key interrupted key first
}

# A remediation uninstalls a restore that has loaded nothing, and the next commit drops the restore. Ready means writable.
test_flux_abandoned_restore() {
  helm_release db kvorum-cluster "{replicas: 1, bootstrap: {restore: {store: $(store)}}}" "${uninstall_on_failure/15s/60s}"
  await_reason kvc/db Ready SourceNotFound
  await_reason helmrelease/db Remediated UninstallSucceeded
  await "the uninstall removes the cluster" has_no kvc/db pod/db-0
  helm_release db kvorum-cluster '{replicas: 1}'
  await_release db True
  put db key first
  expect_key db key first
}

# A remediation uninstalls a migration. The old etcd keeps its Service and password, and the stale standby is not Ready.
test_flux_abandoned_migration() {
  local secret kept
  local uninstall='upgrade: {strategy: null, remediation: {strategy: uninstall, remediateLastFailure: true}}'
  prepare_migration
  helm_release app parent "{replicas: 0, etcd: {$installed_operator, migration: {enabled: true}}}" "$uninstall"
  await_reason helmrelease/app Remediated UninstallSucceeded
  await "the uninstall removes the cluster" has_no kvc/app-etcd-kv pod/app-etcd-kv-0
  expect "the Service, the Secret and the StatefulSet" "$kept" "$(uids service/app-etcd secret/app-etcd statefulset/app-etcd)"
  has_no secret app-etcd-kv-source || fail "the uninstall left the copy of the password"
  as_root app put key second >/dev/null
  expect_served "$secret" second

  # The next commit is an install, because the release is gone.
  helm_release app parent "{replicas: 0, etcd: {$installed_operator, auth: {rbac: {rootPassword: '$secret'}}, migration: {enabled: true}}}"
  await_release app False
  k delete helmrelease/app --timeout "${timeout}s" >/dev/null
  await "the second uninstall removes the cluster" has_no kvc/app-etcd-kv pod/app-etcd-kv-0
  expect "the Service, the Secret and the StatefulSet" "$kept" "$(uids service/app-etcd secret/app-etcd statefulset/app-etcd)"
  expect_served "$secret" second

  helm_release app-etcd-kv kvorum-cluster '{replicas: 1, auth: {}}'
  await_reason kvc/app-etcd-kv Degraded StandbyAbandoned
  await_release app-etcd-kv False
  expect "Ready" False "$(condition kvc/app-etcd-kv Ready status)"
}

# The sample takes a running cluster over, and its install fails. The cluster keeps its data, although onDelete is Delete.
test_flux_takeover() {
  local values='replicas: 1, storage: {retention: {onDelete: Delete}}' kept
  create_cluster db "$values"
  kept=$(uids kvc/db pvc/db-0)
  helm_release db kvorum-cluster "{$values, backupSchedule: $(broken_schedule)}" 'timeout: 15s'
  await_release db False
  retry_release db
  helm_release db kvorum-cluster "{$values}"
  await_release db True
  expect "the cluster and its PVC" "$kept" "$(uids kvc/db pvc/db-0)"
  expect_key db key first
}

# One commit gives a protected cluster a schedule and a wrong nodeSelector. The rollback deletes the schedule, and the member returns.
test_flux_rollback() {
  local values='replicas: 1, deletionProtection: true'
  helm_release db kvorum-cluster "{$values}"
  await_release db True
  put db key first
  helm_release db kvorum-cluster \
    "{$values, pod: {nodeSelector: {missing: label}}, backupSchedule: {schedule: '@yearly', immediate: false, store: $(store)}}" "$roll_back_on_failure"
  await "the schedule exists" k get kvbs/db
  await_reason helmrelease/db Remediated RollbackSucceeded
  has_no kvbs/db || fail "the rollback left the schedule"
  await_ready db
  expect_key db key first
}

# The uninstall of a protected subchart fails, and its clients keep their Service and password.
test_flux_uninstall() { check_protected_uninstall 'kvorum: {deletionProtection: true}'; }

test_flux_patched_uninstall() { check_protected_uninstall ''; }

# check_protected_uninstall VALUES: kubectl sets the protection if the values do not.
check_protected_uninstall() {
  local kept
  helm_release app parent "{replicas: 0, etcd: {$installed_operator, auth: {rbac: {rootPassword: chosen}}, $1}}"
  await_release app True
  edit_spec app-etcd-kv 'deletionProtection: true'
  await "the Service accepts a write" as_root app put key first
  kept=$(uids kvc/app-etcd-kv service/app-etcd secret/app-etcd)
  k delete helmrelease/app --wait=false >/dev/null
  await_reason helmrelease/app Ready UninstallFailed
  expect "the cluster, the Service and the Secret" "$kept" "$(uids kvc/app-etcd-kv service/app-etcd secret/app-etcd)"
  expect_served chosen first
  edit_spec app-etcd-kv 'deletionProtection: false'
  await "the uninstall finishes" has_no helmrelease/app kvc/app-etcd-kv
}

# A new name is a new cluster, which must not serve empty beside the old PVC.
test_flux_rename() {
  helm_release db kvorum-cluster '{replicas: 1}'
  await_release db True
  put db key first
  helm_release db kvorum-cluster '{replicas: 1, nameOverride: other}'
  await_reason kvc/other Ready PredecessorHasData
  helm_release db kvorum-cluster '{replicas: 1}'
  await_release db True
  await_ready db
  expect_key db key first
}

# --- Flux ---

# The charts come from a Helm repository on loopback, in place of the sample's registry.
start_flux() {
  local name
  mkdir -p "$work"/{repository,artifacts}
  sed -i 's/^name: parent/name: old/' "$work/old/Chart.yaml"
  for name in "$work/old" "$work/parent" "$(chart kvorum-cluster)"; do
    if [[ -d $name ]]; then
      helm package "$name" --destination "$work/repository" >/dev/null
    else
      cp "$name" "$work/repository"
    fi
  done
  helm repo index "$work/repository"
  start_program charts busybox httpd -f -p 127.0.0.1:9080 -h "$work/repository"

  install_crds "$tools/flux-crds.yaml"
  install_crds "$tools/flux-helm-crds.yaml"
  kubectl create --dry-run=client --output json --filename "$root/manifests/gitops/helmrelease.yaml" |
    jq 'select(.kind == "HelmRelease") | del(.metadata.namespace, .spec.values)' >"$work/helmrelease.json"
  start_program source-controller "$tools/source-controller" --metrics-addr=0 --health-addr=0 \
    --storage-path="$work/artifacts" --storage-addr=127.0.0.1:9090 --storage-adv-addr=127.0.0.1:9090
  start_program helm-controller "$tools/helm-controller" --metrics-addr=0 --health-addr=0 --requeue-dependency=2s --concurrent=8
}

# Flux does not uninstall a suspended release.
clean_up_flux() {
  local name
  for name in $(k get helmreleases --output name); do
    k patch "$name" --type merge --patch '{"metadata": {"finalizers": null}, "spec": {"suspend": true}}' >/dev/null
  done
}

describe_flux() { k get helmreleases --output json | jq --compact-output '.items[] | [.metadata.name, .metadata.generation], .status.conditions[]?'; }

# helm_release NAME CHART VALUES [FIELDS]: the fields are merged into the sample's spec.
helm_release() {
  local version=
  [[ $2 == kvorum-cluster ]] || version=', version: 1.0.0'
  {
    echo "---"
    echo "{apiVersion: source.toolkit.fluxcd.io/v1, kind: HelmRepository, metadata: {name: kvorum}, spec: {url: 'http://127.0.0.1:9080', interval: 1h}}"
    echo "---"
    kubectl patch --local --filename "$work/helmrelease.json" --type merge --output yaml \
      --patch "metadata: {name: $1}"$'\n'"spec: {chart: {spec: {chart: $2$version}}, values: $3, ${4:-}}"
  } | apply
}

# await_release NAME True|False: waits for the result of Helm's action on the current spec.
await_release() { await "the release $1 has ended with Ready=$2" is_released "$@"; }

is_released() {
  k get "helmrelease/$1" --output json | jq --exit-status --arg status "$2" '.metadata.generation as $generation |
    .status.lastAttemptedGeneration == $generation and
    ([.status.conditions[] | select(.type == "Ready" and .status == $status and .observedGeneration == $generation and
      ($status == "True" or (.reason | test("^(Install|Upgrade)Failed$"))))] | length == 1)'
}

# reconcile NAME [ANNOTATION]: does what `flux reconcile` does, and returns when Flux has finished.
reconcile() {
  local token
  token=$(date +%s%N)
  k annotate "helmrelease/$1" --overwrite "reconcile.fluxcd.io/requestedAt=$token" ${2:+"reconcile.fluxcd.io/$2=$token"} >/dev/null
  await "Flux has reconciled $1" has_field "helmrelease/$1" .status.lastHandledReconcileAt "$token"
}

# Flux would do this by itself after five minutes.
retry_release() { reconcile "$1" forceAt; }
