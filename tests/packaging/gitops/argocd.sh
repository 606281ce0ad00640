# Argo CD with manifests/gitops/argocd-health.yaml. Each Application syncs automatically, with pruning and self-heal.
# shellcheck shell=bash disable=SC2154  # run.sh sets the variables.

health_checks=$root/manifests/gitops/argocd-health.yaml

# Follows docs/move/bitnami.md, with the chart's own operator.
test_argocd_migration() {
  local values='replicaCount: 1, auth: {rbac: {rootPassword: chosen}}' kept
  commit_chart app "$work/old" "{replicas: 0, etcd: {$values}}"
  create_application app
  fill_old_etcd
  await_application app Synced Healthy
  kept=$(uids service/app-etcd secret/app-etcd statefulset/app-etcd)

  keep_old_etcd
  commit_chart app "$work/parent" "{replicas: 0, etcd: {$values, migration: {enabled: true}}}"
  await_following
  await_application app Synced Degraded
  as_root app put key second >/dev/null
  promote_and_stop_etcd
  commit_chart app "$work/parent" "{replicas: 0, etcd: {$values, migration: {enabled: true, cutOver: true}}}"
  await_application app Synced Healthy
  expect_served chosen second
  expect "the Service, the Secret and the StatefulSet" "$kept" "$(uids service/app-etcd secret/app-etcd statefulset/app-etcd)"

  k delete statefulset,service,secret,configmap,serviceaccount,pvc --selector "$old_etcd" >/dev/null
  k delete secret app-etcd-kv-source --ignore-not-found >/dev/null
  await_application app Synced Healthy
  expect_served chosen second

  # Other releases rely on the policy that the chart's hook has created.
  argo delete "$(application app)" --timeout "${timeout}s" >/dev/null
  uids {validatingadmissionpolicy,validatingadmissionpolicybinding}/crd-downgrade.kvorum.dev pvc/app-etcd-kv-0 service/app-etcd secret/app-etcd >/dev/null
}

# Scaling, a rolling update, its revert and a restore in place, all under self-heal.
test_argocd_lifecycle() {
  local before
  deploy_cluster 'replicas: 1' create
  put db key first
  back_up db good
  deploy_cluster 'replicas: 3'
  expect "the number of members" 3 "$(member_uids db | wc -w)"
  deploy_cluster 'replicas: 1'
  await "one member is left" has_field kvc/db '.status.members[*].role' Voter

  before=$(member_uids db)
  deploy_cluster '{replicas: 1, snapshotCount: 5000}'
  await "the member has restarted" has_other_members db "$before"
  before=$(member_uids db)
  git -C "$(repository db)" revert --no-edit HEAD >/dev/null
  await_application db Synced Healthy
  await "the member has restarted again" has_other_members db "$before"
  edit_spec db 'snapshotCount: 7000'
  await "self-heal reverts an edit" has_field kvc/db .spec.snapshotCount 10000
  await_application db Synced Healthy
  expect_key db key first

  put db key second
  restore_in_place db --backup good
  expect_key db key first
  await_application db Synced Healthy
  expect_no_sync db
}

# The cluster is hibernated, so that it needs no Pods.
test_argocd_size() {
  commit_chart db "$(chart kvorum-cluster)" '{replicas: 5, hibernate: true}'
  create_application db
  await_application db Synced Healthy
  commit_chart db "$(chart kvorum-cluster)" '{hibernate: true}'
  await_application db OutOfSync Healthy Failed
  application_has db .status.operationState.message '*no longer set replicas*from 5 to 3*' || fail "the sync does not name the cause"
  expect "the size" 5 "$(field kvc/db .spec.replicas)"
  commit_chart db "$(chart kvorum-cluster)" '{replicas: 3, hibernate: true}'
  await_application db Synced Healthy
  expect "the size" 3 "$(field kvc/db .spec.replicas)"
}

test_argocd_client_side() { check_synced ""; }

test_argocd_server_side() { check_synced ServerSideApply=true; }

