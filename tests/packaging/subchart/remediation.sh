# Checks what Helm's upgrades, rollbacks and uninstalls keep. The clusters belong to no operator, so they have no Pods.
# shellcheck shell=bash disable=SC2154  # run.sh sets the variables.

test_remediation() {
  install_operator kvorum-operator kvorum-system
  check_unset_fields
  check_omitted_fields
  check_unlisted_fields
  check_refused_uninstall
  check_kept_password
  KVORUM_HELM=$tools/helm3 check_skipped_protection
}

# Fields that the values never set belong to kubectl.
check_unset_fields() {
  release_cluster
  edit_spec db '{replicas: 1}'
  release_cluster --set labels.team=a
  edit_spec db '{replicas: 5, deletionProtection: true, paused: true, hibernate: true}'
  release_cluster --set labels.team=b
  expect_fields "an upgrade" "5 true true true"
  helm rollback db 2 >/dev/null
  expect_fields "a rollback" "5 true true true"
  edit_spec db '{deletionProtection: false}'
  helm uninstall db >/dev/null
}

# Omitting a value keeps the size and the protection, and ends a pause.
check_omitted_fields() {
  release_cluster --set replicas=5,deletionProtection=true,paused=true,hibernate=true
  release_cluster
  expect_fields "omitting the values" "5 true false false"
  edit_spec db '{replicas: 7}'
  release_cluster
  expect_fields "scaling and another upgrade" "7 true false false"
  release_cluster --set deletionProtection=false
  helm uninstall db >/dev/null
}

# The chart of 0.6 always stored paused and hibernate, stored the size in each upgrade, and listed none of them.
check_unlisted_fields() {
  local size
  for size in 3 5; do
    release_cluster --set replicas=3,paused=false,hibernate=false
    k annotate kvc/db kvorum.dev/chart-fields- >/dev/null
    edit_spec db "{replicas: $size, paused: true}"
    release_cluster
    release_cluster
    expect_fields "two upgrades from 0.6" "$size  true false"
    expect "the number of stored sizes" $((size != 3)) "$(helm get manifest db | grep -c '^  replicas:')"
    helm uninstall db >/dev/null
  done
}

check_refused_uninstall() {
  local chosen=etcd.auth.rbac.rootPassword=chosen values
  # In the second round, only kubectl sets the protection.
  for values in "$chosen,etcd.kvorum.deletionProtection=true" "$chosen"; do
    release_subchart "$values"
    edit_spec app-etcd-kv '{deletionProtection: true}'
    release_subchart "$values"
    await "the cluster is protected" is_protected app-etcd-kv
    refuses "failed to delete release" helm uninstall app
    expect "the password" chosen "$(password app)"
    k get service/app-etcd >/dev/null
    edit_spec app-etcd-kv '{deletionProtection: false}'
    helm uninstall app --ignore-not-found >/dev/null
    k delete kvc/app-etcd-kv service/app-etcd secret/app-etcd --ignore-not-found >/dev/null
  done

  release_subchart "$chosen,etcd.kvorum.deletionProtection=true"
  release_subchart "$chosen,etcd.kvorum.deletionProtection=false"
  helm uninstall app >/dev/null
  has_no kvc/app-etcd-kv service/app-etcd secret/app-etcd || fail "the uninstall of an unprotected release left an object"
}

# A password that has left the values outlives an uninstall, but a rollback to a generated one discards it.
check_kept_password() {
  local reference=.spec.auth.rootPasswordSecretRef.name
  release_subchart etcd.auth.rbac.rootPassword=chosen
  release_subchart ""
  helm uninstall app >/dev/null
  release_subchart ""
  expect "the password after reinstalling" "chosen app-etcd" "$(password app) $(field kvc/app-etcd-kv $reference)"
  helm uninstall app >/dev/null
  k delete secret app-etcd >/dev/null

  release_subchart ""
  # This stands for the Secret that the operator publishes.
  k apply --filename - >/dev/null <<END
apiVersion: v1
kind: Secret
metadata:
  name: app-etcd
  ownerReferences: [{apiVersion: kvorum.dev/v1alpha1, kind: KvorumCluster, name: app-etcd-kv, uid: $(field kvc/app-etcd-kv .metadata.uid)}]
END
  release_subchart etcd.auth.rbac.rootPassword=chosen
  release_subchart ""
  expect "the Secret of a removed password" app-etcd-kv-password "$(field kvc/app-etcd-kv $reference)"
  helm rollback app 1 >/dev/null
  release_subchart ""
  expect "the Secret after a rollback and an upgrade" "" "$(field kvc/app-etcd-kv $reference)"
  helm uninstall app >/dev/null
}

# Helm 3 takes a rejected rollback for applied, so its next patch lacks that rollback's changes.
check_skipped_protection() {
  local plaintext=(--set-json 'auth={}' --set 'disable={tls}')
  release_cluster --set-json 'tls={}'
  release_cluster "${plaintext[@]}"
  refuses "omits spec.auth" helm rollback db 1
  refuses "the chart values set tls, but Helm 3 has not sent that" release_cluster --set-json 'auth={}' --set-json 'tls={}'
  release_cluster "${plaintext[@]}"
  release_cluster --set-json 'auth={}' --set-json 'tls={}'
  [[ -n $(field kvc/db .spec.tls) && -z $(field kvc/db .spec.disable) ]] || fail "the advice has not turned TLS on"
  helm uninstall db >/dev/null
}

release_cluster() {
  helm upgrade --install db "$(chart kvorum-cluster)" --reset-values --set 'annotations.kvorum\.dev/operator-name=none' "$@" >/dev/null
}

# release_subchart VALUES
release_subchart() {
  release app --reset-values --skip-crds --set "$1" \
    --set 'replicas=0,etcd.operator.enabled=false,etcd.crds.upgrade=false,etcd.commonAnnotations.kvorum\.dev/operator-name=none'
}

edit_spec() { k patch "kvc/$1" --type merge --patch "spec: $2" >/dev/null; }

is_protected() { [[ $(k delete "kvc/$1" --dry-run=server 2>&1) == *spec.deletionProtection* ]]; }

# expect_fields ACTION EXPECTED
expect_fields() {
  expect "replicas, deletionProtection, paused and hibernate after $1" "$2" \
    "$(field kvc/db '.spec.replicas} {.spec.deletionProtection} {.spec.paused} {.spec.hibernate')"
}
