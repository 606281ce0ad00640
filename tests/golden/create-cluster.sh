#!/usr/bin/env bash
# Records a three-member cluster that was killed under load: create-cluster.sh RELEASE [moved | level-N]
#
#   m0   the leader. Its log ends with the puts of tail/1 to tail/3, which no other member has received
#   m1   has every acknowledged write
#   m2   was killed first, and the others have purged the entries that it lacks
#
# With `moved`, m1 has been admitted at a peer URL that is not registered. `level-N` holds the feature level.
source "$(dirname "$0")/lib.sh"

variant=${2:-}
# Members are bound to their peer URLs, so each archive has its own addresses, which tests/kit does not hand out.
case $variant in
  "") first_host=10 ;;
  moved) first_host=20 ;;
  level-?) first_host=$((100 + 10 * ${variant#level-})); export KVORUM_MAX_FEATURE_LEVEL=${variant#level-} ;;
  *) fail "unknown variant '$variant': use moved or level-N" ;;
esac
subnet=127.0.$((20 + ${release#0.}))
hosts=("$subnet.$first_host" "$subnet.$((first_host + 1))" "$subnet.$((first_host + 2))")
initial=m0=http://${hosts[0]}:2380,m1=http://${hosts[1]}:2380,m2=http://${hosts[2]}:2380
pids=()

start() {
  local client=http://${hosts[$1]}:2379 peer=http://${hosts[$1]}:2380
  "kvorum-$release" --name "m$1" --data-dir "m$1" --log-level error --initial-cluster "$initial" \
    --snapshot-count 50 --snapshot-catchup-entries 10 --heartbeat-interval 300 --election-timeout 3000 \
    --listen-client-urls "$client" --advertise-client-urls "$client" \
    --listen-peer-urls "$peer" --initial-advertise-peer-urls "$peer" &
  pids[$1]=$!
}

wait_ready() { for member; do get "http://${hosts[member]}:2379/readyz"; done; }

on() { etcdctl --endpoints "http://${hosts[$1]}:2379" "${@:2}"; }

# write WRITER: overwrites and deletes keys until a request fails, and logs the revision of each put.
write() {
  local number
  for number in $(seq 2000); do
    on 0 put "load/$1/$((number % 10))" "$number" --write-out json | jq .header.revision >>acknowledged || return 0
    ((number % 7)) || on 0 del "load/$1/$((number % 3))" >/dev/null || return 0
  done
}

last_acknowledged() { sort -n acknowledged | tail -n 1; }

wait_for_revision() { until (($(last_acknowledged) >= $1)); do sleep 0.1; done; }

for member in 0 1 2; do start $member; done
wait_ready 0 1 2
if [[ $variant == moved ]]; then
  kill "${pids[1]}"
  wait "${pids[1]}" || true
  hosts[1]=$subnet.$((first_host + 3))
  start 1
  wait_ready 1
fi
id=$(on 0 member list | awk -F ', ' '$3 == "m0" { print $1 }')
etcdctl --endpoints "${hosts[0]}:2379,${hosts[1]}:2379,${hosts[2]}:2379" move-leader "$id"

echo 1 >acknowledged
for writer in a b c; do write $writer 2>/dev/null & done
wait_for_revision 80
crash "${pids[2]}"
wait_for_revision 200
on 0 compact 150 --physical
wait_for_revision 330

# What the release itself holds at a revision shortly before the end.
revision=$(last_acknowledged)
on 0 endpoint hashkv --rev "$revision" --write-out json >hash.json
on 0 get '' --prefix --rev "$revision" --write-out json >keys.json
echo "$revision" >hashed-revision
wait_for_revision $((revision + 10))

# A stopped process keeps its connections, so the leader goes on appending.
kill -STOP "${pids[1]}"
for number in 1 2 3; do on 0 put "tail/$number" uncommitted 2>/dev/null & done
sleep 1
crash "${pids[0]}" "${pids[1]}"
wait

for number in 1 2 3; do grep -rqF "tail/$number" m0 || fail "the leader has not stored tail/$number"; done
! grep -rqF tail/ m1 m2 || fail "the tail has been replicated"
last_acknowledged >last-revision
printf '%s\n' "${hosts[@]}" >hosts
pack "cluster-$release${variant:+-$variant}" m0 m1 m2 hosts hash.json keys.json hashed-revision last-revision
