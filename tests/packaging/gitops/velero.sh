# Velero, without volume snapshots or file-system backup. An export is a Velero backup, which has objects and no data.
# shellcheck shell=bash disable=SC2154  # run.sh sets the variables.

nightly() { resource KvorumBackupSchedule nightly "clusterName: db, schedule: '@yearly', archive: {}, store: $(store)"; }

# A rehearsal in another namespace follows the advice of its status. Production's next restore still gives production's data.
test_velero_rehearsal() {
  local original=$namespace
  create_cluster db 'replicas: 1'
  nightly | apply
  await_true kvbs/nightly Archiving
  export_namespace
  restore_export Completed "namespaceMapping: {$original: $original-copy}"

  namespace=$original-copy
  await_true kvc/db DataLost
  follow_restore_advice
  expect "the role that the advice sets" Copy "$(field kvc/db .spec.recovery.restore.role)"
  expect_key db key first
  put db key rehearsal
  await_archived
  kubectl delete namespace "$namespace" --timeout "${timeout}s" >/dev/null

  namespace=$original
  put db later written
  await_archived
  restore_in_place db --schedule nightly
  expect_key db key first
  expect_key db later written
}

test_velero_old_export() { check_old_export 3; }

# A single member needs no peer, so it could serve without TLS.
test_velero_old_export_of_one() { check_old_export 1; }

# An export that disables auth meets a retained PVC that has had auth turned on since.
test_velero_disabled() {
  create_cluster db 'replicas: 1, bootstrap: {plaintext: true}, disable: [auth]'
  export_namespace
  edit_spec db 'disable: null, auth: {}'
  await "the PVC records auth" has_field pvc/db-0 '.metadata.annotations.kvorum\.dev/protections' auth
  await "auth is enabled" has_field kvc/db .status.auth.enabled true
  await_ready db
  k delete kvc/db --cascade=foreground >/dev/null

  restore_export Completed
  await_reason kvc/db Ready ProtectionOmitted
  edit_spec db 'disable: null, auth: {}'
  # The restored Pod has no credential for the operator, so the status asks for its restart.
  await_reason kvc/db Ready CredentialRejected
  k delete pod/db-0 >/dev/null
  await_ready db
  expect_key db key first
  refuses "user name is empty" ctl db-client get key
}

# check_old_export REPLICAS: an export from before TLS meets volumes that require it.
check_old_export() {
  local record='.metadata.annotations.kvorum\.dev/tls'
  create_cluster db "replicas: $1, bootstrap: {plaintext: true}"
  retain_volumes
  export_namespace
  edit_spec db 'tls: {}'
  await "the PVC records TLS" has_field pvc/db-0 "$record" Strict
  await_ready db
  put db key second

  restore_export Completed 'includedResources: [persistentvolumeclaims], existingResourcePolicy: update'
  [[ -n $(field pvc/db-0 '.metadata.labels.velero\.io/restore-name') ]] || fail "Velero has not updated the live PVC"
  await "the operator repairs the record" has_field pvc/db-0 "$record" Strict
  await_ready db

  lose_namespace
  restore_export Completed
  await_reason kvc/db Ready ProtectionOmitted
  await "the members have stopped" has_no pods --selector kvorum.dev/cluster=db
  [[ $(field kvc/db .status.nextStep.message) == *spec.tls* ]] || fail "the advice lacks spec.tls: $(field kvc/db .status.nextStep)"
  edit_spec db 'tls: {}'
  await_ready db
  expect_key db key second
  refuses "deadline exceeded" ctl db-client --command-timeout 5s get key
}

# Retained volumes return with their data, passwords and certificates. The export's restore in place does not run again.
test_velero_retained() {
  local before
  create_cluster db 'replicas: 1, tls: {}, auth: {}'
  back_up db good
  restore_in_place db --backup good
  before=$(identity)
  retain_volumes
  export_namespace
  put db key second
  lose_namespace
  restore_export Completed
  await_ready db
  await_reason kvb/good Succeeded Adopted
  expect "the restored request" good "$(field kvc/db .spec.recovery.restore.backup.name)"
  expect "the cluster ID, the password and the CA" "$before" "$(identity)"
  expect_key db key second
}

