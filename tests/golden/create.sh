#!/usr/bin/env bash
# Records the data that a release writes: create.sh RELEASE, for example 0.7.
# Run it once per release. tests/it/golden.rs checks that later releases read the archive.
source "$(dirname "$0")/lib.sh"

client=http://127.0.0.1:19379 peer=http://127.0.0.1:19380 registry=127.0.0.1:19381
export ETCDCTL_ENDPOINTS=$client
"kvorum-$release" --name m0 --data-dir data --snapshot-count 70 --bcrypt-cost 4 --log-level error \
  --listen-client-urls $client --advertise-client-urls $client \
  --listen-peer-urls $peer --initial-advertise-peer-urls $peer --initial-cluster m0=$peer &
"kvorumctl-$release" discovery serve --listen $registry --data-dir registry --token golden=3 &
get $client/readyz

write_commands() {
  etcdctl put "$1/text" "grüße"
  printf '\0\377' | etcdctl put "$1/binary"
  # The first version is stored compressed and the second as a delta.
  for version in 1 2; do etcdctl put "$1/compressed" "$(seq 400) $version"; done
  etcdctl put "$1/deleted" value
  etcdctl del "$1/deleted"
  printf 'version("%s/text") = "1"\n\nput %s/text second\nget %s/binary\n\n\n' "$1" "$1" "$1" | etcdctl txn
  etcdctl compact "$2"
  local learner
  learner=$(etcdctl member add "$1" --learner --peer-urls http://127.0.0.1:19382 | awk 'NR == 1 { print $2 }')
  etcdctl member update "$learner" --peer-urls http://127.0.0.1:19383
  etcdctl member remove "$learner"
}

write_leases_and_auth() {
  local lease
  lease=$(etcdctl lease grant 86400 | awk '{ print $2 }')
  etcdctl put "$1/leased" value --lease "$lease"
  etcdctl lease revoke "$(etcdctl lease grant 60 | awk '{ print $2 }')"
  etcdctl role add "$1"
  etcdctl role grant-permission "$1" --prefix readwrite "$1/"
  etcdctl user add "$1:golden"
  etcdctl user grant-role "$1" "$1"
  if [[ $1 == wal ]]; then
    etcdctl user add root:golden
    etcdctl user grant-role root root
    etcdctl auth enable
    export ETCDCTL_USER=root:golden
  fi
  etcdctl lease timetolive "$lease" --keys --write-out json >"$1-lease.json"
  etcdctl user get "$1" --write-out json >"$1-user.json"
  etcdctl role get "$1" --write-out json >"$1-role.json"
}

write_tenants() {
  etcdctl put "tenant-$1/key" value
  ctl tenant set "$1" --prefix "tenant-$1/" --quota 4Ki --history-quota 64Ki
  ctl tenant set removed --prefix removed/
  ctl tenant remove removed
}

# An undo that exceeds a tenant's quota leaves its rescue file, which is the only copy after a compaction.
write_rescue_file() {
  local revision undo
  revision=$(etcdctl put rescued/key "$(seq 1000)" --write-out json | jq .header.revision)
  etcdctl get rescued/key --write-out json >rescued.json
  etcdctl del rescued/key
  ctl tenant set rescued --prefix rescued/ --quota 1Ki
  undo=(undo rescued/ "--to-revision=$revision")
  undo+=("--confirm=$(ctl "${undo[@]}" --dry-run --write-out json | jq -r .planId)")
  ctl "${undo[@]}" --rescue-dir rescue || true
  ls rescue/*.jsonl
  echo "${undo[*]}" >undo-arguments
  ctl tenant remove rescued
}

# The first round ends up in the checkpoint, and the second only in the WAL.
write_commands checkpoint 2
write_leases_and_auth checkpoint
write_tenants checkpoint
write_rescue_file
for number in $(seq 55); do etcdctl put "counter/$((number % 3))" "$number"; done
# The second checkpoint lists records that are compacted but still in a segment.
etcdctl compact 10 --physical
for number in $(seq 55); do etcdctl put "counter/$((number % 3))" "$number"; done
write_commands wal 12
write_leases_and_auth wal
write_tenants wal
etcdctl put last last-value
etcdctl get '' --prefix --write-out json >keys.json
etcdctl endpoint hashkv --write-out json >hash.json
ctl tenant list --write-out json >tenants.json
ctl history counter/0 --write-out json >history.json

get -X PUT -d value=m0=$peer "http://$registry/golden/1?prevExist=false"
get "http://$registry/golden" >token.json

jobs -p | xargs kill
wait
pack "$release" ./*
