#!/usr/bin/env bash
# Times `kvorumctl migrate promote` from one etcd member to three Kvorum members on loopback.
#
#   [KEYS=100000] [VALUE_BYTES=1024] [ROUNDS=3] promotion.sh DIRECTORY
#
# DIRECTORY holds kvorum and kvorumctl. `make tools` installs etcd. The time includes the default quiet period.
set -euo pipefail

programs=${1:?usage: promotion.sh DIRECTORY (with kvorum and kvorumctl)}
etcd=${KVORUM_TOOLS_BIN:-${KVORUM_TOOLS:-$HOME/.cache/kvorum-tools}/bin}/etcd
keys=${KEYS:-100000} value_bytes=${VALUE_BYTES:-1024} rounds=${ROUNDS:-3}
host=127.77.$((RANDOM % 250 + 1)).$((RANDOM % 250 + 1))
source_url=http://$host:23790
target_urls=http://$host:23791,http://$host:23792,http://$host:23793
migrate=("$programs/kvorumctl" migrate "--source-endpoints=$source_url" "--endpoints=$target_urls")

fail() {
  echo "promotion.sh: $*" >&2
  exit 1
}

stop_jobs() {
  jobs -pr | xargs -r kill 2>/dev/null || true
  wait
}

# start_member PROGRAM INDEX FLAG...
start_member() {
  local client=http://$host:2379$2 peer=http://$host:2380$2
  "$1" "--name=m$2" "--data-dir=$work/m$2" "--listen-client-urls=$client" "--advertise-client-urls=$client" \
    "--listen-peer-urls=$peer" "--initial-advertise-peer-urls=$peer" "${@:3}" &>"$work/m$2.log" &
}

# wait_for TEXT COMMAND...
wait_for() {
  local deadline=$((SECONDS + 120)) output
  until output=$("${@:2}" 2>&1) && [[ $output == *"$1"* ]]; do
    ((SECONDS < deadline)) || fail "timed out waiting for '$1': $output $(tail -n 3 "$work"/*.log)"
    sleep 0.1
  done
}

run_round() (
  trap 'stop_jobs; rm -rf "$work"/m[123]' EXIT
  for index in 1 2 3; do
    start_member "$programs/kvorum" "$index" --kvorum-standby \
      "--initial-cluster=m1=http://$host:23801,m2=http://$host:23802,m3=http://$host:23803"
  done
  wait_for 'phase: Pending' "${migrate[@]}" status
  "${migrate[@]}" follow &>"$work/follow.log" &
  TIMEFORMAT="round $1: initial copy %2R s"
  time wait_for 'lag-revisions: 0' "${migrate[@]}" status
  TIMEFORMAT="round $1: promotion %2R s"
  time "${migrate[@]}" promote >/dev/null
  count=$("$programs/kvorumctl" "--endpoints=$target_urls" get '' --prefix --count-only -w fields)
  grep -qx "\"Count\" : $keys" <<<"$count" || fail "expected $keys keys after promotion: $count"
)

for program in "$programs/kvorum" "$programs/kvorumctl" "$etcd"; do
  [[ -x $program ]] || fail "$program is missing; run make build tools"
done
for number in "$keys" "$value_bytes" "$rounds"; do
  [[ $number =~ ^[1-9][0-9]*$ ]] || fail "KEYS, VALUE_BYTES and ROUNDS must be positive integers, not '$number'"
done
work=$(mktemp -d)
trap 'stop_jobs; rm -rf "$work"' EXIT

start_member "$etcd" 0 "--initial-cluster=m0=http://$host:23800"
wait_for 'is healthy' "$programs/kvorumctl" "--endpoints=$source_url" endpoint health
"$programs/kvorumctl" "--endpoints=$source_url" bench put "--total=$keys" "--key-space-size=$keys" \
  --sequential-keys --key-size=64 "--val-size=$value_bytes" --clients=200 --conns=4 >/dev/null
echo "$keys keys with $value_bytes-byte values"
for ((round = 1; round <= rounds; round++)); do
  run_round "$round" 2>&1
done
