//! The events and conditions of a rolling update.

use kvorum_api::{ConditionReason, ConditionStatus, ConditionType, Phase};

use super::model::World;
use crate::effective::EffectiveSpec;
use crate::observed::Probe;
use crate::plan::plan;
use crate::reason::Reason;
use crate::report::{Event, Outcome, Report, report};
use crate::settings::Settings;
use crate::step::Step;

/// Reconciles once, and returns the events.
fn reconcile(world: &mut World) -> Vec<Event> {
    let previous = world.status.clone();
    let _ = world.reconcile(1.0, true);
    let report = Report { status: (*world.status).clone(), event: world.event.clone() };
    report.warnings(&previous).into_iter().chain(report.event).collect()
}

fn condition(world: &World, kind: ConditionType) -> (ConditionStatus, ConditionReason) {
    let found = world.status.conditions.iter().find(|condition| condition.kind == kind).unwrap();
    (found.status, found.reason)
}

fn warnings(events: Vec<Event>) -> Vec<String> {
    events.into_iter().filter(|event| event.warning).map(|event| event.reason).collect()
}

/// Returns a cluster in which the update has just stopped its first member.
fn stopping(replicas: i32) -> World {
    let mut world = World::settled(replicas);
    world.spec.snapshot_count = 500;
    world.settle_until(|plan| matches!(plan.step, Step::Stop { .. }));
    assert_eq!(reconcile(&mut world), []);
    world
}

#[test]
fn a_routine_update_has_one_event_per_step_and_no_warning() {
    for (replicas, expected) in [
        (1, "Stop Start AsSpecified"),
        (2, "Stop Start MoveLeader Stop Start AsSpecified"),
        (3, "Stop Start Stop Start MoveLeader Stop Start AsSpecified"),
    ] {
        let mut world = World::settled(replicas);
        world.spec.snapshot_count = 500;
        let mut events = Vec::new();
        for _ in 0..60 {
            // The second reconcile sees what the first one did before the member moves on.
            for _ in 0..2 {
                events.extend(reconcile(&mut world));
                assert!(matches!(world.status.phase, Some(Phase::Changing | Phase::Running)), "{events:#?}");
            }
            world.advance_all();
        }
        world.assert_at_rest();
        assert!(events.iter().all(|event| !event.warning), "{events:#?}");
        let reasons: Vec<_> = events.iter().map(|event| event.reason.as_str()).collect();
        assert_eq!(reasons.join(" "), expected, "{events:#?}");
    }
}

#[test]
fn a_single_member_is_unavailable_during_its_restart_and_lost_if_that_lasts() {
    use ConditionStatus::{False, True};
    let mut world = stopping(1);
    assert_eq!(condition(&world, ConditionType::Available), (False, ConditionReason::Rolling));
    for kind in [ConditionType::QuorumLost, ConditionType::Degraded, ConditionType::Recovery] {
        assert_eq!(condition(&world, kind).0, False, "{kind:?}");
    }
    assert_eq!(world.status.operation.as_ref().unwrap().reason, Reason::RestartingForUpdate.to_string());
    world.wait(60);
    assert!(warnings(reconcile(&mut world)).contains(&"QuorumLost".to_owned()));
    assert_eq!(condition(&world, ConditionType::QuorumLost), (True, ConditionReason::QuorumLost));
}

#[test]
fn a_new_member_that_does_not_respond_yet_raises_no_warning() {
    let mut world = stopping(1);
    world.settle_until(|plan| matches!(plan.step, Step::Start(_)));
    world.advance_all();
    let mut observed = world.observe();
    observed.member_mut(&world.name(0)).status = Probe::no_response("connection refused");
    let effective = EffectiveSpec::of(&observed);
    let plan = plan(&effective, &observed, &[]);
    let report = report(
        &observed,
        Outcome::Planned { effective: &effective, plan: &plan, failed: None, refused: false },
    );
    assert_eq!((report.warnings(&observed.last_status), report.event), (Vec::new(), None));
}

#[test]
fn a_failure_during_an_update_is_reported_at_once() {
    for replicas in [2, 3] {
        let mut world = stopping(replicas);
        world.cut_off.insert(world.name(0));
        assert_eq!(warnings(reconcile(&mut world)).len(), 1, "{replicas} members");
        assert_eq!(condition(&world, ConditionType::Degraded).0, ConditionStatus::True);
    }
    let mut world = stopping(1);
    world.broken = Some(Settings::of(&world.spec));
    world.settle();
    assert_eq!(condition(&world, ConditionType::QuorumLost).0, ConditionStatus::True);
}

