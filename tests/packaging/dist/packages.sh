#!/usr/bin/env bash
# Installs the deb and then the rpm, runs the unit's command line as its user, and removes the package.
#   packages.sh FILES    the release files; needs root
#
# /etc, /usr and /var are overlays in a private mount namespace, so the machine stays unchanged.
source "$(dirname "$0")/lib.sh"
files=$(realpath "${1:?usage: packages.sh FILES}")
[[ $(id -u) == 0 ]] || fail "installing the deb and the rpm needs root"
isolate "$files"
deb_file=$files/kvorum_$version-1_$host_architecture.deb rpm_file=$files/kvorum-$version-1.$(uname -m).rpm
cd "$work" || exit
unit=/usr/lib/systemd/system/kvorum.service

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

setting() { sed -n "s/^$1=//p" "$unit"; }

# Does what systemd does with the unit, and waits for the readiness notification.
start_unit() {
  local environment file
  file=$(setting EnvironmentFile)
  mapfile -t environment < <(setting Environment | sed "s/%H/$HOSTNAME/" && grep '^[A-Z]' "${file#-}")
  : >notified
  (umask 0 && exec socat -u UNIX-RECV:/run/notify,unlink-early OPEN:notified,append) &
  listener=$!
  wait_for notified test -S /run/notify
  env --ignore-environment --chdir / NOTIFY_SOCKET=/run/notify "${environment[@]}" \
    /usr/bin/setpriv --reuid "$(setting User)" --regid "$(setting User)" --clear-groups --no-new-privs \
    /bin/sh -c "exec $(setting ExecStart)" >>server.log 2>&1 &
  member=$!
  wait_for server.log grep READY=1 notified
}

stop_unit() {
  kill "$member" "$listener"
  wait "$member" "$listener" || true
}

ctl() { /usr/bin/kvorumctl --endpoints "http://127.0.0.1:$1" --command-timeout 30s "${@:2}"; }

hide_machine
dpkg --install "$deb_file" >/dev/null
if command -v systemd-analyze >/dev/null; then
  findings=$(systemd-analyze verify --man=no "$unit" 2>&1) || fail "the unit is invalid: $findings"
  [[ $findings != *kvorum.service* ]] || fail "the unit has a warning: $findings"
fi
start_unit
ctl 2379 put greeting hello >/dev/null
stop_unit
prints "kvorum 700" stat --format '%U %a' /var/lib/kvorum/default

cat >>/etc/default/kvorum <<END
ETCD_LISTEN_CLIENT_URLS=http://127.0.0.1:12379
DAEMON_ARGS=--advertise-client-urls=http://127.0.0.1:12379 --auto-compaction-retention=1h
END
dpkg --install "$deb_file" >/dev/null
start_unit
prints hello ctl 12379 get greeting
stop_unit
dpkg --purge kvorum >/dev/null
[[ ! -e /usr/bin/kvorum && ! -e $unit && ! -e /etc/default/kvorum ]] || fail "the purge left files behind"

# Debian's rpm database does not know the system's packages. The data must have survived the purge.
rpm=(rpm --dbpath /var/lib/kvorum-test-rpm)
"${rpm[@]}" --install --nodeps "$rpm_file" 2>rpm.log || fail "cannot install the rpm: $(cat rpm.log)"
prints /etc/default/kvorum "${rpm[@]}" --query --configfiles kvorum
start_unit
prints hello ctl 2379 get greeting
stop_unit
"${rpm[@]}" --erase kvorum 2>rpm.log || fail "cannot remove the rpm: $(cat rpm.log)"
[[ ! -e /usr/bin/kvorum && -d /var/lib/kvorum/default/member ]] || fail "the removal left the program or took the data"
echo "ok: the deb and the rpm install, serve and leave the data behind"
