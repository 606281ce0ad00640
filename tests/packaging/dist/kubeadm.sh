#!/usr/bin/env bash
# Runs kubeadm's etcd Pods, unedited, on the test Kubernetes: kubeadm.sh ETCD_IMAGE.tar
#
# 1. One new member on Kvorum's image, as after `kubeadm init`.
# 2. Three members on real etcd, which are then converted by changing only the image.
source "$(dirname "$0")/../../kube/lib.sh"
source "$(dirname "$0")/../../../manifests/release/programs.sh"
image=$(realpath "${1:?usage: kubeadm.sh ETCD_IMAGE.tar}")
# A node shares /etc with this machine.
pki=/var/etc/pki
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

main() {
  "$here/up.sh" >/dev/null
  load_images
  local number real=localhost/real/etcd:$etcd_version-0 ours=localhost/kvorum/etcd:$etcd_tag cluster=()
  for number in "${node_numbers[@]}"; do
    watch_manifests "$number"
    cluster+=("node-$number=https://$(node_address "$number"):2380")
  done

  start_member 1 "$ours"
  wait_for_pod 1 "$ours"
  etcdctl 1 put greeting hello
  etcdctl 1 snapshot save /var/lib/etcd/backup.db
  kubectl -n kube-system exec etcd-node-1 -- etcdutl snapshot status /var/lib/etcd/backup.db -w table
  rm "$state/node-1/etc/manifests/etcd.yaml"
  kubectl -n kube-system wait --for delete pod/etcd-node-1 --timeout 120s
  rm -r "$state/node-1/lib/etcd"

  local initial members
  initial=$(IFS=, && echo "${cluster[*]}")
  for number in "${node_numbers[@]}"; do start_member "$number" "$real" "$initial"; done
  for number in "${node_numbers[@]}"; do wait_for_pod "$number" "$real"; done
  etcdctl 1 put written-by etcd
  members=$(etcdctl 1 member list)
  for number in "${node_numbers[@]}"; do start_member "$number" "$ours" "$initial"; done
  for number in "${node_numbers[@]}"; do
    wait_for_pod "$number" "$ours"
    [[ $(etcdctl "$number" get written-by --print-value-only) == etcd ]] || fail "node-$number lost the write"
    [[ -d $state/node-$number/lib/etcd/etcd-original ]] || fail "node-$number was not converted"
  done
  [[ $(etcdctl 1 member list) == "$members" ]] || fail "the members changed from: $members"
  "$here/down.sh" >/dev/null
  echo "ok: the manifests of kubeadm $("$tools/kubeadm" version -o short) run a new member and convert three"
}

load_images() {
  install -D -t "$work/etcd/bin" "$tools"/etcd{,ctl}
  "$here/image.sh" "localhost/real/etcd:$etcd_version-0" "$work/etcd" "$work/real.tar" etcd
  "$here/images.sh" "$work/real.tar" "$image"
  local number
  for number in "${node_numbers[@]}"; do
    nsenter --target "$(pid_of "node-$number")" --mount ctr --namespace k8s.io images tag \
      "docker.io/library/etcd:$etcd_tag" "localhost/kvorum/etcd:$etcd_tag" >/dev/null
  done
}

watch_manifests() {
  "$here/node.sh" stop "$1"
  mkdir "$state/node-$1/etc/manifests"
  echo "staticPodPath: /var/etc/manifests" >>"$state/node-$1/etc/kubelet.yaml"
  "$here/node.sh" start "$1"
}

# start_member NUMBER IMAGE [INITIAL_CLUSTER]: has kubeadm write the certificates and the manifest.
start_member() {
  local number=$1 image=$2 rootfs=$work/node-$1 disk=$state/node-$1 arguments="" phase
  [[ $# == 2 ]] || arguments="{name: initial-cluster, value: '$3'}"
  mkdir -p "$rootfs$pki/etcd"
  [[ $number == 1 ]] || cp "$work/node-1$pki"/etcd/ca.{crt,key} "$rootfs$pki/etcd"
  cat >"$rootfs/kubeadm.yaml" <<END
apiVersion: kubeadm.k8s.io/v1beta4
kind: InitConfiguration
localAPIEndpoint: {advertiseAddress: $(node_address "$number")}
nodeRegistration: {name: node-$number, criSocket: "unix:///run/containerd/containerd.sock"}
---
apiVersion: kubeadm.k8s.io/v1beta4
kind: ClusterConfiguration
kubernetesVersion: $("$tools/kubeadm" version -o short)
certificatesDir: $pki
etcd:
  local: {imageRepository: "${image%/etcd:*}", imageTag: "${image##*:}", extraArgs: [$arguments]}
END
  for phase in certs/etcd-{ca,server,peer,healthcheck-client} etcd/local; do
    unshare --net "$tools/kubeadm" --rootfs "$rootfs" init phase "${phase%/*}" "${phase#*/}" \
      --config /kubeadm.yaml >/dev/null
  done
  [[ -d $disk/etc/pki ]] || cp -a "$rootfs$pki" "$disk/etc/pki"
  # The kubelet must not see a partial file.
  cp "$rootfs/etc/kubernetes/manifests/etcd.yaml" "$disk/etc"
  mv "$disk/etc/etcd.yaml" "$disk/etc/manifests"
}

wait_for_pod() {
  wait_for 240 "etcd-node-$1 ready on $2" is_ready "$@"
}

is_ready() {
  local template='{.spec.containers[0].image} {.status.containerStatuses[0].ready}'
  [[ $(kubectl -n kube-system get pod "etcd-node-$1" -o "jsonpath=$template") == "$2 true" ]]
}

etcdctl() {
  kubectl -n kube-system exec "etcd-node-$1" -- etcdctl --endpoints https://127.0.0.1:2379 --command-timeout 30s \
    --cacert "$pki/etcd/ca.crt" --cert "$pki/etcd/healthcheck-client.crt" --key "$pki/etcd/healthcheck-client.key" "${@:2}"
}

main
