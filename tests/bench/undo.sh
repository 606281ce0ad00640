#!/usr/bin/env bash
# Measures `kvorumctl diff` and `undo`: a plan for 1,000 keys from a large store, and the rate of an undo.
#
#   [MEGABYTES=1000] [HOURS=24] [KEYS=100000] undo.sh DIRECTORY
#
# DIRECTORY holds kvorum and kvorumctl. Needs GNU time, `make tools`, and 4 times the data size in $TMPDIR.
# Each cluster has one member on loopback, and the store is a directory. Memory is the peak RSS of the command.
# An hour of archive is 720 segments with 10 writes of 256 bytes per second. A real archiver writes it 50 times as fast,
# so a day takes 29 minutes. To see whether memory grows with the store, compare two values of MEGABYTES and HOURS.
set -euo pipefail

programs=${1:?usage: undo.sh DIRECTORY (with kvorum and kvorumctl)}
tools=${KVORUM_TOOLS_BIN:-${KVORUM_TOOLS:-$HOME/.cache/kvorum-tools}/bin}
megabytes=${MEGABYTES:-1000} hours=${HOURS:-24} keys=${KEYS:-100000}
host=127.78.$((RANDOM % 250 + 1)).$((RANDOM % 250 + 1))
ctl=$programs/kvorumctl peer=http://$host:23800
export ETCDCTL_ENDPOINTS=http://$host:23790 ETCDCTL_COMMAND_TIMEOUT=60s

fail() {
  echo "undo.sh: $*" >&2
  exit 1
}

kill_jobs() {
  jobs -pr | xargs -r kill -KILL || true
  wait
} 2>/dev/null

# wait_for TEXT COMMAND...
wait_for() {
  local deadline=$((SECONDS + 300)) output
  until output=$("${@:2}" 2>&1) && [[ $output == *"$1"* ]]; do
    ((SECONDS < deadline)) || fail "timed out waiting for '$1': $output $(tail -n 3 "$work"/*.log)"
    sleep 0.2
  done
}

start() {
  rm -rf "$work/data"
  "$1" --name=m "--initial-cluster=m=$peer" "--initial-advertise-peer-urls=$peer" "--listen-peer-urls=$peer" \
    "--data-dir=$work/data" "--listen-client-urls=$ETCDCTL_ENDPOINTS" "--advertise-client-urls=$ETCDCTL_ENDPOINTS" \
    --quota-backend-bytes=8000000000 &>"$work/server.log" &
  wait_for started "$ctl" member list
}

# fill PREFIX HUNDREDS_OF_KEYS VALUE_BYTES
fill() {
  local batch
  for ((batch = 0; batch < $2; batch++)); do
    head -c $(($3 * 75)) /dev/urandom | base64 -w "$3" |
      awk -v prefix="$1$batch/" 'BEGIN { print "" } { print "put", prefix NR, $0 } END { print "\n" }' |
      "$ctl" txn >/dev/null
  done
}

revision() { "$ctl" get none -w fields | awk '$1 == "\"Revision\"" { print $3 }'; }

# measure LABEL EXPECTED_OUTPUT COMMAND...
measure() {
  command time -f '%e %M' -o "$work/time" "${@:3}" &>"$work/command.out" || fail "$1: $(tail "$work/command.out")"
  grep -q -- "$2" "$work/command.out" || fail "$1 did not print '$2': $(tail "$work/command.out")"
  awk -v label="$1" '{ printf "  %-36s %6.2f s %5d MiB\n", label, $1, $2 / 1024 }' "$work/time"
}

measure_store() {
  local store=--store=file://$work/store first good last
  start "$programs/kvorum"
  fill /other/ "$megabytes" 10000
  fill /tenant/ 10 1000
  first=$(revision)
  "$ctl" backup archive "$store" --schedule=bench --flush-interval=100ms &>"$work/archive.log" &
  wait_for RECOVERABLE "$ctl" backup list "$store"
  "$ctl" bench put --total=$((hours * 36000)) --rate=500 --clients=10 --val-size=256 --key-space-size=10000 >/dev/null
  good=$(revision)
  "$ctl" del /tenant/ --prefix >/dev/null
  last=$(revision)
  wait_for "\"endRevision\":$last" "$ctl" backup list "$store" -w json
  "$ctl" compaction --physical "$last" >/dev/null
  echo "a backup of $megabytes MB, and $(find "$work/store/archive" -name '*.zst' | wc -l) segments with $((last - first)) revisions"
  sync --file-system "$work"
  measure 'diff from the start of the archive' '1000 deleted' "$ctl" diff /tenant/ "$store" "--from-revision=$first"
  measure 'diff from its end' '1000 deleted' "$ctl" diff /tenant/ "$store" "--from-revision=$good"
  measure 'plan from its end' '1000 to create' "$ctl" undo /tenant/ "$store" "--to-revision=$good" --dry-run
  kill_jobs
}

# The time includes making the plan again.
measure_rate() {
  local undo plan
  start "$1"
  fill /tenant/ $((keys / 100)) 1000
  undo=("$ctl" undo /tenant/ "--to-revision=$(revision)" --summary)
  "$ctl" del /tenant/ --prefix >/dev/null
  plan=$("${undo[@]}" --dry-run | awk '$1 == "Plan" { sub(":", "", $2); print $2 }')
  measure "undo on $(basename "$1")" "Wrote $keys of" "${undo[@]}" "--confirm=$plan"
  awk -v keys="$keys" '{ printf "  %-36s %6d keys/s\n", "", keys / $1 }' "$work/time"
  kill_jobs
}

for program in "$programs/kvorum" "$ctl" "$tools/etcd"; do
  [[ -x $program ]] || fail "$program is missing; run make build tools"
done
type -P time >/dev/null || fail "GNU time is missing; install the package 'time'"
[[ $megabytes =~ ^[1-9][0-9]*$ && $hours =~ ^[1-9][0-9]*$ && $keys =~ ^[1-9][0-9]*00$ ]] ||
  fail "MEGABYTES and HOURS must be positive integers, and KEYS a multiple of 100"
work=$(mktemp -d)
trap 'kill_jobs; rm -rf "$work"' EXIT

echo "$keys keys of 1 kB, at the default --rate"
measure_rate "$programs/kvorum"
measure_rate "$tools/etcd"
measure_store