# check_synced OPTION: every sample and chart becomes Synced, and stays so.
check_synced() {
  local sample name kept
  k delete secret s3-credentials >/dev/null
  # The other samples name hosts and images that do not exist here, so no operator runs them.
  for sample in "$root"/manifests/samples/*.yaml; do
    [[ $sample != */production.yaml ]] || continue
    kubectl annotate --local --filename "$sample" kvorum.dev/operator-name=none --output json | sed 's/^{/---\n{/'
  done | commit samples
  create_application samples "$1"
  {
    sed -e 's/replicas: 3/replicas: 1/' -e "s|url: s3://my-bucket/.*|url: s3://backups/$namespace/sample\n    endpoint: $store_endpoint|" \
      "$root/manifests/samples/production.yaml"
    store_secret
  } | commit production
  create_application production "$1"
  commit_chart db "$(chart kvorum-cluster)" "$(
    kubectl patch --local --type merge --output json --patch "backupSchedule: {store: $(store)}" \
      --filename <(echo 'kind: Values' && cat "$root/charts/kvorum-cluster/values-production.yaml") | jq 'del(.kind) | .replicas = 1'
  )"
  create_application db "$1"
  commit_chart app "$work/parent" '{replicas: 0, etcd: {replicaCount: 1, crds: {upgrade: false}}}'
  create_application app "$1"

  await_application samples Synced '*'
  for name in production db app; do
    await_application $name Synced Healthy
  done
  expect_no_sync samples production db app

  kept=$(uids kvc/production kvbs/production secret/s3-credentials kvc/db kvbs/db)
  delete_protected_application production
  delete_protected_application db
  expect "the clusters, their schedules and the store's Secret" "$kept" \
    "$(uids kvc/production kvbs/production secret/s3-credentials kvc/db kvbs/db)"
}

# A change of the dependency without migration.enabled serves no empty store, and its revert brings the data back.
test_argocd_swap() {
  local values="{replicas: 0, etcd: {$installed_operator, auth: {rbac: {rootPassword: chosen}}}}"
  commit_chart app "$work/old" "$values"
  create_application app
  fill_old_etcd
  commit_chart app "$work/parent" "$values"
  await_reason kvc/app-etcd-kv Degraded PredecessorHasData
  await_application app Synced Degraded
  await "the StatefulSet is pruned" has_no statefulsets,pods --selector "$old_etcd"
  expect_held app-etcd

  git -C "$(repository app)" revert --no-edit HEAD >/dev/null
  await_application app Synced Healthy
  expect_served chosen first

  # The old PVC holds no cluster that you have told to start empty, and none that has served.
  deploy_subchart 'auth: {rbac: {rootPassword: chosen}}, migration: {ignoreSource: true}'
  deploy_subchart 'auth: {rbac: {rootPassword: chosen}}'
  expect_served chosen ""
  uids pvc/data-app-etcd-0 >/dev/null
}

# A new name of the subchart prunes the cluster. The renamed one does not start empty, and a revert brings the data back.
test_argocd_rename() {
  local secret
  deploy_subchart "" create
  secret=$(password app)
  await "the Service accepts a write" as_root app put key first
  commit_chart app "$work/parent" "{replicas: 0, etcd: {$installed_operator, fullnameOverride: renamed}}"
  await_reason kvc/renamed-kv Degraded PredecessorHasData
  await_application app Synced Degraded
  expect_held renamed
  git -C "$(repository app)" revert --no-edit HEAD >/dev/null
  await_application app Synced Healthy
  expect_served "$secret" first
}

# Neither a schedule before its cluster nor a hibernated cluster holds up a later wave, or the next commit.
test_argocd_waves() {
  commit_waves "" "" one
  create_application db
  await_application db Synced Healthy
  put db key first
  commit_waves ", hibernate: true" ", suspend: true" two
  await_application db Synced Healthy
  expect "the phase and the last wave" "Hibernated two" "$(field kvc/db .status.phase) $(field configmap/last .data.commit)"
  commit_waves ", hibernate: false" "" three
  await_application db Synced Healthy
  expect "the last wave" three "$(field configmap/last .data.commit)"
  expect_key db key first
}

# A failed restore ends the sync without the later wave, so its correction arrives.
test_argocd_failed_restore() {
  create_cluster source 'replicas: 1'
  back_up source good
  commit_waves ", bootstrap: {restore: {role: Copy, store: $(store misspelled)}}" "" one
  create_application db
  await_reason kvc/db Ready SourceNotFound
  await_application db OutOfSync Degraded Failed
  has_no configmap/last || fail "the last wave has started beside a failed restore"
  commit_waves ", bootstrap: {restore: {role: Copy, store: $(store source)}}" "" two
  await_application db Synced Healthy
  expect "the last wave" two "$(field configmap/last .data.commit)"
  expect_key db key first
}

