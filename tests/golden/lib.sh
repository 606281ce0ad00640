# What the recording scripts share. Sourcing this enters an empty directory, which is deleted on exit.
# shellcheck shell=bash
set -euo pipefail

release=${1:?name a release, such as 0.7}
golden=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
PATH=${KVORUM_TOOLS_BIN:-$HOME/.cache/kvorum-tools/bin}:$PATH
work=$(mktemp -d)
trap 'jobs -p | xargs -r kill -KILL 2>/dev/null || true; wait; rm -rf "$work"' EXIT
cd "$work"

ctl() { "kvorumctl-$release" "$@"; }

get() { curl -fsS --retry 30 --retry-delay 1 --retry-all-errors "$@"; }

fail() {
  echo "$0: $*" >&2
  exit 1
}

# crash PID...: ends the processes as a power cut would, except that their writes reach the disk.
crash() {
  kill -KILL "$@"
  wait "$@" 2>/dev/null || true
}

# pack NAME PATH...: writes NAME.tar.gz beside this script.
pack() {
  tar --create --gzip --file "$golden/$1.tar.gz" --sort name --numeric-owner --exclude ballast -- "${@:2}"
}
