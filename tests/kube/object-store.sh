#!/usr/bin/env bash
# Runs SeaweedFS in the foreground, with its data and s3.json in the current directory:
#   object-store.sh ADDRESS
# SeaweedFS always listens on loopback and in /tmp too, so it gets its own network and mount namespaces.
source "$(dirname "${BASH_SOURCE[0]}")/lib.sh"

address=${1:?usage: object-store.sh ADDRESS}
link=$bridge-s3

if [[ ${2:-} != --inside ]]; then
  # The kernel may keep the link of the previous run for minutes.
  ip link delete "$link" 2>/dev/null || true
  exec unshare --net --mount "$0" "$address" --inside 3</proc/self/ns/net
fi

# Fixed MAC addresses keep the nodes' ARP caches valid. The bridge adopts the lowest address among its ports.
nsenter --net=/dev/fd/3 ip link add "$link" address fe:ff:ff:ff:ff:ff up master "$bridge" \
  type veth peer name eth0 address 02:00:00:00:00:53 netns $$
ip link set lo up
ip link set eth0 up
add_address "$address" eth0
for number in "${node_numbers[@]}"; do
  ip route add "$(pod_range "$number")" via "$(node_address "$number")"
done
mount --bind . /tmp
cd /tmp

exec env -i "$tools/weed" -logtostderr server -dir=. -ip=127.0.0.1 \
  -master.telemetry=false -master.electionTimeout=1s -master.volumeSizeLimitMB=64 -volume.max=32 -volume.minFreeSpace=0 \
  -s3 -s3.config=s3.json -s3.ip.bind="$address" -s3.port.iceberg=0
