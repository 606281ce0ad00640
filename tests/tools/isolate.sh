#!/usr/bin/env bash
# Runs a command in its own network and PID namespaces, with only a loopback interface.
# The command can use fixed ports. All its processes end when it exits or its caller does.
#
#   isolate.sh [--default-route] [--tmpfs DIRECTORY] COMMAND...
#
# With --default-route, loopback also has a global address and the default route, which kube-apiserver needs to start.
# With --tmpfs, the command sees an empty in-memory filesystem at DIRECTORY.
set -euo pipefail

network="ip link set lo up"
if [[ ${1:-} == --default-route ]]; then
  network+=" && ip address add 192.0.2.1/32 dev lo && ip route add default via 192.0.2.1 dev lo"
  shift
fi
if [[ ${1:-} == --tmpfs ]]; then
  # shellcheck disable=SC2016  # the inner shell expands the arguments
  set -- bash -c 'mount -t tmpfs tmpfs "$0" && exec "$@"' "${@:2}"
fi

options=(--net --pid --mount-proc --kill-child)
[[ $(id -u) == 0 ]] || options+=(--map-root-user)
# The shell stays as PID 1, so that the command gets the default signal handling.
PATH=$PATH:/usr/sbin exec setpriv --pdeathsig KILL unshare "${options[@]}" \
  bash -c "$network"' && "$@"; exit' isolate "$@"
