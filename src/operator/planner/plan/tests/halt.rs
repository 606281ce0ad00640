//! A failing rolling update halts, reports why, and continues once the spec is fixed.

use kvorum_api::{Condition, ConditionReason, ConditionStatus, ConditionType, OperationKind, Phase};
use kvorum_core::feature::FeatureLevel;
use kvorum_core::types::Release;

use super::model::World;
use super::recovery::{confirm, lose_volumes, plan_of, settle};
use crate::observed::Response;
use crate::settings::Settings;
use crate::step::Step;

fn condition(world: &World, kind: ConditionType) -> &Condition {
    world.status.conditions.iter().find(|condition| condition.kind == kind).expect("the condition is set")
}

/// Returns a cluster whose first updated member has been unable to pull its image for half a minute.
fn with_a_bad_image(replicas: i32) -> World {
    let mut world = World::settled(replicas);
    world.spec.image = Some("kvorum:typo".to_owned());
    world.broken = Some(Settings::of(&world.spec));
    world.settle();
    assert_ne!(world.status.phase, Some(Phase::Halted), "the Pod may still start");
    world.wait(31);
    world.settle();
    world
}

#[test]
fn a_bad_image_halts_the_update_until_it_is_fixed_at_any_cluster_size() {
    for replicas in [1, 2, 3, 5] {
        let mut world = with_a_bad_image(replicas);
        assert_eq!(
            world.status.phase,
            Some(Phase::Halted),
            "{replicas} members: {:?}",
            world.status.operation
        );
        let ready = condition(&world, ConditionType::Ready);
        assert_eq!((ready.status, ready.reason), (ConditionStatus::False, ConditionReason::Halted));
        assert_eq!(condition(&world, ConditionType::Degraded).reason, ConditionReason::Halted);
        assert_eq!(condition(&world, ConditionType::Progressing).status, ConditionStatus::False);
        assert!(
            ready.message.contains("fix or revert") && ready.message.contains("ImagePullBackOff"),
            "{ready:?}"
        );
        let voters = world.voters();
        assert_eq!(world.serving_voters(), voters - 1, "{replicas} members:\n{}", world.history.join("\n"));
        // The update stays halted, and the status does not change.
        let status = world.status.clone();
        world.wait(3_600);
        world.settle();
        assert_eq!(world.status, status);

        world.spec.image = if replicas == 3 { None } else { Some("kvorum:good".to_owned()) };
        world.settle();
        world.assert_at_rest();
        assert_eq!(world.status.phase, Some(Phase::Running));
    }
}

/// A crash-looping Pod runs briefly after each restart, and every reconcile may happen to see it running.
#[test]
fn a_halted_update_does_not_replace_its_first_member() {
    for replicas in [3, 5] {
        let mut world = with_a_bad_image(3);
        // A pending scale-out makes no difference.
        world.spec.replicas = replicas;
        let first = world.name(1);
        for _ in 0..3 {
            world.restart_container(&first);
            for _ in 0..2 {
                world.wait(400);
                let plan = world.reconcile(1.0, true);
                assert_eq!(plan.step, Step::Nothing, "{}", plan.reason);
            }
            world.settle();
        }
        assert!(world.votes(&first) && world.status.replaced.is_empty());
        world.spec.image = None;
        world.settle();
        world.assert_at_rest();
        assert!(world.votes(&first));
    }
}

/// The updated member runs but does not respond, which costs a cluster of one or two its quorum.
#[test]
fn an_image_that_hangs_can_be_fixed_after_it_has_cost_the_quorum() {
    for replicas in [1, 2] {
        let mut world = World::settled(replicas);
        world.spec.image = Some("kvorum:hangs".to_owned());
        (world.broken, world.hangs) = (Some(Settings::of(&world.spec)), true);
        world.settle();
        assert!(!world.quorate());
        world.wait(31);
        world.spec.image = Some("kvorum:good".to_owned());
        let story = world.settle();
        assert!(story[0].ends_with("has an outdated spec.image"), "{story:?}");
        world.assert_at_rest();
    }
}

/// A large image takes time to pull, so a starting Pod gets the same timeout as an unreachable member.
#[test]
fn a_pending_pod_does_not_halt_the_update_before_the_failure_timeout() {
    let mut world = World::settled(3);
    world.spec.snapshot_count = 500;
    let first = world.name(1);
    world.nodes.insert(first.clone(), crate::observed::Node::Cordoned);
    world.settle();
    let after = i64::from(world.spec.replacement.unhealthy_after_seconds);
    world.wait(after - 60);
    world.settle();
    assert_ne!(world.status.phase, Some(Phase::Halted));
    world.nodes.clear();
    world.settle();
    world.assert_at_rest();
}

