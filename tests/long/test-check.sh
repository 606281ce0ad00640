#!/usr/bin/env bash
# Tests check.sh with short parts in a small repository: test-check.sh CASE runs the function test_CASE.
source "$(dirname "$0")/../packaging/dist/lib.sh"
unset KVORUM_KUBE_VERSION MINUTES CHECK_STARTED

# Each machine is a directory with a checkout, its files and its logs. The first one's checkout is the others' origin.
main() {
  mkdir "$work/first"
  cd "$work/first" || exit
  create_checkout LICENSE <<'END'
part-table: ; @printf '%s\n' 'server @programs @kube=1.38 src' 'model LICENSE' 'install @gate @programs manifests'
unpack-release: ; @cp $(RELEASE_DIR)/files/program $(RELEASE_DIR)/unpacked
long-install: ; @echo install-$$(cat $(RELEASE_DIR)/unpacked) >>../runs
long-server: ; @echo server-$$(cat $(RELEASE_DIR)/unpacked)-$$KVORUM_KUBE_VERSION$$KVORUM_TEST_SERVER$(SCENARIOS) >>../runs
long-model: ; @echo model$(RELEASE_DIR) >>../runs; bash -e ../model.sh
END
  touch model.sh
  "test_${1:?usage: test-check.sh CASE}"
}

results=checkout/tests/long/results.txt
script() { checkout/tests/long/check.sh "$1" files logs "$results" "${@:2}"; }
check() { script run "$@"; }
status() { script status; }
# release CONTENT
release() { script build sh -c "mkdir -p files && cd files && echo $1 >program && sha256sum program >SHA256SUMS"; }
# ran RUNS: compares the runs since the last call.
ran() {
  touch runs
  [[ $(xargs <runs) == "$1" ]] || fail "the parts '$(xargs <runs)' ran, but '$1' should have"
  : >runs
}
row() { printf '| %-30s | %-7s |' "$@"; }
commit() { git_ add --all && git_ commit --quiet --message "$1"; }
# fix NAME: commits a change to the inputs of the part server.
fix() { touch "checkout/src/$1.rs" && commit "fix $1"; }
# set_seconds PART SECONDS
set_seconds() { sed -i -E "s/^($1( +[^ ]+){3}) +[^ ]+/\1 $2/" "$results"; }
# machine NAME [CLONE_FLAG...]: changes to a new machine with a fresh clone.
machine() {
  mkdir "$work/$1"
  cd "$work/$1" || exit
  git clone --quiet "${@:2}" "file://$work/first/checkout" checkout
  touch model.sh
}
has_ended() { ! grep -qs '^State:.[RSD]' "/proc/$1/status"; }
publish() { KVORUM_TAG=v${version:?} checkout/manifests/release/publish.sh 127.0.0.1:5000 files logs "$results"; }
pass_all() {
  release a
  prints "3 passed, 0 due" check
  ran "server-a-1.38 model install-a"
}

test_resumes() {
  refuses "0 passed, 3 due, which need about 180 minutes (an hour for each of the 3 without a duration)" status
  refuses "has no release files" check
  release a
  refuses "PART is 'third'" check third
  prints "1 passed, 0 due" check install
  ran install-a

  # A failed or skipped part stays due, and the environment can neither narrow a part nor select another server.
  echo 'false; echo continued' >model.sh
  KVORUM_TEST_SERVER=etcd SCENARIOS=one refuses "$(row model FAILED)" check
  ran "server-a-1.38 model"
  echo 'echo "skipped: needs root"' >model.sh
  refuses "$(row model SKIPPED)" check
  ran model

  # An interrupted part ends its processes, and records nothing.
  script void model
  # shellcheck disable=SC2016  # the part expands the variable
  echo 'sleep 600 & echo $! >../sleeper; wait' >model.sh
  checkout/tests/long/check.sh run files logs "$results" >interrupted.log 2>&1 &
  local running=$!
  wait_for interrupted.log test -s sleeper
  refuses "another release check is running" check
  kill "$running"
  ! wait "$running" || fail "an interrupted check succeeded"
  wait_for interrupted.log has_ended "$(cat sleeper)"
  refuses "$(row model due)" status
  echo true >model.sh
  prints "3 passed, 0 due" check
  prints "3 passed, 0 due" check
  ran "model model"
  [[ $(git_ status --porcelain) == " M tests/long/results.txt" ]] || fail "the check changed more than its results"
  [[ $(grep -c '^[a-z]' "$results") == 3 ]] || fail "a part has several lines: $(<"$results")"
  grep -qE "^server +passed +$(git_ rev-parse HEAD | cut -c 1-12) +1.38 +[0-9]+ " "$results" || fail "wrong line: $(<"$results")"

  echo '<<<<<<< HEAD' >>"$results"
  refuses "has the line '<<<<<<< HEAD'" status
}

test_candidate() {
  # Without a candidate, a pass survives the commit of the results, but no other.
  pass_all
  commit results
  prints "There is no candidate" status
  fix one
  refuses "0 passed, 3 due" status
  git_ reset --quiet --hard HEAD^

  # Naming one voids even the passes on that commit, and keeps their durations.
  refuses "COMMIT is 'none'" script candidate none
  set_seconds model 120
  script candidate HEAD
  refuses "$(row model due) -             | -          |     120 |" status
  pass_all
  commit results

  # After a fix, only the gate is due, and only for other files.
  fix one
  refuses "not from this checkout" status
  refuses "not from this checkout" check
  release a
  prints $'fix one\n      server\n' status
  echo b >files/program
  refuses "differ from their SHA256SUMS" check
  release b
  refuses "passed on other files" status
  prints "3 passed, 0 due" check
  ran install-b

  # A failure replaces the pass, and keeps its duration.
  set_seconds model 4000
  refuses "PART is empty" script void
  script void model
  echo false >model.sh
  refuses "2 passed, 1 due, which need about 67 minutes" check
  refuses "took over an hour" status

  # The next version descends from the candidate too.
  sed -i 's/^version = .*/version = "99.0.0"/' checkout/Cargo.toml
  commit "next version"
  refuses "0 passed, 3 due" status
  refuses "which has version $version, not 99.0.0" script candidate HEAD^
}

