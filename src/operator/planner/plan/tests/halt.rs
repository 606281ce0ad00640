//! A roll that goes wrong stops by itself, says so, and goes on when the spec is mended.

use kvorum_api::{Condition, ConditionReason, ConditionStatus, ConditionType, OperationKind, Phase};
use kvorum_core::feature::FeatureLevel;
use kvorum_core::types::Release;

use super::model::World;
use super::recovery::{confirm, lose_volumes, plan_of, settle};
use crate::observed::Response;
use crate::settings::Settings;
use crate::step::Step;

fn held(world: &World, kind: ConditionType) -> &Condition {
    world.status.conditions.iter().find(|held| held.kind == kind).expect("all conditions are there")
}

/// A cluster of that size whose first rolled member has an image that cannot be had, since half a minute.
fn with_a_bad_image(replicas: i32) -> World {
    let mut world = World::settled(replicas);
    world.spec.image = Some("kvorum:typo".to_owned());
    world.broken = Some(Settings::of(&world.spec));
    world.settle();
    assert_ne!(world.status.phase, Some(Phase::Halted), "it may come yet");
    world.wait(31);
    world.settle();
    world
}

#[test]
fn a_bad_image_halts_the_roll_and_a_good_one_mends_it_at_any_size() {
    for replicas in [1, 2, 3, 5] {
        let mut world = with_a_bad_image(replicas);
        assert_eq!(
            world.status.phase,
            Some(Phase::Halted),
            "{replicas} members: {:?}",
            world.status.operation
        );
        let ready = held(&world, ConditionType::Ready);
        assert_eq!((ready.status, ready.reason), (ConditionStatus::False, ConditionReason::Halted));
        assert_eq!(held(&world, ConditionType::Degraded).reason, ConditionReason::Halted);
        assert_eq!(held(&world, ConditionType::Progressing).status, ConditionStatus::False);
        assert!(
            ready.message.contains("fix or revert") && ready.message.contains("ImagePullBackOff"),
            "{ready:?}"
        );
        let voters = world.voters();
        assert_eq!(world.serving_voters(), voters - 1, "{replicas} members:\n{}", world.history.join("\n"));
        // It stays so, and nothing is written meanwhile.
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

/// Between two tries what ends again and again runs for a moment, and each pass may come in one.
#[test]
fn a_halted_roll_does_not_replace_its_first_member() {
    for replicas in [3, 5] {
        let mut world = with_a_bad_image(3);
        // It stays what it is whatever else is wanted meanwhile.
        world.spec.replicas = replicas;
        let first = world.name(1);
        for _ in 0..3 {
            world.try_again(&first);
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

/// It runs, says nothing and keeps the only other one from deciding, or was the only one.
#[test]
fn an_image_that_hangs_can_be_corrected_where_it_took_the_majority() {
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

/// Images may be large: what may yet come is waited for as long as for any member that is away.
#[test]
fn a_member_that_may_yet_come_is_given_more_time() {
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

/// Where one serves with the new settings, they are not what keeps the others.
#[test]
fn a_member_that_fails_later_is_no_fault_of_the_settings() {
    let mut world = World::settled(3);
    world.spec.snapshot_count = 500;
    world.settle();
    let down = world.name(2);
    world.cut_off.insert(down);
    let _seen = world.reconcile(1.0, true);
    world.wait(60);
    let _seen = world.reconcile(1.0, true);
    assert_eq!(held(&world, ConditionType::Degraded).reason, ConditionReason::MemberUnhealthy);
}

/// A member that is started again in the middle of a roll is a part of it.
#[test]
fn the_history_tells_each_operation_once_and_how_long_it_took() {
    let mut world = World::settled(3);
    world.spec.snapshot_count = 500;
    world.settle();
    world.spec.replicas = 4;
    world.settle();
    world.assert_at_rest();
    let status: Vec<_> =
        world.status.history.iter().map(|status| (status.kind, status.member.as_deref())).collect();
    let expected = [
        (OperationKind::ScaleOut, Some("db-3")),
        (OperationKind::Roll, Some("db-1")),
        (OperationKind::Form, None),
    ];
    assert_eq!(status, expected);
    for status in &world.status.history {
        let ended = status.ended.as_ref().expect("it is over").0;
        assert_eq!(status.seconds, Some(ended.duration_since(status.began.0).as_secs()), "{status:?}");
    }
    assert_eq!(world.status.history[1].reason, "rolling update: db-1 has an outdated spec.snapshotCount");
    for round in 0..12 {
        world.spec.snapshot_count = 1_000 + round;
        world.settle();
    }
    assert_eq!(world.status.history.len(), 10, "the oldest go");
}

/// What is paused in the middle is not over, and what had halted still has.
#[test]
fn a_pause_ends_no_roll() {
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

/// A settled cluster of 0.6 that is told to take an image of this release.
fn set_to_run(minor: u32) -> World {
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
fn a_roll_to_an_older_release_halts_at_the_first_member() {
    let mut world = set_to_run(4);
    assert_eq!(world.status.kvorum_version.as_deref(), Some("0.5"));
    assert_eq!(world.status.phase, Some(Phase::Halted));
    let degraded = held(&world, ConditionType::Degraded);
    assert_eq!(degraded.reason, ConditionReason::DowngradeRefused);
    assert!(
        degraded.message.contains("runs Kvorum 0.4, but the cluster's feature level requires 0.5"),
        "{}",
        degraded.message
    );
    let kept =
        |world: &World| world.status.pending_changes.iter().map(|change| change.members.len()).collect();
    let pending: Vec<usize> = kept(&world);
    assert_eq!(pending, [2], "no other member was rolled");
    world.spec.image = Some("kvorum:first".to_owned());
    world.settle();
    world.assert_at_rest();
}

#[test]
fn a_roll_over_two_releases_halts_at_the_first_member() {
    let mut world = set_to_run(8);
    let degraded = held(&world, ConditionType::Degraded);
    assert_eq!(degraded.reason, ConditionReason::VersionSkew);
    assert!(
        degraded.message.ends_with("upgrade to Kvorum 0.7 first, or revert spec.image to 0.6"),
        "{}",
        degraded.message
    );
    // It never was the cluster's: taking it back is no downgrade.
    world.spec.image = Some("kvorum:first".to_owned());
    world.settle();
    world.assert_at_rest();
}

#[test]
fn a_roll_to_the_next_release_goes_on() {
    let mut world = set_to_run(7);
    world.assert_at_rest();
    assert_eq!(world.status.kvorum_version.as_deref(), Some("0.7"));
}

/// What a member runs is told by another call than how it is, and that one may fail.
#[test]
fn no_other_member_is_rolled_until_the_first_has_said_what_it_runs() {
    let mut world = World::settled(3);
    world.spec.image = Some("kvorum:next".to_owned());
    let first = world.name(1);
    for _ in 0..20 {
        let mut look = world.look();
        look.seen.state_mut(&first).release = None;
        let plan = world.reconcile_seeing(&look);
        assert!(!matches!(&plan.step, Step::Stop { member } if *member != first), "{}", plan.reason);
        world.advance_all();
    }
    let waits = world.status.operation.as_ref().and_then(|operation| operation.waiting_on.clone());
    assert_eq!(waits.as_deref(), Some("db-1 to start"));
    world.settle();
    world.assert_at_rest();
}

/// A settled cluster of 0.7, whose disks nothing older understands; there is an image of 0.6.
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

/// The same, told to take that image.
fn taken_back(replicas: i32) -> World {
    let mut world = upgraded(replicas);
    world.spec.image = Some("kvorum:older".to_owned());
    world.settle();
    world
}

#[track_caller]
fn assert_refused(world: &World) {
    assert_eq!(world.status.phase, Some(Phase::Halted), "{:?}", world.status.operation);
    let degraded = held(world, ConditionType::Degraded);
    assert_eq!(degraded.reason, ConditionReason::DowngradeRefused);
    assert!(
        degraded.message.contains("requires Kvorum 0.7 or later, but its image is older")
            && degraded.message.contains("manual action: set spec.image to Kvorum 0.7 or later"),
        "{}",
        degraded.message
    );
    assert_eq!(held(world, ConditionType::DataLost).status, ConditionStatus::False);
}

#[test]
fn a_member_that_is_too_old_for_its_disk_is_refused_at_any_size_and_goes_on_with_a_later_image() {
    for replicas in [1, 2, 3, 5] {
        let mut world = taken_back(replicas);
        assert_refused(&world);
        let (status, members) = (world.status.clone(), world.list.to_vec());
        world.wait(24 * 3_600);
        world.settle();
        assert_eq!(world.status, status, "{replicas} members");
        world.spec.image = Some("kvorum:later".to_owned());
        world.settle();
        world.assert_at_rest();
        assert!(*world.list == members && world.status.replaced.is_empty(), "{:?}", world.status.replaced);
    }
}

/// It may hold what no other does.
#[test]
fn a_disk_that_needs_a_later_release_is_not_given_up_when_all_others_are_lost() {
    let mut world = taken_back(3);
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
    let planned = plan(&world).expect("its disk can be read now");
    assert_eq!(planned.source, refused.to_string());
    world.confirmed.plan = Some(planned.id);
    world.settle();
    world.assert_at_rest();
}

/// The plan was made with the image that is right; what it comes to is no new one.
#[test]
fn a_source_that_gets_an_older_image_begins_anew_by_the_same_plan_once_that_is_corrected() {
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
    assert_eq!(world.epoch.plan(), Some(&id.parse().expect("a plan's name")));
    assert_eq!(world.status.recovery.as_ref().map(|recovery| recovery.history.len()), Some(1));
}

#[test]
fn a_founder_that_is_too_old_for_its_disk_is_told_of_as_such() {
    let mut world = World::new(3);
    let _form = world.reconcile(1.0, true);
    world.advance_all();
    let mut look = world.look();
    look.seen.set_response(world.name(0), Response::TooOld { needs: "0.7".to_owned() });
    let plan = world.reconcile_seeing(&look);
    assert_eq!(plan.reason.to_string(), "db-0 cannot bootstrap: its data requires Kvorum 0.7 or later");
    assert_eq!(held(&world, ConditionType::Degraded).reason, ConditionReason::DowngradeRefused);
}
