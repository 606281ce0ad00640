//! Quorum loss combined with user actions: deleted PVCs, mistyped settings, and members that were added by hand.

use kvorum_api::RecoveryVerdict;

use super::begun::until_plan_starts;
use super::by_hand::add_unmanaged_member;
use super::model::World;
use super::recovery::{WAITS_FOR_FENCING, confirm, discard_data, lose_volumes, plan_of, settle, voters};
use super::stories::{assert_story, without_syncs};
use crate::observed::{PodState, VolumeState};
use crate::reason::Reason;
use crate::report::{Outcome, report};
use crate::settings::Settings;
use crate::{EffectiveSpec, plan};

/// Both PVCs were deleted while their Pods ran. Each volume exists only until its Pod stops.
#[test]
fn a_source_with_a_terminating_pvc_is_not_stopped() {
    let mut world = World::settled(2);
    let gone = world.name(0);
    let last = world.name(1);
    for name in [&gone, &last] {
        world.volumes.get_mut(name).expect("the volume exists").state = VolumeState::Terminating;
    }
    world.lose_pod(&gone);
    let story = settle(&mut world);
    assert_eq!(plan_of(&world).verdict, RecoveryVerdict::Lossless);
    assert_story(
        &story[story.len() - 1..],
        "waits for manual action: back up the data of db-1, or set spec.recovery.source to another \
         member; its PVC is Terminating and will be deleted when it stops",
    );
    assert_eq!(world.pods[&last].state, PodState::Running);
}

/// Another survivor may have the same data, but only the user can choose it as the source.
#[test]
fn the_user_can_name_another_source_in_place_of_one_with_a_terminating_pvc() {
    let mut world = World::settled(5);
    lose_volumes(&mut world, &[2, 3, 4]);
    let name = world.name(0);
    world.volumes.get_mut(&name).expect("the volume exists").state = VolumeState::Terminating;
    settle(&mut world);
    assert_eq!(plan_of(&world).source, "db-0");
    confirm(&mut world);
    world.settle();
    assert!(plan_of(&world).begun.is_none() && world.pods[&name].state == PodState::Running);
    world.spec.recovery.source = Some("db-1".to_owned());
    world.settle();
    confirm(&mut world);
    world.settle();
    world.assert_at_rest();
    assert_eq!(voters(&world)[0], "db-1");
}

/// With a mistyped image, no member can start in inspect-only mode or rebuild the cluster.
#[test]
fn settings_that_break_the_survivors_can_be_fixed_during_a_recovery() {
    for hangs in [false, true] {
        let mut world = World::settled(3);
        let mistype = |world: &mut World| {
            world.spec.image = Some("kvorum:typo".to_owned());
            world.broken = Some(Settings::of(&world.spec));
            world.hangs = hangs;
        };
        mistype(&mut world);
        lose_volumes(&mut world, &[0, 2]);
        settle(&mut world);
        assert!(world.status.recovery.as_ref().is_some_and(|recovery| recovery.plan.is_none()));
        world.spec.image = None;
        settle(&mut world);
        confirm(&mut world);
        until_plan_starts(&mut world);
        mistype(&mut world);
        world.settle();
        assert!(plan_of(&world).begun.is_some());
        world.spec.image = None;
        world.settle();
        world.assert_at_rest();
        assert_eq!(voters(&world), ["db-1", "db-3", "db-4"]);
    }
}

/// The PVCs were force-deleted, but the members may still run on their unreachable nodes.
#[test]
fn a_missing_pvc_does_not_prove_that_its_member_has_stopped() {
    let mut world = World::settled(3);
    let away = [world.name(0), world.name(2)];
    for name in &away {
        world.cut_off(name);
        world.stuck.insert(name.clone());
        world.volumes.remove(name);
    }
    settle(&mut world);
    confirm(&mut world);
    let story = without_syncs(world.settle());
    assert_story(&story[story.len() - 1..], WAITS_FOR_FENCING);
    assert!(plan_of(&world).begun.is_none());
    away.iter().for_each(|name| _ = world.pods.remove(name));
    world.settle();
    world.assert_at_rest();
}

#[test]
fn an_unmanaged_member_that_is_declared_lost_does_not_block_a_recovery() {
    let mut world = World::settled(1);
    add_unmanaged_member(&mut world);
    world.settle();
    world.unmanaged.clear();
    settle(&mut world);
    assert!(!world.quorate());
    world.spec.recovery.treat_as_lost = vec!["stranger".to_owned()];
    settle(&mut world);
    confirm(&mut world);
    world.settle();
    world.assert_at_rest();
    assert_eq!(voters(&world), ["db-0"]);
}

/// An owned Service was edited, and the API server is too busy to accept the correction.
#[test]
fn a_sync_of_owned_resources_keeps_the_started_recovery_plan_in_the_status() {
    let mut world = World::settled(3);
    lose_volumes(&mut world, &[0, 2]);
    settle(&mut world);
    confirm(&mut world);
    until_plan_starts(&mut world);
    let observed = world.observe();
    let effective = EffectiveSpec::of(&observed);
    let plan = plan(&effective, &observed, &["Service db-members".to_owned()]);
    assert_eq!(plan.reason, Reason::Drift);
    let outcome = Outcome::Planned { effective: &effective, plan: &plan, failed: None, refused: false };
    let status = report(&observed, outcome).status;
    assert_eq!(status.recovery.and_then(|recovery| recovery.plan), Some(plan_of(&world)));
}

#[test]
fn a_quorum_that_returns_while_its_volumes_are_being_retired_keeps_the_data() {
    let mut world = World::settled(3);
    let (cluster, away) = (world.cluster, [world.name(1), world.name(2)]);
    away.iter().for_each(|name| world.cut_off(name));
    world.lose_node(&world.name(0));
    discard_data(&mut world, &away);
    away.iter().for_each(|name| _ = world.come_back(name));
    world.settle();
    assert!(world.quorate() && world.cluster == cluster);
}
