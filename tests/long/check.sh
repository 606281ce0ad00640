#!/usr/bin/env bash
# The release check. It runs the parts of make/parts.mk that are due, and prints one table.
#
#   check.sh build FILES RESULTS COMMAND...   runs the command that writes FILES, and records their sources
#   check.sh run FILES RESULTS [PART...]      runs these parts, or all, unless they have passed
#   check.sh status FILES RESULTS             only prints the table
#   check.sh tree                             prints the Git tree hash of the checkout, with its uncommitted changes
#
# A part's key is a hash of its recipe and of the Git tree hashes of its inputs. A part is due until it has passed with
# its current key. `run` and `status` succeed only if no part in their table is due, and FILES are from this checkout.
#
#   RESULTS/built          the tree hash of the last build's sources, and the hash of its files
#   RESULTS/PART/KEY       the result with that key
#   RESULTS/PART/seconds   the duration of the last pass
#   RESULTS/PART/log       the output of the last run
#
# To spread a check over several machines, copy FILES and RESULTS to each, and merge their RESULTS afterwards.
source "$(dirname "$0")/../../manifests/release/lib.sh"
shopt -s inherit_errexit

# The C dependencies are rebuilt whenever this changes, so the drivers could not share their build with `make test`.
export -n SOURCE_DATE_EPOCH
# A part that takes longer is stuck.
part_timeout=5h
make=(make --no-print-directory --directory "$root")
parts=()
declare -A inputs keys

main() {
  if [[ $* == tree ]]; then
    snapshot
    return
  fi
  [[ $# -ge 3 ]] || fail "usage: check.sh build|run|status FILES RESULTS [ARGUMENT...]"
  files=$(realpath --canonicalize-missing "$2")
  results=$(realpath --canonicalize-missing "$3")
  case $1 in
    build) build "${@:4}" ;;
    run)
      load_parts "${@:4}"
      run
      print_table
      ;;
    status)
      load_parts
      print_table
      ;;
    *) fail "unknown command '$1': use build, run, status or tree" ;;
  esac
}

# Runs Git with its own index and new objects, so that the repository stays unchanged.
scratch_git() {
  local objects
  objects=$(git -C "$root" rev-parse --path-format=absolute --git-path objects)
  mkdir -p "$work/objects"
  GIT_INDEX_FILE=$work/index GIT_OBJECT_DIRECTORY=$work/objects GIT_ALTERNATE_OBJECT_DIRECTORIES=$objects git -C "$root" "$@"
}

# Prints the tree hash that a commit of all edited and new files would have.
snapshot() {
  scratch_git read-tree HEAD
  scratch_git add --all
  scratch_git write-tree
}

hash_of_files() { if [[ -f $1/SHA256SUMS ]]; then sha256sum <"$1/SHA256SUMS" | cut -c 1-16; else echo none; fi; }

lock_results() {
  mkdir -p "$results"
  exec 7>"$results/lock"
  flock --nonblock 7 || fail "another release check is running"
}

build() {
  local before after
  lock_results
  rm -f "$results/built"
  before=$(snapshot)
  "$@" 7>&-
  after=$(snapshot)
  [[ $after == "$before" ]] || fail "the checkout changed during the build: run this again"
  verify_files "$files"
  echo "$before $(hash_of_files "$files")" >"$results/built"
}

is_built_from_checkout() { [[ -f $results/built && $(<"$results/built") == "$tree $files_hash" ]]; }

# Drops the variables that would narrow a part or point it at other programs.
clean_environment() {
  local name
  for name in "${!KVORUM_@}"; do
    case ${name#KVORUM_} in
      TOOLS | TOOLS_BIN | KUBE_VERSION | KUBE_DIR | CA_BUNDLE | RELEASE_TARGET_DIR) ;;
      *) unset "$name" ;;
    esac
  done
  unset MAKEFLAGS MFLAGS PROFILE ARCHS SOURCES VICTIMS SERVERS BACKLOG MUTATIONS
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
  files_hash=$(hash_of_files "$files")
  [[ $files_hash == none ]] || verify_files "$files"
  tree=$(snapshot)
  for part in "${parts[@]}"; do keys[$part]=$(key_of "$part" "$tree"); done
}

uses_release() { [[ ${inputs[$1]} == *@* ]]; }

