#!/usr/bin/env bash
# Runs several generations of clients against etcd and against a server, with each kind of endpoint.
#
#   run.sh SERVER   path of kvorum
#
# A client takes a key, its endpoints and a CA file or "". It logs in, keeps a lease alive and prints each value that
# its watch receives. It puts "before" with the lease, waits for the file `restarted`, and puts "after". Meanwhile this
# script restarts a member and waits for longer than the lease's TTL.
#
# The clusters use fixed ports in network namespaces. Needs root or unprivileged user namespaces.
set -euo pipefail

root=$(cd "$(dirname "$0")/../../.." && pwd)
# Also set in each client. It must outlast the restart of etcd, which waits for the streams of each listener in turn.
lease_seconds=90
declare -A clients members

main() {
  if [[ $# != 1 || ! -x $1 ]]; then
    echo "usage: run.sh SERVER, the path of kvorum" >&2
    exit 2
  fi
  local status=0
  tools=$("$root/tests/tools/install.sh" clients | tail -n 1)
  work=$(mktemp -d)
  trap 'rm -rf "$work"' EXIT
  export tools work PYTHONPATH=$tools/python-packages:$work
  javac -proc:none -cp "$tools/jetcd-jars/*" -d "$work" "$root/tests/interop/clients/Trial.java"
  python3 -m grpc_tools.protoc -I "$root/src/shared/proto" --{,grpc_}python_out="$work" {kv,rpc,auth,auth_service}.proto
  echo "etcd:"
  # A stopping etcd ends some streams with errors that clients take for permanent. Kvorum gets no such allowance.
  REOPEN_AFTER_ANY_ERROR=1 "$root/tests/tools/isolate.sh" "$0" --isolated "$tools/etcd" || status=1
  echo "$1:"
  REOPEN_AFTER_ANY_ERROR='' "$root/tests/tools/isolate.sh" "$0" --isolated "$(realpath "$1")" || status=1
  return "$status"
}

run_trial() {
  local number name failures=0
  server=$1
  unset {http,https}_proxy {HTTP,HTTPS}_PROXY
  cd "$(mktemp -d -p "$work")"
  openssl req -x509 -days 2 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc -subj /CN=member \
    -keyout member.key -out member.crt -addext subjectAltName=IP:127.0.0.1,DNS:localhost 2>openssl.log
  for number in 1 2 3; do start_member "$number"; done
  for number in 1 2 3; do wait_for_member "$number"; done
  ctl user add root:secret
  ctl auth enable
  start_clients

  kill "${members[1]}"
  wait "${members[1]}" || true
  start_member 1
  wait_for_member 1
  # The margin covers the extension that a new leader gives to each lease.
  sleep $((lease_seconds + 10))
  touch restarted

  for name in $(printf '%s\n' "${!clients[@]}" | sort -V); do
    if wait "${clients[$name]}" && [[ $(<"$name.out") == $'before\nafter' ]]; then
      echo "passed  $name"
    else
      echo "FAILED  $name"
      # Java's stack frames would hide the error.
      sed '/^\tat /d' "$name".{out,err} | tail -n 30
      failures=$((failures + 1))
    fi
  done
  ((failures > 0)) || return 0
  tail -n 20 member-1.log
  return 1
}

# The tokens are JWTs because a restart loses simple tokens, and older clients do not log in again for a stream.
start_member() {
  local host=127.0.0.$1
  "$server" --name "m$1" --bcrypt-cost 4 --cert-file member.crt --key-file member.key \
    --auth-token jwt,priv-key=member.key,sign-method=ES256,ttl=1h \
    --listen-client-urls "http://$host:2379,https://$host:2479,unix://$PWD/m$1.sock" \
    --advertise-client-urls "http://$host:2379" --{listen,initial-advertise}-peer-urls="http://$host:2380" \
    --initial-cluster m1=http://127.0.0.1:2380,m2=http://127.0.0.2:2380,m3=http://127.0.0.3:2380 &>>"member-$1.log" &
  members[$1]=$!
}

wait_for_member() {
  curl --silent --fail --max-time 5 --retry 60 --retry-delay 1 --retry-all-errors "http://127.0.0.$1:2379/readyz" \
    >/dev/null && return
  echo "Member $1 is not ready. Its log ends with:"
  tail -n 20 "member-$1.log"
  return 1
}

ctl() {
  local output
  output=$("$tools/etcdctl" --endpoints 127.0.0.1:2379 --command-timeout 30s "$@" 2>&1) && return
  echo "$output"
  return 1
}

start_clients() {
  local release
  local several=127.0.0.1:2379,127.0.0.2:2379,127.0.0.3:2379
  local socket=unix://$PWD/m1.sock
  for release in $(basename -a "$root"/tests/tools/go-clients/3.*); do
    program=("$tools/go-client-$release")
    start_client "go-$release-one" 127.0.0.1:2379
    start_client "go-$release-several" "$several"
    start_client "go-$release-tls" https://127.0.0.1:2479 member.crt
    start_client "go-$release-socket" "$socket"
  done

  program=(python3 "$root/tests/interop/clients/trial.py")
  start_client grpcio-one 127.0.0.1:2379
  start_client grpcio-several "ipv4:$several"
  start_client grpcio-tls 127.0.0.1:2479 member.crt
  start_client grpcio-socket "$socket"

  # jetcd takes no socket path as an endpoint.
  program=(java -XX:TieredStopAtLevel=1 -XX:+UseSerialGC -cp "$tools/jetcd-jars/*:$work" Trial)
  start_client jetcd-one http://127.0.0.1:2379
  start_client jetcd-several "http://${several//,/,http://}"
  start_client jetcd-tls https://127.0.0.1:2479 member.crt
}

# start_client NAME ENDPOINTS [CA_FILE]: starts $program, and waits for its first event or its end.
start_client() {
  timeout 600 "${program[@]}" "$1" "$2" "${3:-}" >"$1.out" 2>"$1.err" &
  clients[$1]=$!
  while [[ ! -s $1.out && -d /proc/$! ]]; do sleep 0.1; done
}

if [[ ${1:-} == --isolated ]]; then run_trial "$2"; else main "$@"; fi
