# Uses the per-member DNS names from a Pod, with TLS and a NetworkPolicy, through scaling and a member's replacement.
# shellcheck shell=bash disable=SC2154  # run.sh sets the variables.

test_names() {
  local values=--set=replicas=0,etcd.auth.rbac.create=false,etcd.networkPolicy.allowExternal=false
  values+=,etcd.auth.client.secureTransport=true,etcd.auth.client.useAutoTLS=true,etcd.auth.client.enableAuthentication=true
  k create service clusterip app-etcd-headless --clusterip None
  refuses "the per-member names need its name" release app "$values"
  k delete service app-etcd-headless

  release app "$values"
  await_ready app-etcd-kv
  start_resolver
  check_names 1
  expect "the label that the policy admits" true "$(field networkpolicy/app-etcd-kv-members '..matchLabels.app-etcd-client')"
  release app "$values" --set etcd.replicaCount=3
  await_ready app-etcd-kv
  check_names 3

  local index lookups=0 deadline=$((SECONDS + timeout))
  k annotate kvc/app-etcd-kv kvorum.dev/replace=app-etcd-kv-1
  until has_no pod app-etcd-kv-1 && is_ready app-etcd-kv; do
    ((SECONDS < deadline)) || fail "app-etcd-kv-1 was not replaced after $timeout s"
    for index in 0 1 2; do
      [[ -n $(resolve $index) ]] || fail "name $index did not resolve during the replacement"
      lookups=$((lookups + 1))
    done
  done
  say "all $lookups lookups during the replacement succeeded"
  check_names 3
  expect "the address of name 1" "$(field pod/app-etcd-kv-3 .status.podIP)" "$(resolve 1)"

  local slices=(endpointslices --selector kubernetes.io/service-name=app-etcd-headless)
  k delete "${slices[@]}"
  k delete pod app-etcd-kv-0
  await_ready app-etcd-kv
  check_names 3

  release app "$values" --set etcd.replicaCount=2
  await_ready app-etcd-kv
  check_names 2
  await "name 2 is gone" is_unresolved 2
  refuses "with the empty cluster other-kv" release app "$values" --set etcd.fullnameOverride=other
  # The chart of 0.3 did not write this annotation.
  k annotate kvc/app-etcd-kv kvorum.dev/chart-
  refuses "with the empty cluster other-kv" release app "$values" --set etcd.fullnameOverride=other

  k delete service app-etcd-headless
  check_names 2
  release app "$values" --set etcd.replicaCount=2,etcd.service.headless.enabled=false
  await "the Service is gone" has_no service app-etcd-headless
  await "its EndpointSlice is gone" has_no "${slices[@]}"
  await_ready app-etcd-kv
}

start_resolver() {
  k apply --filename - <<END
apiVersion: v1
kind: Pod
metadata: {name: resolver, labels: {app-etcd-client: "true"}}
spec:
  terminationGracePeriodSeconds: 1
  securityContext: {runAsNonRoot: true, seccompProfile: {type: RuntimeDefault}}
  volumes: [{name: tls, secret: {secretName: app-etcd-kv-client-tls}}]
  containers:
    - name: client
      image: localhost/client:1
      command: [sleep, "3600"]
      securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
      volumeMounts: [{name: tls, mountPath: /tls}]
END
  k wait pod/resolver --for condition=Ready --timeout "${timeout}s"
}

# resolve INDEX: prints the addresses of a name.
resolve() {
  k exec resolver -- nslookup -type=a "app-etcd-$1.app-etcd-headless.$namespace.svc.cluster.local" |
    awk '/^Name:/ { found = 1 } found && /^Address/ { print $2 }'
}

is_unresolved() {
  [[ $(k exec resolver -- nslookup -type=a "app-etcd-$1.app-etcd-headless.$namespace.svc.cluster.local" 2>&1) == *NXDOMAIN* ]]
}

# resolves_to_voters COUNT: each voter has exactly one of the names.
resolves_to_voters() {
  local index voters
  voters=$(k get pods --selector kvorum.dev/cluster=app-etcd-kv,kvorum.dev/role=voter \
    --output 'jsonpath={range .items[*]}{.status.podIP}{"\n"}{end}' | sort)
  [[ -n $voters && $(for ((index = 0; index < $1; index++)); do resolve $index; done | sort) == "$voters" ]]
}

# check_names COUNT: writes through each form of each name that parent charts use, and verifies the certificate.
check_names() {
  local index host
  await "$1 names resolve to the voters" resolves_to_voters "$1"
  for ((index = 0; index < $1; index++)); do
    for host in "app-etcd-$index.app-etcd-headless"{,".$namespace",".$namespace.svc.cluster.local"}; do
      wait_for 60 "a put through $host succeeds" k exec resolver -- etcdctl --endpoints "https://$host:2379" \
        --cacert /tls/ca.crt --cert /tls/tls.crt --key /tls/tls.key put "$host" "$1"
    done
  done
}
