#!/usr/bin/env bash
# Checks that the image `etcd` keeps the contract of etcd's own, and finds the data of earlier images.
#   image.sh ETCD_IMAGE.tar
#
# Each container is a fresh copy of the layer, in which the image's command runs with the image's settings.
source "$(dirname "$0")/lib.sh"
image=$(realpath "${1:?usage: image.sh ETCD_IMAGE.tar}")
isolate "$image"
cd "$work" || exit
read_image "$image" .Config >config.json
read_image "$image" '.Layers[]' >layer.tar

setting() { jq --raw-output ".config | $1" config.json; }

ctl() { etcdctl --endpoints http://127.0.0.1:2379 --command-timeout 30s "$@"; }

# start [VOLUME:PATH...] -- [FLAG...]: the volumes are directories under volumes/, which is another filesystem.
start() {
  local mounts=() environment
  rm -rf root
  cp -a --link layer root
  mkdir root/{proc,dev}
  while [[ $1 != -- ]]; do
    mkdir -p "volumes/${1%:*}" "root${1#*:}"
    mounts+=("$1") && shift
  done
  mapfile -t environment < <(setting '.Env[]')
  # shellcheck disable=SC2016  # the inner shell expands the variables
  MOUNTS="${mounts[*]}" unshare --mount bash -ec '
    mount --rbind /dev root/dev
    for mount in $MOUNTS; do mount --bind "volumes/${mount%:*}" "root${mount#*:}"; done
    exec "$@"' - env --ignore-environment "${environment[@]}" "$(command -v unshare)" --mount-proc --root root \
    --wd "${directory:-$(setting .WorkingDir)}" "$(setting '.Cmd[0]')" "${@:2}" >server.log 2>&1 &
  member=$!
  wait_for server.log ctl endpoint health
}

stop() {
  kill "$member"
  wait "$member" || true
}

# write VALUE, expect VALUE: each ends the container.
write() { ctl put greeting "$1" >/dev/null && stop; }
expect() { prints "$1" ctl get greeting --print-value-only && stop; }

prints '0 /var/lib/etcd/ null ["/usr/local/bin/etcd"] ["2379/tcp","2380/tcp"] null' \
  setting '"\(.User) \(.WorkingDir) \(.Entrypoint) \(.Cmd) \(.ExposedPorts | keys) \(.Volumes)"'
prints :/usr/local/bin: setting '.Env[]'
mkdir layer volumes
tar -xpf layer.tar --no-same-owner --directory layer
prints "1777 1777 755 755" eval 'stat --format %a layer/{tmp,var/tmp,var/etcd,var/lib/etcd} | xargs'
prints root:x:0:0 cat layer/etc/passwd
[[ -s layer$(setting '.Env[] | select(startswith("SSL_CERT_FILE=")) | ltrimstr("SSL_CERT_FILE=")') ]] ||
  fail "SSL_CERT_FILE names no file"
if may_copy_slowly layer/usr/local/bin/kvorum; then
  prints GLIBC_TUNABLES=glibc.cpu.x86_rep_movsb_threshold= setting '.Env[]'
elif [[ $(setting '.Env[]') == *GLIBC_TUNABLES* ]]; then
  fail "the image sets GLIBC_TUNABLES, which its server does not need"
fi
prints "etcdctl version: $etcd_version" layer/usr/local/bin/etcdctl version
prints "etcdutl version: $etcd_version" layer/usr/local/bin/etcdutl version
mount -t tmpfs volumes volumes
# The calling script removes the directory, which has a mount point here.
trap - EXIT

# The data that etcd's image left on a volume.
mkdir volumes/etcd
(cd volumes/etcd && exec etcd) >server.log 2>&1 &
member=$!
wait_for server.log ctl endpoint health
write from-etcd
start etcd:/var/lib/etcd --
expect from-etcd

# The data of the 0.3 image, which started in /.
directory=/ start old:/default.etcd --
write from-root
start old:/default.etcd new:/var/lib/etcd --
prints "resolving relative paths from /" cat server.log
expect from-root
[[ -z $(ls -A volumes/new) ]] || fail "the member also wrote to /var/lib/etcd"

start old:/default.etcd etcd:/var/lib/etcd --
prints "has data under both" cat server.log
expect from-etcd

directory=/ start data:/data wal:/wal -- --data-dir /data --wal-dir wal
write relative-wal
start data:/data wal:/wal -- --data-dir /data --wal-dir wal
expect relative-wal

mkdir volumes/conf
echo "data-dir: conf/data" >volumes/conf/etcd.yaml
directory=/ start conf:/conf -- --config-file conf/etcd.yaml
write relative-file
start conf:/conf -- --config-file conf/etcd.yaml
expect relative-file

# A new member of a deployment that was written for the 0.3 image must not write to the container's own layer.
start empty:/data -- --data-dir data
write on-the-volume
start empty:/data -- --data-dir data
expect on-the-volume

mkdir volumes/settings
echo "data-dir: data" >volumes/settings/etcd.yaml
start empty:/data settings:/var/lib/etcd -- --config-file etcd.yaml
ctl snapshot save volumes/empty/backup.db
expect on-the-volume

# The member would not find a restore in the container's own layer.
rm -r volumes/empty/member
# shellcheck disable=SC2016  # the inner shell expands the arguments
refuses "use absolute paths" unshare --mount bash -ec 'mount --bind volumes/empty root/data && exec "$@"' - \
  unshare --root root --wd /var/lib/etcd /usr/local/bin/etcdutl snapshot restore /data/backup.db --data-dir data
echo "ok: the image has etcd's settings, and serves the data of etcd's image and of 0.3's"
