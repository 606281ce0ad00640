#!/usr/bin/env bash
# Runs tests in cargo-nextest's queue, and prints the slowest twenty.
#
#   run.sh PROFILE [ARGUMENT...]   a profile of .config/nextest.toml, and arguments of `cargo nextest run`
#
# JOBS   the number of tests at a time. Most process tests wait, so the default is five for each core.
set -euo pipefail
cd "$(dirname "$0")/../.."

profile=$1
report=target/nextest/$profile/junit.xml
tools=${KVORUM_TOOLS_BIN:-${KVORUM_TOOLS:-$HOME/.cache/kvorum-tools}/bin}
tests/tools/install.sh nextest >/dev/null

# The profile `long` has its own limit. A test needs about 256 MiB, which limits a machine with many cores.
if [[ -z ${JOBS:-} && $profile != long ]]; then
  by_cores=$((5 * $(nproc)))
  by_memory=$(awk '/^MemAvailable:/ { print int($2 / 262144) + 1 }' /proc/meminfo)
  JOBS=$((by_cores < by_memory ? by_cores : by_memory))
fi
[[ -z ${JOBS:-} ]] || export NEXTEST_TEST_THREADS=$JOBS

print_slowest() {
  [[ -f $report ]] || return 0
  echo "The slowest tests, in seconds ($report has all):"
  sed -nE 's/^ *<testcase name="([^"]*)" classname="([^"]*)".* time="([0-9.]*)".*/\3 \2 \1/p' "$report" |
    LC_ALL=C sort -rn | awk 'NR <= 20 { printf "%8.1f  %s %s\n", $1, $2, $3 }'
}

rm -f "$report"
trap print_slowest EXIT
"$tools/cargo-nextest" nextest run --profile "$profile" --retries 0 --no-tests fail "${@:2}"
