#!/usr/bin/env bash
# Tests the files of `make dist`, and prints one table. parts.sh lists the parts.
#
#   check.sh FILES RESULTS [PART...]    runs the parts, or those whose name starts with PART, that have not passed yet
#   check.sh --status FILES RESULTS     only prints the table
#   check.sh --commit FILES RESULTS     prints the commit at which the files were last checked
#
# Results are kept under the hash of SHA256SUMS, so a run resumes only on the same files. The exit status is 0 only if
# every part has passed on them.
#
# To spread a check over several machines, copy FILES and RESULTS to each, and merge their RESULTS afterwards:
#
#   check.sh --list                     prints the names of the parts
#   check.sh --built FILES RESULTS      records that the files were built from this checkout
#   check.sh --only FILES RESULTS PART  runs one part at that commit, and succeeds if that part has passed
#
# KVORUM_RELEASE_PARTS   another list of parts, for the tests of this script
source "$(dirname "$0")/../../manifests/release/lib.sh"
# shellcheck source=tests/long/parts.sh
source "${KVORUM_RELEASE_PARTS:-$root/tests/long/parts.sh}"

# A part that takes longer is stuck.
part_timeout=90m

main() {
  local mode=run
  [[ ${1:-} != --* ]] || { mode=${1#--} && shift; }
  if [[ $mode == list ]]; then
    printf '%s\n' "${parts[@]}"
    return
  fi
  [[ $# -ge 2 ]] || fail "usage: check.sh [--status | --commit | --built | --only] FILES RESULTS [PART...]"
  if [[ $mode == part ]]; then
    run_part_here "$@"
    return
  fi
  verify_files "$1"
  results=$(realpath --canonicalize-missing "$2")/$(sha256sum <"$1/SHA256SUMS" | cut -c 1-16)
  case $mode in
    run)
      run "$1" "${@:3}"
      print_table
      ;;
    built) checkout=$(describe_checkout) && mkdir -p "$results" && echo "$checkout" >"$results/commit" ;;
    only) run_only "$1" "${*:3}" ;;
    status) print_table ;;
    commit) grep -shom 1 '[0-9a-f]* with uncommitted changes$' "${parts[@]/#/$results/}" || cat "$results/commit" ;;
    *) fail "unknown option --$mode: use --status, --commit, --list, --built or --only" ;;
  esac
}

run() {
  local wanted part selected=()
  for wanted in "${@:2}"; do
    [[ " ${parts[*]}" == *" $wanted"* ]] || fail "PART is '$wanted': use the start of one of ${parts[*]}"
  done
  (($# > 1)) || set -- "$1" ""
  checkout=$(describe_checkout)
  mkdir -p "$results"
  exec 7>"$results/../lock"
  flock --nonblock 7 || fail "another release check is running"
  for part in "${parts[@]}"; do
    for wanted in "${@:2}"; do
      [[ $part != "$wanted"* ]] || has_passed "$part" || { selected+=("$part") && break; }
    done
  done
  echo "$checkout" >"$results/commit"
  ((${#selected[@]} != 0)) || return 0

  # A private copy keeps another `make dist` from changing the files during the run.
  mkdir "$work/files"
  cut -c 67- "$1/SHA256SUMS" | tar --create --directory "$1" SHA256SUMS --files-from - |
    tar --extract --directory "$work/files"
  verify_files "$work/files"
  [[ $results == */$(sha256sum <"$work/files/SHA256SUMS" | cut -c 1-16) ]] || fail "$1 changed: run this again"
  "$0" --part "$work" prepare "${selected[@]}" 7>&- || fail "cannot prepare the release check"
  trap 'stop_part; exit 130' INT TERM
  for part in "${selected[@]}"; do run_part "$part"; done
}

# The caller has not rebuilt the files, so a run at another commit would let `make publish` attribute them to it.
run_only() {
  local built
  [[ $2 != *" "* && " ${parts[*]} " == *" $2 "* ]] || fail "PART is '$2': use one of ${parts[*]}"
  built=$(cat "$results/commit" 2>/dev/null) || built="an unknown commit"
  [[ $built == "$(describe_checkout)" ]] ||
    fail "the files in $1 are from $built, but this checkout is $(describe_checkout): run 'make release-build'"
  parts=("$2")
  run "$1"
  print_table
}

# A pass with edited tests does not count for a clean checkout, which `make publish` needs.
has_passed() {
  local result
  result=$(result_of "$1")
  [[ $result == passed* && ($result != *uncommitted* || $checkout == *uncommitted*) ]]
}

describe_checkout() {
  local changes
  changes=$(git -C "$root" status --porcelain)
  echo "$(git -C "$root" rev-parse HEAD)${changes:+ with uncommitted changes}"
}

run_part() {
  local part=$1 log=$results/$1.log started=$SECONDS result=passed
  echo "$(date +%T) $part: see $log"
  rm -f "$results/$part"
  timeout --kill-after 30 "$part_timeout" "$0" --part "$work" "part_${part//-/_}" </dev/null &>"$log" 7>&- &
  running=$!
  wait "$running" || result=FAILED
  if [[ $result == passed ]] && grep -qiE '^ *skipped\b' "$log"; then result=SKIPPED; fi
  [[ $result == passed ]] || tail -n 20 "$log"
  echo "$result $((SECONDS - started)) $checkout" >"$results/$part.new"
  mv "$results/$part.new" "$results/$part"
}

# `timeout` passes the signal on to the part's process group.
stop_part() {
  kill "${running:-}" 2>/dev/null || true
  wait
  echo "Interrupted. Run the same command to resume." >&2
}

# run_part_here DIRECTORY FUNCTION [ARGUMENT...]. A part has its own process, so that `set -e` applies to it.
run_part_here() {
  files=$1/files programs=$1/programs images=$1/images
  cd "$root" || exit
  "${@:2}"
}

result_of() { cat "$results/$1" 2>/dev/null || echo "NOT-RUN 0"; }

print_table() {
  local part result seconds total=0 passed=0
  printf '\nKvorum %s, files %s\n\n| %-23s | %-7s | %7s |\n' "$version" "${results##*/}" Part Result Seconds
  echo "|-------------------------|---------|--------:|"
  for part in "${parts[@]}"; do
    read -r result seconds _ < <(result_of "$part")
    printf '| %-23s | %-7s | %7d |\n' "$part" "${result/-/ }" "$seconds"
    total=$((total + seconds))
    [[ $result != passed ]] || passed=$((passed + 1))
  done
  printf '\n%d passed, %d failed, in %d minutes\n' "$passed" $((${#parts[@]} - passed)) $(((total + 30) / 60))
  ((passed != 0 && passed == ${#parts[@]}))
}

main "$@"
