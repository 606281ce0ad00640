#!/usr/bin/env bash
# Writes etcd-3.4.tar.gz with the etcd and etcdctl 3.4 in the directory $1, such as Debian 12's.
#
#   restored   a single member from `etcdctl snapshot restore`, which keeps the old member's row
#   idle       the same after a run without a write
set -euo pipefail
bin=$(realpath "$1") out=$(realpath "$(dirname "$0")")/etcd-3.4.tar.gz work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"
member=(--name m0 --initial-cluster m0=unix://peer:1 --initial-advertise-peer-urls unix://peer:1)

# Runs one etcdctl command against etcd on the directory $1.
run() {
  "$bin/etcd" "${member[@]}" --data-dir "$1" --listen-peer-urls unix://peer:1 \
    --listen-client-urls unix://client:1 --advertise-client-urls unix://client:1 2>>log &
  sleep 5
  "$bin/etcdctl" --endpoints unix://client:1 "${@:2}"
  kill $!
  wait
}

run original snapshot save snapshot.db
"$bin/etcdctl" snapshot restore snapshot.db "${member[@]}" --data-dir restored --initial-cluster-token restored
run restored put k v
cp -a restored idle
run idle get k
truncate --size 64K {restored,idle}/member/wal/*.wal
tar -czf "$out" restored idle
