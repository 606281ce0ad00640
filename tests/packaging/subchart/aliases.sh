# Creates, changes and removes Service aliases of a cluster with TLS, beside Services that it does not own.
# shellcheck shell=bash disable=SC2154  # run.sh sets the variables.

test_aliases() {
  install_operator kvorum-operator kvorum-system
  # Server-side apply would see no conflict with the first Service. The second has the cluster's label.
  k apply --filename - <<END
---
{apiVersion: v1, kind: Service, metadata: {name: manual}, spec: {ports: [{name: web, port: 80}]}}
---
{apiVersion: v1, kind: Service, metadata: {name: labeled, labels: {kvorum.dev/cluster: db}}, spec: {ports: [{port: 80}]}}
END
  apply_aliases other '[{name: others}]' ''
  await_ready other
  apply_aliases db '[{name: etcd}]' 'tls: {},'
  await_ready db
  await "the alias serves, under its own name" verifies etcd

  local foreign=(get services manual labeled others other-client --output 'jsonpath={.items[*].metadata.resourceVersion}')
  local versions members name
  versions=$(k "${foreign[@]}") members=$(member_uids db)
  apply_aliases db '[{name: etcd, port: 4001}, {name: added}, {name: manual}, {name: labeled}, {name: others}, {name: other-client}]' 'tls: {},'
  for name in manual labeled others other-client; do
    await "the status reports that $name is taken" reports "Service $name already exists"
  done
  ! is_ready db || fail "the cluster is Ready, although aliases are missing"
  await "the port has changed" has_field service/etcd '.spec.ports[*].port' 4001
  await "the added alias serves" verifies added
  k patch service/etcd --patch '{"spec": {"selector": {"extra": "label"}}}'
  await "the selector is repaired" has_field service/etcd .spec.selector.extra ""

  apply_aliases db '[{name: etcd, port: 4001}]' 'tls: {},'
  await_ready db
  await "the removed alias is gone" has_no service added
  expect "the versions of the foreign Services" "$versions" "$(k "${foreign[@]}")"
  expect "the members" "$members" "$(member_uids db)"
  refuses "the cluster already has" apply_aliases db '[{name: db-members}]' 'tls: {},'

  k delete kvc other --cascade=orphan
  apply_aliases other '[{name: others}]' ''
  await_ready other
  k delete kvc other
  await "an adopted alias is deleted with its cluster" has_no service others
}

# apply_aliases CLUSTER ALIASES FIELDS
apply_aliases() {
  k apply --filename - <<END
---
{apiVersion: kvorum.dev/v1alpha1, kind: KvorumCluster, metadata: {name: $1}, spec: {replicas: 1, $3 service: {aliases: $2}}}
END
}

reports() { [[ $(field kvc/db .status.pendingChanges) == *"$1"* ]]; }

# Requests /health through the alias, and checks the certificate for each form of its name.
verifies() {
  local file host address port
  for file in ca.crt tls.crt tls.key; do
    field secret/db-client-tls ".data.${file/./\\.}" | base64 --decode >"$work/$file" || return
  done
  address=$(field "service/$1" .spec.clusterIP) && port=$(field "service/$1" '.spec.ports[0].port') || return
  for host in "$1" "$1.$namespace"{,.svc,.svc.cluster.local}; do
    curl --silent --fail --max-time 10 --noproxy '*' --resolve "$host:$port:$address" \
      --cacert "$work/ca.crt" --cert "$work/tls.crt" --key "$work/tls.key" "https://$host:$port/health" || return
  done
}
