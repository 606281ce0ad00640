#!/usr/bin/env bash
# Tests Kvorum under real Argo CD, Velero and Flux's Helm controller, on the test Kubernetes.
#
#   run.sh PROGRAMS IMAGES [SCENARIO...]   both are directories; a tool's name selects all of its scenarios
#
# One tool runs at a time, on this machine. Its scenarios run side by side, each in the namespace of its name. The scenario
# argocd-waves is the function test_argocd_waves in argocd.sh.
#
# KVORUM_KUBE_KEEP=1   uses the running Kubernetes, and leaves it running
# KVORUM_RELEASE_FILES directory with CHART-VERSION.tgz, to test those instead of the charts in the checkout
# KVORUM_TEST_JOBS     number of scenarios that run at once (default: 3)
# KVORUM_TEST_TIMEOUT  seconds to wait for each step (default: 240)
source "$(dirname "$0")/../lib.sh"
source "$root/tests/packaging/gitops/clusters.sh"
source "$root/tests/packaging/gitops/argocd.sh"
source "$root/tests/packaging/gitops/velero.sh"
source "$root/tests/packaging/gitops/flux.sh"

known=(
  argocd-{migration,lifecycle,size,client-side,server-side,swap,rename,waves,failed-restore,deletion,password,unreconciled,labels}
  velero-{rehearsal,old-export,old-export-of-one,disabled,retained,empty,adoption,retired}
  flux-{migration,drift,sample,stalled-restore,abandoned-restore,abandoned-migration,takeover,rollback,uninstall,patched-uninstall,rename}
)
# These change the operator or a tool's settings, so no other scenario runs beside them.
exclusive=(argocd-{unreconciled,labels} velero-retired)
work=$state/gitops
namespace=default
# shellcheck disable=SC2034  # wait_for reads it. Each poll starts a kubectl, and several scenarios poll at once.
poll_seconds=2

main() {
  [[ $# -ge 2 ]] || fail "usage: run.sh PROGRAMS IMAGES [SCENARIO...]"
  local programs images=$2 tool scenarios=()
  programs=$(realpath "$1")
  select_scenarios "${@:3}"
  check_charts
  [[ -n ${KVORUM_KUBE_KEEP:-} ]] || KVORUM_KUBE_SERVER=$programs/kvorum "$here/up.sh"
  need_bench
  stop_programs
  rm -rf "$work"
  mkdir -p "$work/passed"
  trap stop_programs EXIT
  build_charts
  build_images
  "$here/images.sh" "$images"/kvorum{,-operator}.tar "$work"/{client,etcd}.tar
  for tool in argocd velero flux; do
    [[ " ${scenarios[*]}" != *" $tool-"* ]] || run_tool $tool
  done
  report
  [[ -n ${KVORUM_KUBE_KEEP:-} ]] || "$here/down.sh"
}

# Sets the array scenarios.
select_scenarios() {
  local name scenario
  for name in "$@"; do
    [[ " ${known[*]} argocd velero flux " == *" $name "* ]] || fail "unknown scenario '$name': use a tool, or one of ${known[*]}"
  done
  for scenario in "${known[@]}"; do
    if [[ $# == 0 || " $* " == *" $scenario "* || " $* " == *" ${scenario%%-*} "* ]]; then
      scenarios+=("$scenario")
    fi
  done
}

run_tool() {
  local scenario limit=${KVORUM_TEST_JOBS:-3}
  say "--- $1"
  reset_operator
  # The subshell keeps the programs out of this shell's jobs.
  (
    start_store
    start_network
    "start_$1"
  )
  for scenario in "${scenarios[@]}"; do
    [[ $scenario == "$1"-* ]] || continue
    [[ " ${exclusive[*]} " != *" $scenario "* ]] || limit=1
    while (($(jobs -pr | wc -l) >= limit)); do sleep 1; done
    run_scenario "$scenario" 2>&1 | sed --unbuffered "s/^/[$scenario] /" &
  done
  wait
  stop_programs
}

# Also undoes what a failed exclusive scenario has changed.
reset_operator() { install_operator kvorum-operator kvorum-system --force-conflicts; }

run_scenario() {
  namespace=$1
  local started=$SECONDS
  # shellcheck disable=SC2064  # A scenario may change namespace.
  trap "[[ -e '$work/passed/$1' ]] || describe_failure" EXIT
  clean_up
  kubectl create namespace "$namespace" >/dev/null
  kubectl label namespace "$namespace" pod-security.kubernetes.io/enforce=restricted "scenario=$namespace" >/dev/null
  store_secret | apply
  "test_${1//-/_}"
  clean_up --wait=false
  touch "$work/passed/$1"
  say "passed in $((SECONDS - started)) s"
}

describe_failure() {
  set +e
  "describe_${namespace%%-*}"
  k get kvorum --output json | jq --compact-output '.items[] | .kind + "/" + .metadata.name, .status.nextStep,
    (.status.conditions[]? | select(.reason != "Settled") | [.type, .status, .reason, .message])'
  k get pods,persistentvolumeclaims,services,secrets
  k get events --sort-by .metadata.creationTimestamp | tail -n 15
  say FAILED
}

# clean_up [FLAG]: also removes what a failed run has left.
clean_up() {
  local object
  "clean_up_${namespace%%-*}"
  for object in $(k get kvc,kvbs --output name); do
    k patch "$object" --type merge --patch 'spec: {deletionProtection: false}' >/dev/null
  done
  kubectl delete namespace "$namespace" "$namespace-copy" --ignore-not-found --timeout "${timeout}s" "$@" >/dev/null
}

report() {
  local scenario failed=()
  for scenario in "${scenarios[@]}"; do
    [[ -e $work/passed/$scenario ]] || failed+=("$scenario")
  done
  echo "$((${#scenarios[@]} - ${#failed[@]})) passed, ${#failed[@]} failed"
  [[ ${#failed[@]} == 0 ]] || fail "${failed[*]} failed; Kubernetes is still running, and 'make kube-down' removes it"
}

# Argo CD and Velero serve metrics on every interface, so the tools get a network namespace on the nodes' bridge.
start_network() {
  local link=$bridge-ops holder
  # The kernel may keep the link of the previous run for minutes.
  ip link delete "$link" 2>/dev/null || true
  launch gitops-network unshare --net sleep infinity
  holder=$(pid_of gitops-network)
  wait_for 60 "the tools' network" grep --quiet --line-regexp sleep "/proc/$holder/comm"
  ip link add "$link" up master "$bridge" type veth peer name eth0 address 02:00:00:00:00:41 netns "$holder"
  nsenter --net --target "$holder" ip -batch - <<END
link set lo up
link set eth0 up
address add ${subnet}8/$subnet_bits dev eth0
END
}

# start_program NAME [VARIABLE=VALUE...] COMMAND...: the program inherits no proxy and no cloud credentials.
start_program() {
  mkdir -p "$work/tmp"
  launch "gitops-$1" nsenter --net --target "$(pid_of gitops-network)" \
    env -i PATH="$work/bin:$PATH" HOME="$work" TMPDIR="$work/tmp" KUBECONFIG="$state/kubeconfig" "${@:2}"
}

stop_programs() {
  local file
  for file in "$state"/pid/gitops-*; do
    [[ -e $file ]] || continue
    stop "${file##*/}"
    forget "${file##*/}"
  done
}

install_crds() {
  kubectl apply --server-side --filename "$1" >/dev/null
  wait_for 60 "the CRDs in $1" kubectl wait --for condition=Established --filename "$1"
}

main "$@"
