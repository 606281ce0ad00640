//! Hibernating a cluster, and waking it.

use kvorum_api::{Condition, ConditionReason, ConditionStatus, ConditionType, Phase};

use super::model::World;
use super::stories::{assert_story, without_syncs};
use crate::step::Step;

fn condition(world: &World, kind: ConditionType) -> &Condition {
    world.status.conditions.iter().find(|condition| condition.kind == kind).expect("the condition is set")
}

#[test]
fn hibernation_stops_the_leader_last_and_members_wake_on_their_volumes() {
    let mut world = World::settled(3);
    let leader = world.list[1].id;
    let list = world.list.clone();
    world.leader = Some(leader);
    world.spec.hibernate = true;
    assert_story(
        &without_syncs(world.settle()),
        "
        stop db-0, db-2 and keep the volumes: spec.hibernate is true: members are stopped and their \
        volumes are kept
        waits for db-0, db-2 to stop
        stop db-1 and keep the volumes: spec.hibernate is true: members are stopped and their volumes are kept
        waits for db-1 to stop
        rests: spec.hibernate is true: members are stopped and their volumes are kept
        ",
    );
    assert!(world.pods.is_empty() && world.volumes.len() == 3);
    assert_eq!(world.status.phase, Some(Phase::Hibernated));
    assert_eq!(world.status.cluster_id.as_deref(), Some("c1"));
    assert_eq!(world.status.replicas, 3, "an autoscaler sees the cluster as it was");
    for kind in [ConditionType::Ready, ConditionType::Available, ConditionType::Progressing] {
        let found = condition(&world, kind);
        assert_eq!(
            (found.status, found.reason),
            (ConditionStatus::False, ConditionReason::Hibernated),
            "{kind:?}"
        );
    }
    for kind in [ConditionType::QuorumLost, ConditionType::Degraded, ConditionType::Recovery] {
        assert_eq!(condition(&world, kind).status, ConditionStatus::False, "{kind:?}");
    }

    world.spec.hibernate = false;
    assert_story(
        &without_syncs(world.settle()),
        "
        start db-0: starting the stopped members on their volumes
        start db-1: starting the stopped members on their volumes
        start db-2: starting the stopped members on their volumes
        waits for db-0, db-1, db-2 to start
        rests: the cluster matches the spec
        ",
    );
    world.assert_at_rest();
    assert_eq!(world.list, list);
}

/// Neither a member's failure timer nor the quorum-loss timer runs, however long the hibernation lasts.
#[test]
fn no_timer_runs_during_hibernation() {
    let mut world = World::settled(3);
    world.spec.recovery.detection_window_seconds = 1;
    let gone = world.name(2);
    world.cut_off.insert(gone.clone());
    let _plan = world.reconcile(1.0, true);
    assert!(world.status.members.iter().any(|member| member.unreachable_since.is_some()));
    world.spec.hibernate = true;
    world.settle();
    world.wait(86_400);
    let status = world.status.clone();
    let plan = world.reconcile(1.0, true);
    assert_eq!(
        (plan.step, &world.status),
        (Step::Nothing, &status),
        "the status does not change during hibernation"
    );
    assert!(status.recovery.as_ref().is_none_or(|recovery| recovery.since.is_none()));
    assert!(status.members.iter().all(|member| member.unreachable_since.is_none()));
    world.cut_off.clear();
    world.spec.hibernate = false;
    let story = world.settle();
    assert!(story.iter().all(|line| !line.contains("failed") && !line.contains("lost")), "{story:?}");
    world.assert_at_rest();
}

#[test]
fn pausing_a_hibernated_cluster_reports_no_outage() {
    let mut world = World::settled(3);
    world.spec.hibernate = true;
    world.settle();
    world.spec.paused = true;
    world.settle();
    assert_eq!(world.status.phase, Some(Phase::Paused));
    assert_eq!(condition(&world, ConditionType::Available).reason, ConditionReason::Hibernated);
    for kind in [ConditionType::QuorumLost, ConditionType::Degraded, ConditionType::Recovery] {
        assert_eq!(condition(&world, kind).status, ConditionStatus::False, "{kind:?}");
    }
    (world.spec.paused, world.spec.hibernate) = (false, false);
    world.settle();
    world.assert_at_rest();
}

#[test]
fn edits_during_hibernation_are_applied_after_waking() {
    let mut world = World::settled(3);
    world.spec.hibernate = true;
    world.settle();
    world.spec.replicas = 5;
    world.spec.snapshot_count = 500;
    let rest = "rests: spec.hibernate is true: members are stopped and their volumes are kept";
    assert_story(&world.settle(), rest);
    world.spec.hibernate = false;
    world.settle();
    world.assert_at_rest();
}

#[test]
fn a_cluster_that_hibernates_during_bootstrap_completes_it_after_waking() {
    let mut world = World::new(3);
    world.spec.hibernate = true;
    world.settle();
    assert!(world.pods.is_empty() && world.volumes.is_empty());
    assert_eq!(world.status.phase, Some(Phase::Hibernated));
    for reconciles in 0..8 {
        let mut world = World::new(3);
        for _ in 0..reconciles {
            let _plan = world.reconcile(1.0, true);
            world.advance_all();
        }
        world.spec.hibernate = true;
        world.settle();
        assert!(world.pods.is_empty(), "after {reconciles} reconciles");
        world.spec.hibernate = false;
        world.settle();
        world.assert_at_rest();
    }
}

#[test]
fn hibernating_and_waking_survive_an_operator_crash_at_any_step() {
    for crash_at in 0..12 {
        for part in [0.0, 0.6, 1.0] {
            let mut world = World::settled(3);
            world.spec.hibernate = true;
            for step in 0..12 {
                if step == 6 {
                    world.spec.hibernate = false;
                }
                let _plan = world.reconcile(if step == crash_at { part } else { 1.0 }, step != crash_at);
                world.advance_all();
            }
            world.settle();
            world.assert_at_rest();
        }
    }
}

#[test]
fn members_that_do_not_wake_in_time_are_reported_as_quorum_loss() {
    let mut world = World::settled(3);
    world.spec.hibernate = true;
    world.settle();
    world.spec.hibernate = false;
    for _ in 0..4 {
        let _plan = world.reconcile(1.0, true);
    }
    assert_eq!(condition(&world, ConditionType::Available).reason, ConditionReason::Waking);
    assert_eq!(condition(&world, ConditionType::QuorumLost).status, ConditionStatus::False);
    world.wait(121);
    let _plan = world.reconcile(1.0, true);
    assert_eq!(condition(&world, ConditionType::QuorumLost).status, ConditionStatus::True);
}
