# shellcheck shell=bash
# The table of ordinary events. After event_NAME, every running member must serve all acknowledged writes. If Kvorum
# refuses on purpose, way_out_NAME follows its advice.

event_rounds_of_kills() {
  local victims
  create_cluster
  for victims in 1 23 123 2 123; do
    # shellcheck disable=SC2046  # one word for each member
    set -- $(fold -w 1 <<<"$victims")
    crash "$@"
    start_each "$@"
    ready 1 2 3
    write "$1"
  done
}

event_all_suspended() {
  create_cluster
  signal STOP 1 2 3
  sleep 20
  signal CONT 1 2 3
}

# restart_all_on HOST HOST HOST
restart_all_on() {
  local member
  crash 1 2 3
  for member in 1 2 3; do
    move "$member" "${!member}"
    update_name "$member"
  done
  start_each 1 2 3
}

event_new_and_swapped_addresses() {
  use_urls name
  create_cluster
  restart_all_on 11 12 13
  ready 1 2 3
  restart_all_on 12 13 11
}

event_names_beside_advertised_addresses() {
  use_urls name ip
  create_cluster
  restart_all_on 11 12 13
  ready 1 2 3
  expect_not_away 1
}

event_sole_name_beside_advertised_address() {
  use_members 1
  use_urls name ip
  create_cluster
  stop 1
  start 1
  ready 1
  expect_not_away 1
}

expect_not_away() { if is_kvorum; then state_of "$1" | jq -e '.awayAt == null'; fi; }

event_sole_name_does_not_resolve() {
  use_members 1
  use_urls name
  create_cluster
  stop 1
  echo "127.0.0.1 localhost" >hosts
  start 1
}

# move_as_planned MEMBER ASKED_MEMBER
move_as_planned() {
  move "$1" "1$1"
  wait_until 30 on "$2" member update "$(id_of "$1" "$2")" --peer-urls "$(peer_url "$1")"
  stop "$1"
  start "$1"
  ready "$1" "$2"
}

event_planned_renumbering() {
  create_cluster
  move_as_planned 1 2
  move_as_planned 2 3
  move_as_planned 3 1
}

event_planned_move_of_two_voters() {
  use_members 1 2
  create_cluster
  move_as_planned 1 2
  move_as_planned 2 1
}

# restart_on MEMBER HOST
restart_on() {
  stop "$1"
  move "$@"
  start "$1"
}

event_moved_member_restarts() {
  create_cluster
  restart_on 3 13
  ready 3
  crash 1
  restart_on 3 13
}

event_moved_member_moves_back() {
  create_cluster
  restart_on 3 13
  write 3
  restart_on 3 3
}

event_planned_move_after_an_unplanned_one() {
  create_cluster
  restart_on 3 23
  write 3
  on 3 member update "$(id_of 3 3)" --peer-urls "$(peer_url 3)"
  sleep 2
  crash 2
  move_as_planned 3 1
}

event_restart_during_a_move() {
  create_cluster
  crash 2
  move 3 13
  wait_until 30 on 1 member update "$(id_of 3 1)" --peer-urls "$(peer_url 3)"
  sleep 2
  restart_on 3 3
}

way_out_restart_during_a_move() {
  expect_advice 3 NotAdmitted 'start it at that URL'
  restart_on 3 13
}

event_move_without_quorum() {
  create_cluster
  crash 1
  restart_on 3 13
}

way_out_move_without_quorum() { recover_as_advised 3 2; }

event_move_back_without_quorum() {
  create_cluster
  restart_on 3 13
  write 3
  crash 1
  restart_on 3 3
}

way_out_move_back_without_quorum() {
  expect_advice 3 NotAdmitted 'Start it at its previous URL'
  restart_on 3 13
}

event_move_of_two_voters() {
  use_members 1 2
  create_cluster
  restart_on 2 12
}

way_out_move_of_two_voters() {
  expect_advice 2 NotAdmitted 'Start it at that URL'
  read_printed_update 2
  restart_on 2 2
  run_printed_update 1
  restart_on 2 12
}

event_move_of_all() {
  create_cluster
  restart_all_on 11 12 13
}

way_out_move_of_all() { recover_as_advised 1 2 3; }

event_stale_name_without_quorum() {
  use_urls name
  create_cluster
  crash 1
  restart_on 3 13
}

way_out_stale_name_without_quorum() { update_name 3; }

# Stops and copies a member, and starts it at a new address before its name leads there.
copy_and_readdress() {
  stop "$1"
  cp -a "m$1" "copy$1"
  move "$1" "1$1"
  start "$1"
  if is_kvorum; then ready "$1"; fi
  update_name "$1"
  ready "$1"
}

event_snapshot_from_before_a_new_address() {
  use_urls name
  create_cluster
  copy_and_readdress 3
  write 3
  crash 3
  restore_copies 3
  start 3
}

