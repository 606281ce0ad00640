# Sets and removes the root password with `helm template | kubectl apply`, which sees no live object and deletes none.
# shellcheck shell=bash disable=SC2154  # run.sh sets the variables.

test_template() {
  helm show crds "$(chart kvorum-etcd)" | kubectl apply --server-side --filename -
  await_crd
  apply_template --set etcd.auth.rbac.rootPassword=first
  apply_template
  check_password first
  apply_template --set etcd.auth.rbac.rootPassword=second
  await "the second password works" as_root app get key
  apply_template
  check_password second

  # The Secret is no longer in the manifest, so nothing else would create it again.
  k delete secret app-etcd
  await "the operator publishes the password" has_password app second
  check_password second
  apply_template --set etcd.auth.rbac.rootPassword=third
  await "the third password works" as_root app get key
  check_password third
  render | k delete --filename - --ignore-not-found >/dev/null
}

render() { helm template app "$work/parent" --kube-version 1.35.0 --no-hooks --set replicas=0 "$@"; }

apply_template() {
  render "$@" | k apply --filename - >/dev/null
  await_ready app-etcd-kv
}

check_password() {
  await_ready app-etcd-kv
  expect "the password in the Secret" "$1" "$(password app)"
  await "the password $1 works" as_root app put key "$1"
}