# Deleting the Application of a protected cluster deletes nothing until you lift the protection and confirm.
test_argocd_deletion() {
  local kept
  deploy_subchart 'auth: {rbac: {rootPassword: chosen}}, kvorum: {deletionProtection: true}' create
  as_root app put key first >/dev/null
  kept=$(uids kvc/app-etcd-kv service/app-etcd secret/app-etcd deployment/app)
  delete_protected_application app
  expect "the Application's objects" "$kept" "$(uids kvc/app-etcd-kv service/app-etcd secret/app-etcd deployment/app)"
  expect_served chosen first

  edit_spec app-etcd-kv 'deletionProtection: false'
  argo annotate "$(application app)" "argocd.argoproj.io/deletion-approved=$(date --utc +%FT%TZ)" >/dev/null
  await "the cluster is deleted" has_no kvc/app-etcd-kv deployment/app
  uids pvc/app-etcd-kv-0 >/dev/null
}

# The password stays if rootPassword leaves the values, also in a commit that the API server rejects.
test_argocd_password() {
  deploy_subchart 'auth: {rbac: {rootPassword: chosen}}' create
  as_root app put key first >/dev/null
  commit_chart app "$work/parent" "{replicas: 0, etcd: {$installed_operator, kvorum: {snapshotCount: -1}}}"
  await_application app OutOfSync Healthy Failed
  expect_served chosen first
  deploy_subchart ""
  expect_served chosen first
  expect_no_sync app

  deploy_subchart 'auth: {rbac: {rootPassword: changed}}'
  expect_served changed first
  deploy_subchart ""
  expect_served changed first
  expect_no_sync app
}

# While the operator is down, an edit holds up the sync only until the check's deadline. That is 40 seconds here.
test_argocd_unreconciled() {
  commit_waves "" "" one
  create_application db
  await_application db Synced Healthy
  argo patch configmap argocd-cm --type merge --patch "$(sed 's/os.time() - 600/os.time() - 40/' "$health_checks")" >/dev/null
  scale_operator 0
  # The deadline must count from the edit, and not from the cluster's creation.
  until (($(age kvc/db) > 40)); do sleep 1; done
  commit_waves ", auditLog: true" "" two
  await "the edit is applied" has_field kvc/db .spec.auditLog true
  refresh db normal
  expect "the sync and the health" "Running Progressing" "$(application_field db '.status.operationState.phase} {.status.health.status')"
  sleep 40
  await_application db OutOfSync Degraded Failed
  expect "the last wave" one "$(field configmap/last .data.commit)"

  argo patch configmap argocd-cm --type merge --patch-file "$health_checks" >/dev/null
  scale_operator 1
  await_ready db
  commit_waves ", auditLog: true" "" three
  await_application db Synced Healthy
}

# Tracking by label prunes none of the operator's objects, although they have the Application's name in that label.
# Argo CD also takes the operator's chart over here, which the other scenarios could notice.
test_argocd_labels() {
  local name=$namespace-db kept
  commit_chart kvorum-operator "$(chart kvorum-operator)" '{}'
  create_application kvorum-operator "" kvorum-system
  await_application kvorum-operator Synced Healthy
  expect_no_sync kvorum-operator
  clean_up_argocd

  argo patch configmap argocd-cm --patch 'data: {application.resourceTrackingMethod: label}' >/dev/null
  resource KvorumCluster "$name" 'replicas: 1, tls: {}, auth: {}' | commit db
  create_application db
  await_application db Synced Healthy
  expect "the tracking label" "$name" "$(field "kvc/$name" '.metadata.labels.app\.kubernetes\.io/instance')"
  put "$name" key first
  kept=$(uids pods,pvc,services,secrets)
  resource KvorumCluster "$name" 'replicas: 1, tls: {}, auth: {}, deletionProtection: false' | commit db
  await_application db Synced Healthy
  expect_no_sync db
  expect "the operator's objects" "$kept" "$(uids pods,pvc,services,secrets)"
  expect_key "$name" key first
}

# --- Argo CD ---

