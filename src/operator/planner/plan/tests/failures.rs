//! Members that fail and are replaced, and members that move, told as stories.

use std::time::Duration;

use kvorum_api::{ConditionReason, ConditionType, MemberHealth, RetentionPolicy};

use super::model::World;
use super::stories::{assert_story, changes, with_a_learner_about_to_start, without_syncs};
use crate::observed::{Agreement, Compared, Node, PodState, VolumeState};
use crate::reason::WaitingOn;
use crate::settings::Settings;
use crate::step::Step;

const REPLACED: &str = "
    add db-3 as learner: the cluster has 2 members, spec.replicas is 3
    waits for db-3 to start
    waits for db-3 to catch up
    promote db-3: learner db-3 is in sync
    rests: the cluster matches the spec";

fn then_replaced(first: &str) -> String {
    format!("{first}\nstart db-3: the cluster has 2 members, spec.replicas is 3{REPLACED}")
}

#[test]
fn a_member_whose_disk_is_gone_is_replaced_at_once() {
    let mut world = World::settled(3);
    let lost = world.name(1);
    world.lose_volume(&lost);
    assert_story(
        &without_syncs(world.settle()),
        &then_replaced(
            "remove member db-1: db-1 has failed: its volume is missing
             stop db-1: db-1 is no longer a member",
        ),
    );
    world.assert_at_rest();
    let replaced: Vec<_> = world.status.replaced.iter().map(|status| &*status.member).collect();
    assert_eq!(replaced, ["db-1"]);
}

/// Its disk is left as it is, even where disks of members that leave are deleted.
#[test]
fn a_member_with_a_corrupt_disk_is_replaced_and_its_disk_kept() {
    let mut world = World::settled(3);
    world.spec.storage.retention.on_scale_in = RetentionPolicy::Delete;
    let corrupt = world.name(2);
    world.unfit.insert(corrupt.clone());
    let story = without_syncs(world.settle());
    let removed = "remove member db-2: db-2 has failed: a checksum of the log does not fit".to_owned();
    assert!(story.contains(&removed), "{story:?}");
    assert!(story.contains(&"retain the volume of db-2: db-2 was removed from the cluster".to_owned()));
    let annotations = &world.volumes[&corrupt].annotations;
    assert!(annotations.quarantined.is_some() && annotations.retired, "{annotations:?}");
    world.assert_at_rest();
}

#[test]
fn the_leader_fails_and_is_replaced() {
    let mut world = World::settled(3);
    world.leader = Some(world.list[0].id);
    let leader = world.name(0);
    world.lose_volume(&leader);
    let story = without_syncs(world.settle());
    assert_eq!(story[0], "remove member db-0: db-0 has failed: its volume is missing");
    world.assert_at_rest();
}

#[test]
fn a_member_without_contact_is_replaced_after_a_while_and_not_before() {
    let mut world = World::settled(3);
    let away = world.name(2);
    world.cut_off.insert(away);
    world.settle();
    world.wait(40);
    let story = without_syncs(world.settle());
    let waits = story.last().expect("a story");
    assert!(
        waits.starts_with("waits for db-2 to recover; it will be replaced at 1970-01-01T00:05:"),
        "{waits}"
    );
    let member = world.status.members.iter().find(|member| member.name == "db-2").expect("it is shown");
    assert_eq!(member.health, MemberHealth::Unknown);
    assert!(member.unreachable_since.is_some());
    world.wait(300);
    let story = without_syncs(world.settle());
    assert!(
        story[1].starts_with("remove member db-2: db-2 has failed: unreachable from the leader"),
        "{story:?}"
    );
    world.cut_off.clear();
    world.settle();
    world.assert_at_rest();
}

/// It may be the operator that is cut off.
#[test]
fn a_member_that_only_the_operator_cannot_reach_is_never_replaced() {
    let mut world = World::settled(3);
    let away = world.name(2);
    world.out_of_sight.insert(away);
    for _ in 0..5 {
        world.settle();
        world.wait(3600);
    }
    assert!(world.list.iter().any(|listed| listed.name == "db-2"));
    let shown = world.status.members.iter().find(|member| member.name == "db-2").expect("it is shown");
    assert_eq!((shown.health, shown.unreachable_since.is_some()), (MemberHealth::Unknown, false));
    world.out_of_sight.clear();
    world.settle();
    world.assert_at_rest();
}

