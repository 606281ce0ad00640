#!/usr/bin/env bash
# Records two standbys whose migration from etcd is unfinished: create-import.sh RELEASE
#
#   source.db   a snapshot of etcd. A restore with the same name and peer URL has the same cluster ID
#   loading     a standby that was killed while it loaded the snapshot
#   following   a standby that was killed while it followed the changes
source "$(dirname "$0")/lib.sh"

export ETCDCTL_ENDPOINTS=http://127.0.0.1:19379
source=http://127.0.0.1:19381

# start PROGRAM DIRECTORY PORT [FLAG...]
start() {
  local client=http://127.0.0.1:$3 peer=http://127.0.0.1:$(($3 + 1))
  "$1" --name m0 --data-dir "$2" --log-level error --listen-client-urls "$client" --advertise-client-urls "$client" \
    --listen-peer-urls "$peer" --initial-advertise-peer-urls "$peer" --initial-cluster "m0=$peer" "${@:4}" &
  server=$!
  get "$client/health"
}

# follow DIRECTORY: starts an empty standby and its follower.
follow() {
  start "kvorum-$release" "$1" 19379 --kvorum-standby
  "kvorumctl-$release" migrate follow --source-endpoints $source &
  follower=$!
}

# wait_for FILTER: waits until the jq filter is true for the standby's state.
wait_for() {
  local deadline=$((SECONDS + 30))
  until get "$ETCDCTL_ENDPOINTS/kvorum/state" | jq -e ".standby | $1" >/dev/null; do
    ((SECONDS < deadline)) || fail "the standby has not reached $1"
  done
}

at_source() { ETCDCTL_ENDPOINTS=$source etcdctl "$@"; }

start etcd source 19381
# The values compress well, and take long enough to load for the kill to interrupt that.
for number in $(seq 24); do head -c 250000 /dev/zero | tr '\0' x | at_source put "large/$number"; done
at_source put leased value --lease "$(at_source lease grant 86400 | awk '{ print $2 }')"

follow loading
timeout 30 bash -c 'until grep -rqF large/ loading; do :; done'
kill -STOP $follower
sleep 1
wait_for '.phase == "loading"'
crash $follower $server

follow following
wait_for '.phase == "following"'
at_source del large/1
revision=$(at_source put followed value --write-out json | jq .header.revision)
wait_for ".revision == $revision"
crash $follower $server

at_source snapshot save source.db
pack "import-$release" source.db loading following
