# The results file of the release check, and which of its passes count. Sourced by check.sh, which sets `results`.
#
#   candidate COMMIT TIME
#   PART RESULT COMMIT KUBERNETES SECONDS TIME SOURCES FILES
#
# SECONDS is the duration of the last pass, whatever the result. SOURCES is a hash of all files but the committed results.
# It identifies what was tested, so a pass survives a commit of the results, and a rebase over such a commit.
# Git merges the file by keeping the lines of both sides. The line with the later TIME then holds.
# shellcheck shell=bash disable=SC2034,SC2154  # check.sh sets and uses the variables.

committed_results=tests/long/results.txt
declare -A lines times
# The commits on which a pass counts, by the hash of their sources.
declare -A history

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

# sources_of TREE_OR_COMMIT
sources_of() {
  scratch_git -c core.quotePath=true ls-tree -r "$1" | grep -v $'\t'"$committed_results\$" | sha256sum | cut -c 1-16
}

# Prints the commit that gave COMMIT its sources. Later ones hold only results, and a rebase soon replaces them.
last_source_commit() { git -C "$root" rev-list --max-count 1 "$1" -- . ":!$committed_results"; }

# read_results [FILE...]: reads the results, and merges these files into them.
read_results() {
  local file line name time
  local time_pattern='([0-9]{4}-[0-9]{2}-[0-9]{2}T[0-9:]{8}Z)'
  local candidate_pattern="^(candidate) +([0-9a-f]+) +$time_pattern\$"
  local part_pattern="^([a-z0-9.-]+) +(passed|FAILED|SKIPPED|due) +[^ ]+ +[^ ]+ +(-|0|[1-9][0-9]*) +$time_pattern +[^ ]+ +[^ ]+\$"
  lines=() times=()
  for file in "$results" "$@"; do
    [[ -e $file ]] || continue
    while read -r line || [[ -n $line ]]; do
      [[ -n $line && $line != '#'* ]] || continue
      [[ $line =~ $candidate_pattern || $line =~ $part_pattern ]] ||
        fail "$file has the line '$line', which is not a result: correct or delete it"
      name=${BASH_REMATCH[1]} time=${BASH_REMATCH[-1]}
      # At equal times, a pass loses.
      if [[ $time > ${times[$name]:-} || ($time == "${times[$name]}" && $line != *" passed "*) ]]; then
        lines[$name]=$line times[$name]=$time
      fi
    done <"$file"
  done
}

write_results() {
  local name
  {
    echo "# Written by the release check. Commit it; see docs/develop/releasing.md."
    [[ -z ${lines[candidate]:-} ]] || echo "${lines[candidate]}"
    format_line "# part" result commit k8s seconds time sources files
    for name in "${!lines[@]}"; do [[ $name == candidate ]] || echo "${lines[$name]}"; done | LC_ALL=C sort
  } >"$work/results"
  # Unlike a move, this keeps the file's owner if the check runs under sudo.
  cat "$work/results" >"$results"
}

format_line() { printf '%-30s %-7s %-13s %-4s %7s %-20s %-16s %s\n' "$@"; }

# load_result PART: fills the array `last` with its line.
load_result() {
  local fields
  read -ra fields <<<"${lines[$1]:-$1 due - - - - - -}"
  declare -gA last=([result]=${fields[1]} [commit]=${fields[2]} [kubernetes]=${fields[3]} [seconds]=${fields[4]}
    [sources]=${fields[6]} [files]=${fields[7]})
}

# next_time NAME: prints the time, but later than that of the line that it replaces, even if the clocks differ.
next_time() {
  local now=$EPOCHSECONDS before
  before=$(date --date "${times[$1]:-@0}" +%s)
  date --utc --date "@$((now > before ? now : before + 1))" +%FT%TZ
}

# set_result PART RESULT COMMIT KUBERNETES SECONDS SOURCES FILES: with - for SECONDS, the duration stays.
set_result() {
  local seconds=$5
  load_result "$1"
  [[ $seconds != - ]] || seconds=${last[seconds]}
  times[$1]=$(next_time "$1")
  lines[$1]=$(format_line "$1" "$2" "$3" "$4" "$seconds" "${times[$1]}" "$6" "$7")
}

void_result() { set_result "$1" due - - - - -; }

# Prints why COMMIT cannot be the candidate of this checkout, or nothing.
candidate_problem() {
  local its_version
  if ! git -C "$root" merge-base --is-ancestor "$1" HEAD 2>/dev/null; then
    echo "is not in the history of HEAD"
    return
  fi
  # Every later release descends from the candidate too.
  its_version=$(git -C "$root" show "$1:Cargo.toml" | sed -n 's/^version = "\(.*\)"/\1/p' | head -n 1)
  [[ $its_version == "$version" ]] || echo "has version $its_version, not $version"
}

# load_history SOURCES: fills `history`, and explains it in `candidate_note`. The checkout's own sources always count.
load_history() {
  local candidate problem commit
  history=([$1]=HEAD)
  read -r _ candidate _ <<<"${lines[candidate]:-}"
  if [[ -z $candidate ]]; then
    candidate_note="There is no candidate, so any change voids all passes. Name one with 'make release-candidate'."
    return
  fi
  problem=$(candidate_problem "$candidate")
  if [[ -n $problem ]]; then
    candidate_note="The candidate ${candidate:0:12} $problem, so any change voids all passes."
    candidate_note+=" Name another with 'make release-candidate'."
    [[ $problem != *history* ]] ||
      candidate_note+=" To keep this one, fetch the full history, or write its rebased hash into $results."
    return
  fi
  candidate_note="The candidate is ${candidate:0:12}."
  for commit in "$candidate" $(git -C "$root" rev-list --reverse --ancestry-path "$candidate..HEAD"); do
    history[$(sources_of "$commit")]=$commit
  done
}