/// One member alone tells who leads and who is connected: nothing is begun on that.
#[test]
fn nothing_is_begun_while_most_are_out_of_sight() {
    let mut world = World::settled(3);
    world.out_of_sight.extend([world.name(0), world.name(1)]);
    world.spec.replicas = 4;
    assert_eq!(world.settle(), ["waits for quorum to be restored"]);
    world.out_of_sight.clear();
    world.settle();
    world.assert_at_rest();
}

/// What comes back after it was replaced finds itself no member, stops, and nobody uses its disk.
#[test]
fn a_member_that_returns_after_it_was_replaced_goes_for_good() {
    let mut world = World::settled(3);
    let away = world.name(2);
    world.cut_off.insert(away.clone());
    world.stuck.insert(away.clone());
    world.settle();
    world.wait(300);
    world.settle();
    assert_eq!((world.voters(), world.serving_voters()), (3, 3));
    world.cut_off.clear();
    world.stuck.clear();
    world.settle();
    world.assert_at_rest();
    assert!(!world.pods.contains_key(&away));
    assert!(world.volumes[&away].annotations.retired, "{:?}", world.volumes[&away].annotations);
}

/// Members stop one after another, are off for long, and start one after another.
#[test]
fn the_time_without_a_leader_counts_against_nobody() {
    let mut world = World::settled(3);
    let names = [2, 0, 1].map(|ordinal| world.name(ordinal));
    for name in &names {
        world.cut_off(name);
        world.settle();
        world.wait(10);
    }
    world.wait(3600);
    world.settle();
    for name in &names[1..] {
        world.come_back(name);
    }
    assert!(world.quorate());
    let story = without_syncs(world.settle());
    assert!(story.iter().all(|line| !line.starts_with("remove")), "{story:?}");
    // From now on there is somebody who misses it.
    world.wait(300);
    let story = without_syncs(world.settle());
    assert!(story[1].starts_with("remove member db-2"), "{story:?}");
}

/// Nobody saw that no majority served, but those that were not connected either.
#[test]
fn an_outage_while_the_operator_is_away_counts_against_nobody() {
    let mut world = World::settled(3);
    let away = world.name(2);
    world.cut_off(&away);
    world.settle();
    world.wait(3600);
    for together_for in [2, 202] {
        world.together_for = Some(Duration::from_secs(together_for));
        let story = without_syncs(world.settle());
        assert!(story.iter().all(|line| line.starts_with("waits")), "{story:?}");
        world.wait(200);
    }
    world.together_for = Some(Duration::from_secs(402));
    let story = without_syncs(world.settle());
    assert!(story[1].starts_with("remove member db-2"), "{story:?}");
}

/// The leader reaches it, and it does not serve: it would be waited for without end.
#[test]
fn a_sick_member_that_is_asked_to_move_leaves_before_another_comes() {
    let mut world = World::settled(3);
    let sick = world.name(1);
    world.out_of_sight.insert(sick.clone());
    world.settle();
    world.member_to_replace = Some(1);
    world.wait(10);
    let story = without_syncs(world.settle());
    let asks = "kvorum.dev/replace requests replacement of db-1";
    let at =
        |line: &str| story.iter().position(|status| status == line).unwrap_or_else(|| panic!("{story:#?}"));
    let added = at("add db-3 as learner: the cluster has 2 members, spec.replicas is 3");
    assert!(at(&format!("remove member db-1: {asks}")) < added);
    world.assert_at_rest();
    assert!(world.status.replaced.is_empty());
    assert!(world.volumes[&sick].annotations.quarantined.is_some());
}