event_snapshots_from_before_new_addresses() {
  local member
  use_urls name
  create_cluster
  for member in 1 2 3; do copy_and_readdress "$member"; done
  crash 1 2 3
  restore_copies 1 2 3
  start_each 3 2 1
}

way_out_snapshots_from_before_new_addresses() { recover_as_advised 1 2 3; }

event_snapshots_with_the_newest_started_first() {
  local member
  create_cluster
  for member in 1 2 3; do
    write "$member"
    stop "$member"
    cp -a "m$member" "copy$member"
    start "$member"
    ready "$member"
  done
  crash 1 2 3
  restore_copies 1 2 3
  start_each 3 2
  ready 3 2
  start 1
}

event_tar_of_a_running_member() {
  use_members 1
  create_cluster
  # The status is 1 if a file has changed meanwhile.
  tar -cf m1.tar m1 || (($? == 1))
  crash 1
  rm -r m1
  tar -xf m1.tar
  start 1
}

event_copy_in_two_passes() {
  local round
  use_members 1
  use_flags --snapshot-count 10 --snapshot-catchup-entries 1
  create_cluster
  cp -a m1 copy1
  for round in {1..100}; do head -c 1000000 /dev/urandom | on 1 put "large/$((round % 4))"; done
  write 1
  stop 1
  cp -a m1/. copy1
  restore_copies 1
  start 1
}

event_restore_with_etcdutl() {
  local member
  create_cluster
  on 1 snapshot save snapshot.db
  crash 1 2 3
  for member in 1 2 3; do
    rm -r "m$member"
    etcdutl snapshot restore snapshot.db --name "m$member" --data-dir "m$member" \
      --initial-cluster "$(initial_cluster)" --initial-advertise-peer-urls "$(peer_url "$member")"
    start "$member"
  done
}

event_replacement() {
  create_cluster
  replace 3 1
}

promote() { on 1 member promote "$(id_of "$1" 1)"; }

event_growth_by_learners_and_shrinking() {
  local member
  use_members 1
  create_cluster
  use_members 1 2
  for member in 2 3; do
    add "$member" 1 --learner
    wait_until 60 promote "$member"
    write "$member"
    use_members 1 2 3
  done
  for member in 3 2; do
    wait_until 30 on 1 member remove "$(id_of "$member" 1)"
    stop "$member"
  done
}

event_forced_rebuild() {
  create_cluster
  crash 2 3
  stop 1
  start 1 --force-new-cluster
  ready 1
  use_members 1 2
  add 2 1
}

event_second_forced_rebuild() {
  event_forced_rebuild
  write 2
  sleep 3
  crash 1 2
  start 1 --force-new-cluster
}

way_out_second_forced_rebuild() {
  expect_advice 1 NoLeader 'once without the flag, and then with it'
  restart_on 1 1
  expect_advice 1 NoLeader 'voters are needed'
  stop 1
  start 1 --force-new-cluster
}

event_peers_behind_proxies() {
  local member
  use_urls proxy
  for member in 1 2 3; do start_proxy "$member"; done
  create_cluster
  for member in 1 2 3; do
    restart_on "$member" "$member"
    write "$member"
  done
  restart_all_on 1 2 3
}

event_silent_name_server() {
  use_name_servers one.test two.test site.test
  create_cluster
  silence_first_name_server
  restart_all_on 1 2 3
  # etcd waits for the silent server in each domain.
  wait_until 60 is_healthy 1 || true
}

event_failing_search_domain() {
  use_name_servers failing.test site.test
  create_cluster
  restart_all_on 1 2 3
}

# renew_during_a_pause LEADER: attaches a kept key to a lease, whose client knows only the paused member.
renew_during_a_pause() {
  local lease
  mount_volume 3
  create_cluster
  lead "$1"
  while sleep 0.5; do curl -s -m 2 "$(address 1):2379/v3/kv/put" -d '{"key":"eA=="}' >/dev/null || true; done &
  lease=$(on 3 lease grant 12 | cut -d ' ' -f 2)
  etcdctl --endpoints "$(address 3):2379" lease keep-alive "$lease" >renewals.log &
  on 1 put kept/1 value --lease "$lease"
  wait_until 10 grep -q keepalived renewals.log
  pause_disk 3 25
  sleep 14
}

event_connection_during_a_paused_disk() {
  mount_volume 3
  create_cluster
  lead 1
  pause_disk 3 30 &
  local pause=$! lease
  sleep 1
  lease=$(on 1 lease grant 14 | cut -d ' ' -f 2)
  on 1 put kept/1 value --lease "$lease"
  sleep 7
  etcdctl --endpoints "$(address 3):2379" lease keep-alive "$lease" >renewals.log &
  wait "$pause"
}

event_paused_disk_of_a_follower() { renew_during_a_pause 1; }
event_paused_disk_of_the_leader() { renew_during_a_pause 3; }
