//! A cluster that is to sleep, and wakes.

use kvorum_api::{Condition, ConditionReason, ConditionStatus, ConditionType, Phase};

use super::model::World;
use super::stories::{assert_story, without_syncs};
use crate::step::Step;

fn held(world: &World, kind: ConditionType) -> &Condition {
    world.status.conditions.iter().find(|held| held.kind == kind).expect("all conditions are there")
}

#[test]
fn all_members_stop_the_leader_last_and_wake_on_their_disks() {
    let mut world = World::settled(3);
    let (leader, list) = (world.list[1].id, world.list.clone());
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
        let held = held(&world, kind);
        assert_eq!(
            (held.status, held.reason),
            (ConditionStatus::False, ConditionReason::Hibernated),
            "{kind:?}"
        );
    }
    for kind in [ConditionType::QuorumLost, ConditionType::Degraded, ConditionType::Recovery] {
        assert_eq!(held(&world, kind).status, ConditionStatus::False, "{kind:?}");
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

/// However long it sleeps, nobody is missed: neither a member nor the majority.
#[test]
fn no_time_runs_while_it_sleeps() {
    let mut world = World::settled(3);
    world.spec.recovery.detection_window_seconds = 1;
    let gone = world.name(2);
    world.cut_off.insert(gone.clone());
    let _missed = world.reconcile(1.0, true);
    assert!(world.status.members.iter().any(|member| member.unreachable_since.is_some()));
    world.spec.hibernate = true;
    world.settle();
    world.wait(86_400);
    let status = world.status.clone();
    let plan = world.reconcile(1.0, true);
    assert_eq!((plan.step, &world.status), (Step::Nothing, &status), "a cluster that sleeps writes nothing");
    assert!(status.recovery.as_ref().is_none_or(|recovery| recovery.since.is_none()));
    assert!(status.members.iter().all(|member| member.unreachable_since.is_none()));
    world.cut_off.clear();
    world.spec.hibernate = false;
    let story = world.settle();
    assert!(story.iter().all(|line| !line.contains("failed") && !line.contains("lost")), "{story:?}");
    world.assert_at_rest();
}

/// Whoever sleeps on purpose is missed by nobody, and a pause changes nothing of that.
#[test]
fn a_pause_raises_no_alarm_while_it_sleeps() {
    let mut world = World::settled(3);
    world.spec.hibernate = true;
    world.settle();
    world.spec.paused = true;
    world.settle();
    assert_eq!(world.status.phase, Some(Phase::Paused));
    assert_eq!(held(&world, ConditionType::Available).reason, ConditionReason::Hibernated);
    for kind in [ConditionType::QuorumLost, ConditionType::Degraded, ConditionType::Recovery] {
        assert_eq!(held(&world, kind).status, ConditionStatus::False, "{kind:?}");
    }
    (world.spec.paused, world.spec.hibernate) = (false, false);
    world.settle();
    world.assert_at_rest();
}

/// What was edited meanwhile is carried out when it is awake.
#[test]
fn edits_wait_until_it_wakes() {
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
fn one_that_has_not_formed_sleeps_and_forms_when_it_wakes() {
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
        assert!(world.pods.is_empty(), "after {reconciles} passes");
        world.spec.hibernate = false;
        world.settle();
        world.assert_at_rest();
    }
}

/// The operator may die anywhere on the way, and whoever comes after it goes on.
#[test]
fn the_operator_may_die_while_it_falls_asleep_and_wakes() {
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

/// A majority that does not come back after it was woken is told of like any other.
#[test]
fn members_that_do_not_wake_are_missed_after_a_while() {
    let mut world = World::settled(3);
    world.spec.hibernate = true;
    world.settle();
    world.spec.hibernate = false;
    for _ in 0..4 {
        let _plan = world.reconcile(1.0, true);
    }
    assert_eq!(held(&world, ConditionType::Available).reason, ConditionReason::Waking);
    assert_eq!(held(&world, ConditionType::QuorumLost).status, ConditionStatus::False);
    world.wait(121);
    let _plan = world.reconcile(1.0, true);
    assert_eq!(held(&world, ConditionType::QuorumLost).status, ConditionStatus::True);
}
