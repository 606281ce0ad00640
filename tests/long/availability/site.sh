# shellcheck shell=bash
# Hosts and members for run.sh. Member N has the directory mN and the host name nodeN, and starts on host N.

subnet=10.61.0
members=(1 2 3)
host_of=(0 1 2 3 4)
# The host to which each member's name leads.
record_of=(0 1 2 3 4)
pid_of=()
flags=()
registered_by=ip
advertised_by=ip
writes=0

fail() {
  echo "$*" >&2
  exit 1
}

# wait_until SECONDS COMMAND...
wait_until() {
  local deadline=$((SECONDS + $1))
  until "${@:2}" >/dev/null; do
    ((SECONDS < deadline)) || return 1
    sleep 0.5
  done
}

create_site() {
  server=$1
  records=hosts
  publish_names
  echo "nameserver 127.0.0.1" >resolv.conf
  mount --bind hosts /etc/hosts
  mount --bind resolv.conf /etc/resolv.conf
  mount -t tmpfs tmpfs /run
  ip link add name bridge0 address 02:00:00:00:00:01 type bridge
  ip address add "$subnet.254/24" dev bridge0
  ip link set bridge0 up
}

create_host() {
  [[ ! -e /run/netns/host$1 ]] || return 0
  ip netns add "host$1"
  ip link add name "veth$1" type veth peer name eth0 netns "host$1"
  ip link set "veth$1" master bridge0 up
  ip -n "host$1" address add "$subnet.$1/24" dev eth0
  ip -n "host$1" link set eth0 up
  ip -n "host$1" link set lo up
}

publish_names() {
  local member text="127.0.0.1 localhost"
  for member in 1 2 3 4; do text+=$'\n'"$subnet.${record_of[member]} node$member node$member.site.test"; done
  echo "$text" >"$records"
}

# use_name_servers SEARCH_DOMAIN...: serves the names at two addresses. Queries below failing.test get SERVFAIL.
use_name_servers() {
  local host
  records=zone
  publish_names
  echo "127.0.0.1 localhost" >hosts
  printf '%s\n' 'site.test {' 'hosts zone' '}' 'failing.test {' 'template ANY ANY {' 'rcode SERVFAIL' '}' '}' \
    '. {' 'template ANY ANY {' 'rcode NXDOMAIN' '}' '}' >Corefile
  printf '%s\n' "nameserver $subnet.202" "nameserver $subnet.201" "search $*" >resolv.conf
  for host in 201 202; do
    create_host "$host"
    nsenter --net="/run/netns/host$host" coredns -dns.port 53 >/dev/null &
    first_name_server=$!
  done
  use_urls name
}

silence_first_name_server() { kill -STOP "$first_name_server"; }

# use_urls REGISTERED [ADVERTISED]: each is ip, name or proxy.
use_urls() {
  registered_by=$1
  advertised_by=${2:-$1}
}

use_members() { members=("$@"); }
use_flags() { flags=("$@"); }
use_server() { server=$1; }
is_kvorum() { [[ $server != etcd ]]; }
address() { echo "$subnet.${host_of[$1]}"; }

# move MEMBER HOST: takes effect at the member's next start. Its name stays where it was.
move() { host_of[$1]=$2; }

update_name() {
  record_of[$1]=${host_of[$1]}
  publish_names
}

peer_url() {
  case ${2:-$advertised_by} in
    ip) echo "http://$(address "$1"):2380" ;;
    name) echo "http://node$1:2380" ;;
    proxy) echo "http://$subnet.10$1:2380" ;;
  esac
}

# Puts a TCP proxy before the member, which the member itself cannot reach.
start_proxy() {
  create_host "$1"
  create_host "10$1"
  ip -n "host$1" route add blackhole "$subnet.10$1"
  ip -n "host10$1" address add "$subnet.11$1/24" dev eth0
  nsenter --net="/run/netns/host10$1" \
    socat TCP-LISTEN:2380,fork,reuseaddr "TCP:$(address "$1"):2380,bind=$subnet.11$1" 2>/dev/null &
}

