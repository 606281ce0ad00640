#!/usr/bin/env bash
# Runs one shard of cargo-mutants on the planner: planner.sh K/N DIRECTORY
# The results are in DIRECTORY/mutants.out. Surviving mutants and the time limit are not failures.
set -euo pipefail
cd "$(dirname "$0")/../.."

usage='usage: planner.sh K/N DIRECTORY'
shard=${1:?$usage} output=${2:?$usage} limit=15m
mkdir -p "$output"

# cargo-mutants builds a copy of the tree. Its mutated artifacts must stay out of the real target directory.
unset CARGO_TARGET_DIR
status=0
timeout --foreground --signal INT --kill-after 30s "$limit" \
  cargo mutants --package kvorum-planner --shard "$shard" --output "$output" --caught || status=$?

case $status in
  0 | 2 | 3) ;; # All were caught, some survived, or some made the tests hang.
  124) echo "stopped after $limit; the remaining mutants of shard $shard were not tested" ;;
  *) exit "$status" ;;
esac
wc -l "$output"/mutants.out/{caught,missed,timeout,unviable}.txt
