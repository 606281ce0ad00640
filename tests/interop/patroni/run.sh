#!/usr/bin/env bash
# Tests Patroni with two PostgreSQL servers on a three-member cluster. Patroni uses the JSON gateway, with mutual TLS
# and a user that is limited to its prefix.
#
#   run.sh SERVER [CASE]   SERVER is the path of kvorum, or of etcd to check the test itself
#
# The case `faults` has crashes, a rolling restart, a lost disk and a failover. The case `conversion` starts on etcd,
# and converts it in place. The default is to run both.
#
# Run `tests/tools/install.sh patroni` first. Needs root or unprivileged user namespaces.
set -euo pipefail

root=$(cd "$(dirname "$0")/../../.." && pwd)
tools=${KVORUM_TOOLS_BIN:-$HOME/.cache/kvorum-tools/bin}
postgres=$(printf '%s\n' /usr/lib/postgresql/*/bin | sort -V | tail -n 1)
# Seconds for which Patroni's leader key outlives its last renewal.
ttl=30
declare -A members patronis

main() {
  if [[ ! -x ${1:-} || ! ${2:-faults} =~ ^(faults|conversion)$ || $# -gt 2 ]]; then
    echo "usage: run.sh SERVER [faults | conversion], where SERVER is the path of kvorum or etcd" >&2
    exit 2
  fi
  work=$(mktemp -d)
  trap 'rm -rf "$work"' EXIT
  # PostgreSQL refuses to run as root, so the test gets another user ID. In that user namespace, root cannot enter the
  # private home directory of another user, so the test runs on copies.
  mkdir "$work/bin"
  cp -RL "$0" "$tools/etcd" "$tools/etcdctl" "$tools/patroni-packages" "$work/bin"
  cp -L "$1" "$work/bin/server"
  local name
  for name in ${2:-faults conversion}; do
    echo "case $name"
    mkdir "$work/$name"
    cd "$work/$name"
    KVORUM_TOOLS_BIN=$work/bin "$root/tests/tools/isolate.sh" unshare --map-user=65534 --map-group=65534 \
      "$work/bin/run.sh" --isolated "$name"
  done
  echo "passed"
}

run_case() {
  trap '(($? == 0)) || tail -n 25 ./*.log' EXIT
  create_certificates
  case $1 in
    faults) test_faults ;;
    conversion) test_conversion ;;
  esac
}

test_faults() {
  server=$tools/server
  start_store
  start_primary
  start_patroni 2
  wait_for "pg2 is a synchronous replica" has_role 2 synchronous

  local fault timeline
  timeline=$(primary_state 1)
  for fault in kill_each_member restart_each_member lose_disk; do
    "$fault"
    expect "pg1's start time and timeline after $fault" "$timeline" "$(primary_state 1)"
    wait_for "pg2 is still a synchronous replica" has_role 2 synchronous
  done
  sql 1 "insert into orders values (2)"
  fail_over
}

# Each member fails once, so the leader and the member that Patroni uses are among them.
kill_each_member() {
  local member
  for member in 1 2 3; do
    stop_member "$member" KILL
    sleep $((ttl / 3 + 2))
    start_member "$member"
    wait_for "member $member is back after a crash" ctl endpoint health
  done
}

restart_each_member() {
  local member
  for member in 1 2 3; do
    stop_member "$member" TERM
    start_member "$member"
    wait_for "member $member is back after a restart" ctl endpoint health
  done
}

# Kvorum keeps its ports open on an empty disk, and etcd exits. Either way, a client must go on to another member.
lose_disk() {
  stop_member 1 KILL
  rm -r m1
  start_member 1
  sleep $((ttl / 3 + 2))
  # Each new client picks a member at random.
  for _ in {1..12}; do
    patronictl list --format tsv >patronictl.log 2>&1 || fail "patronictl cannot list the cluster"
    grep -q 'pg1.*Leader' patronictl.log || fail "patronictl does not list pg1 as the leader"
  done

  stop_member 1 KILL
  rm -rf m1
  wait_for "member 1 is removed" ctl member remove "$(ctl member list | awk -F', ' '$3 == "m1" { print $1 }')"
  wait_for "member 1 is added" ctl member add m1 --peer-urls http://127.0.0.1:12380
  start_member 1 --initial-cluster-state existing
  wait_for "member 1 is back with a new disk" ctl endpoint health
}

# Patroni cannot release the leader key, so the failover depends on the expiry of its lease.
fail_over() {
  kill -KILL "${patronis[1]}"
  "$postgres/pg_ctl" stop --silent --mode immediate --pgdata pg1
  wait_for "pg2 is the primary" is_primary 2
  expect_leader pg2
  sql 2 "insert into orders values (3)"

  start_patroni 1
  wait_for "pg1 is a synchronous replica" has_role 1 synchronous
  wait_for "pg1 has all rows" has_rows 1 1,2,3
}

# Patroni keeps running while etcd is converted in place. It ignores every member of the same cluster whose Raft term
# is below the highest that it has seen, so the test first raises the term.
test_conversion() {
  server=$tools/etcd
  start_store
  local ids id member
  ids=$(ctl member list | cut -d, -f1)
  for id in $ids $ids $ids; do ctl move-leader "$id" &>>move-leader.log; done
  start_primary

  server=$tools/server
  for member in 1 2 3; do
    stop_member "$member" TERM
    start_member "$member"
  done
  wait_for "the store is converted" ctl endpoint health
  # The leader key expires in this time unless Patroni renews it.
  sleep $((ttl + 5))
  wait_for "pg1 is the primary" is_primary 1
  expect_leader pg1
  sql 1 "insert into orders values (2)"
  wait_for "pg1 has all rows" has_rows 1 1,2
}

start_primary() {
  start_patroni 1
  wait_for "pg1 is the primary" is_primary 1
  sql 1 "create table orders (id int); insert into orders values (1)"
  expect_leader pg1
}

# The gateway rejects a client certificate with a common name, as etcd's does.
create_certificates() {
  local new=(openssl req -x509 -days 2 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc)
  local leaf=(-CA ca.crt -CAkey ca.key -addext basicConstraints=CA:FALSE)
  {
    "${new[@]}" -subj /CN=ca -keyout ca.key -out ca.crt -addext keyUsage=keyCertSign
    "${new[@]}" -subj /CN=member -keyout member.key -out member.crt "${leaf[@]}" -addext subjectAltName=IP:127.0.0.1
    "${new[@]}" -subj /O=patroni -keyout client.key -out client.crt "${leaf[@]}"
  } 2>openssl.log
}

start_store() {
  local member
  for member in 1 2 3; do start_member "$member"; done
  wait_for "the store is healthy" ctl endpoint health
  {
    ctl user add root:root-password
    ctl user grant-role root root
    ctl role add patroni
    ctl role grant-permission patroni readwrite /service/ --prefix
    ctl user add patroni:patroni-password
    ctl user grant-role patroni patroni
    ctl auth enable
  } >auth.log 2>&1
  expect "the status of an anonymous read" 400 "$(curl --silent --output /dev/null --write-out '%{http_code}' \
    --cacert ca.crt --cert client.crt --key client.key --data '{"key": "Lw=="}' https://127.0.0.1:12379/v3/kv/range)"
}

# start_member NUMBER [FLAG...]
start_member() {
  local client=https://127.0.0.1:${1}2379 peer=http://127.0.0.1:${1}2380
  "$server" --name "m$1" --data-dir "m$1" --listen-client-urls "$client" --advertise-client-urls "$client" \
    --listen-peer-urls "$peer" --initial-advertise-peer-urls "$peer" \
    --initial-cluster m1=http://127.0.0.1:12380,m2=http://127.0.0.1:22380,m3=http://127.0.0.1:32380 \
    --cert-file member.crt --key-file member.key --trusted-ca-file ca.crt --client-cert-auth "${@:2}" &>>"m$1.log" &
  members[$1]=$!
  disown
}

# stop_member NUMBER SIGNAL
stop_member() {
  kill "-$2" "${members[$1]}" 2>/dev/null || true
  wait_for "member $1 has exited" has_exited "${members[$1]}"
}

has_exited() { ! kill -0 "$1"; }

start_patroni() {
  cat >"pg$1.yaml" <<END
scope: orders
name: pg$1
etcd3:
  hosts: [127.0.0.1:12379, 127.0.0.1:22379, 127.0.0.1:32379]
  protocol: https
  cacert: $PWD/ca.crt
  cert: $PWD/client.crt
  key: $PWD/client.key
  username: patroni
  password: patroni-password
restapi: {listen: "127.0.0.1:800$1", connect_address: "127.0.0.1:800$1"}
watchdog: {mode: "off"}
bootstrap:
  dcs: {ttl: $ttl, loop_wait: 2, retry_timeout: 14, synchronous_mode: true, postgresql: {use_pg_rewind: true}}
  initdb: [data-checksums, no-sync, {locale: C}]
postgresql:
  listen: 127.0.0.1:543$1
  connect_address: 127.0.0.1:543$1
  bin_dir: $postgres
  data_dir: $PWD/pg$1
  pgpass: $PWD/pg$1.pgpass
  parameters: {unix_socket_directories: $PWD}
  pg_hba: [host all all 127.0.0.1/32 trust, host replication all 127.0.0.1/32 trust]
  basebackup: {checkpoint: fast}
  authentication: {superuser: {username: postgres}, replication: {username: replicator}}
END
  PYTHONPATH=$tools/patroni-packages python3 -m patroni "pg$1.yaml" &>>"pg$1.log" &
  patronis[$1]=$!
  disown
}

ctl() {
  "$tools/etcdctl" --endpoints 127.0.0.1:12379,127.0.0.1:22379,127.0.0.1:32379 --command-timeout 20s \
    --cacert ca.crt --cert client.crt --key client.key --user root:root-password "$@"
}

patronictl() {
  PYTHONPATH=$tools/patroni-packages python3 -c 'from patroni.ctl import ctl; ctl()' --config-file pg1.yaml "$@"
}

sql() {
  timeout 60 "$postgres/psql" --quiet --no-psqlrc --tuples-only --no-align --host 127.0.0.1 --port "543$1" \
    --username postgres --command "$2"
}

has_role() { curl --silent --fail --max-time 10 "http://127.0.0.1:800$1/$2"; }

# Patroni reports the role as soon as it holds the leader key, which is before PostgreSQL accepts writes.
is_primary() { has_role "$1" primary && [[ $(sql "$1" "select pg_is_in_recovery()") == f ]]; }

has_rows() { [[ $(sql "$1" "select string_agg(id::text, ',' order by id) from orders") == "$2" ]]; }

# A demotion restarts PostgreSQL, and a promotion starts a new timeline.
primary_state() { sql "$1" "select pg_postmaster_start_time(), left(pg_walfile_name(pg_current_wal_lsn()), 8)"; }

# wait_for DESCRIPTION COMMAND...
wait_for() {
  local deadline=$((SECONDS + 180))
  until "${@:2}" &>last-check.log; do
    ((SECONDS < deadline)) || fail "timed out waiting until $1"
    sleep 1
  done
  printf '%4d s  %s\n' "$SECONDS" "$1"
}

expect_leader() { expect "the leader key" "$1" "$(ctl get /service/orders/leader --print-value-only)"; }

# expect DESCRIPTION EXPECTED ACTUAL
expect() { [[ $2 == "$3" ]] || fail "$1 is '$3', expected '$2'"; }

fail() {
  echo "FAILED: $*" >&2
  exit 1
}

if [[ ${1:-} == --isolated ]]; then run_case "$2"; else main "$@"; fi
