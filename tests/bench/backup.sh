#!/usr/bin/env bash
# Compares the peak memory of `kvorumctl backup`, and a restore to one member, with etcdctl and etcdutl. Also measures
# how many seconds of writes the archive loses and how long commands take with 30 days of segments.
# `make bulk` measures the time and CPU of a backup.
#
#   [MEGABYTES=1000] [ROUNDS=3] backup.sh DIRECTORY
#
# DIRECTORY holds kvorum and kvorumctl. Needs GNU time, `make tools`, and 12 times the data size in $TMPDIR.
# Each cluster has one member on loopback. Values are 10 kB of random base64, which compresses by only a quarter.
# The store is a directory, so etcd's transfer is a copy. Memory is the peak RSS of the command, not of the server.
set -euo pipefail

programs=${1:?usage: backup.sh DIRECTORY (with kvorum and kvorumctl)}
tools=${KVORUM_TOOLS_BIN:-${KVORUM_TOOLS:-$HOME/.cache/kvorum-tools}/bin}
megabytes=${MEGABYTES:-1000} rounds=${ROUNDS:-3}
host=127.78.$((RANDOM % 250 + 1)).$((RANDOM % 250 + 1))
ctl=$programs/kvorumctl peer=http://$host:23800
export ETCDCTL_ENDPOINTS=http://$host:23790
identity=(--name=m "--initial-cluster=m=$peer" "--initial-advertise-peer-urls=$peer")

fail() {
  echo "backup.sh: $*" >&2
  exit 1
}

kill_jobs() {
  jobs -pr | xargs -r kill -KILL || true
  wait
} 2>/dev/null

now_ms() { date +%s%3N; }

# wait_for TEXT COMMAND...
wait_for() {
  local deadline=$((SECONDS + 120)) output
  until output=$("${@:2}" 2>&1) && [[ $output == *"$1"* ]]; do
    ((SECONDS < deadline)) || fail "timed out waiting for '$1': $output $(tail -n 3 "$work"/*.log)"
    sleep 0.05
  done
}

# start PROGRAM DATA_DIRECTORY FLAG...
start() {
  "$1" "${identity[@]}" "--data-dir=$work/$2" "--listen-peer-urls=$peer" "--listen-client-urls=$ETCDCTL_ENDPOINTS" \
    "--advertise-client-urls=$ETCDCTL_ENDPOINTS" --quota-backend-bytes=8000000000 "${@:3}" &>"$work/server.log" &
  wait_for started "$ctl" member list
}

start_standby() {
  rm -rf "$work/restored"
  start "$programs/kvorum" restored --kvorum-standby
}

fill() {
  local batch
  for ((batch = 0; batch < megabytes; batch++)); do
    head -c 750000 /dev/urandom | base64 -w 10000 |
      awk -v batch="$batch" 'BEGIN { print "" } { print "put", batch "/" NR, $0 } END { print "\n" }' |
      "$ctl" txn --command-timeout=60s >/dev/null
  done
}

check_keys() { wait_for "\"Count\" : $((megabytes * 100))" "$ctl" get '' --prefix --count-only -w fields; }

# measure LABEL COMMAND...
measure() {
  sync --file-system "$work"
  command time -f '%e %M' -o "$work/time" "${@:2}" &>"$work/command.log" || fail "$1: $(cat "$work/command.log")"
  awk -v label="$1" '{ printf "  %-28s %6.2f s %5d MiB\n", label, $1, $2 / 1024 }' "$work/time"
}

# measure_memory LABEL COMMAND...
measure_memory() {
  measure "$@" >/dev/null
  awk -v label="$1" '{ printf "  %-37s %5d MiB\n", label, $2 / 1024 }' "$work/time"
}

measure_etcd() {
  start "$tools/etcd" etcd
  check_keys
  measure_memory 'etcdctl snapshot save' "$tools/etcdctl" snapshot save "$work/stored.db"
  kill_jobs
  rm -rf "$work/restored"
  measure 'copy from the store' dd "if=$work/stored.db" "of=$work/local.db" bs=8M
  measure '+ etcdutl snapshot restore' "$tools/etcdutl" snapshot restore "$work/local.db" "${identity[@]}" \
    "--data-dir=$work/restored" --bump-revision=1000000000 --mark-compacted
  rm "$work"/{local,stored}.db
}

measure_kvorum() {
  start "$programs/kvorum" kvorum
  check_keys
  measure_memory 'kvorumctl backup save' "${backup[@]}" save
  kill_jobs
  start_standby
  measure 'kvorumctl backup restore' "${backup[@]}" restore
  check_keys
  kill_jobs
  rm -r "$work/store"
}

# Writes the time for $1 ms, kills the member and the archiver together, and restores the last archived write.
measure_loss() {
  local end written
  start "$programs/kvorum" archived
  "${backup[@]}" archive --schedule=bench &>"$work/archive.log" &
  wait_for RECOVERABLE "${backup[@]}" list
  for ((end = $(now_ms) + $1, written = 0; written < end; )); do
    written=$(now_ms)
    "$ctl" put clock "$written" >/dev/null
  done
  kill_jobs
  start_standby
  "${backup[@]}" restore >/dev/null
  printf '  %-28s %6d ms\n' 'writes lost by the archive' $((written - $("$ctl" get clock --print-value-only)))
  kill_jobs
  rm -r "$work"/{store,archived}
}

# Puts 518,400 older segments, one for every 5 s, before a real archive. They are empty, because no command reads them.
measure_long_archive() {
  local first=1000001 chain
  start "$programs/kvorum" short
  "$ctl" snapshot save "$work/short.db" &>/dev/null
  kill_jobs
  "$ctl" snapshot restore "$work/short.db" "${identity[@]}" "--data-dir=$work/long" \
    --bump-revision=$first --mark-compacted &>/dev/null
  start "$programs/kvorum" long
  "${backup[@]}" archive --schedule=bench &>"$work/archive.log" &
  wait_for RECOVERABLE "${backup[@]}" list
  kill_jobs
  chain=$(echo "$work"/store/archive/*)
  awk -v last=$first -v now="$(date +%s)" 'BEGIN {
    for (age = 0; age < 518400; age++) printf "%019d-%019d-%d000000.zst\n", last - age - 1, last - age, now - 60 - 5 * age
  }' | (cd "$chain" && xargs touch)
  measure 'list' "${backup[@]}" list
  measure 'prune --dry-run' "${backup[@]}" prune --schedule=bench --keep-within=720h --dry-run
  start_standby
  measure 'restore' "${backup[@]}" restore
  kill_jobs
}

for program in "$programs/kvorum" "$ctl" "$tools"/etcd{,ctl,utl}; do
  [[ -x $program ]] || fail "$program is missing; run make build tools"
done
type -P time >/dev/null || fail "GNU time is missing; install the package 'time'"
for number in "$megabytes" "$rounds"; do
  [[ $number =~ ^[1-9][0-9]*$ ]] || fail "MEGABYTES and ROUNDS must be positive integers, not '$number'"
done
work=$(mktemp -d)
trap 'kill_jobs; rm -rf "$work"' EXIT
backup=("$ctl" backup "--store=file://$work/store")

for server in "$tools/etcd" "$programs/kvorum"; do
  start "$server" "$(basename "$server")"
  fill
  kill_jobs
done
for ((round = 1; round <= rounds; round++)); do
  echo "round $round, $megabytes MB"
  measure_etcd
  measure_kvorum
  # The rounds end at evenly spaced points of the 5 s flush interval.
  measure_loss $((6000 + 5000 * round / rounds))
done
echo '30 days of segments'
measure_long_archive
