# The object store, and the steps on clusters that the scenarios of all tools share.
# shellcheck shell=bash disable=SC2154  # run.sh sets the variables.

store_address=${subnet}9
store_endpoint=http://$store_address:8333
access_key=test-access-key
secret_key=test-secret-key
# The labels of the etcd that the chart $work/old installs.
old_etcd=app.kubernetes.io/name=etcd,app.kubernetes.io/instance=app

start_store() {
  rm -rf "$work/s3"
  mkdir "$work/s3"
  jq --null-input --arg id $access_key --arg secret $secret_key \
    '{identities: [{name: "test", credentials: [{accessKey: $id, secretKey: $secret}], actions: ["Admin"]}]}' >"$work/s3/s3.json"
  launch gitops-s3 env --chdir "$work/s3" "$here/object-store.sh" "$store_address"
  wait_for "$timeout" "the object store" create_bucket
}

create_bucket() {
  put_object backups "" || true
  put_object backups/probe ready
}

put_object() {
  curl --fail --noproxy '*' --max-time 10 --aws-sigv4 aws:amz:us-east-1:s3 --user "$access_key:$secret_key" --request PUT --data-raw "$2" \
    --header 'x-amz-content-sha256: UNSIGNED-PAYLOAD' --header 'Content-Type: text/plain' "$store_endpoint/$1"
}

# store [PREFIX]: prints a value for the field store.
store() { echo "{url: 's3://backups/$namespace/${1:-db}', endpoint: '$store_endpoint', region: us-east-1, credentialsSecret: s3-credentials}"; }

store_secret() {
  printf -- '---\n{apiVersion: v1, kind: Secret, metadata: {name: s3-credentials}, stringData: {AWS_ACCESS_KEY_ID: %s, AWS_SECRET_ACCESS_KEY: %s}}\n' \
    $access_key $secret_key
}

# resource KIND NAME SPEC [WAVE]: prints a manifest, with Argo CD's sync wave.
resource() {
  printf -- '---\n{apiVersion: kvorum.dev/v1alpha1, kind: %s, metadata: {name: %s%s}, spec: {%s}}\n' \
    "$1" "$2" "${4:+, annotations: {argocd.argoproj.io/sync-wave: \"$4\"\}}" "$3"
}

apply() { k apply --filename - >/dev/null; }

# edit_spec CLUSTER FIELDS
edit_spec() { k patch "kvc/$1" --type merge --patch "spec: {$2}" >/dev/null; }

condition() { field "$1" ".status.conditions[?(@.type==\"$2\")].$3"; }

has_reason() { [[ $(condition "$1" "$2" reason) == "$3" ]]; }

# await_reason OBJECT CONDITION REASON
await_reason() { await "$2 of $1 has the reason $3" has_reason "$@"; }

# await_true OBJECT CONDITION
await_true() { await "$1 is $2" has_field "$1" ".status.conditions[?(@.type==\"$2\")].status" True; }

# uids OBJECT...: fails if one is missing, and marks one that is being deleted.
uids() { k get "$@" --output json | jq --raw-output --exit-status '[(.items // [.])[].metadata | .uid + (.deletionTimestamp // "")] | join(" ")'; }

# age OBJECT: prints the seconds since its creation.
age() { echo $(($(date +%s) - $(date +%s --date "$(field "$1" .metadata.creationTimestamp)"))); }

scale_operator() {
  kubectl --namespace kvorum-system scale deployment/kvorum-operator --replicas "$1" >/dev/null
  [[ $1 != 0 ]] || namespace=kvorum-system await "the operator has stopped" has_no pods
}

# put CLUSTER KEY VALUE: the plugin supplies the certificate and the password.
put() { wait_for "$timeout" "a write to $1" plugin ctl "$1" -- put "$2" "$3"; }

# expect_key CLUSTER KEY VALUE
expect_key() {
  local value
  wait_for "$timeout" "a read from $1" read_value "$1" "$2"
  expect "the key '$2' in $1" "$3" "$value"
}

read_value() { value=$(plugin ctl "$1" -- get "$2" --print-value-only); }

# quietly COMMAND...: prints the output only if the command fails.
quietly() {
  local output
  output=$("$@" 2>&1) || fail "'$*' failed: $output"
}

# create_cluster NAME SPEC: the cluster has key=first.
create_cluster() {
  resource KvorumCluster "$1" "$2" | apply
  await_ready "$1"
  put "$1" key first
}

# back_up CLUSTER BACKUP: stores it under the cluster's name.
back_up() {
  resource KvorumBackup "$2" "clusterName: $1, store: $(store "$1")" | apply
  await_true "kvb/$2" Succeeded
}

# restore_in_place CLUSTER FLAG...
restore_in_place() {
  quietly plugin restore "$1" --in-place --yes --timeout "${timeout}s" "${@:2}"
  await_ready "$1"
}

# Gives the etcd of the release app a key and authentication, as Bitnami's image would.
fill_old_etcd() {
  await "etcd serves" ctl app-etcd put key first
  quietly ctl app-etcd user add root --new-user-password "$(password app)"
  quietly ctl app-etcd auth enable
}

# Step 3 of docs/move/bitnami.md.
keep_old_etcd() {
  k annotate statefulset,service,secret,configmap,serviceaccount --selector $old_etcd --overwrite helm.sh/resource-policy=keep \
    argocd.argoproj.io/sync-options=Prune=false argocd.argoproj.io/compare-options=IgnoreExtraneous >/dev/null
}

await_following() { await "the cluster follows etcd" has_field kvc/app-etcd-kv .status.migration.phase Following; }

# Step 4, and the command of step 5.
promote_and_stop_etcd() {
  await "the writer has stopped" has_no pods --selector client=app
  quietly plugin promote app-etcd-kv --accept=WritableSource --yes
  await_ready app-etcd-kv
  k scale statefulset/app-etcd --replicas 0 >/dev/null
  await "etcd has stopped" has_no pods --selector $old_etcd
  k delete service app-etcd-headless >/dev/null
}

# expect_served PASSWORD VALUE: a client of the release app gets the key through its Service, with the password in its Secret.
expect_served() {
  expect "the password" "$1" "$(password app)"
  await "the Service accepts a write" as_root app put probe written
  expect "the key behind the Service" "$2" "$(as_root app get key --print-value-only)"
  refuses "user name is empty" ctl app-etcd get key
}

# Values for the charts $work/parent and $work/old, to put inside the value etcd.
# shellcheck disable=SC2034  # argocd.sh and flux.sh use it.
installed_operator='replicaCount: 1, operator: {enabled: false}, crds: {upgrade: false}'
