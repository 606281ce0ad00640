#!/usr/bin/env bash
# Tests the chart kvorum-etcd and the cooperation of operators on the test Kubernetes. Each scenario starts without Kvorum's CRDs.
#
#   run.sh PROGRAMS IMAGES [SCENARIO...]   both are directories; the scenarios are the other scripts here
#
# KVORUM_KUBE_KEEP=1   uses the running Kubernetes, and leaves it running
# KVORUM_HELM          path of another helm, such as Helm 3
# KVORUM_RELEASE_FILES directory with CHART-VERSION.tgz, to test those instead of the charts in the checkout
# KVORUM_TEST_TIMEOUT  seconds to wait for each step (default: 240)
source "$(dirname "$0")/../lib.sh"

namespace=apps
source "$root/tests/packaging/subchart/releases.sh"
source "$root/tests/packaging/subchart/operators.sh"
source "$root/tests/packaging/subchart/migration.sh"
source "$root/tests/packaging/subchart/aliases.sh"
source "$root/tests/packaging/subchart/names.sh"
source "$root/tests/packaging/subchart/renames.sh"
source "$root/tests/packaging/subchart/permissions.sh"
source "$root/tests/packaging/subchart/template.sh"
source "$root/tests/packaging/subchart/remediation.sh"

main() {
  [[ $# -ge 2 ]] || fail "usage: run.sh PROGRAMS IMAGES [SCENARIO...]"
  local programs images=$2 scenario scenarios=("${@:3}")
  local known=(releases operators migration aliases names renames permissions template remediation)
  programs=$(realpath "$1")
  [[ ${#scenarios[@]} != 0 ]] || scenarios=("${known[@]}")
  for scenario in "${scenarios[@]}"; do
    [[ " ${known[*]} " == *" $scenario "* ]] || fail "unknown scenario '$scenario': use one of ${known[*]}"
  done
  check_charts
  work=$(mktemp -d)
  trap finish EXIT
  [[ -n ${KVORUM_KUBE_KEEP:-} ]] || KVORUM_KUBE_SERVER=$programs/kvorum "$here/up.sh"
  build_charts
  build_images
  "$here/images.sh" "$images"/kvorum{,-operator}.tar "$work"/{client,etcd}.tar
  for scenario in "${scenarios[@]}"; do
    say "--- $scenario"
    expect "the number of Kvorum's CRDs" 0 "$(kubectl get crds --output name | grep -c kvorum.dev)"
    kubectl create namespace $namespace
    kubectl label namespace $namespace pod-security.kubernetes.io/enforce=restricted
    "test_$scenario"
    clean_up
  done
  [[ -n ${KVORUM_KUBE_KEEP:-} ]] || "$here/down.sh"
  say "all scenarios passed"
}

finish() {
  local status=$?
  rm -rf "$work"
  ((status != 0)) && [[ -e $state/kubeconfig ]] || return 0
  set +e
  k get kvorum --output yaml
  k get pods,persistentvolumeclaims,services,secrets,leases --output wide
  k get events --sort-by .metadata.creationTimestamp | tail -n 40
  k logs --selector app.kubernetes.io/name=kvorum-operator --prefix --tail 30
  k logs --selector client --prefix --tail 5
  say "FAILED; Kubernetes is still running, and 'make kube-down' removes it"
}

clean_up() {
  local release where
  while read -r release where _; do
    [[ -z $release ]] || helm uninstall "$release" --namespace "$where" >/dev/null
  done < <(helm list --all-namespaces --no-headers)
  kubectl delete namespace $namespace kvorum-system --ignore-not-found --timeout "${timeout}s"
  kubectl delete persistentvolumes --selector test=subchart >/dev/null
  kubectl delete validatingadmissionpolicies,validatingadmissionpolicybindings --selector app.kubernetes.io/name=kvorum-operator >/dev/null
  kubectl delete --filename "$root/charts/kvorum-etcd/crds" --ignore-not-found >/dev/null
  kubectl delete --filename "$root/charts/kvorum-etcd/files/crd-downgrade-policy.yaml" --ignore-not-found >/dev/null
}

# release NAME FLAG...: installs or upgrades the parent chart. Some releases never become ready, so it cannot use
# --wait. Helm 4 then does not wait for new CRDs either, and the manual says to repeat the command.
release() {
  local command=(helm upgrade --install "$1" "$work/${parent:-parent}" "${@:2}") error
  error=$("${command[@]}" 2>&1 >/dev/null) && return
  echo "$error" >&2
  [[ $error == *"ensure CRDs are installed first"* ]] && await_crd && "${command[@]}" >/dev/null
}

# `kubectl wait` fails on a CRD that has no conditions yet.
await_crd() {
  await "the CRD is established" has_field crd/kvorumclusters.kvorum.dev '.status.conditions[?(@.type=="Established")].status' True
}

main "$@"
