#!/usr/bin/env bash
# Runs tests in cargo-nextest's queue, and prints the slowest twenty and the waits that came close to their timeouts.
#
#   run.sh PROFILE [ARGUMENT...]   a profile of .config/nextest.toml, and arguments of `cargo nextest run`
#
# EXPECTED_NAMES   words that must each match a test that ran
# JOBS             the number of tests at a time. Most process tests wait, so the default is four for each core.
set -euo pipefail
cd "$(dirname "$0")/../.."

profile=$1
report=target/nextest/$profile/junit.xml
tools=${KVORUM_TOOLS_BIN:-${KVORUM_TOOLS:-$HOME/.cache/kvorum-tools}/bin}

fail() {
  echo "run.sh: $*" >&2
  exit 1
}

[[ ${JOBS:-1} =~ ^[1-9][0-9]*$ ]] || fail "JOBS is '$JOBS': use a whole number above 0"
[[ ${KVORUM_SEED-1} =~ ^([0-9]+|new)$ ]] || fail "KVORUM_SEED is '$KVORUM_SEED': use a whole number or 'new'"
if [[ -v KVORUM_TEST_SERVER ]]; then
  [[ -x $KVORUM_TEST_SERVER ]] || fail "KVORUM_TEST_SERVER is '$KVORUM_TEST_SERVER': name a server program, or unset it"
  [[ $profile != quick ]] ||
    fail "KVORUM_TEST_SERVER is set, so the tests of what only Kvorum does would pass without running:" \
      "unset it, or select tests for that server with 'cargo test'"
fi
tests/tools/install.sh nextest >/dev/null

# The profile `long` has its own limit. A test needs about 256 MiB, which limits a machine with many cores.
if [[ -z ${JOBS:-} && $profile != long ]]; then
  by_cores=$((4 * $(nproc)))
  by_memory=$(awk '/^MemAvailable:/ { print int($2 / 262144) + 1 }' /proc/meminfo)
  JOBS=$((by_cores < by_memory ? by_cores : by_memory))
fi
[[ -z ${JOBS:-} ]] || export NEXTEST_TEST_THREADS=$JOBS

print_slowest() {
  grep -qs '<testcase' "$report" || return 0
  echo "The slowest tests, in seconds ($report has all):"
  sed -nE 's/^ *<testcase name="([^"]*)" classname="([^"]*)".* time="([0-9.]*)".*/\3 \2 \1/p' "$report" |
    LC_ALL=C sort -rn | awk 'NR <= 20 { printf "%8.1f  %s %s\n", $1, $2, $3 }'
  grep -o 'Close to a timeout: [^<]*' "$report" | sed 's/&quot;/"/g' || true
}

# A killed test cannot stop its servers, and the local operator's have their own process groups. All inherit this mark.
mark=TEST_RUN_ID=$(</proc/sys/kernel/random/uuid)
kill_leftovers() {
  grep -lsxzF "$mark" /proc/[0-9]*/environ | cut -d / -f 3 | while read -r pid; do kill -KILL "$pid"; done 2>/dev/null || true
}

rm -f "$report"
trap 'kill_leftovers; print_slowest' EXIT
env "$mark" "$tools/cargo-nextest" nextest run --profile "$profile" --retries 0 --no-tests fail "${@:2}"
read -ra expected <<<"${EXPECTED_NAMES:-}"
for word in "${expected[@]}"; do
  [[ $(grep -o '<testcase name="[^"]*' "$report") == *"$word"* ]] || fail "TESTS has '$word', which matches no test"
done
