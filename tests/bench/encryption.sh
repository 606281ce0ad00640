#!/usr/bin/env bash
# Measures how much time --encrypt-to adds to `kvorumctl backup save`. Fails if it adds more than 10 %.
#
#   [MEGABYTES=1000] [ROUNDS=5] encryption.sh DIRECTORY
#
# DIRECTORY holds kvorum and kvorumctl. Needs `make tools`, and 6 times the data size in $TMPDIR.
# The cluster has one member on loopback. Values are 10 kB of random base64, which compresses by only a quarter, so
# there is much to encrypt. The store is a directory. Plain and encrypted saves take turns, and the medians are compared.
set -euo pipefail

programs=${1:?usage: encryption.sh DIRECTORY (with kvorum and kvorumctl)}
tools=${KVORUM_TOOLS_BIN:-${KVORUM_TOOLS:-$HOME/.cache/kvorum-tools}/bin}
megabytes=${MEGABYTES:-1000} rounds=${ROUNDS:-5}
host=127.78.$((RANDOM % 250 + 1)).$((RANDOM % 250 + 1))
ctl=$programs/kvorumctl peer=http://$host:23800
export ETCDCTL_ENDPOINTS=http://$host:23790

fail() {
  echo "encryption.sh: $*" >&2
  exit 1
}

# Waits for the history ID, because a save also reads the digest of all keys once the cluster has one.
start() {
  local deadline=$((SECONDS + 60))
  "$programs/kvorum" --name=m "--initial-cluster=m=$peer" "--initial-advertise-peer-urls=$peer" \
    "--listen-peer-urls=$peer" "--listen-client-urls=$ETCDCTL_ENDPOINTS" "--advertise-client-urls=$ETCDCTL_ENDPOINTS" \
    "--data-dir=$work/data" --quota-backend-bytes=8000000000 &>"$work/server.log" &
  until [[ $(curl --silent --noproxy '*' "$ETCDCTL_ENDPOINTS/kvorum/state") == *sinceRevision* ]]; do
    ((SECONDS < deadline)) || fail "the member did not start: $(tail -n 3 "$work/server.log")"
    sleep 0.1
  done
}

fill() {
  local batch
  for ((batch = 0; batch < megabytes; batch++)); do
    head -c 750000 /dev/urandom | base64 -w 10000 |
      awk -v batch="$batch" 'BEGIN { print "" } { print "put", batch "/" NR, $0 } END { print "\n" }' |
      "$ctl" txn --command-timeout=60s >/dev/null
  done
}

# save KIND FLAG...: appends the milliseconds of one save to the file KIND.
save() {
  local started
  rm -rf "$work/store"
  sync --file-system "$work"
  started=$(date +%s%3N)
  "$ctl" backup save "--store=file://$work/store" "${@:2}" &>"$work/save.log" || fail "$(cat "$work/save.log")"
  echo $(($(date +%s%3N) - started)) >>"$work/$1"
}

median() { sort -n "$work/$1" | sed -n "$(((rounds + 1) / 2))p"; }

for program in "$programs/kvorum" "$ctl" "$tools/age-keygen"; do
  [[ -x $program ]] || fail "$program is missing; run make build tools"
done
for number in "$megabytes" "$rounds"; do
  [[ $number =~ ^[1-9][0-9]*$ ]] || fail "MEGABYTES and ROUNDS must be positive integers, not '$number'"
done
work=$(mktemp -d)
trap '{ jobs -pr | xargs -r kill -KILL; wait; } 2>/dev/null || true; rm -rf "$work"' EXIT
"$tools/age-keygen" -o "$work/key.txt" 2>/dev/null
head -c 32 /dev/urandom | base64 >"$work/digest-key"
encrypt=("--encrypt-to=$("$tools/age-keygen" -y "$work/key.txt")" "--digest-key-file=$work/digest-key")

start
fill
save warm-up
for ((round = 1; round <= rounds; round++)); do
  save plain
  save encrypted "${encrypt[@]}"
  echo "round $round, $megabytes MB: plain $(tail -n 1 "$work/plain") ms, encrypted $(tail -n 1 "$work/encrypted") ms"
done
"$ctl" backup verify "--store=file://$work/store" "--identity-file=$work/key.txt"
awk -v plain="$(median plain)" -v encrypted="$(median encrypted)" 'BEGIN {
  printf "median: plain %d ms, encrypted %d ms, %+.1f %%\n", plain, encrypted, 100 * (encrypted / plain - 1)
  exit encrypted > 1.1 * plain
}' || fail 'encryption adds more than 10 %'
