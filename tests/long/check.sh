#!/usr/bin/env bash
# The release check. It runs the parts of make/parts.mk that are due, and prints one table.
#
#   check.sh COMMAND FILES LOGS RESULTS [ARGUMENT...]
#
#   build COMMAND...   runs the command that writes FILES, and records their sources
#   run [PART...]      runs these parts, or all, unless they have passed
#   status             only prints the table
#   matrix             prints the gate and the parts that are due, for the release workflow
#   candidate COMMIT   names the candidate, and voids all passes
#   void PART...       makes these parts due
#   collect            merges the results in LOGS, which other machines have written, into RESULTS
#
#   check.sh sources [COMMIT]   prints a hash of the commit, or of the checkout with its uncommitted changes
#
# A pass counts if it was on the default Kubernetes, and on the checkout's sources or on those of a commit from the
# candidate to HEAD. A part of the gate must also have passed on FILES. `run` and `status` succeed only if no part in
# their table is due, and FILES are from this checkout. results.sh describes the file RESULTS.
#
#   LOGS/built         the hashes of the last build's sources and files
#   LOGS/PART/log      the output of the last run
#   LOGS/PART/result   its line of RESULTS
#
# MINUTES               `run` starts only the parts whose last duration fits into what remains of this time
# CHECK_STARTED         when that time began, in seconds since 1970
# KVORUM_KUBE_VERSION   another Kubernetes than the default
source "$(dirname "$0")/../../manifests/release/lib.sh"
source "$root/tests/long/results.sh"
shopt -s inherit_errexit

# The C dependencies are rebuilt whenever this changes, so the drivers could not share their build with `make test`.
export -n SOURCE_DATE_EPOCH
# The longest that a part should take, and the duration of a part that has none.
part_seconds=3600
# A part that takes longer is stuck, even if it first had to compile its tools.
part_timeout=3h
minutes=${MINUTES:-}
check_started=${CHECK_STARTED:-$EPOCHSECONDS}
make=(make --no-print-directory --directory "$root")
parts=()
declare -A inputs

main() {
  if [[ ${1:-} == sources ]]; then
    sources_of "${2:-$(snapshot)}"
    return
  fi
  [[ $# -ge 4 ]] || fail "usage: check.sh COMMAND FILES LOGS RESULTS [ARGUMENT...]"
  [[ $minutes =~ ^([1-9][0-9]{0,8})?$ ]] || fail "MINUTES is '$minutes': use a whole number above 0"
  files=$(realpath --canonicalize-missing "$2")
  logs=$(realpath --canonicalize-missing "$3")
  results=$(realpath --canonicalize-missing "$4")
  case $1 in
    build) build "${@:5}" ;;
    run) run "${@:5}" ;;
    status)
      load_checkout
      print_table
      ;;
    matrix) print_matrix ;;
    candidate) name_candidate "${5:-HEAD}" ;;
    void) void "${@:5}" ;;
    collect) collect ;;
    *) fail "unknown command '$1': use build, run, status, matrix, candidate, void, collect or sources" ;;
  esac
}

hash_of_files() { if [[ -f $1/SHA256SUMS ]]; then sha256sum <"$1/SHA256SUMS" | cut -c 1-16; else echo none; fi; }

lock() {
  mkdir -p "$logs"
  exec 7>"$logs/lock"
  flock --nonblock 7 || fail "another release check is running"
}

build() {
  local before after
  lock
  rm -f "$logs/built"
  before=$(sources_of "$(snapshot)")
  "$@" 7>&-
  after=$(sources_of "$(snapshot)")
  [[ $after == "$before" ]] || fail "the checkout changed during the build: run this again"
  verify_files "$files"
  echo "$before $(hash_of_files "$files")" >"$logs/built"
}

is_built_from_checkout() { [[ -f $logs/built && $(<"$logs/built") == "$sources $files_hash" ]]; }

name_candidate() {
  local commit problem name
  commit=$(git -C "$root" rev-parse --quiet --verify --end-of-options "$1^{commit}") ||
    fail "COMMIT is '$1', which is not a commit: name one of this branch"
  problem=$(candidate_problem "$commit")
  [[ -z $problem ]] || fail "COMMIT is '$1', which $problem: name another, or check it out"
  commit=$(last_source_commit "$commit")
  load_parts
  lock
  read_results
  for name in "${!lines[@]}"; do [[ -n ${inputs[$name]:-} ]] || unset "lines[$name]"; done
  for name in "${parts[@]}"; do void_result "$name"; done
  lines[candidate]="candidate $commit $(next_time candidate)"
  write_results
  echo "The candidate is ${commit:0:12}, and all ${#parts[@]} parts are due. Commit $results."
}