/// New settings are to blame for it, perhaps; who asks knows better.
#[test]
fn a_member_that_ends_again_and_again_can_be_moved() {
    let mut world = World::settled(3);
    world.spec.image = Some("kvorum:typo".to_owned());
    world.broken = Some(Settings::of(&world.spec));
    world.settle();
    world.wait(10);
    world.member_to_replace = Some(1);
    let story = without_syncs(world.settle());
    assert_eq!(story[0], "remove member db-1: kvorum.dev/replace requests replacement of db-1");
    world.spec.image = None;
    world.settle();
    world.assert_at_rest();
}

/// A member that misses one answer is not sick: the cluster is never smaller for it.
#[test]
fn a_member_that_is_silent_for_a_moment_still_leaves_last() {
    let mut world = World::settled(3);
    world.member_to_replace = Some(1);
    let asked = world.name(1);
    world.out_of_sight.insert(asked);
    let story = without_syncs(world.settle());
    assert!(story.iter().all(|line| line.starts_with("waits")), "{story:?}");
    world.out_of_sight.clear();
    let story = without_syncs(world.settle());
    assert!(story[1].starts_with("add db-3 as learner"), "{story:?}");
    world.assert_at_rest();
}

#[test]
fn a_learner_that_never_catches_up_can_be_moved() {
    let mut world = World::settled(3);
    world.slow.insert(world.name(3));
    world.spec.replicas = 4;
    world.settle();
    world.member_to_replace = Some(3);
    let story = without_syncs(world.settle());
    assert_eq!(story[0], "remove member db-3: kvorum.dev/replace requests replacement of db-3");
    assert!(story.contains(&"promote db-4: learner db-4 is in sync".to_owned()), "{story:?}");
    world.assert_at_rest();
}

/// They may be what keeps it.
#[test]
fn a_learner_that_is_waited_for_gets_new_settings_first() {
    let mut world = World::settled(3);
    let slow = world.name(3);
    world.slow.insert(slow.clone());
    world.spec.replicas = 4;
    world.settle();
    world.spec.snapshot_count = 500;
    let story = without_syncs(world.settle());
    assert_eq!(story[0], "stop db-3: rolling update: db-3 has an outdated spec.snapshotCount");
    assert_eq!(story.last().map(String::as_str), Some("waits for db-3 to catch up"));
    assert!(!world.votes(&slow));
    world.slow.clear();
    world.settle();
    world.assert_at_rest();
}

/// Another would wait for a node as well.
#[test]
fn a_learner_that_nobody_has_room_for_is_not_replaced() {
    let mut world = World::settled(3);
    world.nodes_hidden = Some("what is full is not seen from a disk".to_owned());
    world.spec.replicas = 4;
    let learner = world.name(3);
    world.settle_until(|plan| matches!(plan.step, Step::Start(_)));
    world.nodes.insert(learner.clone(), Node::Cordoned);
    for _ in 0..3 {
        world.settle();
        world.wait(3600);
    }
    assert!(world.pods.contains_key(&learner) && world.status.replaced.is_empty());
    // The wait does not count against it.
    world.pods.get_mut(&learner).expect("it waits").state = PodState::Running;
    let plan = world.reconcile(1.0, true);
    assert_eq!(plan.step.kind(), "AddLearner", "{}", plan.reason);
    world.nodes.clear();
    world.settle();
    world.assert_at_rest();
}

/// Nobody but learners is kept waiting for learners.
#[test]
fn learners_that_fail_use_up_no_voters_budget() {
    let mut world = World::settled(3);
    world.spec.replacement.max_per_hour = 1;
    world.spec.replicas = 4;
    let (learner, voter) = (world.name(3), world.name(0));
    world.slow.insert(learner.clone());
    world.settle();
    world.lose_volume(&learner);
    world.settle();
    world.assert_at_rest();
    world.lose_volume(&voter);
    world.settle();
    world.assert_at_rest();
    let replaced: Vec<_> =
        world.status.replaced.iter().map(|status| (&*status.member, status.learner)).collect();
    assert_eq!(replaced, [("db-3", true), ("db-0", false)]);
}

