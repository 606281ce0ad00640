# Follows docs/move/bitnami.md with etcd 3.5 in a StatefulSet, while the parent chart's client writes.
# shellcheck shell=bash disable=SC2154  # run.sh sets the variables.

test_migration() {
  local old=app.kubernetes.io/name=etcd,app.kubernetes.io/instance=app
  local values=--set=etcd.replicaCount=3,etcd.migration.enabled=true
  local secret address revision before
  helm install app "$work/old" >/dev/null
  k rollout status statefulset/app-etcd --timeout "${timeout}s"
  secret=$(password app) address=$(field service/app-etcd .spec.clusterIP)
  await "etcd serves" ctl app-etcd put key before
  ctl app-etcd user add root --new-user-password "$secret"
  ctl app-etcd auth enable
  await_client app

  refuses "CRDs are missing" release app "$values"
  helm show crds "$(chart kvorum-etcd)" | kubectl apply --server-side --field-manager helm --filename -
  await_crd
  refuses "the new cluster would be empty" release app
  refuses "would delete the old etcd's StatefulSet" release app "$values"
  k annotate statefulset,service,secret,configmap,serviceaccount --selector $old --overwrite helm.sh/resource-policy=keep \
    argocd.argoproj.io/sync-options=Prune=false argocd.argoproj.io/compare-options=IgnoreExtraneous
  release app "$values"
  await "the cluster follows" has_field kvc/app-etcd-kv .status.migration.phase Following

  helm upgrade app "$work/old" --reset-values >/dev/null
  await "going back removes the new cluster" has_no pods --selector app.kubernetes.io/instance=app-etcd-kv
  k delete pvc --selector kvorum.dev/cluster=app-etcd-kv
  expect "the key after going back" before "$(as_root app get key --print-value-only)"
  release app "$values"
  await "the cluster follows again" has_field kvc/app-etcd-kv .status.migration.phase Following
  as_root app put key during
  refuses "is not promoted" release app "$values" --set etcd.migration.cutOver=true

  release app "$values" --set replicas=0
  await "the writer has stopped" has_no pods --selector client=app
  before=$(as_root app get "" --prefix --write-out fields | grep -vE 'ClusterID|MemberID|RaftTerm')
  revision=$(grep -m 1 '"Revision"' <<<"$before")
  plugin promote app-etcd-kv --accept=WritableSource --yes
  await_ready app-etcd-kv
  k scale statefulset/app-etcd --replicas 0
  await "etcd has stopped" has_no pods --selector $old
  refuses "writes to the old etcd would be lost" release app "$values"

  values+=,etcd.migration.cutOver=true
  refuses "the per-member names need its name" release app "$values" --set replicas=0
  k delete service app-etcd-headless
  release app "$values" --set replicas=0
  await "the Service reaches Kvorum" as_root app get key
  expect "the data" "$before" "$(as_root app get "" --prefix --write-out fields | grep -vE 'ClusterID|MemberID|RaftTerm')"
  say "all keys arrived, at $revision"
  expect "the password" "$secret" "$(password app)"
  expect "the Service's address" "$address" "$(field service/app-etcd .spec.clusterIP)"
  refuses "user name is empty" ctl app-etcd get key

  k delete statefulset,service,secret,configmap,serviceaccount,pvc --selector $old
  refuses "migration.enabled cannot change" release app --set etcd.replicaCount=3
  release app "$values"
  await_client app
  await_ready app-etcd-kv
  await "the headless Service is Kvorum's" has_field service/app-etcd-headless '.metadata.labels.kvorum\.dev/alias-of' app-etcd-kv
  expect "the key" during "$(as_root app get key --print-value-only)"
}
