#!/usr/bin/env bash
# Measures what 1,000 idle tenants add to the CPU per put and per get of one user.
#
#   [ROUNDS=9] tenants.sh DIRECTORY
#
# DIRECTORY holds kvorum and kvorumctl. Two single members with authentication run on loopback, one without tenants and
# one with 1,000. Both get their load at once, because a virtual machine's speed varies more than the difference.
set -euo pipefail

programs=${1:?usage: tenants.sh DIRECTORY (with kvorum and kvorumctl)}
rounds=${ROUNDS:-9}
host=127.78.$((RANDOM % 250 + 1)).$((RANDOM % 250 + 1))
login=root:$RANDOM$RANDOM
pids=()

fail() {
  echo "tenants.sh: $*" >&2
  exit 1
}

# ctl TENANTS ARGUMENT...: calls the member with that many tenants.
ctl() { "$programs/kvorumctl" "--endpoints=http://$host:$((23790 + $1))" "${@:2}"; }

# start TENANTS
start() {
  local peer=http://$host:$((23800 + $1)) client=http://$host:$((23790 + $1)) deadline=$((SECONDS + 60)) number
  "$programs/kvorum" --name=m "--initial-cluster=m=$peer" --{listen,initial-advertise}-peer-urls="$peer" \
    --{listen,advertise}-client-urls="$client" "--data-dir=$work/$1" --bcrypt-cost=4 &>"$work/server.log" &
  pids[$1]=$!
  until ctl "$1" tenant set first --prefix=/first/ &>/dev/null; do
    ((SECONDS < deadline)) || fail "the member did not start: $(tail -n 3 "$work/server.log")"
    sleep 0.1
  done
  ctl "$1" tenant remove first
  for ((number = 0; number < $1; number++)); do
    ctl "$1" tenant set "t$number" "--prefix=/t$number/" --quota=1Mi 2>"$work/error" || fail "$(<"$work/error")"
  done
  ctl "$1" put key value
  ctl "$1" user add "$login"
  ctl "$1" auth enable
} >/dev/null

# measure TENANTS COMMAND ARGUMENT...
measure() {
  ctl "$1" "--user=$login" bench "${@:2}" --total=50000 --conns=10 --clients=100 "--server-pids=${pids[$1]}" --json |
    sed -nE 's/.*"serverCpuMicrosecondsPerRequest": *([0-9.]+).*/\1/p' >>"$work/$2-$1"
}

# measure_both COMMAND ARGUMENT...
measure_both() {
  measure 0 "$@" &
  measure 1000 "$@"
  wait $!
}

[[ $rounds =~ ^[1-9][0-9]*$ ]] || fail "ROUNDS must be a positive integer, not '$rounds'"
work=$(mktemp -d)
trap '{ jobs -pr | xargs -r kill -KILL; wait; } 2>/dev/null || true; rm -rf "$work"' EXIT
start 0
start 1000
for ((round = 1; round <= rounds; round++)); do
  measure_both put --val-size=256 --key-space-size=10000
  measure_both range key
done
for call in put range; do
  paste "$work/$call"-{0,1000} | awk -v call=$call '{ none += $1; many += $2 } END {
    printf "%s: %.1f us, and %.1f us with 1,000 tenants, %+.1f %%\n", call, none / NR, many / NR, 100 * (many / none - 1)
  }'
done