/// If one member is healthy with the new settings, they are not the reason why another one fails.
#[test]
fn a_failure_after_the_update_is_not_blamed_on_the_settings() {
    let mut world = World::settled(3);
    world.spec.snapshot_count = 500;
    world.settle();
    let down = world.name(2);
    world.cut_off.insert(down);
    let _seen = world.reconcile(1.0, true);
    world.wait(60);
    let _seen = world.reconcile(1.0, true);
    assert_eq!(condition(&world, ConditionType::Degraded).reason, ConditionReason::MemberUnhealthy);
}

/// The restart of a member during a rolling update is not an operation of its own.
#[test]
fn the_history_lists_each_operation_once_with_its_duration() {
    let mut world = World::settled(3);
    world.spec.snapshot_count = 500;
    world.settle();
    world.spec.replicas = 4;
    world.settle();
    world.assert_at_rest();
    let operations: Vec<_> =
        world.status.history.iter().map(|entry| (entry.kind, entry.member.as_deref())).collect();
    let expected = [
        (OperationKind::ScaleOut, Some("db-3")),
        (OperationKind::Roll, Some("db-1")),
        (OperationKind::Form, None),
    ];
    assert_eq!(operations, expected);
    for entry in &world.status.history {
        let ended = entry.ended.as_ref().expect("the operation has ended").0;
        assert_eq!(entry.seconds, Some(ended.duration_since(entry.began.0).as_secs()), "{entry:?}");
    }
    assert_eq!(world.status.history[1].reason, "rolling update: db-1 has an outdated spec.snapshotCount");
    for round in 0..12 {
        world.spec.snapshot_count = 1_000 + round;
        world.settle();
    }
    assert_eq!(world.status.history.len(), 10, "the oldest entries are dropped");
}

/// The update stays open in the history during the pause, and is still halted afterwards.
#[test]
fn a_pause_does_not_end_a_rolling_update() {
    for replicas in [1, 3] {
        let mut world = with_a_bad_image(replicas);
        world.spec.paused = true;
        world.settle();
        world.wait(100);
        let roll = world.status.history[0].clone();
        assert_eq!((roll.kind, roll.ended), (OperationKind::Roll, None), "{replicas} members");
        world.spec.paused = false;
        world.settle();
        assert_eq!(world.status.phase, Some(Phase::Halted), "{replicas} members");
        world.spec.image = None;
        world.settle();
        world.assert_at_rest();
        let roll = &world.status.history[0];
        assert_eq!(roll.kind, OperationKind::Roll);
        assert!(roll.seconds >= Some(131), "{roll:?}");
    }
}

/// Settles a cluster on 0.6, then sets an image of this release and settles it again.
fn updated_to(minor: u32) -> World {
    let mut world = World::settled(3);
    for (image, minor) in [("kvorum:first", 6), ("kvorum:next", minor)] {
        world.spec.image = Some(image.to_owned());
        world.releases.push((Settings::of(&world.spec), Release { major: 0, minor }));
        world.settle();
        world.feature_level = FeatureLevel(4);
    }
    world
}

#[test]
fn an_update_to_an_older_release_halts_at_the_first_member() {
    let mut world = updated_to(4);
    assert_eq!(world.status.kvorum_version.as_deref(), Some("0.5"));
    assert_eq!(world.status.phase, Some(Phase::Halted));
    let degraded = condition(&world, ConditionType::Degraded);
    assert_eq!(degraded.reason, ConditionReason::DowngradeRefused);
    assert!(
        degraded.message.contains("runs Kvorum 0.4, but the cluster's feature level requires 0.5"),
        "{}",
        degraded.message
    );
    let pending: Vec<usize> =
        world.status.pending_changes.iter().map(|change| change.members.len()).collect();
    assert_eq!(pending, [2], "no other member was updated");
    world.spec.image = Some("kvorum:first".to_owned());
    world.settle();
    world.assert_at_rest();
}

#[test]
fn an_update_that_skips_a_release_halts_at_the_first_member() {
    let mut world = updated_to(8);
    let degraded = condition(&world, ConditionType::Degraded);
    assert_eq!(degraded.reason, ConditionReason::VersionSkew);
    assert!(
        degraded.message.ends_with("upgrade to Kvorum 0.7 first, or revert spec.image to 0.6"),
        "{}",
        degraded.message
    );
    // The cluster as a whole never ran 0.8, so reverting the image is no downgrade.
    world.spec.image = Some("kvorum:first".to_owned());
    world.settle();
    world.assert_at_rest();
}

#[test]
fn an_update_to_the_next_release_completes() {
    let mut world = updated_to(7);
    world.assert_at_rest();
    assert_eq!(world.status.kvorum_version.as_deref(), Some("0.7"));
}

/// A member reports its release and its health in separate requests, and the one for the release may fail.
#[test]
fn no_other_member_is_updated_until_the_first_reports_its_release() {
    let mut world = World::settled(3);
    world.spec.image = Some("kvorum:next".to_owned());
    let first = world.name(1);
    for _ in 0..20 {
        let mut look = world.look();
        look.seen.state_mut(&first).release = None;
        let plan = world.reconcile_seeing(&look);
        assert!(!matches!(&plan.step, Step::Stop { member, .. } if *member != first), "{}", plan.reason);
        world.advance_all();
    }
    let waits = world.status.operation.as_ref().and_then(|operation| operation.waiting_on.clone());
    assert_eq!(waits.as_deref(), Some("db-1 to start"));
    world.settle();
    world.assert_at_rest();
}

