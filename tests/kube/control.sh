# The control plane: its store, its daemons and cluster DNS, as processes of
# this machine bound to the bridge. Sourced by up.sh and control-plane.sh, never run.
# shellcheck shell=bash disable=SC2154  # lib.sh sets the names

# Prints the path of the server that stores the cluster's state. The default is the newest kvorum that was built.
store_server() {
  local path newest=""
  for path in "${CARGO_TARGET_DIR:-$here/../../target}"/{,*/}{debug,release}/kvorum; do
    if [[ $path -nt $newest ]]; then newest=$path; fi
  done
  echo "${KVORUM_KUBE_SERVER:-$newest}"
}

# Uses the flags of kubeadm's etcd Pod, but listens only on the bridge, so that the host's loopback ports stay free.
# It adds --unsafe-no-fsync, which leaves the disk bandwidth to the members under test.
start_store() {
  [[ -z ${KVORUM_KUBE_STORE:-} ]] || return 0
  local pki=$state/pki/etcd peer=https://$control_host:2380 metrics=http://$control_host:2381
  launch store "$(store_server)" --unsafe-no-fsync \
    --name=control-plane --data-dir="$state/store" \
    --listen-client-urls="$store" --advertise-client-urls="$store" --listen-metrics-urls="$metrics" \
    --listen-peer-urls="$peer" --initial-advertise-peer-urls="$peer" --initial-cluster="control-plane=$peer" \
    --client-cert-auth=true --trusted-ca-file="$pki/ca.crt" \
    --cert-file="$pki/server.crt" --key-file="$pki/server.key" \
    --peer-client-cert-auth=true --peer-trusted-ca-file="$pki/ca.crt" \
    --peer-cert-file="$pki/peer.crt" --peer-key-file="$pki/peer.key" \
    --feature-gates=InitialCorruptCheck=true --snapshot-count=10000 --watch-progress-notify-interval=5s
  wait_for 30 "store ready" curl --noproxy '*' --fail --max-time 5 "$metrics/readyz"
}

# Webhooks are called at the addresses of their Pods (aggregator routing),
# since no kube-proxy runs on this machine itself.
start_apiserver() {
  local store_tls=()
  [[ -n ${KVORUM_KUBE_STORE:-} ]] || store_tls=(
    --etcd-cafile "$state/pki/etcd/ca.crt"
    --etcd-certfile "$state/pki/apiserver-etcd-client.crt" --etcd-keyfile "$state/pki/apiserver-etcd-client.key"
  )
  audit_policy >"$state/audit.yaml"
  launch kube-apiserver "$tools/kube-apiserver" \
    --bind-address "$control_address" --advertise-address "$control_address" \
    --etcd-servers "$store" "${store_tls[@]}" \
    --service-cluster-ip-range "$service_range" \
    --enable-aggregator-routing \
    --allow-privileged \
    --authorization-mode Node,RBAC --enable-admission-plugins NodeRestriction \
    --token-auth-file "$state/pki/tokens.csv" --client-ca-file "$state/pki/ca.crt" \
    --tls-cert-file "$state/pki/apiserver.crt" --tls-private-key-file "$state/pki/apiserver.key" \
    --kubelet-client-certificate "$state/pki/kubelet-client.crt" \
    --kubelet-client-key "$state/pki/kubelet-client.key" \
    --kubelet-preferred-address-types InternalIP \
    --service-account-issuer https://kubernetes.default.svc \
    --service-account-key-file "$state/pki/service-accounts.key" \
    --service-account-signing-key-file "$state/pki/service-accounts.key" \
    --audit-policy-file "$state/audit.yaml" --audit-log-path "$state/log/audit.log" --audit-log-maxsize 2000
  wait_for 60 "API server ready" kubectl get --raw /readyz
}

# Records the operator's requests for audit.rs.
audit_policy() {
  cat <<END
apiVersion: audit.k8s.io/v1
kind: Policy
omitStages: [RequestReceived, ResponseStarted]
rules:
  - level: Metadata
    userGroups: ["system:serviceaccounts:kvorum-system"]
  - level: None
END
}

# A silent node counts as lost after 20 s, not 50: tests wait for that.
start_controllers() {
  launch_again kube-controller-manager "$tools/kube-controller-manager" \
    --bind-address "$control_address" --leader-elect=false \
    --kubeconfig "$state/pki/controller-manager.kubeconfig" \
    --authentication-kubeconfig "$state/pki/controller-manager.kubeconfig" \
    --authorization-kubeconfig "$state/pki/controller-manager.kubeconfig" \
    --use-service-account-credentials \
    --root-ca-file "$state/pki/ca.crt" \
    --service-account-private-key-file "$state/pki/service-accounts.key" \
    --cluster-signing-cert-file "$state/pki/ca.crt" --cluster-signing-key-file "$state/pki/ca.key" \
    --node-monitor-grace-period 20s
  launch_again kube-scheduler "$tools/kube-scheduler" \
    --bind-address "$control_address" --leader-elect=false \
    --kubeconfig "$state/pki/scheduler.kubeconfig" \
    --authentication-kubeconfig "$state/pki/scheduler.kubeconfig" \
    --authorization-kubeconfig "$state/pki/scheduler.kubeconfig"
}

# Answers are cached for 30 s, also negative ones, as by kube-dns. External names do not exist, and the second zone
# says so at once.
start_dns() {
  local seconds=${KVORUM_KUBE_DNS_CACHE-30}
  cat >"$state/Corefile" <<END
cluster.local in-addr.arpa ip6.arpa {
    bind $control_address
    errors
    kubernetes {
        kubeconfig $state/pki/coredns.kubeconfig kvorum
        pods insecure
        ttl 30
    }
    ${seconds:+cache $seconds}
    loadbalance
}
. {
    bind $control_address
    template ANY ANY {
        rcode NXDOMAIN
    }
}
END
  launch coredns "$tools/coredns" -conf "$state/Corefile"
}
