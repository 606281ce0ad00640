#!/usr/bin/env bash
# Runs etcd's and Kubernetes' test suites against a server, with etcd's own etcdctl and etcdutl.
#
#   run.sh [-j JOBS] [-t SECONDS] [-o DIRECTORY] [-l FILE] SERVER [TEST...]
#
#   SERVER  path of kvorum, or of etcd to check the harness
#   TEST    a suite (apiserver, common, e2e, integration, kubernetes, robustness), a test (TestKVPut, etcd3.TestCreate,
#           EtcdPut-Kill-3), a pattern ('TestCurlV3Lease*') or a subtest (TestKVPut/NoTLS). A prefix such as e2e/
#           limits it to one suite. The default is all of tests.txt, which lists the tests that etcd 3.7.5 passes.
#   -j      number of tests to run at a time (default: twice the number of CPUs)
#   -t      timeout of each test (default: 600, or 30 for a known failure)
#   -o      directory for the logs, one per test (default: target/conformance)
#   -l      another list than tests.txt, for record.sh
#
# The suites have tight deadlines, so lower -j on a busy machine.
# The exit status is 1 if a test fails that is not in known-failures.txt (FAILED), or if the harness could not
# reach a verdict on a robustness round (HARNESS). Unless it panics, a failed round saves its history beside its log.
# Needs root or unprivileged user namespaces.
set -euo pipefail

here=$(cd "$(dirname "$0")" && pwd)
tools=${KVORUM_TOOLS_BIN:-${KVORUM_TOOLS:-$HOME/.cache/kvorum-tools}/bin}
suites=(apiserver common e2e integration kubernetes robustness)
usage="usage: run.sh [-j JOBS] [-t SECONDS] [-o DIRECTORY] [-l FILE] SERVER [TEST...]"

