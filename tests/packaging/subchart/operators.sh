# Runs a release's own operator beside two cluster-wide ones. Each cluster and its backups must have one operator at a time.
# shellcheck shell=bash disable=SC2154  # run.sh sets the variables.

test_operators() {
  local own=$namespace/one-etcd-kv-operator global=kvorum-system/kvorum-operator spare=kvorum-system/spare-kvorum-operator
  local members values=--set=etcd.auth.rbac.create=false,replicas=0
  release one "$values"
  await_ready one-etcd-kv
  install_operator kvorum-operator kvorum-system --take-ownership
  k apply --filename - <<END
---
{apiVersion: kvorum.dev/v1alpha1, kind: KvorumCluster, metadata: {name: plain}, spec: {replicas: 1}}
END
  await_ready plain
  expect "the operator of the plain cluster" $global "$(manager plain)"
  install_operator spare-kvorum-operator kvorum-system --set crds.enabled=false

  # While a cluster's own operator is down, the others must leave the cluster and its backups alone.
  k scale deployment/one-etcd-kv-operator --replicas 0
  await "its own operator has stopped" has_no pods --selector app.kubernetes.io/instance=one-etcd-kv-operator
  k delete service one-etcd-kv-client
  create_backup one-etcd-kv
  sleep 25
  has_no service one-etcd-kv-client || fail "another operator repaired the cluster"
  expect "the backup's phase" "" "$(field kvorumbackup/first .status.phase)"
  expect "the operator of the release" "$own" "$(manager one-etcd-kv)"
  expect "the operator of the plain cluster" $global "$(manager plain)"
  expect "the writes of the spare operator to clusters" "" "$(writes_by spare-kvorum-operator)"
  k scale deployment/one-etcd-kv-operator --replicas 1
  await "its own operator takes the backup" has_field kvorumbackup/first .status.phase Succeeded

  kubectl --namespace kvorum-system scale deployment/kvorum-operator --replicas 0
  await "the spare operator takes over from the stopped one" is_managed_by plain $spare
  k delete service plain-client
  await "it repairs the cluster" k get service plain-client

  members=$(member_uids one-etcd-kv)
  release one "$values" --set etcd.operator.enabled=false
  await "the release moves to the installed operator" is_managed_by one-etcd-kv $spare
  release one "$values"
  await "the release moves back" is_managed_by one-etcd-kv "$own"
  await_ready one-etcd-kv
  expect "the members after two handovers" "$members" "$(member_uids one-etcd-kv)"

  # A release that comes after the operator's chart must leave that chart upgradable, and its CRDs protected.
  kubectl --namespace kvorum-system scale deployment/kvorum-operator --replicas 1
  release two "$values"
  await_ready two-etcd-kv
  expect "the CRD's resource policy" keep "$(field crd/kvorumclusters.kvorum.dev '.metadata.annotations.helm\.sh/resource-policy')"
  install_operator kvorum-operator kvorum-system
}

manager() { field "kvc/$1" '.metadata.annotations.kvorum\.dev/managed-by'; }

is_managed_by() { [[ $(manager "$1") == "$2" ]]; }

# Prints the audited writes of a service account in the namespace, other than events.
writes_by() {
  grep -F ":$1\"" "$state/log/audit.log" >"$work/requests" || fail "the audit log has no request of $1"
  grep -E '"verb":"(create|update|patch|delete)"' "$work/requests" | grep -F "/namespaces/$namespace/" | grep -v /events || true
}

create_backup() {
  k apply --filename - <<END
---
{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: backups},
  spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}
---
{apiVersion: kvorum.dev/v1alpha1, kind: KvorumBackup, metadata: {name: first},
  spec: {clusterName: $1, store: {persistentVolumeClaim: {claimName: backups}}}}
END
}