/// With the new one as many may fail as before; until then one more failure is one too many.
#[test]
fn a_replacement_is_finished_while_another_member_is_away() {
    let mut world = World::settled(5);
    let (lost, away) = (world.name(1), world.name(2));
    world.lose_volume(&lost);
    world.cut_off(&away);
    let story = without_syncs(world.settle());
    assert!(story.contains(&"promote db-5: learner db-5 is in sync".to_owned()), "{story:?}");
    assert_eq!((world.voters(), world.serving_voters()), (5, 4));
}

#[test]
fn a_replacement_is_finished_while_the_next_waits_for_the_budget() {
    let mut world = World::settled(5);
    world.spec.replacement.max_per_hour = 1;
    for ordinal in [1, 3] {
        let lost = world.name(ordinal);
        world.lose_volume(&lost);
    }
    let story = without_syncs(world.settle());
    assert!(story.contains(&"promote db-5: learner db-5 is in sync".to_owned()), "{story:?}");
    let waits = story.last().expect("a story");
    assert!(waits.ends_with("(spec.replacement.maxPerHour is 1)"), "{waits}");
    assert_eq!((world.voters(), world.serving_voters()), (5, 4));
    world.wait(3600);
    world.settle();
    world.assert_at_rest();
}

/// It runs as the other one, and knows nothing of what it promised itself.
#[test]
fn a_member_on_the_disk_of_another_is_replaced_and_the_disk_kept() {
    let mut world = World::settled(3);
    world.spec.storage.retention.on_scale_in = RetentionPolicy::Delete;
    let (member, other) = (world.name(1), world.name(2));
    let id = world.list[2].id;
    world.mistake_volume(&member, &other);
    let story = without_syncs(world.settle());
    let why = format!("its volume contains the data of member {id}");
    assert_eq!(story[0], format!("remove member db-1: db-1 has failed: {why}"));
    world.assert_at_rest();
    let annotations = &world.volumes[&member].annotations;
    assert!(annotations.quarantined.is_some() && annotations.retired, "{annotations:?}");
}

/// Where one serves with new settings, they are not what keeps the next.
#[test]
fn a_member_that_does_not_come_up_with_settings_that_others_serve_with_is_replaced() {
    let mut world = World::settled(3);
    world.nodes_hidden = Some("what is full is not seen from a disk".to_owned());
    let second = world.name(2);
    world.nodes.insert(second.clone(), Node::Cordoned);
    world.spec.snapshot_count = 500;
    world.settle();
    assert!(world.votes(&second));
    world.wait(300);
    world.settle();
    world.assert_at_rest();
    assert!(!world.votes(&second));
}

#[test]
fn a_learner_that_never_catches_up_is_waited_for_and_may_be_called_off() {
    let mut world = World::settled(3);
    world.slow.insert(world.name(3));
    world.spec.replicas = 4;
    let story = without_syncs(world.settle());
    assert_eq!(story.last().map(String::as_str), Some("waits for db-3 to catch up"));
    world.wait(24 * 3600);
    assert_eq!(without_syncs(world.settle()), ["waits for db-3 to catch up"]);
    world.spec.replicas = 3;
    world.settle();
    world.assert_at_rest();
}

/// A member without a vote that dies is replaced like any other.
#[test]
fn a_learner_that_dies_gives_way_to_another() {
    let mut world = World::settled(3);
    world.slow.insert(world.name(3));
    world.spec.replicas = 4;
    world.settle();
    world.cut_off.insert(world.name(3));
    world.settle();
    world.wait(300);
    let story = without_syncs(world.settle());
    assert!(story[0].starts_with("remove member db-3: db-3 has failed"), "{story:?}");
    world.cut_off.clear();
    world.settle();
    world.assert_at_rest();
    assert_eq!(world.status.members.last().map(|member| &*member.name), Some("db-4"));
}

#[test]
fn a_member_that_comes_back_in_time_stays() {
    let mut world = World::settled(3);
    let away = world.name(2);
    world.cut_off.insert(away);
    world.settle();
    world.wait(200);
    world.cut_off.clear();
    world.settle();
    world.assert_at_rest();
    // Its time begins anew when it goes away again.
    let away = world.name(2);
    world.cut_off.insert(away);
    world.wait(200);
    let story = world.settle();
    assert!(story.iter().all(|line| !line.starts_with("remove")), "{story:?}");
}