main() {
  local option jobs=$((2 * $(nproc))) timeout="" logs=$here/../../../target/conformance selected test
  local list=$here/tests.txt
  while getopts j:t:o:l: option; do
    [[ $option != [jt] || $OPTARG =~ ^[1-9][0-9]*$ ]] || fail "-$option must be a positive integer, not '$OPTARG'"
    case $option in
      j) jobs=$OPTARG ;;
      t) timeout=$OPTARG ;;
      o) logs=$OPTARG ;;
      l) list=$OPTARG ;;
      *) fail "$usage" ;;
    esac
  done
  shift $((OPTIND - 1))
  [[ $# -gt 0 ]] || fail "$usage"
  [[ -f $list ]] || fail "the list '$list' is missing: run tests/tools/install.sh conformance"
  [[ -f $1 && -x $1 ]] || fail "server '$1' is not an executable file"
  "$here/../../tools/isolate.sh" true || fail "cannot create namespaces: run as root or enable user namespaces"
  selected=$(select_tests "${@:2}" | sort -u)
  for test in $selected; do
    [[ -x $(program_of "$test") ]] || fail "$test is not built: run tests/tools/install.sh conformance"
  done
  prepare "$1"

  for test in $selected; do
    needs_idle_machine "$test" && continue
    while (($(jobs -pr | wc -l) >= jobs)); do wait -n || true; done
    run_test "$test" &
  done
  wait
  for test in $selected; do
    if needs_idle_machine "$test"; then run_test "$test"; fi
  done
  summarize "$selected"
}

# Prints SUITE/[PACKAGE.]TEST[/SUBTEST] for each test that an argument matches.
select_tests() {
  local argument suite pattern test name matched
  for argument in "${@:-*}"; do
    suite='*' matched=""
    if [[ " ${suites[*]} " == *" ${argument%%/*} "* ]]; then
      [[ $argument == */* ]] || argument+='/*'
      suite=${argument%%/*} argument=${argument#*/}
    fi
    pattern=${argument%%/*}
    while read -r test; do
      name=${test#*/}
      # shellcheck disable=SC2053  # the patterns are globs
      [[ ${test%/*} == $suite && ($name == $pattern || ${name#*.} == $pattern) ]] || continue
      echo "$test${argument#"$pattern"}"
      matched=yes
    done <"$list"
    [[ -n $matched ]] || fail "no test matches '$argument': see $list"
  done
}

prepare() {
  mkdir -p "$logs"
  logs=$(realpath "$logs")
  # The path is short because the tests create Unix sockets below it.
  work=$(mktemp -d /tmp/e2e.XXXX)
  trap 'jobs -pr | xargs -r kill; wait; rm -rf "$work"' EXIT
  mkdir "$work/bin"
  # A copy keeps a rebuild from replacing the server during the run.
  cp "$1" "$work/bin/etcd"
  ln -s "$tools/etcdctl" "$tools/etcdutl" "$work/bin"
  ln -s "$tools/etcd-tests/fixtures" "$work"
}

# run_test TEST [ATTEMPT]. A test that skips itself counts as failed.
run_test() {
  local test=$1 result=passed suite=${1%%/*} name=${1#*/} started=$SECONDS log program directory
  local failure=FAILED seconds=${timeout:-600}
  if is_known_failure "$suite/${name%%/*}"; then failure=known seconds=${timeout:-30}; fi
  log=$(log_of "$test") program=$(program_of "$test") directory=$(mktemp -d "$work/XXX")
  # A tmpfs keeps a busy disk from causing elections and timeouts.
  local start_in=$directory isolation=(--tmpfs "$directory") flags=(-bin-dir "$work/bin") variables=()
  case $suite in
    common | e2e) isolation=() ;;
    apiserver)
      isolation=(--default-route "${isolation[@]}")
      variables=(PATH="$work/bin:$PATH" TEST_SRCDIR="$tools" TEST_WORKSPACE=apiserver-tests)
      ;& # The rest is as for the next suites.
    integration | kubernetes) name=${name#*.} start_in=$(realpath "${program%/*}") flags=() ;;
    robustness) name=TestRound/$name ;;
  esac
  env -C "$start_in" TMPDIR="$directory" EXPECT_DEBUG=1 KVORUM_TEST_SERVER="$work/bin/etcd" RESULTS_DIR="$logs" \
    "${variables[@]}" "$here/../../tools/isolate.sh" "${isolation[@]}" "$program" "${flags[@]}" \
    -test.v -test.timeout "${seconds}s" -test.run "^${name//\//\$/^}\$" &>"$log" &
  # The exit status is ignored: a test that does not wait for its server can trip the suite's goroutine leak check.
  wait $! || true
  if ! grep -qF -- "--- PASS: $name (" "$log"; then
    result=$failure
    if grep -qF ': harness error: ' "$log"; then result=HARNESS; fi
  fi
  rm -rf "$directory"
  if [[ $result == FAILED ]] && ((${2:-1} < 3)) && has_failed_only_to_clean_up "$log"; then
    echo "repeating $test, which deleted its server's directory before the server had stopped"
    run_test "$test" $((${2:-1} + 1))
    return
  fi
  printf '%-7s %s (%d s)\n' "$result" "$test" $((SECONDS - started)) | tee -a "$work/results"
}

# Some tests send SIGTERM and delete the data directory at once, while the member still records the end of its WAL.
has_failed_only_to_clean_up() {
  local messages
  messages=$(grep -E '^ +[[:alnum:]_]+\.go:[0-9]+: |^panic: ' "$1") &&
    ! grep -qv 'TempDir RemoveAll cleanup: .* directory not empty' <<<"$messages"
}

program_of() {
  local suite=${1%%/*} name=${1#*/}
  case $suite in
    common | e2e) echo "$tools/etcd-tests/$suite/test" ;;
    integration) echo "$tools/etcd-integration/${name%%.*}/test" ;;
    apiserver | kubernetes) echo "$tools/$suite-tests/${name%%.*}/test" ;;
    robustness) echo "$tools/etcd-robustness/test" ;;
  esac
}

summarize() {
  local test suite result status=0
  local -A counts=()
  echo
  for test in $1; do
    suite=${test%%/*} result=$(result_of "$test")
    counts[$suite]=$((${counts[$suite]:-0} + 1))
    counts[$suite/$result]=$((${counts[$suite/$result]:-0} + 1))
    case $result in
      passed) if is_known_failure "$test"; then echo "$test passed, but is in known-failures.txt"; fi ;;
      known) ;;
      HARNESS) echo "$test has no verdict, because the harness failed: see $(log_of "$test")"; status=1 ;;
      *) echo "$test FAILED: see $(log_of "$test")"; status=1 ;;
    esac
  done
  for suite in "${suites[@]}"; do
    [[ -n ${counts[$suite]:-} ]] || continue
    printf '%s: %d of %d passed, %d known failures\n' "$suite" \
      "${counts[$suite/passed]:-0}" "${counts[$suite]}" "${counts[$suite/known]:-0}"
  done
  return "$status"
}

# These tests measure latency or keep the CPUs busy, so they run alone.
needs_idle_machine() {
  [[ $1 =~ ^(apiserver|robustness)/|TestWatchDelay|TestGracefulShutdown|TestCtlV3Auth|BelowLimit_Large|TinySnapshotCatchup ]]
}

is_known_failure() { grep -qxF "$1" "$here/known-failures.txt"; }

result_of() { awk -v test="$1" '$2 == test { print $1 }' "$work/results"; }

log_of() { echo "$logs/${1//\//.}.log"; }

fail() {
  echo "run.sh: $*" >&2
  exit 2
}

main "$@"
