#!/usr/bin/env bash
# Starts a real Kubernetes with three nodes on this machine and prints the path
# of its kubeconfig on the last line.
#
# leftovers -> keys -> network -> control plane -> nodes -> images, DNS, volumes -> ready
#
# With --check it only says whether this machine can.
#
# KVORUM_KUBE_DIR     directory for all state (default /var/lib/kvorum-kube)
# KVORUM_KUBE_SERVER  kvorum or etcd binary that stores the cluster's state (default: the newest kvorum built)
# KVORUM_KUBE_STORE   client URL of a running server to use instead
source "$(dirname "$0")/lib.sh"
source "$here/identities.sh"
source "$here/control.sh"
source "$here/disk.sh"
source "$here/node.sh"

main() {
  need_root
  check_machine
  [[ ${1:-} != --check ]] || return 0
  check_programs
  "$here/down.sh"
  lock

  mkdir -p "$state"/{log,pid,pki}
  make_identities
  make_network
  say "starting the control plane of $("$tools/kube-apiserver" --version)"
  start_store
  start_apiserver
  start_controllers
  sed "s/198.19.0.10/'$dns_address'/; s/198.18.0.1/'$control_address'/; s/IPv4/IPv$family/" "$here/cluster.yaml" |
    kubectl apply -f - >/dev/null
  launch volumes "$here/volumes.sh"
  start_dns
  say "starting the nodes"
  # Not earlier: a kubelet that finds no API server pauses for half a minute.
  local number
  for number in "${node_numbers[@]}"; do
    make_disk "$number"
    make_cgroup "$number"
    start_node "$number"
  done
  route_services
  give_base_image
  wait_for 90 "all nodes ready" nodes_ready
  wait_for 30 "volumes of all nodes" volumes_offered
  wait_for 30 "default service account" kubectl get serviceaccount default
  say "ready after $SECONDS s; kubectl is in $tools, and tests/kube/images.sh gives images to the nodes"
  echo "$state/kubeconfig"
}

check_machine() {
  [[ -d /sys/fs/cgroup/memory ]] || grep -qsw memory /sys/fs/cgroup/cgroup.controllers ||
    fail "/sys/fs/cgroup has no memory controller, which the kubelet needs"
}

check_programs() {
  local program installed
  for program in kubectl coredns; do
    [[ -x $tools/$program ]] || fail "no $program in $tools: run tests/tools/install.sh"
  done
  installed=$("$tools/kube-apiserver" --version)
  [[ $installed == "Kubernetes v${KVORUM_KUBE_VERSION:-}"* ]] ||
    fail "KVORUM_KUBE_VERSION is '${KVORUM_KUBE_VERSION:-}', but $tools has $installed: run tests/tools/install.sh kube"
  [[ -n ${KVORUM_KUBE_STORE:-} || -x $(store_server) ]] ||
    fail "no server binary at '$(store_server)': run make kube-up, or set KVORUM_KUBE_SERVER"
}

make_network() {
  local number
  # Without a fixed address, the bridge takes the lowest one of its ports. A node that joins or leaves could then cut the
  # others off until their ARP entries expire.
  ip link add "$bridge" address 02:00:c6:12:00:01 type bridge
  [[ $family == 4 ]] || echo 0 >"/proc/sys/net/ipv6/conf/$bridge/disable_ipv6"
  ip link set "$bridge" up
  add_address "$control_address" "$bridge"
  # Until a node leads to Services: what is sent to one must never leave this machine.
  ip route add "$service_range" dev "$bridge"
  for number in "${node_numbers[@]}"; do
    ip route add "$(pod_range "$number")" via "$(node_address "$number")"
  done
}

# The kubelet wants its root cgroup made beforehand, in every hierarchy.
make_cgroup() {
  local hierarchy setting
  if [[ -f /sys/fs/cgroup/cgroup.controllers ]]; then
    sed -E 's/[a-z_]+/+&/g' /sys/fs/cgroup/cgroup.controllers >/sys/fs/cgroup/cgroup.subtree_control
    mkdir -p "/sys/fs/cgroup/kvorum-node-$1"
    return
  fi
  for hierarchy in /sys/fs/cgroup/*/; do
    mkdir -p "$hierarchy/kvorum-node-$1"
  done
  # An empty cpuset takes no process.
  for setting in cpuset.cpus cpuset.mems; do
    cat "/sys/fs/cgroup/cpuset/$setting" >"/sys/fs/cgroup/cpuset/kvorum-node-$1/$setting"
  done
}

# One image with a shell and the usual small programs; every Pod's sandbox is
# made from it too.
give_base_image() {
  local root=$state/base-image applet number
  mkdir -p "$root/bin" "$root/etc"
  install -m 755 "$(command -v busybox)" "$root/bin/busybox"
  for applet in $(busybox --list); do
    [[ $applet == busybox ]] || ln -s busybox "$root/bin/$applet"
  done
  "$here/image.sh" "$base_image" "$root" "$state/base-image.tar" sleep inf
  for number in "${node_numbers[@]}"; do
    wait_for 30 "containerd of node-$number" containerd_answers "$number"
  done
  "$here/images.sh" "$state/base-image.tar"
}

containerd_answers() {
  nsenter --target "$(pid_of "node-$1")" --mount ctr version
}

nodes_ready() {
  [[ $(kubectl get nodes --no-headers | grep -cw Ready) == "${#node_numbers[@]}" ]]
}

volumes_offered() {
  local volumes
  volumes=$(kubectl get persistentvolumes --no-headers | grep -cw Available)
  [[ $volumes == $((${#node_numbers[@]} * volumes_per_node)) ]]
}

main "$@"