identity() { field kvc/db .status.clusterId && k get secret db-root db-ca --output 'jsonpath={.items[*].data}' | sha256sum; }

# Empty volumes give DataLost and a command that works. With ifAvailable, the cluster restores by itself.
test_velero_empty() {
  create_cluster db 'replicas: 1'
  nightly | apply
  resource KvorumBackupSchedule auto "clusterName: auto, schedule: '@yearly', archive: {}, store: $(store auto)" | apply
  create_cluster auto 'replicas: 1, bootstrap: {restore: {schedule: {name: auto}, ifAvailable: true}}'
  await_archived
  await_archived auto auto
  export_namespace
  lose_namespace
  restore_export Completed
  await_ready auto
  expect_key auto key first

  await_true kvc/db DataLost
  expect "Ready" False "$(condition kvc/db Ready status)"
  follow_restore_advice
  expect_key db key first
}

follow_restore_advice() {
  local advice
  await "the status has a command" read_restore_advice
  quietly plugin "${advice[@]}" --yes
  await_ready db
}

# Sets the array advice to the arguments of the plugin in the status.
read_restore_advice() {
  [[ $(field kvc/db .status.nextStep.message) =~ kubectl\ kvorum\ (restore[^\`]*)\ -n\ $namespace ]] && read -ra advice <<<"${BASH_REMATCH[1]}"
}

# A KvorumBackup returns before its cluster, and does not wait for it.
test_velero_adoption() {
  local id seconds
  create_cluster db 'replicas: 1'
  back_up db good
  await "the backup records its ID" has_backup_id good
  id=$(has_backup_id good)
  export_namespace
  lose_namespace
  restore_export Completed 'includedResources: [secrets, kvorumbackups.kvorum.dev]'
  await_reason kvb/good Succeeded Adopted
  seconds=$(age kvb/good)
  # A wait for the cluster would take a minute.
  ((seconds < 55)) || fail "the adoption took $seconds s"
  expect "the backup's ID" "$id" "$(has_backup_id good)"
  resource KvorumCluster db 'replicas: 1, bootstrap: {restore: {backup: {name: good}}}' | apply
  await_ready db
  expect_key db key first
}

has_backup_id() { field "kvb/$1" '.metadata.annotations.kvorum\.dev/backup-id' | grep .; }

# After a restore in place, a restore over the live namespace brings the retired member's Pod. That member never serves.
test_velero_retired() {
  local number restore
  create_cluster db 'replicas: 1, bootstrap: {plaintext: true}'
  back_up db good
  put db key discarded
  export_namespace
  restore_in_place db --backup good

  scale_operator 0
  restore_export PartiallyFailed
  expect "the number of Velero's errors" 1 "$(velero get "restores.velero.io/$restore" --output 'jsonpath={.status.errors}')"
  has_no pod/db-0 || fail "the retired member's Pod was admitted while the operator was down"
  for number in {1..20}; do
    ctl db-client put "write/$number" written >/dev/null
  done
  scale_operator 1

  k delete kvc/db --cascade=foreground >/dev/null
  scale_operator 0
  restore_export PartiallyFailed
  has_no pod/db-0 || fail "the retired member's Pod was admitted while its cluster had no status"
  scale_operator 1
  await_ready db

  kubectl delete validatingadmissionpolicybinding kvorum-operator-{,retired-}member-protection >/dev/null
  # The API server needs a moment to forget the policy.
  sleep 5
  restore_export Completed
  await "without the policy, the operator stops the Pod" has_no pod/db-0
  reset_operator
  await_ready db
  expect_key db key first
  expect "the number of writes" 20 "$(ctl db-client get write/ --prefix --keys-only | grep -c write/)"
  uids pvc/db-0 >/dev/null
}

# await_archived [CLUSTER SCHEDULE]: waits until a restore would reach the cluster's revision.
await_archived() {
  local revision
  revision=$(plugin ctl "${1:-db}" -- get key --write-out json | jq --exit-status .header.revision)
  await "revision $revision is archived" has_field "kvbs/${2:-nightly}" .status.recoverableWindow.lastRevision "$revision"
}

# --- Velero ---

start_velero() {
  # Exports of an earlier run refer to a store that is gone.
  kubectl delete namespace velero --ignore-not-found --wait=false >/dev/null
  install_crds "$tools/velero-crds.yaml"
  velero get restores.velero.io --output name |
    xargs --no-run-if-empty "$tools/kubectl" --kubeconfig "$state/kubeconfig" --namespace velero \
      patch --type merge --patch 'metadata: {finalizers: null}' >/dev/null
  kubectl delete namespace velero --ignore-not-found >/dev/null
  kubectl create namespace velero >/dev/null
  # A restore reads the image of its helper from this Deployment.
  velero create deployment velero --image localhost/velero:1 --replicas 0 >/dev/null
  velero create --filename - >/dev/null <<END
apiVersion: velero.io/v1
kind: BackupStorageLocation
metadata: {name: default}
spec:
  provider: aws
  default: true
  objectStorage: {bucket: backups, prefix: exports}
  config: {s3Url: "$store_endpoint", region: us-east-1, s3ForcePathStyle: "true", checksumAlgorithm: ""}
END
  mkdir -p "$work/plugins"
  cp -L "$tools/velero-plugin-for-aws" "$work/plugins/"
  start_program velero AWS_ACCESS_KEY_ID="$access_key" AWS_SECRET_ACCESS_KEY="$secret_key" AWS_EC2_METADATA_DISABLED=true \
    VELERO_NAMESPACE=velero "$tools/velero" server --plugin-dir "$work/plugins"
  namespace=velero await "Velero has reached its store" has_field backupstoragelocation/default .status.phase Available
}

clean_up_velero() { set_reclaim_policy Delete; }

describe_velero() {
  velero get backups.velero.io,restores.velero.io --selector "scenario=${namespace%-copy}" --output json |
    jq --compact-output '.items[] | [.metadata.name, .status]'
}

velero() { kubectl --namespace velero "$@"; }

# run_velero KIND PHASE SPEC: prints the resource's name when it has ended in this phase.
run_velero() {
  local name
  name=$(
    echo "{apiVersion: velero.io/v1, kind: $1, metadata: {generateName: $namespace-, labels: {scenario: $namespace}}, spec: {$3}}" |
      sed '1i---' | velero create --filename - --output name
  ) || return
  namespace=velero wait_for "$timeout" "the end of $name" has_ended "$name"
  expect "the phase of $name" "$2" "$(namespace=velero field "$name" .status.phase)"
  echo "${name#*/}"
}

has_ended() { [[ $(field "$1" .status.phase) == @(Completed|PartiallyFailed|Failed*) ]]; }

export_namespace() {
  exported=$(run_velero Backup Completed "includedNamespaces: [$namespace]")
  say "exported as $exported"
}

# restore_export PHASE [FIELDS]
restore_export() {
  restore=$(run_velero Restore "$1" "backupName: $exported, ${2:-}")
  say "the restore $restore is $1"
}

volumes() {
  kubectl get persistentvolumes --output "jsonpath={.items[?(@.spec.claimRef.namespace==\"$namespace\")].metadata.name}"
}

retain_volumes() { set_reclaim_policy Retain; }

set_reclaim_policy() {
  local volume
  for volume in $(volumes); do
    kubectl patch persistentvolume "$volume" --patch "spec: {persistentVolumeReclaimPolicy: $1}" >/dev/null
  done
}

# The files of a retained volume stay, and Velero creates its PersistentVolume again. The other volumes are emptied.
lose_namespace() {
  local volume retained=()
  for volume in $(volumes); do
    ! has_field "persistentvolume/$volume" .spec.persistentVolumeReclaimPolicy Retain || retained+=("$volume")
  done
  kubectl delete namespace "$namespace" --timeout "${timeout}s" >/dev/null
  [[ ${#retained[@]} == 0 ]] || kubectl delete persistentvolumes "${retained[@]}" >/dev/null
  await "the namespace is lost" has_no_volumes
}

has_no_volumes() { [[ -z $(volumes || echo failed) ]]; }
