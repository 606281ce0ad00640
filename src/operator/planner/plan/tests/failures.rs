//! Replacement of members that have failed, or that the user asks to replace.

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
fn a_member_whose_volume_is_missing_is_replaced_at_once() {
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
    let replaced: Vec<_> = world.status.replaced.iter().map(|entry| &*entry.member).collect();
    assert_eq!(replaced, ["db-1"]);
}

/// The volume is kept even if `onScaleIn` is `Delete`.
#[test]
fn a_corrupt_member_is_replaced_and_its_volume_is_quarantined() {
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
fn an_unreachable_member_is_replaced_only_after_the_timeout() {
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
    let member = world.status.members.iter().find(|member| member.name == "db-2").expect("db-2 is listed");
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
    world.hidden_from_operator.insert(away);
    for _ in 0..5 {
        world.settle();
        world.wait(3600);
    }
    assert!(world.list.iter().any(|listed| listed.name == "db-2"));
    let shown = world.status.members.iter().find(|member| member.name == "db-2").expect("db-2 is listed");
    assert_eq!((shown.health, shown.unreachable_since.is_some()), (MemberHealth::Unknown, false));
    world.hidden_from_operator.clear();
    world.settle();
    world.assert_at_rest();
}

/// Only one member reports who leads and who is connected, which is too little evidence for a change.
#[test]
fn no_change_starts_while_the_operator_cannot_reach_a_majority() {
    let mut world = World::settled(3);
    world.hidden_from_operator.extend([world.name(0), world.name(1)]);
    world.spec.replicas = 4;
    assert_eq!(world.settle(), ["waits for quorum to be restored"]);
    world.hidden_from_operator.clear();
    world.settle();
    world.assert_at_rest();
}

#[test]
fn a_replaced_member_that_returns_is_stopped_and_its_volume_is_retired() {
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

/// The members go down one by one, and two of them return an hour later.
#[test]
fn time_without_a_leader_does_not_count_toward_the_failure_timeout() {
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
    // The timer of db-2 runs only now that there is a leader.
    world.wait(300);
    let story = without_syncs(world.settle());
    assert!(story[1].starts_with("remove member db-2"), "{story:?}");
}

/// The operator did not observe the quorum loss. Only the age of the other members' connections shows it.
#[test]
fn an_outage_that_the_operator_missed_does_not_count_toward_the_failure_timeout() {
    let mut world = World::settled(3);
    let away = world.name(2);
    world.cut_off(&away);
    world.settle();
    world.wait(3600);
    for connection_age in [2, 202] {
        world.connection_age = Some(Duration::from_secs(connection_age));
        let story = without_syncs(world.settle());
        assert!(story.iter().all(|line| line.starts_with("waits")), "{story:?}");
        world.wait(200);
    }
    world.connection_age = Some(Duration::from_secs(402));
    let story = without_syncs(world.settle());
    assert!(story[1].starts_with("remove member db-2"), "{story:?}");
}

/// The leader reaches the member, so it never counts as failed. It is not healthy either, so a wait for it would not end.
#[test]
fn a_requested_replacement_removes_an_unhealthy_member_before_adding_its_successor() {
    let mut world = World::settled(3);
    let unhealthy = world.name(1);
    world.hidden_from_operator.insert(unhealthy.clone());
    world.settle();
    world.member_to_replace = Some(1);
    world.wait(10);
    let story = without_syncs(world.settle());
    let reason = "kvorum.dev/replace requests replacement of db-1";
    let at = |line: &str| story.iter().position(|step| step == line).unwrap_or_else(|| panic!("{story:#?}"));
    let added = at("add db-3 as learner: the cluster has 2 members, spec.replicas is 3");
    assert!(at(&format!("remove member db-1: {reason}")) < added);
    world.assert_at_rest();
    assert!(world.status.replaced.is_empty());
    assert!(world.volumes[&unhealthy].annotations.quarantined.is_some());
}

/// The new settings may be the cause, but the user's request takes precedence.
#[test]
fn a_member_that_keeps_failing_can_be_replaced_on_request() {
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

/// One missed response does not make a member unhealthy, so the cluster does not shrink during the replacement.
#[test]
fn a_requested_replacement_adds_the_successor_first_despite_a_missed_response() {
    let mut world = World::settled(3);
    world.member_to_replace = Some(1);
    let requested = world.name(1);
    world.hidden_from_operator.insert(requested);
    let story = without_syncs(world.settle());
    assert!(story.iter().all(|line| line.starts_with("waits")), "{story:?}");
    world.hidden_from_operator.clear();
    let story = without_syncs(world.settle());
    assert!(story[1].starts_with("add db-3 as learner"), "{story:?}");
    world.assert_at_rest();
}

#[test]
fn a_learner_that_never_catches_up_can_be_replaced_on_request() {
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

/// The old settings may be the reason why the learner does not catch up.
#[test]
fn a_lagging_learner_gets_new_settings_first() {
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

/// Its replacement would have to wait for a node too.
#[test]
fn an_unschedulable_new_member_is_not_replaced() {
    let mut world = World::settled(3);
    world.nodes_error = Some("what is full is not seen from a disk".to_owned());
    world.spec.replicas = 4;
    let learner = world.name(3);
    world.settle_until(|plan| matches!(plan.step, Step::Start(_)));
    world.nodes.insert(learner.clone(), Node::Cordoned);
    for _ in 0..3 {
        world.settle();
        world.wait(3600);
    }
    assert!(world.pods.contains_key(&learner) && world.status.replaced.is_empty());
    // The time spent waiting for a node does not count toward the failure timeout.
    world.pods.get_mut(&learner).expect("it waits").state = PodState::Running;
    let plan = world.reconcile(1.0, true);
    assert_eq!(plan.step.kind(), "AddLearner", "{}", plan.reason);
    world.nodes.clear();
    world.settle();
    world.assert_at_rest();
}

/// Replaced learners count only against the replacement of other learners.
#[test]
fn failed_learners_do_not_use_the_replacement_budget_of_voters() {
    let mut world = World::settled(3);
    world.spec.replacement.max_per_hour = 1;
    world.spec.replicas = 4;
    let learner = world.name(3);
    let voter = world.name(0);
    world.slow.insert(learner.clone());
    world.settle();
    world.lose_volume(&learner);
    world.settle();
    world.assert_at_rest();
    world.lose_volume(&voter);
    world.settle();
    world.assert_at_rest();
    let replaced: Vec<_> =
        world.status.replaced.iter().map(|entry| (&*entry.member, entry.learner)).collect();
    assert_eq!(replaced, [("db-3", true), ("db-0", false)]);
}

/// Until the new member votes, one more failure would cost the quorum.
#[test]
fn a_replacement_is_finished_while_another_member_is_unreachable() {
    let mut world = World::settled(5);
    let lost = world.name(1);
    let away = world.name(2);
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

/// The Pod runs with the other member's identity, and has lost its own Raft state.
#[test]
fn a_member_with_the_data_of_another_is_replaced_and_its_volume_is_quarantined() {
    let mut world = World::settled(3);
    world.spec.storage.retention.on_scale_in = RetentionPolicy::Delete;
    let member = world.name(1);
    let other = world.name(2);
    let id = world.list[2].id;
    world.copy_volume(&member, &other);
    let story = without_syncs(world.settle());
    let why = format!("its volume contains the data of member {id}");
    assert_eq!(story[0], format!("remove member db-1: db-1 has failed: {why}"));
    world.assert_at_rest();
    let annotations = &world.volumes[&member].annotations;
    assert!(annotations.quarantined.is_some() && annotations.retired, "{annotations:?}");
}

/// If one member is healthy with the new settings, they are not the reason why the next one fails.
#[test]
fn a_member_that_does_not_start_with_proven_settings_is_replaced() {
    let mut world = World::settled(3);
    world.nodes_error = Some("what is full is not seen from a disk".to_owned());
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
fn a_scale_out_waits_for_a_lagging_learner_until_it_is_reverted() {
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

#[test]
fn an_unreachable_learner_is_replaced() {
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
fn a_member_that_returns_before_the_timeout_is_not_replaced() {
    let mut world = World::settled(3);
    let away = world.name(2);
    world.cut_off.insert(away);
    world.settle();
    world.wait(200);
    world.cut_off.clear();
    world.settle();
    world.assert_at_rest();
    // The timer starts from zero when the member becomes unreachable again.
    let away = world.name(2);
    world.cut_off.insert(away);
    world.wait(200);
    let story = world.settle();
    assert!(story.iter().all(|line| !line.starts_with("remove")), "{story:?}");
}

/// Settles the cluster, and returns the membership changes without their reasons.
fn settle_changes(world: &mut World) -> Vec<String> {
    let changes = changes(world.settle()).into_iter();
    changes.map(|line| line.split(':').next().unwrap_or_default().to_owned()).collect()
}

/// Both failed members of five are removed before the first replacement is added.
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
fn a_member_that_fails_during_a_scale_out_is_replaced() {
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

/// The promotion comes first, because it does not reduce the number of failures that the cluster tolerates.
#[test]
fn a_learner_in_sync_is_promoted_before_a_failed_voter_is_removed() {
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

/// The cluster has one voter too many at that point, and only the failed one can be removed.
#[test]
fn a_member_that_fails_during_a_requested_replacement_is_replaced_too() {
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
fn a_learner_whose_volume_is_missing_is_replaced() {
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
fn no_member_is_replaced_without_a_quorum() {
    let mut world = World::settled(3);
    for ordinal in [0, 1] {
        let lost = world.name(ordinal);
        world.lose_volume(&lost);
    }
    let story = without_syncs(world.settle());
    assert!(story.iter().all(|line| line.starts_with("waits")), "{story:?}");
}

#[test]
fn replacements_are_limited_by_max_per_hour() {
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
fn a_missing_volume_is_only_reported_if_replacement_is_disabled() {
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
    let degraded = world.status.conditions.iter().find(|condition| condition.kind == ConditionType::Degraded);
    assert_eq!(degraded.map(|condition| condition.reason), Some(ConditionReason::DiskMissing));
}

/// The first member of a rolling update does not start, and a replacement would fail in the same way.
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

/// A Pod on a dead node stays Terminating.
#[test]
fn a_pod_that_cannot_terminate_does_not_block_a_replacement() {
    let mut world = World::settled(3);
    let stuck = world.name(1);
    world.cut_off.insert(stuck.clone());
    world.pods.get_mut(&stuck).expect("the Pod exists").state = PodState::Stopping;
    world.stuck.insert(stuck.clone());
    world.settle();
    world.wait(300);
    let story = without_syncs(world.settle());
    assert!(story.contains(&"promote db-3: learner db-3 is in sync".to_owned()), "{story:?}");
    assert_eq!((world.voters(), world.serving_voters()), (3, 3));
    assert!(world.pods.contains_key(&stuck));
}

#[test]
fn a_requested_replacement_removes_a_healthy_member_after_promoting_its_successor() {
    let mut world = World::settled(3);
    world.leader = Some(world.list[1].id);
    world.member_to_replace = Some(1);
    let reason = "kvorum.dev/replace requests replacement of db-1";
    assert_story(
        &without_syncs(world.settle()),
        &format!(
            "start db-3: {reason}
            add db-3 as learner: {reason}
            waits for db-3 to start
            waits for db-3 to catch up
            promote db-3: learner db-3 is in sync
            update db-1 as leaving, the annotations of db-0, the annotations of db-1, the annotations of db-2, the annotations of \
            db-3: owned resources are out of date
            waits for db-1 to be removed from the Service endpoints
            transfer leadership from db-1 to db-0: db-1 is the leader and is about to stop
            remove member db-1: {reason}
            stop db-1: db-1 is no longer a member
            waits for db-1 to stop
            retain the volume of db-1: db-1 was removed from the cluster
            rests: the cluster matches the spec"
        ),
    );
    world.assert_at_rest();
    assert!(world.volumes[&world.name(1)].annotations.quarantined.is_some());
}

/// A new member could copy the wrong data, and a removal could discard the correct data.
#[test]
fn only_a_requested_replacement_changes_the_membership_while_the_data_is_disputed() {
    let comparison = |agreement| Some(Compared { agreement, detail: "at revision 17".to_owned() });
    for wanted in [1, 5] {
        let mut world = World::settled(3);
        world.compared = comparison(Agreement::NoMajority);
        world.spec.replicas = wanted;
        let story = without_syncs(world.settle());
        assert!(
            story[0].starts_with("waits for manual action: determine which members have the correct data"),
            "{story:?}"
        );
        // A new leader has not compared the data yet.
        world.compared = None;
        assert_eq!(without_syncs(world.settle()), story);
        world.compared = comparison(Agreement::Agree);
        world.settle();
        world.assert_at_rest();
    }
    let mut world = World::settled(3);
    world.compared = comparison(Agreement::NoMajority);
    world.member_to_replace = Some(1);
    world.settle();
    world.assert_at_rest();
    assert!(!world.votes(&world.name(1)));
}

/// A new member copies its data from the leader.
#[test]
fn a_leader_with_disputed_data_transfers_leadership_before_its_successor_joins() {
    let mut world = World::settled(3);
    world.compared = Some(Compared { agreement: Agreement::NoMajority, detail: "at revision 17".to_owned() });
    world.member_to_replace = Some(0);
    let story = without_syncs(world.settle());
    assert!(story[0].starts_with("transfer leadership from db-0"), "{story:?}");
    assert!(story[2].starts_with("add db-3"), "{story:?}");
    assert!(!world.votes(&world.name(0)));
}

/// The PVC was deleted while the Pod runs, so stopping the Pod would delete the data.
#[test]
fn a_member_with_a_terminating_pvc_is_not_stopped_if_the_quorum_needs_it() {
    let edits: [fn(&mut World); 2] =
        [|world| world.spec.snapshot_count = 500, |world| world.spec.hibernate = true];
    for (replicas, edit) in [1, 2].into_iter().flat_map(|replicas| edits.map(|edit| (replicas, edit))) {
        let mut world = World::settled(replicas);
        let name = world.name(0);
        world.volumes.get_mut(&name).expect("the volume exists").state = VolumeState::Terminating;
        edit(&mut world);
        world.settle();
        assert_eq!(world.pods[&name].state, PodState::Running);
        let plan = world.reconcile(1.0, true);
        let suggests_replacement = matches!(&plan.waiting_on, Some(WaitingOn::ManualAction { what, .. }) if what.contains("replace=db-0"));
        assert!(suggests_replacement, "{}: {:?}", plan.reason, plan.waiting_on);

        world.spec.hibernate = false;
        world.member_to_replace = Some(0);
        world.settle();
        world.assert_at_rest();
        assert!(!world.pods.contains_key(&name));
    }
}

/// The Pod is gone, but something else keeps the PVC Terminating, such as a snapshot that never finishes.
#[test]
fn a_member_whose_pvc_stays_terminating_is_replaced() {
    let mut world = World::settled(3);
    let name = world.name(1);
    world.volumes.get_mut(&name).expect("the volume exists").state = VolumeState::Terminating;
    world.lose_pod(&name);
    let story = without_syncs(world.settle());
    assert!(
        story[0].starts_with("remove member db-1: db-1 has failed: its volume is being deleted"),
        "{story:?}"
    );
    assert_eq!((world.voters(), world.serving_voters()), (3, 3));
}

#[test]
fn time_without_a_pod_while_paused_does_not_count_toward_the_failure_timeout() {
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
fn an_election_does_not_reset_the_failure_timer() {
    let mut world = World::settled(3);
    let [one, other, dead] = [0, 1, 2].map(|ordinal| world.name(ordinal));
    world.cut_off(&dead);
    world.settle();
    world.wait(250);
    // For one reconcile, no member returns a linearizable member list.
    world.hidden_from_operator.extend([one, other]);
    let _plan = world.reconcile(1.0, true);
    world.hidden_from_operator.clear();
    world.settle();
    world.wait(60);
    let story = without_syncs(world.settle());
    assert!(story[1].starts_with("remove member db-2"), "{story:?}");
}

/// The operator itself may be cut off, and the new settings may break both members.
#[test]
fn two_unresponsive_members_are_updated_one_at_a_time() {
    let mut world = World::settled(2);
    let both = [0, 1].map(|ordinal| world.name(ordinal));
    world.hidden_from_operator.extend(both.clone());
    world.settle();
    world.wait(60);
    world.spec.snapshot_count = 500;
    let story = without_syncs(world.settle());
    assert_eq!(story.iter().filter(|line| line.starts_with("stop ")).count(), 1, "{story:?}");
    world.hidden_from_operator.clear();
    world.settle();
    world.assert_at_rest();
}