initial_cluster() {
  local member
  for member in "${members[@]}"; do echo "m$member=$(peer_url "$member" "$registered_by")"; done | paste -sd,
}

# start MEMBER FLAG...: a file hosts-HOST replaces /etc/hosts on that host.
start() {
  local host=${host_of[$1]}
  create_host "$host"
  # shellcheck disable=SC2016  # the inner shell expands the arguments
  nsenter --net="/run/netns/host$host" unshare --mount \
    sh -c '[ ! -e "$0" ] || mount --bind "$0" /etc/hosts; exec "$@"' "hosts-$host" \
    "$server" --name "m$1" --data-dir "m$1" --initial-cluster "$(initial_cluster)" \
    --listen-client-urls http://0.0.0.0:2379 --advertise-client-urls "http://$(address "$1"):2379" \
    --listen-peer-urls http://0.0.0.0:2380 --initial-advertise-peer-urls "$(peer_url "$1")" \
    "${flags[@]}" "${@:2}" >>"m$1.log" 2>&1 &
  pid_of[$1]=$!
}

start_each() {
  local member
  for member; do start "$member"; done
}

# signal NAME MEMBER...
signal() {
  local member
  for member in "${@:2}"; do kill "-$1" "${pid_of[member]}" || true; done
}

end_with() {
  local member
  signal "$@"
  for member in "${@:2}"; do
    wait "${pid_of[member]}" || true
    unset "pid_of[member]"
  done
}

stop() { end_with TERM "$@"; }
crash() { end_with KILL "$@"; }

# on MEMBER ARGUMENT...: runs etcdctl.
on() { etcdctl --endpoints "$(address "$1"):2379" --command-timeout 5s "${@:2}"; }
is_healthy() { curl -sf -m 3 "http://$(address "$1"):2379/health"; }
state_of() { curl -sf -m 5 "http://$(address "$1"):2379/kvorum/state"; }

ready() {
  local member
  for member; do wait_until 60 is_healthy "$member" || fail "m$member is not ready: $(state_of "$member")"; done
}

# id_of MEMBER ASKED_MEMBER
id_of() { on "$2" member list --consistency s | awk -F ', ' -v name="m$1" '$3 == name { print $1 }'; }

lead() {
  local member endpoints
  endpoints=$(for member in "${!pid_of[@]}"; do echo "$(address "$member"):2379"; done | paste -sd,)
  wait_until 30 etcdctl --endpoints "$endpoints" move-leader "$(id_of "$1" "$1")"
}

# Writes a key that must survive.
write() {
  writes=$((writes + 1))
  wait_until 30 on "$1" put "kept/$writes" value
}

create_cluster() {
  start_each "${members[@]}"
  ready "${members[@]}"
  write 1
}

# Succeeds if each running member has every key, and accepts a write.
serves() {
  local member
  for member in "${!pid_of[@]}"; do
    [[ $(on "$member" get --prefix kept/ -w json | jq .count) == "$writes" ]] && on "$member" put probe value || return
  done
}

# replace MEMBER ASKED_MEMBER
replace() {
  stop "$1"
  wait_until 30 on "$2" member remove "$(id_of "$1" "$2")"
  add "$@"
}

# add MEMBER ASKED_MEMBER FLAG...
add() {
  rm -rf "m$1"
  wait_until 30 on "$2" member add "m$1" --peer-urls "$(peer_url "$1")" "${@:3}"
  start "$1" --initial-cluster-state existing
}

# Puts copyN in the place of mN.
restore_copies() {
  local member
  for member; do
    rm -rf "m$member"
    mv "copy$member" "m$member"
  done
}

# Gives the member a volume that pause_disk can freeze.
mount_volume() {
  mkdir "m$1"
  truncate -s 800M volume.img
  mkfs.ext4 -q volume.img
  mount -o loop volume.img "m$1"
}

# pause_disk MEMBER SECONDS
pause_disk() {
  mountpoint -q "m$1" || fail "m$1 has no volume of its own"
  fsfreeze --freeze "m$1"
  sleep "$2" || true
  fsfreeze --unfreeze "m$1"
}
