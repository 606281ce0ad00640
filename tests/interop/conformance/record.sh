#!/usr/bin/env bash
# Runs every test of the suite `apiserver` on etcd, and lists those that pass in tests.txt: record.sh LOG_DIRECTORY
#
# If they exceed the time budget, the slowest tests of the package `apiserver` are left out. The package `etcd` has
# priority, because its tests read the store directly.
set -euo pipefail
export LC_ALL=C

here=$(cd "$(dirname "$0")" && pwd)
tools=${KVORUM_TOOLS_BIN:-${KVORUM_TOOLS:-$HOME/.cache/kvorum-tools}/bin}
logs=${1:?usage: record.sh LOG_DIRECTORY}
# Leaves a margin below the 20 minutes that the suite may add to `make conformance`.
budget_seconds=1080

mkdir -p "$logs"
# The exit status 1 only means that a test failed.
"$here/run.sh" -l "$tools/apiserver-tests/tests.txt" -o "$logs" "$tools/etcd" | tee "$logs/results" || (($? == 1))
selected=$(
  sed -En 's|^passed +(apiserver/(\w+)\.\w+) \(([0-9]+) s\)$|\2 \3 \1|p' "$logs/results" | sort -k 1,1r -k 2,2n |
    awk -v left="$budget_seconds" '
      $2 > left { print "left out " $3 ", which took " $2 " s" >"/dev/stderr"; next }
      { left -= $2; print $3 }'
)
if [[ -z $selected ]]; then
  echo "record.sh: no test passed on etcd, so tests.txt is unchanged: see $logs" >&2
  exit 1
fi
{ grep -v '^apiserver/' "$here/tests.txt" && echo "$selected"; } | sort --output "$here/tests.txt"
echo "listed $(wc -l <<<"$selected") tests in $here/tests.txt"
