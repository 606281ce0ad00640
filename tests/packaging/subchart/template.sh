# Replaces Bitnami's chart, and sets and removes the root password, with `helm template | kubectl apply`, which sees no live object and deletes none.
# shellcheck shell=bash disable=SC2154  # run.sh sets the variables.

test_template() {
  helm show crds "$(chart kvorum-etcd)" | kubectl apply --server-side --filename -
  await_crd
  check_predecessor
  apply_template --set etcd.auth.rbac.rootPassword=first
  apply_template
  check_password first
  apply_template --set etcd.auth.rbac.rootPassword=second
  await "the second password works" as_root app get key
  apply_template
  check_password second

  # The Secret is no longer in the manifest, so nothing else would create it again.
  k delete secret app-etcd
  await "the operator publishes the password" has_password app second
  check_password second
  apply_template --set etcd.auth.rbac.rootPassword=third
  await "the third password works" as_root app get key
  check_password third
  render | k delete --filename - --ignore-not-found >/dev/null
}

# The PVC of Bitnami's StatefulSet holds the new cluster until migration.ignoreSource is set.
check_predecessor() {
  local values=--set=etcd.auth.rbac.rootPassword=first
  k apply --filename - <<END
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: data-app-etcd-0}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
END
  render "$values" | k apply --filename - >/dev/null
  await "the cluster waits" has_field kvc/app-etcd-kv '.status.conditions[?(@.type=="Degraded")].reason' PredecessorHasData
  # The later steps omit this value, and the PVC must not hold a cluster that has served.
  apply_template "$values,etcd.migration.ignoreSource=true"
}

render() { helm template app "$work/parent" --kube-version 1.35.0 --no-hooks --set replicas=0 "$@"; }

apply_template() {
  render "$@" | k apply --filename - >/dev/null
  await_ready app-etcd-kv
}

check_password() {
  await_ready app-etcd-kv
  expect "the password in the Secret" "$1" "$(password app)"
  await "the password $1 works" as_root app put key "$1"
}