test_rewritten_history() {
  fix one
  script candidate HEAD
  pass_all
  commit results

  # A pass does not count for a commit that lacks the fix that it tested. A new hash alone changes nothing.
  script void server
  fix two
  release a
  check
  git_ commit --quiet --amend --all --message "fix two, reworded"
  prints "3 passed, 0 due" status
  git_ rm --quiet src/two.rs
  git_ commit --quiet --amend --message "only results"
  refuses "passed on other sources" status
  refuses "2 passed, 1 due" status
  fix three

  machine shallow --depth 1
  refuses "is not in the history of HEAD" status
  refuses "0 passed, 3 due" status
  git_ fetch --quiet --unshallow
  refuses "$(row model passed)" status

  git_ checkout --quiet HEAD~3
  refuses "which is not in the history of HEAD" script candidate origin/HEAD
}

test_uncommitted_edits() {
  script candidate HEAD
  echo edit >>checkout/LICENSE
  pass_all
  grep -qE '^model +passed +[0-9a-f]+\+ ' "$results" || fail "the edit is not marked: $(<"$results")"

  # The passes count for a commit of the same edit, and not for the commit without it.
  git_ stash --quiet -- LICENSE
  refuses "0 passed, 3 due" status
  git_ stash pop --quiet
  commit edit
  fix one
  refuses "3 passed, 0 due" status

  # An edit during the build, or of a part's inputs while it runs, records nothing.
  refuses "changed during the build" script build touch checkout/src/late.rs
  refuses "not from this checkout" check
  commit late
  release a
  script void model
  echo 'echo again >>LICENSE' >model.sh
  refuses "not recorded" check
  git_ checkout --quiet LICENSE
  refuses "$(row model due)" status
  echo 'touch CHANGELOG.md' >model.sh
  prints "1 passed, 0 due" check model
}

test_other_kubernetes() {
  release a
  KVORUM_KUBE_VERSION=1.34 refuses "passed, but not on Kubernetes 1.38" check
  KVORUM_KUBE_VERSION=1.34 refuses "2 passed, 1 due" check
  ran "server-a-1.34 model install-a"
  KVORUM_KUBE_VERSION="" prints "3 passed, 0 due" check
  KVORUM_KUBE_VERSION=1.34 prints "3 passed, 0 due" check
  ran server-a-1.38
}

test_time_limit() {
  MINUTES=1h refuses "MINUTES is '1h'" release a
  release a
  script candidate HEAD
  set_seconds model 601
  set_seconds install 300
  MINUTES=59 CHECK_STARTED=$((EPOCHSECONDS - 49 * 60)) refuses "model: not started, because it needs 11 minutes" check
  ran install-a
  MINUTES=59 refuses "server: not started, because it needs 60 minutes" check
  ran model
  MINUTES=70 prints "3 passed, 0 due" check
  ran server-a-1.38
}

test_several_machines() {
  script candidate HEAD
  commit candidate
  machine second
  fix one
  release b
  check model
  commit "results of the second"

  # The first machine's lines are beside the second's, and the rebase gives the fix another hash.
  cd "$work/first" || exit
  release a
  check server install
  commit "results of the first"
  cd "$work/second" || exit
  git_ pull --quiet --rebase
  prints "3 passed, 0 due" check
  ran "model install-b"
  [[ $(grep -c '^[a-z]' "$results") == 4 ]] || fail "a part has several lines: $(<"$results")"

  # A later failure on the other machine holds after the merge.
  commit results
  cd "$work/first" || exit
  echo false >model.sh
  # The other machine's pass is at most a second ahead of the clock.
  sleep 2
  refuses FAILED check model
  commit failure
  cd "$work/second" || exit
  git_ -c pull.rebase=false pull --quiet --no-edit
  refuses "$(row model FAILED)" status
}

# Each job has a fresh clone, and passes on only files and logs. A failed job is repeated alone.
test_workflow() {
  script candidate HEAD
  release a
  check server install
  commit results
  machine build
  release b
  prints 'parts=["model", "install"]' script matrix
  job() { machine "$1" && cp -R ../build/{files,logs} .; }
  job install
  check install
  job failed
  echo false >model.sh
  refuses FAILED check model
  job repeated
  check model

  job status
  cp -R ../install/logs/install ../failed/logs/model logs
  script collect
  refuses "2 passed, 1 due" status
  job publish
  cp -R ../install/logs/install ../repeated/logs/model logs
  script collect
  prints "3 passed, 0 due" status
}

# The refusal for want of a signing identity is the first after those of the check, and precedes every connection.
test_publish() {
  unset KVORUM_SIGNING_KEY ACTIONS_ID_TOKEN_REQUEST_URL
  script candidate HEAD
  commit candidate
  git_ tag "v$version"
  release a
  echo "image: 127.0.0.1:5000/kvorum-operator:$version" >files/install.yaml
  refuses "have not passed the release check" publish
  check
  refuses "no signing identity" publish
  commit results
  refuses "no signing identity" publish
  fix one
  release a
  refuses "the checked sources differ from v$version" publish
}

main "$@"