/// How the membership changes until the cluster is at rest, without the reasons.
fn settle_changes(world: &mut World) -> Vec<String> {
    let changes = changes(world.settle()).into_iter();
    changes.map(|line| line.split(':').next().unwrap_or_default().to_owned()).collect()
}

/// Two of five: one after the other leaves, then one after the other comes.
#[test]
fn two_members_fail_and_both_are_replaced() {
    let mut world = World::settled(5);
    for ordinal in [1, 3] {
        let lost = world.name(ordinal);
        world.lose_volume(&lost);
    }
    assert_eq!(
        settle_changes(&mut world),
        [
            "remove member db-1",
            "remove member db-3",
            "add db-5 as learner",
            "promote db-5",
            "add db-6 as learner",
            "promote db-6"
        ]
    );
    world.assert_at_rest();
}

#[test]
fn a_failure_during_a_scale_is_mended_first() {
    let mut world = World::settled(3);
    world.spec.replicas = 5;
    let _added = world.reconcile(1.0, true);
    let lost = world.name(0);
    world.lose_volume(&lost);
    let story = without_syncs(world.settle());
    assert!(story.iter().any(|line| line.starts_with("remove member db-0")), "{story:?}");
    world.assert_at_rest();
    assert_eq!(world.voters(), 5);
}

/// The new one votes first: with it as many may fail as without, and then the failed one can go.
#[test]
fn a_voter_that_fails_while_a_learner_is_in_step_holds_nothing_up() {
    let mut world = with_a_learner_about_to_start(3);
    let lost = world.name(2);
    while world.advance_all() > 0 {}
    world.lose_volume(&lost);
    assert_eq!(
        settle_changes(&mut world),
        ["promote db-3", "remove member db-2", "add db-4 as learner", "promote db-4"]
    );
    world.assert_at_rest();
}

/// Nobody but the failed one can make room then.
#[test]
fn a_member_that_fails_while_another_moves_is_replaced_first() {
    let mut world = World::settled(3);
    world.member_to_replace = Some(1);
    while world.voters() < 4 {
        let _plan = world.reconcile(1.0, true);
        world.advance_all();
    }
    let lost = world.name(2);
    world.lose_volume(&lost);
    world.settle();
    world.assert_at_rest();
    let names: Vec<_> = world.list.iter().map(|listed| &*listed.name).collect();
    assert_eq!(names, ["db-0", "db-3", "db-4"]);
}

#[test]
fn a_learner_whose_disk_is_lost_gives_way_to_another() {
    let mut world = World::settled(3);
    world.spec.replicas = 4;
    while world.list.iter().all(|listed| listed.name != "db-3") {
        if world.reconcile(1.0, true).step == Step::Nothing {
            world.advance_all();
        }
    }
    let learner = world.name(3);
    world.lose_volume(&learner);
    let story = without_syncs(world.settle());
    assert_eq!(story[0], "remove member db-3: db-3 has failed: its volume is missing");
    assert!(story.contains(&"promote db-4: learner db-4 is in sync".to_owned()), "{story:?}");
    world.assert_at_rest();
}

#[test]
fn without_a_majority_nobody_is_replaced() {
    let mut world = World::settled(3);
    for ordinal in [0, 1] {
        let lost = world.name(ordinal);
        world.lose_volume(&lost);
    }
    let story = without_syncs(world.settle());
    assert!(story.iter().all(|line| line.starts_with("waits")), "{story:?}");
}

#[test]
fn the_hours_budget_is_kept() {
    let mut world = World::settled(3);
    world.spec.replacement.max_per_hour = 1;
    let first = world.name(0);
    world.lose_volume(&first);
    world.settle();
    world.assert_at_rest();
    let second = world.name(1);
    world.lose_volume(&second);
    let story = without_syncs(world.settle());
    let waits = story.last().expect("a story");
    assert!(waits.ends_with("(spec.replacement.maxPerHour is 1)"), "{waits}");
    world.wait(3600);
    world.settle();
    world.assert_at_rest();
}

