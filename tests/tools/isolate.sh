#!/usr/bin/env bash
# Runs a command in its own network and PID namespaces, with only a loopback interface.
# The command can use fixed ports. All its processes end when it exits or its caller does.
#
#   isolate.sh [--tmpfs DIRECTORY] COMMAND...
#
# With --tmpfs, the command sees an empty in-memory filesystem at DIRECTORY.
set -euo pipefail

if [[ ${1:-} == --tmpfs ]]; then
  # shellcheck disable=SC2016  # the inner shell expands the arguments
  set -- bash -c 'mount -t tmpfs tmpfs "$0" && exec "$@"' "${@:2}"
fi

options=(--net --pid --mount-proc --kill-child)
[[ $(id -u) == 0 ]] || options+=(--map-root-user)
# The shell stays as PID 1, so that the command gets the default signal handling.
PATH=$PATH:/usr/sbin exec setpriv --pdeathsig KILL unshare "${options[@]}" \
  bash -c 'ip link set lo up && "$@"; exit' isolate "$@"
