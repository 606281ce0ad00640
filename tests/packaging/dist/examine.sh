#!/usr/bin/env bash
# Runs the manual's commands for stacks and a profile on a busy member: examine.sh PROGRAMS
source "$(dirname "$0")/lib.sh"
isolate "$@"
PATH=$(realpath "${1:?usage: examine.sh PROGRAMS}"):$PATH
cd "$work" || exit
export HOME=$work DEBUGINFOD_URLS='' ETCDCTL_ENDPOINTS=127.0.0.1:2379

kvorum --data-dir data 2>member.log &
member=$!
wait_for member.log kvorumctl put key value
while [[ ! -e stacks.txt ]]; do kvorumctl put key value; done >/dev/null &

# shellcheck disable=SC2016  # The backticks are Markdown's.
sed -n '/^## Take stacks and a profile/,$p' "$root/docs/operate/find-the-load.md" |
  sed -n '/```sh/,/```$/{/```/!p}' >commands.sh
bash -e commands.sh
for file in profile.txt stacks.txt; do
  grep -qE 'kvorum_[a-z]+::' "$file" || fail "$file names no function: $(head -n 30 "$file")"
done
prints OK kvorumctl put key value
kill "$member"
wait
