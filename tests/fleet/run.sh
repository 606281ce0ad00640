#!/usr/bin/env bash
# Starts an API server with the operator's CRDs and RBAC rules, and runs a command against it.
#
#   run.sh STORE_BINARY COMMAND...
#
# tests/fleet/main.rs calls this through tests/tools/isolate.sh. All addresses are then local to a private network
# namespace, and all processes end with the command. KVORUM_KUBE_DIR is an empty directory for the state.
source "$(dirname "$0")/../kube/lib.sh"
source "$here/../kube/identities.sh"
source "$here/../kube/control.sh"

[[ $PPID == 1 ]] || fail "run this through tests/tools/isolate.sh, or use make fleet"
KVORUM_KUBE_SERVER=$1
shift

ip address add "$control_address/32" dev lo
ip route add local "$every_range" dev lo
mkdir -p "$state"/{log,pid,pki}
make_identities
start_store
start_apiserver
kubectl apply --server-side -f "$here/../../manifests/install.yaml" >/dev/null
kubectl wait --for=condition=Established crd --all >/dev/null
token=$(kubectl create token kvorum-operator --namespace kvorum-system --duration 2h)
kubeconfig operator "$token" >"$state/operator.kubeconfig"
"$@"