#[test]
fn switched_off_a_lost_disk_is_reported_and_left_alone() {
    let mut world = World::settled(3);
    world.spec.replacement.enabled = false;
    let lost = world.name(2);
    world.lose_volume(&lost);
    let story = without_syncs(world.settle());
    assert_story(
        &story,
        "waits for manual action: restore the volume of db-2, or annotate the resource with \
         kvorum.dev/replace=db-2",
    );
    let degraded = world.status.conditions.iter().find(|held| held.kind == ConditionType::Degraded);
    assert_eq!(degraded.map(|held| held.reason), Some(ConditionReason::DiskMissing));
}

/// The first member of a roll does not come up: a new one would not either.
#[test]
fn settings_that_break_a_member_do_not_get_it_replaced() {
    let mut world = World::settled(3);
    world.spec.image = Some("kvorum:typo".to_owned());
    world.broken = Some(Settings::of(&world.spec));
    world.settle();
    world.wait(3600);
    let story = world.settle();
    assert_eq!(story.last().map(String::as_str), Some("waits for db-1 to run: ImagePullBackOff"));
    world.spec.image = None;
    world.settle();
    world.assert_at_rest();
}

/// A Pod on a dead node cannot go; the cluster is whole all the same.
#[test]
fn a_process_that_cannot_stop_holds_no_replacement_up() {
    let mut world = World::settled(3);
    let stuck = world.name(1);
    world.cut_off.insert(stuck.clone());
    world.pods.get_mut(&stuck).expect("it runs").state = PodState::Stopping;
    world.stuck.insert(stuck.clone());
    world.settle();
    world.wait(300);
    let story = without_syncs(world.settle());
    assert!(story.contains(&"promote db-3: learner db-3 is in sync".to_owned()), "{story:?}");
    assert_eq!((world.voters(), world.serving_voters()), (3, 3));
    assert!(world.pods.contains_key(&stuck));
}

#[test]
fn a_member_that_is_asked_to_move_leaves_when_another_serves_in_its_place() {
    let mut world = World::settled(3);
    world.leader = Some(world.list[1].id);
    world.member_to_replace = Some(1);
    let asks = "kvorum.dev/replace requests replacement of db-1";
    assert_story(
        &without_syncs(world.settle()),
        &format!(
            "start db-3: {asks}
            add db-3 as learner: {asks}
            waits for db-3 to start
            waits for db-3 to catch up
            promote db-3: learner db-3 is in sync
            update db-1 as leaving, the annotations of db-0, the annotations of db-1, the annotations of db-2, the annotations of \
            db-3: owned resources are out of date
            waits for db-1 to be removed from the Service endpoints
            transfer leadership from db-1 to db-0: db-1 is the leader and is about to stop
            remove member db-1: {asks}
            stop db-1: db-1 is no longer a member
            waits for db-1 to stop
            retain the volume of db-1: db-1 was removed from the cluster
            rests: the cluster matches the spec"
        ),
    );
    world.assert_at_rest();
    assert!(world.volumes[&world.name(1)].annotations.quarantined.is_some());
}

/// Whoever was copied or taken away now might be the one that is wrong, or the one that tells.
#[test]
fn while_nobody_can_tell_whose_data_are_right_nothing_is_changed_but_by_a_person() {
    let disputed = |agreement| Some(Compared { agreement, detail: "at revision 17".to_owned() });
    for wanted in [1, 5] {
        let mut world = World::settled(3);
        world.compared = disputed(Agreement::NoMajority);
        world.spec.replicas = wanted;
        let story = without_syncs(world.settle());
        assert!(
            story[0].starts_with("waits for manual action: determine which members have the correct data"),
            "{story:?}"
        );
        // A new leader has yet to compare.
        world.compared = None;
        assert_eq!(without_syncs(world.settle()), story);
        world.compared = disputed(Agreement::Agree);
        world.settle();
        world.assert_at_rest();
    }
    let mut world = World::settled(3);
    world.compared = disputed(Agreement::NoMajority);
    world.member_to_replace = Some(1);
    world.settle();
    world.assert_at_rest();
    assert!(!world.votes(&world.name(1)));
}

