# shellcheck shell=bash
# Kvorum's refusals. Each refusal_NAME causes one, checks the advice, and follows it.

has_advice() {
  state_of "$1" >state.json && jq -e --arg cause "$2" '.verdict.causes | index($cause)' state.json &&
    grep -qF -- "$3" state.json "m$1.log"
}

# expect_advice MEMBER CAUSE TEXT
expect_advice() {
  wait_until 45 has_advice "$@" || fail "m$1 does not report $2 with '$3': $(<state.json)"
  curl -sf -m 5 "http://$(address "$1"):2379/livez"
  if is_healthy "$1"; then fail "m$1 is healthy despite $2"; fi
  if grep -qi delete state.json; then fail "the advice deletes a directory: $(<state.json)"; fi
}

read_printed_update() { read -ra update < <(state_of "$1" | grep -oE 'member update [^`]+'); }
run_printed_update() { wait_until 30 kvorumctl --endpoints "$(address "$1"):2379" "${update[@]}"; }

# recover MEMBER...: passes the flag that the refusal of the first plan names, and starts the source.
recover() {
  local arguments=("${@/#/m}") source
  stop "$@"
  if ! kvorumctl recover plan "${arguments[@]}" 2>refusal.log; then
    arguments+=("$(grep -oE -- '--[a-z-]+(=[0-9a-f,]*[0-9a-f])?' refusal.log)")
  fi
  kvorumctl recover plan -w json "${arguments[@]}" >plan.json
  kvorumctl recover apply --plan "$(jq -r .plan plan.json)" "${arguments[@]}"
  source=$(jq -r '.source[1:]' plan.json)
  start "$source"
  ready "$source"
  on "$source" member update "$(id_of "$source" "$source")" --peer-urls "$(peer_url "$source")"
  use_members "$source" 4
  add 4 "$source"
}

recover_as_advised() {
  expect_advice "$1" NotAdmitted 'kvorumctl recover plan'
  recover "$@"
}

refusal_strict_peer_urls() {
  use_flags --kvorum-strict-peer-urls
  create_cluster
  restart_on 3 13
  expect_advice 3 NotAdmitted 'member update'
  read_printed_update 3
  run_printed_update 1
}

# The clone's name leads to the clone on its own host. That must not complete a quorum.
refusal_clone_with_the_same_host_name() {
  use_urls name ip
  create_cluster
  crash 1
  sed 's/\.3 node3/.13 node3/' hosts >hosts-13
  restart_on 3 13
  sleep 10
  expect_advice 3 NotAdmitted 'Start the others'
  start 1
}

# Leaves member 3 running on a directory that a stand-in has superseded.
supersede() {
  create_cluster
  stop 3
  cp -a m3 copy3
  move 3 13
  start 3
  ready 3
  crash 3
  restore_copies 3
  move 3 3
  start 3
}

refusal_copied() {
  supersede
  expect_advice 3 DataCopied 'replace the member'
  replace 3 1
}

refusal_copied_without_quorum() {
  supersede
  expect_advice 3 DataCopied 'kvorumctl recover plan'
  crash 1 2
  recover 3
}

refusal_diverged() {
  create_cluster
  stop 1 2 3
  cp -a m1 copy1
  cp -a m2 copy2
  start_each 1 2 3
  wait_until 30 on 3 put lost value
  stop 3
  crash 1 2
  restore_copies 1 2
  start_each 1 2
  write 1
  start 3
  expect_advice 3 DataDiverged 'kvorumctl snapshot save --data-dir'
  stop 3
  kvorumctl snapshot save --data-dir m3 lost.db
  grep -q lost lost.db
  start 3
  replace 3 1
}

refusal_lost() {
  create_cluster
  stop 3
  rm -r m3
  start 3
  expect_advice 3 DataLost 'add it again'
  replace 3 1
}

refusal_corrupt() {
  create_cluster
  stop 3
  rm m3/member/identity.json
  start 3
  expect_advice 3 DataCorrupt 'add it again'
  replace 3 1
}

refusal_held() {
  create_cluster
  stop 3
  start 3 --kvorum-hold
  expect_advice 3 Held 'restart without --kvorum-hold'
  restart_on 3 3
}

refusal_unlisted() {
  create_cluster
  use_members 1 2 3 4
  start 4 --initial-cluster-state existing --kvorum-hold-when-refused
  expect_advice 4 Refused 'member'
  stop 4
  add 4 1
}

refusal_removed() {
  use_flags --kvorum-hold-when-removed
  create_cluster
  lead 1
  wait_until 30 on 1 member remove "$(id_of 3 1)"
  expect_advice 3 Removed 'permanently removed'
  stop 3
  add 3 1
}

# An earlier release stands for this one, and this one for a later one.
refusal_too_new() {
  create_cluster
  stop 3
  # jq 1.6 would round the members' IDs.
  sed -i 's/"readableSince": "[^"]*"/"readableSince": "0.8"/' m3/member/identity.json
  use_server kvorum-0.7
  start 3
  wait_until 30 grep -q DataTooNew m3.log
  use_server kvorum
  restart_on 3 3
}

refusal_standby_without_its_flag() {
  local release
  use_members 1
  for release in kvorum-0.7 kvorum; do
    use_server "$release"
    start 1 --kvorum-standby
    ready 1
    stop 1
  done
  start 1
  ready 1
  if on 1 lease grant 60; then fail "the standby has forgotten its role"; fi
  stop 1
  rm -r m1
  create_cluster
}

# A moved member keeps its admission through an upgrade and a rollback, so it serves while another voter is down.
refusal_admission_after_a_rollback() {
  use_server kvorum-0.7
  create_cluster
  use_server kvorum
  restart_on 3 13
  write 3
  crash 1
  restart_on 3 13
  write 3
  use_server kvorum-0.7
  restart_on 3 13
  write 3
  start 1
}