# key_of PART TREE
key_of() {
  local input objects=() release_dir=""
  for input in ${inputs[$1]}; do
    [[ $input == @files || $input == @programs ]] || objects+=("$2:$input")
  done
  if uses_release "$1"; then release_dir=/release; fi
  {
    # Fixed values keep the recipe the same in every checkout.
    "${make[@]}" --dry-run "long-$1" RELEASE_DIR=$release_dir PROGRESS=/progress HOST=host CARGO_TARGET_DIR=/target \
      KVORUM_TOOLS_BIN=/tools JOBS=
    scratch_git rev-parse "${objects[@]}" || fail "an input of the part $1 does not exist: correct make/parts.mk"
    if [[ ${inputs[$1]} == *@files* ]]; then echo "$files_hash"; fi
  } | sha256sum | cut -c 1-16
}

result_of() { cat "$results/$1/${keys[$1]}" 2>/dev/null || echo due; }

run() {
  local part
  verify_files "$files"
  is_built_from_checkout || fail "the files in $files are not from this checkout: run 'make release-build'"
  lock_results
  trap 'stop_part; exit 130' INT TERM
  for part in "${parts[@]}"; do
    [[ $(result_of "$part") == passed ]] || run_part "$part"
  done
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

# The drivers and scripts come from the checkout, so a result counts only if the part's inputs stay as they were.
is_unchanged() { [[ $(key_of "$1" "$(snapshot)") == "${keys[$1]}" ]]; }

run_part() {
  local part=$1 directory=$results/$1 release_dir="" result=passed started seconds
  local record=$directory/${keys[$1]}
  if ! is_unchanged "$part"; then
    echo "$(date +%T) $part: not run, because its inputs changed after the build"
    return
  fi
  if uses_release "$part"; then
    unpack_release
    release_dir=$work/release
  fi
  echo "$(date +%T) $part: see $directory/log"
  mkdir -p "$directory"
  rm -f "$record"
  started=$SECONDS
  # With CI=true, a test that lacks a tool or a permission fails.
  CI=true timeout --kill-after 30 "$part_timeout" "${make[@]}" "long-$part" RELEASE_DIR="$release_dir" \
    PROGRESS="$record.progress" </dev/null &>"$directory/log" 7>&- &
  running=$!
  wait "$running" || result=FAILED
  if [[ $result == passed ]] && grep -qiE '^ *skipped\b' "$directory/log"; then result=SKIPPED; fi
  if ! is_unchanged "$part"; then
    echo "$(date +%T) $part: not recorded, because its inputs changed while it ran"
    rm -f "$record.progress"
    return
  fi
  seconds=$((SECONDS - started))
  # The duration of a part that resumes includes its failed runs.
  if [[ -s $record.progress ]]; then
    [[ ! -f $record.seconds ]] || seconds=$((seconds + $(<"$record.seconds")))
    echo "$seconds" >"$record.seconds"
  fi
  if [[ $result == passed ]]; then echo "$seconds" >"$directory/seconds"; else tail -n 20 "$directory/log"; fi
  echo "$result" >"$record"
}

# `timeout` passes the signal on to the part's process group.
stop_part() {
  kill "${running:-}" 2>/dev/null || true
  wait
  echo "Interrupted. Run the same command to resume." >&2
}

print_table() {
  local part result seconds due=0 due_seconds=0 untimed=0
  printf '\nKvorum %s, files %s\n\n| %-23s | %-7s | %12s |\n' "$version" "$files_hash" Part Result "Last pass, s"
  echo "|-------------------------|---------|-------------:|"
  for part in "${parts[@]}"; do
    result=$(result_of "$part")
    seconds=$(cat "$results/$part/seconds" 2>/dev/null) || seconds=""
    printf '| %-23s | %-7s | %12s |\n' "$part" "$result" "$seconds"
    [[ $result != passed ]] || continue
    due=$((due + 1))
    if [[ -n $seconds ]]; then due_seconds=$((due_seconds + seconds)); else untimed=$((untimed + 1)); fi
  done
  printf '\n%d passed, %d due' $((${#parts[@]} - due)) "$due"
  ((due == untimed)) || printf ', which last took %d minutes' $(((due_seconds + 30) / 60))
  ((untimed == 0)) || printf ' (%d without a duration)' "$untimed"
  echo
  if [[ $files_hash == none ]]; then
    echo "There are no release files yet. 'make release-check' builds them."
    exit 1
  elif ! is_built_from_checkout; then
    echo "The release files are not from this checkout. 'make release-check' builds them, and new files make the install checks due."
    exit 1
  fi
  ((due == 0))
}

main "$@"