/// Whoever joins copies from the leader.
#[test]
fn whose_data_a_person_calls_wrong_hands_over_before_another_joins() {
    let mut world = World::settled(3);
    world.compared = Some(Compared { agreement: Agreement::NoMajority, detail: "at revision 17".to_owned() });
    world.member_to_replace = Some(0);
    let story = without_syncs(world.settle());
    assert!(story[0].starts_with("transfer leadership from db-0"), "{story:?}");
    assert!(story[2].starts_with("add db-3"), "{story:?}");
    assert!(!world.votes(&world.name(0)));
}

/// Its claim was deleted while it runs. Whatever stops it now takes its data along.
#[test]
fn nobody_is_stopped_without_whose_disk_no_majority_would_come_back() {
    let edits: [fn(&mut World); 2] =
        [|world| world.spec.snapshot_count = 500, |world| world.spec.hibernate = true];
    for (replicas, edit) in [1, 2].into_iter().flat_map(|replicas| edits.map(|edit| (replicas, edit))) {
        let mut world = World::settled(replicas);
        let name = world.name(0);
        world.volumes.get_mut(&name).expect("it has a disk").state = VolumeState::Terminating;
        edit(&mut world);
        world.settle();
        assert_eq!(world.pods[&name].state, PodState::Running);
        let plan = world.reconcile(1.0, true);
        let asks =
            matches!(&plan.waiting_on, Some(WaitingOn::Person { what, .. }) if what.contains("replace=db-0"));
        assert!(asks, "{}: {:?}", plan.reason, plan.waiting_on);

        world.spec.hibernate = false;
        world.member_to_replace = Some(0);
        world.settle();
        world.assert_at_rest();
        assert!(!world.pods.contains_key(&name));
    }
}

/// Something else still has the claim that was deleted with its member, as a snapshot that does not end.
#[test]
fn a_disk_that_is_being_deleted_for_ever_is_lost() {
    let mut world = World::settled(3);
    let name = world.name(1);
    world.volumes.get_mut(&name).expect("it has a disk").state = VolumeState::Terminating;
    world.lose_pod(&name);
    let story = without_syncs(world.settle());
    assert!(
        story[0].starts_with("remove member db-1: db-1 has failed: its volume is being deleted"),
        "{story:?}"
    );
    assert_eq!((world.voters(), world.serving_voters()), (3, 3));
}

#[test]
fn a_member_that_nobody_might_start_gets_as_long_as_any_other() {
    let mut world = World::settled(3);
    let name = world.name(2);
    world.spec.paused = true;
    world.lose_pod(&name);
    world.settle();
    world.wait(3_600);
    world.settle();
    world.spec.paused = false;
    let story = without_syncs(world.settle());
    assert!(story.iter().all(|line| !line.starts_with("remove")), "{story:?}");
    world.assert_at_rest();
}

#[test]
fn an_election_gives_a_dead_member_no_more_time() {
    let mut world = World::settled(3);
    let [one, other, dead] = [0, 1, 2].map(|ordinal| world.name(ordinal));
    world.cut_off(&dead);
    world.settle();
    world.wait(250);
    // Nobody vouches for a list for a moment.
    world.out_of_sight.extend([one, other]);
    let _plan = world.reconcile(1.0, true);
    world.out_of_sight.clear();
    world.settle();
    world.wait(60);
    let story = without_syncs(world.settle());
    assert!(story[1].starts_with("remove member db-2"), "{story:?}");
}

/// It may be the operator that is cut off, and the new settings that break members.
#[test]
fn of_two_that_are_not_heard_one_is_made_again_at_a_time() {
    let mut world = World::settled(2);
    let both = [0, 1].map(|ordinal| world.name(ordinal));
    world.out_of_sight.extend(both.clone());
    world.settle();
    world.wait(60);
    world.spec.snapshot_count = 500;
    let story = without_syncs(world.settle());
    assert_eq!(story.iter().filter(|line| line.starts_with("stop ")).count(), 1, "{story:?}");
    world.out_of_sight.clear();
    world.settle();
    world.assert_at_rest();
}