start_argocd() {
  kubectl create namespace argocd --dry-run=client --output yaml | kubectl apply --filename - >/dev/null
  install_crds "$tools/argocd-crds.yaml"
  argo delete configmap argocd-cm --ignore-not-found >/dev/null
  argo apply --filename - >/dev/null <<END
---
{apiVersion: v1, kind: ConfigMap, metadata: {name: argocd-cm, labels: {app.kubernetes.io/part-of: argocd}}}
---
{apiVersion: v1, kind: Secret, metadata: {name: argocd-secret, labels: {app.kubernetes.io/part-of: argocd}}, stringData: {server.secretkey: test}}
---
apiVersion: argoproj.io/v1alpha1
kind: AppProject
metadata: {name: default}
spec: {sourceRepos: ["*"], destinations: [{server: "*", namespace: "*"}], clusterResourceWhitelist: [{group: "*", kind: "*"}]}
END
  argo patch configmap argocd-cm --type merge --patch-file "$health_checks" >/dev/null

  mkdir -p "$work/bin"
  ln -sf "$tools/helm3" "$work/bin/helm"
  start_program redis redis-server --bind 127.0.0.1 --save ""
  start_program argocd-repo-server ARGOCD_GPG_ENABLED=false ARGOCD_ASK_PASS_SOCK="$work/ask-pass" \
    "$tools/argocd" argocd-repo-server --redis 127.0.0.1:6379 --address 127.0.0.1 --metrics-address 127.0.0.1 --disable-tls
  start_program argocd-controller ARGOCD_GPG_ENABLED=false ARGOCD_FAKE_IN_CLUSTER=true \
    "$tools/argocd" argocd-application-controller --redis 127.0.0.1:6379 --repo-server 127.0.0.1:8081 --repo-server-plaintext --namespace argocd
}

clean_up_argocd() {
  local name
  for name in $(argo get applications --selector "scenario=$namespace" --output name); do
    # Without its finalizer, an Application leaves its objects.
    argo patch "$name" --type merge --patch 'metadata: {finalizers: null}' >/dev/null
    argo delete "$name" --ignore-not-found >/dev/null
  done
}

describe_argocd() {
  argo get applications --selector "scenario=$namespace" --output json | jq --compact-output '.items[] | .metadata.name, (.status |
    [.sync.status, .health.status, .conditions], (.operationState | [.phase, .message]), (.resources[]? | select(.status != "Synced")))'
}

argo() { kubectl --namespace argocd "$@"; }

application() { echo "application/$namespace-$1"; }

repository() { echo "$work/git/$namespace-$1"; }

git() { GIT_CONFIG_GLOBAL=/dev/null command git -c user.name=test -c user.email=test@example.com "$@"; }

# commit APPLICATION: commits the manifests on standard input.
commit() {
  mkdir -p "$(repository "$1")"
  cat >"$(repository "$1")/manifests.yaml"
  commit_files "$1"
}

