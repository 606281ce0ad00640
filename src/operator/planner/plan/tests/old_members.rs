//! The guard for members of Kvorum 0.1 to 0.4. `feature_level` tests that it stays quiet for later releases.

use kvorum_api::{ConditionReason, ConditionType, NextAction, Phase};
use kvorum_core::feature::FeatureLevel;
use kvorum_core::types::Release;

use super::model::{Look, World};
use super::recovery::{confirm, lose_volumes, settle};
use crate::observed::Response;
use crate::settings::Settings;
use crate::step::Step;

/// Returns a cluster without `spec.image` that runs this release at its highest level.
fn cluster(replicas: i32, minor: u32) -> World {
    let mut world = World::new(replicas);
    world.default_release = Release { major: 0, minor };
    world.feature_level = FeatureLevel::supported_by(world.default_release);
    world.settle();
    world.wait(10);
    world
}

fn set_new_image(world: &mut World) {
    world.spec.image = Some("kvorum:new".to_owned());
    world.releases.push((Settings::of(&world.spec), Release::own()));
}

/// Returns a cluster of 0.4 whose `spec.image` already names this release.
fn with_pending_upgrade(replicas: i32) -> World {
    let mut world = cluster(replicas, 4);
    set_new_image(&mut world);
    world.settle();
    world
}

fn hibernate(world: &mut World, is_hibernated: bool) {
    world.spec.hibernate = is_hibernated;
    world.settle();
    assert_eq!(world.status.phase == Some(Phase::Hibernated), is_hibernated);
}

/// Returns what the operator sees if it cannot read `/kvorum/state`.
fn look_without_states(world: &mut World) -> Look {
    let mut look = world.look();
    look.seen.states_mut().for_each(|state| state.release = None);
    for (_, response) in look.seen.responses_mut() {
        if let Response::Running(member) = response {
            (member.levels, member.feature_level) = (None, None);
        }
    }
    look
}

fn is_reported(world: &World) -> bool {
    world.status.conditions.iter().any(|condition| {
        (condition.kind, condition.reason)
            == (ConditionType::FeatureLevelReady, ConditionReason::MembersTooOld)
    })
}

#[track_caller]
fn assert_held(world: &mut World) {
    world.assert_at_rest();
    assert!(is_reported(world), "{:?}", world.status.conditions);
    assert!(world.pods.values().all(|pod| pod.settings.image().is_none()));
}

#[track_caller]
fn assert_upgraded(world: &mut World) {
    world.assert_at_rest();
    assert_eq!(world.status.kvorum_version, Some(Release::own().to_string()));
    assert!(
        !is_reported(world) && world.status.pending_changes.is_empty() && world.status.next_step.is_none()
    );
}

#[test]
fn old_members_keep_running_and_the_status_gives_the_steps() {
    for minor in 1..=4 {
        let mut world = cluster(3, minor);
        let pods = world.pods.clone();
        assert_held(&mut world);
        let advice = &world.status.next_step.as_ref().expect("the user must act").message;
        assert!(
            advice.contains("cannot undo") && advice.ends_with("hibernate the cluster and wake it"),
            "{advice}"
        );
        set_new_image(&mut world);
        world.settle();
        assert_held(&mut world);
        assert!(world.pods == pods, "a member of 0.{minor} was restarted");
        assert_eq!(world.status.phase, Some(Phase::Running));
        let next_step = world.status.next_step.clone().expect("the user must act");
        assert_eq!(next_step.action, NextAction::FixUpdate);
        let commands = r#"kubectl -n prod patch kvc db --type=merge -p '{"spec":{"hibernate":true}}' && kubectl -n prod wait kvc/db --for=jsonpath='{.status.phase}'=Hibernated --timeout=10m && kubectl -n prod patch kvc db --type=merge -p '{"spec":{"hibernate":false}}'"#;
        assert!(next_step.message.ends_with(commands), "{}", next_step.message);
    }
}

#[test]
fn hibernation_upgrades_the_cluster_before_or_after_the_image_is_set() {
    for (replicas, minor) in [(1, 4), (2, 4), (3, 1), (3, 4), (5, 3)] {
        for is_image_first in [true, false] {
            let mut world = cluster(replicas, minor);
            let members = world.list.to_vec();
            if is_image_first {
                set_new_image(&mut world);
                world.settle();
            }
            hibernate(&mut world, true);
            set_new_image(&mut world);
            hibernate(&mut world, false);
            assert_upgraded(&mut world);
            assert_eq!(*world.list, members);
        }
    }
}

