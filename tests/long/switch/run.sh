#!/usr/bin/env bash
# Switches clients from three members of a source to Kvorum and back: undisturbed, and then with one process killed at each step.
#
#   run.sh PROGRAMS TOOLS
#
# SOURCES and VICTIMS select the trials, and LEASES adds idle leases. BACKLOG=N measures the way back with N revisions.
# tests/tools/switch-trial/main.go describes what one trial checks.
set -euo pipefail
programs=$1 tools=$2
read -ra sources <<<"${SOURCES:-etcd etcd-3.6 etcd-3.5 kvorum}"
read -ra victims <<<"${VICTIMS:-none follower command source-leader target-leader}"

for source in "${sources[@]}"; do
  server=$tools/$source
  [[ $source != kvorum ]] || server=$programs/kvorum
  for victim in "${victims[@]}"; do
    echo "=== source $source, victim $victim"
    "$tools/switch-trial" -source "$server" -kill "${victim#none}" -kube-apiserver "$tools/kube-apiserver" \
      -kvorum "$programs/kvorum" -kvorumctl "$programs/kvorumctl" -leases "${LEASES:-0}" -backlog "${BACKLOG:-0}"
  done
done
