#!/usr/bin/env bash
# Installs the deb and then the rpm, runs the units' command lines as their user, and removes the package.
#   packages.sh FILES    the release files; needs root
#
# /etc, /usr and /var are overlays in a private mount namespace, so the machine stays unchanged.
source "$(dirname "$0")/lib.sh"
files=$(realpath "${1:?usage: packages.sh FILES}")
[[ $(id -u) == 0 ]] || fail "installing the deb and the rpm needs root"
isolate "$files"
deb_file=$files/kvorum_$version-1_$host_architecture.deb rpm_file=$files/kvorum-$version-1.$(uname -m).rpm
cd "$work" || exit
units=/usr/lib/systemd/system
# An age public key. The test decrypts nothing.
recipient=age1mlaumcvhnayrw0zl58dsm00f0tm7853kq6f4cgpcnef67vf42q3suzlaes

# The package scripts must not find the machine's systemd in /run.
hide_machine() {
  local directory
  mkdir layers
  mount -t tmpfs layers layers
  for directory in etc usr var; do
    mkdir -p layers/{upper,work}/"$directory"
    mount -t overlay overlay "/$directory" \
      -o "lowerdir=/$directory,upperdir=$work/layers/upper/$directory,workdir=$work/layers/work/$directory"
  done
  mount -t tmpfs run /run
  # The calling script removes the directory, which is a mount point here.
  trap - EXIT
}

# setting UNIT NAME
setting() { sed -n "s/^$2=//p" "$units/$1"; }

# exec_unit UNIT: replaces this shell with the unit's command, in the environment that systemd would give it.
exec_unit() {
  local environment file user
  file=$(setting "$1" EnvironmentFile)
  user=$(setting "$1" User)
  mapfile -t environment < <(setting "$1" Environment | sed "s/%H/$HOSTNAME/" && grep '^[A-Z]' "${file#-}")
  exec env --ignore-environment --chdir / NOTIFY_SOCKET=/run/notify HOME="$(getent passwd "$user" | cut -d: -f6)" \
    "${environment[@]}" /usr/bin/setpriv --reuid "$user" --regid "$user" --clear-groups --no-new-privs \
    /bin/sh -c "exec $(setting "$1" ExecStart)"
}

run_unit() (exec_unit "$1" 2>&1)

# Starts the server, and waits for the readiness notification.
start_server() {
  : >notified
  (umask 0 && exec socat -u UNIX-RECV:/run/notify,unlink-early OPEN:notified,append) &
  listener=$!
  wait_for notified test -S /run/notify
  exec_unit kvorum.service >>server.log 2>&1 &
  member=$!
  wait_for server.log grep READY=1 notified
}

stop_server() {
  kill "$member" "$listener"
  wait "$member" "$listener" || true
}

ctl() { /usr/bin/kvorumctl --endpoints "http://127.0.0.1:$1" --command-timeout 30s "${@:2}"; }

verify_units() {
  local findings
  command -v systemd-analyze >/dev/null || return 0
  findings=$(systemd-analyze verify --man=no "$units"/{kvorum.service,kvorum-{archive.service,backup.service,backup.timer}} 2>&1) ||
    fail "a unit is invalid: $findings"
  [[ $findings != *kvorum*.service* && $findings != *kvorum*.timer* ]] || fail "a unit has a warning: $findings"
}

# has_window STORE REVISION: succeeds if the store can restore the revision.
has_window() { ctl 2379 backup list --store "$1" | grep -E -- "-$2 .* nightly "; }

# check_backups STORE: configures the units as the manual does, and checks the encrypted backups and archive that they write.
check_backups() {
  local archiver revision
  prints "root 600" stat --format '%U %a' /etc/default/kvorum-backup
  refuses "--store" run_unit kvorum-backup.service
  install -d -m 700 -o kvorum -g kvorum "$1"
  cat >>/etc/default/kvorum-backup <<END
ETCDCTL_STORE=$1
ETCDCTL_ENDPOINTS=127.0.0.1:2379
ETCDCTL_COMMAND_TIMEOUT=30s
COMMON_ARGS=--encrypt-to=$recipient
END
  prints "Backups: 1 kept" run_unit kvorum-backup.service
  exec_unit kvorum-archive.service >archiver.log 2>&1 &
  archiver=$!
  revision=$(ctl 2379 put archived yes --write-out fields | sed -n 's/^"Revision" : //p')
  wait_for archiver.log has_window "$1" "$revision"
  kill "$archiver"
  wait "$archiver" || fail "the archiver did not stop cleanly: $(cat archiver.log)"
  refuses "--identity-file" ctl 2379 backup fetch --store "$1" --output fetched.db
}

hide_machine
dpkg --install "$deb_file" >/dev/null
verify_units
start_server
ctl 2379 put greeting hello >/dev/null
check_backups /var/backups/kvorum-deb
stop_server
prints "kvorum 700" stat --format '%U %a' /var/lib/kvorum/default

cat >>/etc/default/kvorum <<END
ETCD_LISTEN_CLIENT_URLS=http://127.0.0.1:12379
DAEMON_ARGS=--advertise-client-urls=http://127.0.0.1:12379 --auto-compaction-retention=1h
END
dpkg --install "$deb_file" >/dev/null
prints ETCDCTL_STORE=/var/backups/kvorum-deb cat /etc/default/kvorum-backup
start_server
prints hello ctl 12379 get greeting
stop_server
dpkg --purge kvorum >/dev/null
left=$(find /usr/bin "$units" /etc/default -maxdepth 1 -name 'kvorum*')
[[ -z $left ]] || fail "the purge left files behind: $left"

# Debian's rpm database does not know the system's packages. The data must have survived the purge.
rpm=(rpm --dbpath /var/lib/kvorum-test-rpm)
"${rpm[@]}" --install --nodeps "$rpm_file" 2>rpm.log || fail "cannot install the rpm: $(cat rpm.log)"
prints $'/etc/default/kvorum\n/etc/default/kvorum-backup' "${rpm[@]}" --query --configfiles kvorum
verify_units
start_server
prints hello ctl 2379 get greeting
check_backups /var/backups/kvorum-rpm
stop_server
"${rpm[@]}" --erase kvorum 2>rpm.log || fail "cannot remove the rpm: $(cat rpm.log)"
[[ ! -e /usr/bin/kvorum && -d /var/lib/kvorum/default/member ]] || fail "the removal left the program or took the data"
echo "ok: the deb and the rpm install, serve, back up and leave the data behind"
