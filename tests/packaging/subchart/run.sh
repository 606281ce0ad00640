#!/usr/bin/env bash
# Tests the chart kvorum-etcd and the cooperation of operators on the test Kubernetes. Each scenario starts without Kvorum's CRDs.
#
#   run.sh PROGRAMS IMAGES [SCENARIO...]   both are directories; the scenarios are the other scripts here
#
# KVORUM_KUBE_KEEP=1   uses the running Kubernetes, and leaves it running
# KVORUM_HELM          path of another helm, such as Helm 3
# KVORUM_RELEASE_FILES directory with CHART-VERSION.tgz, to test those instead of the charts in the checkout
# KVORUM_TEST_TIMEOUT  seconds to wait for each step (default: 240)
source "$(dirname "$0")/../../kube/lib.sh"

root=$(cd "$here/../.." && pwd)
namespace=apps
timeout=${KVORUM_TEST_TIMEOUT:-240}
source "$root/tests/packaging/subchart/releases.sh"
source "$root/tests/packaging/subchart/operators.sh"
source "$root/tests/packaging/subchart/migration.sh"
source "$root/tests/packaging/subchart/aliases.sh"
source "$root/tests/packaging/subchart/names.sh"
source "$root/tests/packaging/subchart/permissions.sh"
source "$root/tests/packaging/subchart/template.sh"
source "$root/tests/packaging/subchart/remediation.sh"

main() {
  [[ $# -ge 2 ]] || fail "usage: run.sh PROGRAMS IMAGES [SCENARIO...]"
  local programs images=$2 name scenario scenarios=("${@:3}")
  local known=(releases operators migration aliases names permissions template remediation)
  programs=$(realpath "$1")
  [[ ${#scenarios[@]} != 0 ]] || scenarios=("${known[@]}")
  for scenario in "${scenarios[@]}"; do
    [[ " ${known[*]} " == *" $scenario "* ]] || fail "unknown scenario '$scenario': use one of ${known[*]}"
  done
  for name in kvorum-cluster kvorum-etcd kvorum-operator; do
    [[ -e $(chart $name) ]] || fail "KVORUM_RELEASE_FILES lacks $(chart $name): build it with make dist"
  done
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

# chart NAME: prints the path of the chart under test.
chart() {
  local source=$root/charts/$1
  if [[ -n ${KVORUM_RELEASE_FILES:-} ]]; then
    echo "$KVORUM_RELEASE_FILES/$1-$(sed -n 's/^version: //p' "$source/Chart.yaml").tgz"
  else
    echo "$source"
  fi
}

# $work/parent depends on kvorum-etcd, and $work/old is the same chart with etcd in a StatefulSet.
build_charts() {
  cp -R "$root/tests/packaging/charts/parent" "$work/parent"
  cp -R "$root/tests/packaging/charts/parent" "$work/old"
  mkdir "$work"/{parent,old}/charts
  cp -RL "$(chart kvorum-etcd)" "$work/parent/charts/"
  cp -R "$root/tests/packaging/charts/statefulset" "$work/old/charts/"
  sed -i 's/name: kvorum-etcd/name: statefulset/' "$work/old/Chart.yaml"
}

build_images() {
  mkdir -p "$work"/client/{bin,tmp} "$work/etcd/bin"
  chmod 1777 "$work/client/tmp"
  cp -a "$state/base-image/bin/." "$work/client/bin/"
  cp "$tools/etcdctl" "$work/client/bin/"
  "$here/image.sh" --user 1001 localhost/client:1 "$work/client" "$work/client.tar"
  cp "$tools/etcd-3.5" "$work/etcd/bin/etcd"
  openssl ecparam -name prime256v1 -genkey -noout -out "$work/etcd/bin/token.key"
  chmod 644 "$work/etcd/bin/token.key"
  "$here/image.sh" localhost/etcd:1 "$work/etcd" "$work/etcd.tar"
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

# --- helpers of the scenarios ---

k() { kubectl --namespace $namespace "$@"; }

helm() {
  env -u HELM_KUBECONTEXT -u HELM_KUBEAPISERVER KUBECACHEDIR="$state/kubectl-cache" HELM_NAMESPACE=$namespace \
    "${KVORUM_HELM:-$tools/helm}" --kubeconfig "$state/kubeconfig" "$@"
}

# release NAME FLAG...: installs or upgrades the parent chart. Some releases never become ready, so it cannot use
# --wait. Helm 4 then does not wait for new CRDs either, and the manual says to repeat the command.
release() {
  local command=(helm upgrade --install "$1" "$work/parent" "${@:2}") error
  error=$("${command[@]}" 2>&1 >/dev/null) && return
  echo "$error" >&2
  [[ $error == *"ensure CRDs are installed first"* ]] && await_crd && "${command[@]}" >/dev/null
}

# install_operator NAME NAMESPACE FLAG...
install_operator() {
  helm upgrade --install "$1" "$(chart kvorum-operator)" --namespace "$2" --create-namespace "${@:3}" >/dev/null
  kubectl --namespace "$2" rollout status "deployment/$1" --timeout "${timeout}s" >/dev/null
}

field() { k get "$1" --output "jsonpath={$2}"; }

has_field() { [[ $(field "$1" "$2") == "$3" ]]; }

is_ready() {
  has_field "kvc/$1" '.status.conditions[?(@.type=="Ready")].status}{.status.observedGeneration' \
    "True$(field "kvc/$1" .metadata.generation)"
}

await() {
  wait_for "$timeout" "$@"
  say "$1"
}

await_ready() { await "$1 is Ready" is_ready "$1"; }

# `kubectl wait` fails on a CRD that has no conditions yet.
await_crd() {
  await "the CRD is established" has_field crd/kvorumclusters.kvorum.dev '.status.conditions[?(@.type=="Established")].status' True
}

await_client() { k rollout status "deployment/$1" --timeout "${timeout}s" >/dev/null; }

password() { field "secret/$1-etcd" .data.etcd-root-password | base64 --decode; }

# ctl SERVICE ARGUMENT...
ctl() {
  "$tools/etcdctl" --dial-timeout 20s --command-timeout 20s \
    --endpoints "$(field "service/$1" .spec.clusterIP):$(field "service/$1" '.spec.ports[0].port')" "${@:2}"
}

# as_root RELEASE ARGUMENT...
as_root() { ctl "$1-etcd" --user root --password "$(password "$1")" "${@:2}"; }

member_uids() { k get pods --selector "kvorum.dev/cluster=$1" --output 'jsonpath={.items[*].metadata.uid}'; }

has_no() { [[ -z $(k get "$@" --ignore-not-found --output name || echo failed) ]]; }

# expect DESCRIPTION EXPECTED ACTUAL
expect() { [[ $2 == "$3" ]] || fail "$1 is '$3', expected '$2'"; }

# refuses PHRASE COMMAND...
refuses() {
  local output
  ! output=$("${@:2}" 2>&1) || fail "'${*:2}' succeeded, expected an error with '$1'"
  [[ $output == *"$1"* ]] || fail "'${*:2}' failed without '$1': $output"
  say "refused: $1"
}

main "$@"