void() {
  local part
  (($#)) || fail 'PART is empty: name the parts to repeat, such as PART="faults soak"'
  load_parts "$@"
  lock
  read_results
  for part in "${parts[@]}"; do void_result "$part"; done
  write_results
}

collect() {
  lock
  read_results "$logs"/*/result
  write_results
}

# Drops the variables that would narrow a part or point it at other programs.
clean_environment() {
  local name
  for name in "${!KVORUM_@}"; do
    case ${name#KVORUM_} in
      TOOLS | TOOLS_BIN | KUBE_VERSION | KUBE_DIR | CA_BUNDLE | RELEASE_TARGET_DIR) ;;
      *) unset "$name" ;;
    esac
  done
  unset MAKEFLAGS MFLAGS PROFILE ARCHS MINUTES CHECK_STARTED
  unset BACKLOG CASES DURATION FILTER LEASES MUTATIONS SCENARIOS SEED SERVER SERVERS SOURCES TESTS VICTIMS
}

# load_parts [PART...]
load_parts() {
  local table part words
  clean_environment
  table=$("${make[@]}" part-table)
  while read -r part words; do
    parts+=("$part")
    inputs[$part]=$words
  done <<<"$table"
  for part in "$@"; do
    [[ -n $part && -n ${inputs[$part]:-} ]] || fail "PART is '$part': use one of ${parts[*]}"
  done
  (($# == 0)) || parts=("$@")
}

# load_checkout [PART...]
load_checkout() {
  load_parts "$@"
  files_hash=$(hash_of_files "$files")
  [[ $files_hash == none ]] || verify_files "$files"
  tree=$(snapshot)
  sources=$(sources_of "$tree")
  read_results
  load_history "$sources"
}

# has_mark PART MARK
has_mark() { [[ " ${inputs[$1]} " == *" @$2 "* ]]; }

# paths_of PART: prints its inputs as Git pathspecs.
paths_of() { tr ' ' '\n' <<<"${inputs[$1]} :!$committed_results" | grep -v '^@'; }

# kubernetes_of PART [SELECTED]: prints the version that it runs on, or - if it needs none.
kubernetes_of() {
  if [[ ${inputs[$1]} =~ @kube=([0-9.]+) ]]; then
    echo "${2:-${BASH_REMATCH[1]}}"
  elif [[ ${inputs[$1]} =~ @always-kube=([0-9.]+) ]]; then
    echo "${BASH_REMATCH[1]}"
  else
    echo -
  fi
}

# judge PART [SELECTED_KUBERNETES]: sets `verdict`, and `why` if it has a pass that does not count.
judge() {
  local kubernetes
  load_result "$1"
  verdict=${last[result]} why=""
  [[ $verdict == passed ]] || return 0
  kubernetes=$(kubernetes_of "$@")
  if [[ -z ${history[${last[sources]}]:-} ]]; then
    why="passed on other sources"
  elif [[ ${last[kubernetes]} != "$kubernetes" ]]; then
    why="passed, but not on Kubernetes $kubernetes"
  elif has_mark "$1" gate && [[ ${last[files]} != "$files_hash" ]]; then
    why="passed on other files"
  fi
  [[ -z $why ]] || verdict=due
}

has_passed() {
  judge "$@"
  [[ $verdict == passed ]]
}

run() {
  local part
  lock
  load_checkout "$@"
  verify_files "$files"
  is_built_from_checkout || fail "the files in $files are not from this checkout: run 'make release-build'"
  commit=$(last_source_commit HEAD | cut -c 1-12)
  [[ $(sources_of HEAD) == "$sources" ]] || commit+=+
  trap 'stop_part; exit 130' INT TERM
  for part in "${parts[@]}"; do
    # A check on another Kubernetes also resumes, although its passes do not count.
    if has_passed "$part" || has_passed "$part" "${KVORUM_KUBE_VERSION:-}"; then continue; fi
    if fits "$part"; then run_part "$part"; fi
  done
  print_table
}

fits() {
  local needed left
  [[ -n $minutes ]] || return 0
  load_result "$1"
  needed=$(((${last[seconds]/-/$part_seconds} + 59) / 60))
  left=$((minutes - (EPOCHSECONDS - check_started) / 60))
  ((left < 1 || needed > left)) || return 0
  echo "$(date +%T) $1: not started, because it needs $needed minutes and $((left < 0 ? 0 : left)) are left"
  return 1
}

# A private copy keeps another `make dist` from changing the files during the run.
unpack_release() {
  [[ ! -d $work/release ]] || return 0
  mkdir -p "$work/release/files"
  cut -c 67- "$files/SHA256SUMS" | tar --create --directory "$files" SHA256SUMS --files-from - |
    tar --extract --directory "$work/release/files"
  verify_files "$work/release/files"
  [[ $(hash_of_files "$work/release/files") == "$files_hash" ]] || fail "$files changed: run this again"
  "${make[@]}" unpack-release RELEASE_DIR="$work/release" 7>&-
}

# The recipes and drivers come from the checkout, so a result counts only if they stay as they were.
is_unchanged() {
  local paths
  mapfile -t paths < <(paths_of "$1")
  scratch_git diff-tree -r --quiet "$tree" "$(snapshot)" -- Makefile make "${paths[@]}"
}

run_part() {
  local part=$1 log=$logs/$1/log release_dir="" result=passed started seconds=- kubernetes tested_files=- selection=()
  if ! is_unchanged "$part"; then
    echo "$(date +%T) $part: not run, because its inputs changed after the build"
    return
  fi
  if has_mark "$part" programs; then
    unpack_release
    release_dir=$work/release tested_files=$files_hash
  fi
  kubernetes=$(kubernetes_of "$part" "${KVORUM_KUBE_VERSION:-}")
  [[ $kubernetes == - ]] || selection=("KVORUM_KUBE_VERSION=$kubernetes")
  echo "$(date +%T) $part: see $log"
  mkdir -p "$logs/$part"
  started=$SECONDS
  # With CI=true, a test that lacks a tool or a permission fails.
  env CI=true "${selection[@]}" timeout --kill-after 30 "$part_timeout" "${make[@]}" "long-$part" \
    RELEASE_DIR="$release_dir" </dev/null &>"$log" 7>&- &
  running=$!
  wait "$running" || result=FAILED
  if [[ $result == passed ]] && grep -qiE '^ *skipped\b' "$log"; then result=SKIPPED; fi
  if [[ $result == passed ]]; then seconds=$((SECONDS - started)); else tail -n 20 "$log"; fi
  if ! is_unchanged "$part"; then
    echo "$(date +%T) $part: not recorded, because its inputs changed while it ran"
    return
  fi
  # A pull may have brought the results of other machines.
  read_results
  set_result "$part" "$result" "$commit" "$kubernetes" "$seconds" "$sources" "$tested_files"
  write_results
  echo "${lines[$part]}" >"$logs/$part/result"
}

# `timeout` passes the signal on to the part's process group.
stop_part() {
  kill "${running:-}" 2>/dev/null || true
  wait
  echo "Interrupted. Run the same command to resume." >&2
}

# GitHub refuses an empty matrix, so it has the gate in any case.
print_matrix() {
  local part list=""
  load_checkout
  for part in "${parts[@]}"; do
    if has_mark "$part" gate || ! has_passed "$part"; then list+="${list:+, }\"$part\""; fi
  done
  echo "parts=[$list]"
}

print_row() { printf '| %-30s | %-7s | %-13s | %-10s | %7s |%s\n' "$1" "$2" "$3" "$4" "$5" "${6:+ $6}"; }

print_table() {
  local part seconds due=0 due_seconds=0 untimed=0
  printf '\nKvorum %s, files %s. %s\n\n' "$version" "$files_hash" "$candidate_note"
  print_row Part Result Commit Kubernetes Seconds
  echo "|--------------------------------|---------|---------------|------------|--------:|"
  for part in "${parts[@]}"; do
    judge "$part"
    seconds=${last[seconds]/-/$part_seconds}
    ((seconds <= part_seconds)) || why+="${why:+; }took over an hour"
    print_row "$part" "$verdict" "${last[commit]}" "${last[kubernetes]}" "${last[seconds]}" "$why"
    [[ $verdict != passed ]] || continue
    due=$((due + 1)) due_seconds=$((due_seconds + seconds))
    [[ ${last[seconds]} != - ]] || untimed=$((untimed + 1))
  done
  print_later_commits
  printf '\n%d passed, %d due' $((${#parts[@]} - due)) "$due"
  ((due == 0)) || printf ', which need about %d minutes' $(((due_seconds + 59) / 60))
  ((untimed == 0)) || printf ' (an hour for each of the %d without a duration)' "$untimed"
  echo
  if [[ $files_hash == none ]]; then
    echo "There are no release files yet. 'make release-check' builds them."
    exit 1
  elif ! is_built_from_checkout; then
    echo "The release files are not from this checkout. 'make release-check' builds them, and new files make the gate due."
    exit 1
  fi
  ((due == 0))
}

# Lists each commit that has changed the inputs of a part since its pass, with those parts.
print_later_commits() {
  local part paths later
  local -A affected=()
  for part in "${parts[@]}"; do
    has_passed "$part" || continue
    mapfile -t paths < <(paths_of "$part")
    for later in $(git -C "$root" rev-list --no-merges "${history[${last[sources]}]}..HEAD" -- "${paths[@]}"); do
      affected[$later]+=" $part"
    done
  done
  ((${#affected[@]})) || return 0
  printf '\n%s\n' "These commits changed the inputs of parts that had passed. 'make release-void PART=...' makes a part due."
  for later in $(git -C "$root" rev-list --no-walk --reverse "${!affected[@]}"); do
    git -C "$root" show --no-patch --format='  %h %s' "$later"
    fold --spaces --width 110 <<<"${affected[$later]# }" | sed 's/^/      /'
  done
}

main "$@"