# commit_chart APPLICATION CHART VALUES
commit_chart() {
  local directory
  directory=$(repository "$1")
  mkdir -p "$directory"
  rm -rf "${directory:?}"/*
  if [[ -d $2 ]]; then
    cp -RL "$2/." "$directory"
  else
    tar --extract --file "$2" --directory "$directory" --strip-components 1
  fi
  printf -- '---\n%s\n' "$3" >"$directory/test-values.yaml"
  commit_files "$1"
}

commit_files() {
  local directory
  directory=$(repository "$1")
  [[ -d $directory/.git ]] || git -C "$directory" init --quiet --initial-branch main
  git -C "$directory" add --all
  git -C "$directory" commit --quiet --message change
  # This stands for the webhook of a Git server.
  [[ -z $(argo get "$(application "$1")" --ignore-not-found --output name) ]] || refresh "$1" normal
}

# commit_waves CLUSTER_FIELDS SCHEDULE_FIELDS TEXT: a schedule, then its cluster, then a ConfigMap with the text.
commit_waves() {
  {
    resource KvorumBackupSchedule nightly "clusterName: db, schedule: '@yearly', store: $(store)$2" -1
    resource KvorumCluster db "replicas: 1$1" 0
    echo ---
    echo "{apiVersion: v1, kind: ConfigMap, metadata: {name: last, annotations: {argocd.argoproj.io/sync-wave: '1'}}, data: {commit: $3}}"
  } | commit db
}

# deploy_cluster VALUES [create]
deploy_cluster() {
  commit_chart db "$(chart kvorum-cluster)" "$1"
  [[ -z ${2:-} ]] || create_application db
  await_application db Synced Healthy
  await_ready db
}

# deploy_subchart VALUES [create]
deploy_subchart() {
  commit_chart app "$work/parent" "{replicas: 0, etcd: {$installed_operator, $1}}"
  [[ -z ${2:-} ]] || create_application app
  await_application app Synced Healthy
  await_ready app-etcd-kv
}

# create_application NAME [SYNC_OPTION] [NAMESPACE]: a failed sync is retried twice, because the default of five takes minutes.
create_application() {
  local helm=null
  [[ ! -e $(repository "$1")/Chart.yaml ]] || helm="{releaseName: $1, valueFiles: [test-values.yaml], skipCrds: true}"
  argo create --filename - >/dev/null <<END
apiVersion: argoproj.io/v1alpha1
kind: Application
metadata:
  name: $namespace-$1
  labels: {scenario: $namespace}
  finalizers: [resources-finalizer.argocd.argoproj.io/foreground]
spec:
  project: default
  source: {repoURL: "file://$(repository "$1")", targetRevision: main, path: ., helm: $helm}
  destination: {server: "https://kubernetes.default.svc", namespace: ${3:-$namespace}}
  syncPolicy: {automated: {prune: true, selfHeal: true}, syncOptions: [${2:-}], retry: {limit: 2}}
END
}

application_field() { argo get "$(application "$1")" --output "jsonpath={$2}"; }

# shellcheck disable=SC2053  # The second argument is a pattern.
application_has() { [[ $(application_field "$1" "$2") == $3 ]]; }

# refresh APPLICATION normal|hard: returns when Argo CD has compared the newest commit with the live objects.
refresh() {
  argo annotate "$(application "$1")" --overwrite "argocd.argoproj.io/refresh=$2" >/dev/null
  wait_for "$timeout" "the refresh of $1" application_has "$1" '.metadata.annotations.argocd\.argoproj\.io/refresh' ""
}

# await_application NAME SYNC HEALTH [PHASE]: waits until the sync of the newest commit has ended in this state.
await_application() {
  local fields='.status.operationState.syncResult.revision} {.status.operationState.phase} {.status.sync.status} {.status.health.status}{.operation'
  local expected
  expected="$(git -C "$(repository "$1")" rev-parse HEAD) ${4:-Succeeded} $2 $3"
  refresh "$1" normal
  wait_for "$timeout" "the sync of $1 ends" application_has "$1" "$fields" "$expected"
  # The health can still be that of the objects before the sync.
  refresh "$1" normal
  await "$1 is $2 and $3" application_has "$1" "$fields" "$expected"
}

# expect_no_sync APPLICATION...: rendering again finds no difference, so self-heal stays idle.
expect_no_sync() {
  local name before
  for name in "$@"; do
    before=$(application_field "$name" .status.operationState.startedAt)
    refresh "$name" hard
    sleep 3
    refresh "$name" hard
    expect "the state and the last sync of $name" "Synced $before" \
      "$(application_field "$name" '.status.sync.status} {.status.operationState.startedAt}{.operation')"
  done
}

# Returns when the controller has examined the Application's objects, and asks for a confirmation.
delete_protected_application() {
  local log=$state/log/gitops-argocd-controller.log length
  length=$(wc --lines <"$log")
  argo delete "$(application "$1")" --wait=false >/dev/null
  await "Argo CD waits for a confirmation to delete $1" \
    awk "NR > $length && /\"$namespace-$1\"/ && /requires manual confirmation/ { found = 1 } END { exit !found }" "$log"
}

# expect_held SERVICE: the subchart's member runs, but has not bootstrapped and gets no client.
expect_held() {
  await "the member of $1-kv runs" has_field "pod/$1-kv-0" .status.phase Running
  refuses "deadline exceeded" ctl "$1" --command-timeout 5s put key empty
  expect "the reason and the cluster ID" "PredecessorHasData " "$(condition "kvc/$1-kv" Ready reason) $(field "kvc/$1-kv" .status.clusterId)"
}

has_other_members() { is_ready "$1" && [[ $(member_uids "$1") != @(""|"$2") ]]; }
