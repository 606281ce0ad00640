#!/usr/bin/env bash
# Checks the admission policies that read a status. No operator reconciles the resources here, so this script writes their status.
#
#   policies.sh NAMESPACE
set -euo pipefail

namespace=${1:?usage: policies.sh NAMESPACE}
readonly test_label=policy-test

main() {
  trap clean_up EXIT
  check_members
  check_schedules
}

check_members() {
  local voter='{name: one-1, role: Voter, health: Healthy, state: InStep}'
  local learner='{name: one-2, role: Learner, health: Unknown, state: Starting}'
  local removed='{name: one-0, role: Unlisted, health: Unknown, state: Stopping}'
  local asleep='{name: one-1, role: Voter, health: Unhealthy, state: Stopped}'
  local time='"2001-01-01T00:00:00Z"'

  # Velero restores Pods before their cluster.
  admits create_pod one one-0
  create KvorumCluster one '{}'
  create KvorumCluster two '{}'
  set_status kvc/two '{clusterId: b, members: [{name: two-0, role: Voter, health: Healthy, state: InStep}]}'
  prints 'two-1 is not a member of KvorumCluster two' create_pod two two-1
  admits create_pod one one-0

  set_status kvc/one "{clusterId: a, members: [$voter, $learner]}"
  prints 'one-0 is not a member of KvorumCluster one' create_pod one one-0
  admits create_pod one one-1
  admits create_pod one one-2
  admits create_pod two two-0
  admits create_pod absent absent-0
  # The operator creates a Pod before it lists the member.
  admits create_pod one one-3 '{apiVersion: kvorum.dev/v1alpha1, kind: KvorumCluster, name: one, uid: a}'
  admits create_labeled_pod one-0 '{kvorum.dev/cluster: one}'
  admits create_labeled_pod one-0 '{}'

  # A removed member is listed until its Pod is gone. Before the first response, no member has a role.
  set_status kvc/one "{members: [$removed]}"
  admits create_pod one one-0
  set_status kvc/one "{members: [$removed, $voter]}"
  prints 'one-0 is not a member' create_pod one one-0

  set_status kvc/one "{phase: Hibernated, members: [$asleep]}"
  prints 'one-2 is not a member' create_pod one one-2
  admits create_pod one one-1

  # A discarded cluster leaves quarantined volumes, and no cluster ID.
  set_status kvc/one "{clusterId: null, members: null, quarantined: [{name: one-0, holds: data, since: $time, until: $time}]}"
  admits create_pod one one-2
  prints 'one-0 is not a member' create_pod one one-0

  set_status kvc/one "{quarantined: null, inPlaceRestore: {current: {phase: Restoring, confirmation: a, startTime: $time, request: {}}}}"
  prints 'one-1 is not a member' create_pod one one-1
}

check_schedules() {
  local time='"2001-01-01T00:00:00Z"'
  local delete=(kube delete kvbs/nightly --dry-run=server)
  local status
  create KvorumCluster protected '{deletionProtection: true}'
  create KvorumBackupSchedule nightly '{clusterName: protected, schedule: "@daily", store: {persistentVolumeClaim: {claimName: unused}}}'
  for status in "lastSuccessfulTime: $time" \
    "recoverableWindow: {firstRevision: 1, firstTime: $time, lastRevision: 1, lastTime: $time}" \
    "lastFailure: {time: $time, reason: BackupSuspect, message: text}"; do
    admits "${delete[@]}"
    set_status kvbs/nightly "{$status}"
    prints 'backs up KvorumCluster protected' "${delete[@]}"
    set_status kvbs/nightly "{${status%%:*}: null}"
  done
  set_status kvbs/nightly "{lastScheduleTime: $time, lastFailure: {time: $time, reason: StoreUnavailable, message: text}}"
  admits "${delete[@]}"
  kube patch kvbs/nightly --type=merge --patch='spec: {deletionProtection: true}'
  prints 'KvorumBackupSchedule nightly has spec.deletionProtection' "${delete[@]}"
}

clean_up() {
  local name
  for name in $(kube get kvc,kvbs --selector=$test_label --output=name); do
    kube patch "$name" --type=merge --patch='spec: {deletionProtection: false}'
    kube delete "$name"
  done
}

kube() { kubectl --namespace "$namespace" "$@"; }

# create KIND NAME SPEC
create() {
  kube create --filename=- <<END
apiVersion: kvorum.dev/v1alpha1
kind: $1
metadata: {name: $2, labels: {$test_label: ""}, annotations: {kvorum.dev/operator-name: $test_label}}
spec: $3
END
}

set_status() { kube patch "$1" --subresource=status --type=merge --patch="status: $2"; }

# create_pod CLUSTER MEMBER [OWNER]
create_pod() { create_labeled_pod "$2" "{kvorum.dev/cluster: $1, kvorum.dev/member: $2}" "${3:-}"; }

# create_labeled_pod NAME LABELS [OWNER] is a dry run.
create_labeled_pod() {
  kube create --dry-run=server --filename=- <<END
apiVersion: v1
kind: Pod
metadata: {name: $1, labels: $2, ownerReferences: [${3:-}]}
spec:
  securityContext: {runAsNonRoot: true, seccompProfile: {type: RuntimeDefault}}
  containers: [{name: unused, image: unused, securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}}]
END
}

admits() { prints '(server dry run)' "$@"; }

# prints TEXT COMMAND... repeats the command, because a policy reads the cluster from a cache.
prints() {
  local output
  local deadline=$((SECONDS + 30))
  until output=$("${@:2}" 2>&1 || true) && [[ $output == *"$1"* ]]; do
    if ((SECONDS > deadline)); then
      echo "policies.sh: '${*:2}' did not print '$1': $output" >&2
      exit 1
    fi
    sleep 0.2
  done
}

main