/// Returns a settled cluster of 0.7 whose data no older release can read. The image `kvorum:older` is 0.6.
fn upgraded(replicas: i32) -> World {
    let mut world = World::settled(replicas);
    for (image, minor) in [("kvorum:older", 6), ("kvorum:later", 7)] {
        world.spec.image = Some(image.to_owned());
        world.releases.push((Settings::of(&world.spec), Release { major: 0, minor }));
    }
    world.settle();
    world.needs = Release { major: 0, minor: 7 };
    world
}

/// Like [`upgraded`], but with `spec.image` then set to 0.6.
fn downgraded(replicas: i32) -> World {
    let mut world = upgraded(replicas);
    world.spec.image = Some("kvorum:older".to_owned());
    world.settle();
    world
}

#[track_caller]
fn assert_refused(world: &World) {
    assert_eq!(world.status.phase, Some(Phase::Halted), "{:?}", world.status.operation);
    let degraded = condition(world, ConditionType::Degraded);
    assert_eq!(degraded.reason, ConditionReason::DowngradeRefused);
    assert!(
        degraded.message.contains("requires Kvorum 0.7 or later, but its image is older")
            && degraded.message.contains("manual action: set spec.image to Kvorum 0.7 or later"),
        "{}",
        degraded.message
    );
    assert_eq!(condition(world, ConditionType::DataLost).status, ConditionStatus::False);
}

#[test]
fn an_image_that_is_too_old_for_the_data_halts_the_update_until_it_is_reverted() {
    for replicas in [1, 2, 3, 5] {
        let mut world = downgraded(replicas);
        assert_refused(&world);
        let status = world.status.clone();
        let members = world.list.to_vec();
        world.wait(24 * 3_600);
        world.settle();
        assert_eq!(world.status, status, "{replicas} members");
        world.spec.image = Some("kvorum:later".to_owned());
        world.settle();
        world.assert_at_rest();
        assert!(*world.list == members && world.status.replaced.is_empty(), "{:?}", world.status.replaced);
    }
}

/// The volume may have data that no other volume has.
#[test]
fn a_volume_that_needs_a_later_release_is_not_discarded_when_all_others_are_lost() {
    let mut world = downgraded(3);
    let refused = world.look().seen.too_old().map(|(name, _)| name.clone()).next().expect("one is refused");
    for ordinal in 0..3 {
        let lost = world.name(ordinal);
        if lost != refused {
            world.lose_volume(&lost);
        }
    }
    world.settle();
    world.wait(3_600);
    world.settle();
    assert_refused(&world);
    let plan = |world: &World| world.status.recovery.as_ref().and_then(|recovery| recovery.plan.clone());
    assert_eq!(plan(&world), None);
    world.spec.image = Some("kvorum:later".to_owned());
    world.settle();
    let planned = plan(&world).expect("the volume is readable now");
    assert_eq!(planned.source, refused.to_string());
    world.confirmed.plan = Some(planned.id);
    world.settle();
    world.assert_at_rest();
}

/// The plan was made with the correct image, and the wrong image does not invalidate it.
#[test]
fn a_recovery_continues_with_the_same_plan_after_an_older_image_is_reverted() {
    let mut world = upgraded(3);
    lose_volumes(&mut world, &[0, 2]);
    let _planned = settle(&mut world);
    let id = plan_of(&world).id;
    world.spec.image = Some("kvorum:older".to_owned());
    confirm(&mut world);
    let story = world.settle();
    let last = "waits for manual action: set spec.image to Kvorum 0.7 or later";
    assert_eq!(story.last().map(String::as_str), Some(last), "{story:#?}");
    world.spec.image = Some("kvorum:later".to_owned());
    world.settle();
    world.assert_at_rest();
    assert_eq!(world.epoch.plan(), Some(&id.parse().expect("a plan ID")));
    assert_eq!(world.status.recovery.as_ref().map(|recovery| recovery.history.len()), Some(1));
}

#[test]
fn an_initial_member_that_is_too_old_for_its_data_is_reported_as_a_downgrade() {
    let mut world = World::new(3);
    let _form = world.reconcile(1.0, true);
    world.advance_all();
    let mut look = world.look();
    look.seen.set_response(world.name(0), Response::TooOld { needs: "0.7".to_owned() });
    let plan = world.reconcile_seeing(&look);
    assert_eq!(plan.reason.to_string(), "db-0 cannot bootstrap: its data requires Kvorum 0.7 or later");
    assert_eq!(condition(&world, ConditionType::Degraded).reason, ConditionReason::DowngradeRefused);
}
