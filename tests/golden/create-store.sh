#!/usr/bin/env bash
# Records the backup stores that a release writes: create-store.sh RELEASE, for example 0.7.
# Run it once per release. tests/ctl/backup/golden.rs checks that later releases read the archive.
#
# Revision N of each cluster puts the key kN, and the value names the cluster.
source "$(dirname "$0")/lib.sh"

client=http://127.0.0.1:19379 peer=http://127.0.0.1:19380
export ETCDCTL_ENDPOINTS=$client

# recreate NAME [FLAG...]: replaces the cluster with an empty one that has the same ID.
recreate() {
  jobs -p | xargs -r kill
  wait
  rm -rf data
  "kvorum-$release" --name m0 --data-dir data --log-level error \
    --listen-client-urls $client --advertise-client-urls $client \
    --listen-peer-urls $peer --initial-advertise-peer-urls $peer --initial-cluster m0=$peer "${@:2}" &
  get $client/readyz
  cluster=$1 revision=1
}

write_until() {
  while ((revision < $1)); do
    revision=$((revision + 1))
    ctl put "k$revision" "$cluster"
  done
}

start_archiver() {
  "kvorumctl-$release" backup archive --schedule nightly --flush-interval 200ms "$@" &
  archiver=$!
  sleep 5
}

stop_archiver() {
  sleep 3
  kill "$archiver"
  wait "$archiver"
}

record_time() {
  sleep 2
  date -u +%FT%T.%6NZ >"$1"
  sleep 1
}

# One cluster with a manual backup, three scheduled ones, and an archive with an outage.
export ETCDCTL_STORE=file://$work/single
recreate only
write_until 3
ctl backup save --name manual
start_archiver
write_until 6
record_time time-of-6
write_until 9
ctl backup save --schedule nightly --name second
stop_archiver
write_until 11
record_time time-in-outage
write_until 13
start_archiver
ctl backup save --schedule nightly --name third
write_until 16
stop_archiver

# Three clusters with one ID. The second goes back in revision, and the third passes the second.
export ETCDCTL_STORE=file://$work/recreated
for life in lost:20 small:4 large:8; do
  recreate "${life%:*}"
  for last in "${life#*:}" $((${life#*:} + 1)); do
    write_until "$last"
    ctl backup save --schedule nightly --name "$cluster-$last"
  done
  sleep 3
done

# An encrypted backup and archive, with a private key that protects nothing else.
export ETCDCTL_STORE=file://$work/encrypted
age-keygen -o golden.key
openssl rand -hex 32 >digest.key
encrypt=(--encrypt-to "$(age-keygen -y golden.key)" --digest-key-file digest.key)
recreate sealed
write_until 3
ctl backup save --name manual "${encrypt[@]}"
start_archiver "${encrypt[@]}"
write_until 6
stop_archiver

# An archive whose header could not be replaced, as in a write-once bucket, and a tenant's limits.
export ETCDCTL_STORE=file://$work/write-once
recreate locked
ctl tenant set golden --prefix k --quota 1Mi
mkdir -p write-once/backups
# The archiver writes the header at once, and would replace it after its first backup.
chattr +i write-once/backups
start_archiver
chattr +i write-once/archive/*/chain.json
chattr -i write-once/backups
timeout 90 bash -c 'until compgen -G "write-once/archive/*/*.history"; do sleep 1; done'
write_until 4
stop_archiver
chattr -i write-once/archive/*/chain.json

# fork STORE [FLAG...]: saves the backup `source`, restores it with the flags, and saves the new cluster as `restored`.
fork() {
  export ETCDCTL_STORE=file://$work/roles/$1
  recreate source
  write_until 3
  ctl backup save --schedule nightly --name source
  recreate restored --kvorum-standby --initial-cluster-token restored
  ctl backup restore "${@:2}"
  ctl put restored yes
  ctl backup save --schedule nightly --name restored
}

# One store for each way in which a restored cluster gets a role, and one in which it has none.
fork replacement --replace
fork copy --copy
KVORUM_OWNER=prod/db KVORUM_SUCCEEDS=prod/db fork inferred
fork open
fork declared --copy
ctl backup declare "$(jq -r .history roles/declared/backups/restored/manifest.json)" --replace

pack "store-$release" single recreated time-* encrypted golden.key digest.key write-once roles
