#!/usr/bin/env bash
# Times three members from `kubectl create` to Ready, alternately without and with TLS and auth.
#
#   [ROUNDS=3] ready.sh KUBECONFIG
#
# Needs kubectl, a running operator and the namespace kvorum-demo.
set -euo pipefail

kubectl=(kubectl "--kubeconfig=${1:?usage: ready.sh KUBECONFIG}" --namespace=kvorum-demo)

# measure NAME SPEC_FIELDS
measure() {
  local started
  started=$(date +%s%3N)
  "${kubectl[@]}" create -f - >/dev/null <<END
apiVersion: kvorum.dev/v1alpha1
kind: KvorumCluster
metadata: {name: $1}
spec: {storage: {retention: {onDelete: Delete}}, $2}
END
  "${kubectl[@]}" wait "kvc/$1" --for=condition=Ready --timeout=2m >/dev/null
  echo "$1: $(($(date +%s%3N) - started)) ms"
  "${kubectl[@]}" delete "kvc/$1" --timeout=2m >/dev/null
}

for round in $(seq "${ROUNDS:-3}"); do
  measure "plain-$round" ''
  measure "secure-$round" 'tls: {}, auth: {}'
done
