#!/usr/bin/env bash
# Runs one member through a put, a restart, a snapshot and a restore.
#   server.sh SERVER ETCDCTL ETCDUTL [EMULATOR]    the first three are absolute paths
source "$(dirname "$0")/lib.sh"
[[ $# == 3 || $# == 4 ]] || fail "usage: server.sh SERVER ETCDCTL ETCDUTL [EMULATOR]"
isolate "$@"
cd "$work" || exit

server=("${@:4}" "$1")
etcdctl=("${@:4}" "$2" --endpoints http://127.0.0.1:2379 --dial-timeout 30s --command-timeout 60s)
etcdutl=("${@:4}" "$3")

start() {
  "${server[@]}" --data-dir "$1" >>server.log 2>&1 &
  member=$!
  wait_for server.log "${etcdctl[@]}" endpoint health
}

stop() {
  kill "-$1" "$member"
  wait "$member" 2>/dev/null || true
}

start first
"${etcdctl[@]}" put greeting hello >/dev/null
stop KILL
start first
prints hello "${etcdctl[@]}" get greeting
"${etcdctl[@]}" snapshot save backup.db >/dev/null
hash=$("${etcdctl[@]}" endpoint hashkv -w json | grep -o '"hash":[0-9]*')
stop TERM

prints '"totalKey":1' "${etcdutl[@]}" snapshot status backup.db -w json
prints "$hash" "${etcdutl[@]}" hashkv backup.db -w json
"${etcdutl[@]}" snapshot restore backup.db --data-dir second 2>>server.log
start second
prints hello "${etcdctl[@]}" get greeting
stop TERM
echo "ok: $("${server[@]}" --version | grep OS/Arch) keeps a write through a kill and a restore"