#[test]
fn a_cluster_that_wakes_with_its_old_image_is_held_again() {
    let mut world = cluster(3, 4);
    hibernate(&mut world, true);
    assert!(!is_reported(&world));
    hibernate(&mut world, false);
    assert_held(&mut world);
}

#[test]
fn a_hibernation_that_ends_early_keeps_the_old_image() {
    let mut world = with_pending_upgrade(3);
    world.spec.hibernate = true;
    world.settle_until(|plan| matches!(plan.step, Step::Hibernate { .. }));
    hibernate(&mut world, false);
    assert_held(&mut world);
}

#[test]
fn evicted_and_crashed_members_return_with_the_old_image() {
    for (replicas, down) in [(2, 1), (3, 1), (3, 2), (5, 4)] {
        for fault in [World::lose_pod, World::kill] {
            let mut world = with_pending_upgrade(replicas);
            for ordinal in 0..down {
                let name = world.name(ordinal);
                fault(&mut world, &name);
            }
            world.settle();
            assert_held(&mut world);
        }
    }
}

#[test]
fn other_changes_proceed_with_the_old_image() {
    let changes: [fn(&mut World); 4] = [
        |world| world.spec.snapshot_count += 1,
        |world| world.spec.replicas = 5,
        |world| world.spec.replicas = 1,
        |world| lose_volumes(world, &[1]),
    ];
    for change in changes {
        let mut world = with_pending_upgrade(3);
        change(&mut world);
        world.settle();
        world.wait(3_600);
        world.settle();
        assert_held(&mut world);
    }
}

#[test]
fn a_recovery_stops_the_last_old_member_and_so_upgrades_the_cluster() {
    let mut world = with_pending_upgrade(3);
    lose_volumes(&mut world, &[0, 2]);
    let _planned = settle(&mut world);
    confirm(&mut world);
    world.settle();
    assert_upgraded(&mut world);
}

#[test]
fn the_guard_holds_while_no_member_can_be_reached() {
    let mut world = with_pending_upgrade(3);
    world.hidden_from_operator = world.pods.keys().cloned().collect();
    for ordinal in 0..3 {
        let name = world.name(ordinal);
        world.lose_pod(&name);
        world.settle();
        assert!(is_reported(&world));
    }
    world.hidden_from_operator.clear();
    world.settle();
    assert_held(&mut world);
}

#[test]
fn unknown_members_are_neither_updated_nor_reported_as_old() {
    for minor in [4, 7] {
        let mut world = World::new(3);
        world.default_release = Release { major: 0, minor };
        world.settle();
        world.status.pending_changes.clear();
        world.status.facts = None;
        set_new_image(&mut world);
        let look = look_without_states(&mut world);
        assert_eq!(world.reconcile_seeing(&look).step, Step::Nothing);
        assert!(!is_reported(&world));
        world.settle();
        if minor == 4 { assert_held(&mut world) } else { assert_upgraded(&mut world) }
    }
}

#[test]
fn members_that_got_the_new_image_too_early_follow_the_side_with_the_quorum() {
    for (replicas, recreated, is_upgraded) in [(2, 1, false), (3, 1, false), (4, 2, false), (3, 2, true)] {
        let mut world = cluster(replicas, 4);
        // The previous operator has not listed the members, and this one cannot read their levels yet.
        world.status.pending_changes.clear();
        world.status.facts = None;
        set_new_image(&mut world);
        for ordinal in 0..recreated {
            let name = world.name(ordinal);
            world.lose_pod(&name);
            let look = look_without_states(&mut world);
            assert!(matches!(world.reconcile_seeing(&look).step, Step::Start(_)));
        }
        while world.advance_all() > 0 {}
        world.settle();
        if is_upgraded { assert_upgraded(&mut world) } else { assert_held(&mut world) }
    }
}

/// A leader of 0.5 connects to both kinds.
#[test]
fn the_guard_holds_while_an_old_member_is_healthy_beside_a_new_one() {
    let mut world = with_pending_upgrade(3);
    let mut look = world.look();
    look.seen.state_mut(&world.name(1)).release = Some(Release::own());
    assert_eq!(world.reconcile_seeing(&look).step, Step::Nothing);
    assert!(is_reported(&world));
}

#[test]
fn an_old_image_does_not_take_over_a_new_cluster_at_a_low_level() {
    let mut world = World::settled(3);
    world.spec.image = Some("kvorum:old".to_owned());
    world.releases.push((Settings::of(&world.spec), Release { major: 0, minor: 4 }));
    world.settle();
    assert_eq!((world.serving_voters(), is_reported(&world)), (2, false));
    world.spec.image = None;
    world.settle();
    assert_upgraded(&mut world);
}
