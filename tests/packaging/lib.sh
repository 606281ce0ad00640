# What the parts subchart and gitops share. The caller sets programs, work and namespace.
# shellcheck shell=bash disable=SC2154
# shellcheck source=tests/kube/lib.sh
source "$(dirname "${BASH_SOURCE[0]}")/../kube/lib.sh"

root=$(cd "$here/../.." && pwd)
timeout=${KVORUM_TEST_TIMEOUT:-240}

check_charts() {
  local name
  for name in kvorum-cluster kvorum-etcd kvorum-operator; do
    [[ -e $(chart $name) ]] || fail "KVORUM_RELEASE_FILES lacks $(chart $name): build it with make dist"
  done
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

# --- helpers of the scenarios ---

k() { kubectl --namespace "$namespace" "$@"; }

helm() {
  env -u HELM_KUBECONTEXT -u HELM_KUBEAPISERVER KUBECACHEDIR="$state/kubectl-cache" HELM_NAMESPACE="$namespace" \
    "${KVORUM_HELM:-$tools/helm}" --kubeconfig "$state/kubeconfig" "$@"
}

plugin() { KUBECONFIG=$state/kubeconfig "$programs/kubectl-kvorum" --namespace "$namespace" "$@"; }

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