#[test]
fn hibernating_raises_no_warning() {
    let mut world = World::settled(3);
    world.spec.hibernate = true;
    let mut events = Vec::new();
    for _ in 0..20 {
        events.extend(reconcile(&mut world));
        world.advance_all();
    }
    assert_eq!(warnings(events), [""; 0]);
    assert_eq!(world.status.phase, Some(Phase::Hibernated));
}

/// Reconciles until the cluster is Ready. Returns the reasons of Progressing without repeats, and fails at a Warning.
fn reasons_until_ready(world: &mut World) -> Vec<ConditionReason> {
    let mut reasons = Vec::new();
    for _ in 0..200 {
        // The operator is faster than a Pod.
        for _ in 0..5 {
            let events = reconcile(world);
            assert!(events.iter().all(|event| !event.warning), "{events:#?} after {reasons:?}");
            if condition(world, ConditionType::Ready).0 == ConditionStatus::True {
                reasons.dedup();
                return reasons;
            }
            let (status, reason) = condition(world, ConditionType::Progressing);
            if status == ConditionStatus::True && reason != ConditionReason::WaitingForSafety {
                reasons.push(reason);
            }
        }
        world.advance_all();
    }
    panic!("never Ready: {reasons:?}");
}

/// Returns a cluster whose status shows that it has begun to follow `edit`.
fn edited(replicas: i32, edit: impl FnOnce(&mut World)) -> World {
    let mut world = World::settled(replicas);
    edit(&mut world);
    world.settle_until(|plan| !plan.is_sync());
    world
}

#[test]
fn a_rolling_update_is_never_reported_as_a_restore() {
    for replicas in [1, 2, 3, 5] {
        let mut world = edited(replicas, |world| world.spec.snapshot_count = 500);
        assert_eq!(reasons_until_ready(&mut world), [ConditionReason::Rolling], "{replicas} members");
    }
}

#[test]
fn the_cleanup_of_a_scale_in_does_not_interrupt_the_next_operation() {
    let mut world = edited(3, |world| world.spec.replicas = 1);
    world.settle_until(|plan| matches!(plan.step, Step::Stop { .. }));
    world.spec.replicas = 3;
    world.settle_until(|plan| !plan.is_sync());
    assert_eq!(reasons_until_ready(&mut world), [ConditionReason::ScalingOut]);

    let mut world =
        edited(5, |world| (world.spec.replicas, world.spec.timing.election_timeout_ms) = (3, 2000));
    assert_eq!(reasons_until_ready(&mut world), [ConditionReason::ScalingIn, ConditionReason::Rolling]);
}

#[test]
fn adopting_retained_volumes_raises_no_warning() {
    let mut world = World::settled(3);
    world.pods.clear();
    (world.uid, world.status) = ("uid-2".to_owned(), Default::default());
    assert_eq!(reasons_until_ready(&mut world), [ConditionReason::Maintaining, ConditionReason::Waking]);
}

#[test]
fn a_new_restart_annotation_restarts_each_member_once_and_its_removal_none() {
    let mut world = World::settled(3);
    for (value, restarts) in [(Some("a"), 3), (Some("a"), 0), (None, 0), (Some("b"), 3)] {
        world.restart = value.map(str::to_owned);
        let story = world.settle();
        assert_eq!(story.iter().filter(|line| line.starts_with("stop ")).count(), restarts, "{story:#?}");
        world.assert_at_rest();
    }
}

#[test]
fn an_edit_at_any_moment_of_an_update_raises_no_warning() {
    let edits: [fn(&mut World); 3] = [
        |world| world.spec.replicas = 5,
        |world| world.spec.replicas = 2,
        |world| world.member_to_replace = Some(2),
    ];
    let mut world = edited(3, |world| world.restart = Some("now".to_owned()));
    while condition(&world, ConditionType::Ready).0 != ConditionStatus::True {
        for edit in edits {
            let mut world = world.clone();
            edit(&mut world);
            world.settle_until(|plan| !plan.is_sync());
            reasons_until_ready(&mut world);
        }
        if world.reconcile(1.0, true).step == Step::Nothing {
            world.advance_all();
        }
    }
}

#[test]
fn a_removed_member_does_not_return_while_the_others_have_no_quorum() {
    let mut world = edited(3, |world| (world.spec.replicas, world.spec.snapshot_count) = (2, 500));
    let removed = world.name(2);
    world.stuck.insert(removed.clone());
    world.settle_until(|plan| matches!(&plan.step, Step::Stop { member, .. } if *member != removed));
    world.lose_pod(&removed);
    let mut hibernating = world.clone();
    assert_eq!(reasons_until_ready(&mut world)[0], ConditionReason::Rolling);

    hibernating.pods.clear();
    let story = hibernating.settle();
    assert!(!story.iter().any(|line| line.starts_with("start db-2")), "{story:#?}");
}
