//! A majority is lost, and people have had, or have, their hands in it: claims that they deleted, settings that they
//! mistyped, members that they added.

use kvorum_api::RecoveryVerdict;

use super::begun::until_begun;
use super::by_hand::a_stranger_joins;
use super::model::World;
use super::recovery::{confirm, lose_volumes, plan_of, settle, voters};
use super::stories::{assert_story, without_syncs};
use crate::observed::{PodState, VolumeState};
use crate::reason::Reason;
use crate::report::{Outcome, report};
use crate::settings::Settings;
use crate::{EffectiveSpec, plan};

/// Their claims were deleted while they ran. Whoever has no process any more has no disk either, and the last one has
/// its own only as long as it is not stopped.
#[test]
fn a_disk_that_goes_with_its_process_is_for_a_person_to_save() {
    let mut world = World::settled(2);
    let (gone, last) = (world.name(0), world.name(1));
    for name in [&gone, &last] {
        world.volumes.get_mut(name).expect("it has a disk").state = VolumeState::Terminating;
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

/// What it holds, another may hold as well: that is for a person to say, and nobody else is stopped for it.
#[test]
fn another_may_be_named_in_place_of_a_disk_that_goes_with_its_process() {
    let mut world = World::settled(5);
    lose_volumes(&mut world, &[2, 3, 4]);
    let name = world.name(0);
    world.volumes.get_mut(&name).expect("it has a disk").state = VolumeState::Terminating;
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

/// Of an image that is mistyped, no member comes to hold still, and none to begin anew.
#[test]
fn settings_that_keep_those_that_are_left_can_be_corrected() {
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
        assert!(world.status.recovery.as_ref().is_some_and(|status| status.plan.is_none()));
        world.spec.image = None;
        settle(&mut world);
        confirm(&mut world);
        until_begun(&mut world);
        mistype(&mut world);
        world.settle();
        assert!(plan_of(&world).begun.is_some());
        world.spec.image = None;
        world.settle();
        world.assert_at_rest();
        assert_eq!(voters(&world), ["db-1", "db-3", "db-4"]);
    }
}

/// Their claims were taken from under them by force, on nodes that the operator does not reach: there they may go on.
#[test]
fn a_disk_that_is_listed_no_more_proves_nothing_against_its_process() {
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
    assert_story(
        &story[story.len() - 1..],
        "waits for manual action: make sure that db-0, db-2 cannot run again, and delete any remaining Pods",
    );
    assert!(plan_of(&world).begun.is_none());
    away.iter().for_each(|name| _ = world.pods.remove(name));
    world.settle();
    world.assert_at_rest();
}

#[test]
fn members_that_people_added_and_call_lost_hold_nothing_up() {
    let mut world = World::settled(1);
    a_stranger_joins(&mut world);
    world.settle();
    world.strangers.clear();
    settle(&mut world);
    assert!(!world.quorate());
    world.spec.recovery.treat_as_lost = vec!["stranger".to_owned()];
    settle(&mut world);
    confirm(&mut world);
    world.settle();
    world.assert_at_rest();
    assert_eq!(voters(&world), ["db-0"]);
}

/// Somebody edits what stands around the members, and the API server is too busy to have it put right.
#[test]
fn what_was_begun_is_not_forgotten_over_upkeep() {
    let mut world = World::settled(3);
    lose_volumes(&mut world, &[0, 2]);
    settle(&mut world);
    confirm(&mut world);
    until_begun(&mut world);
    let observed = world.observe();
    let effective = EffectiveSpec::of(&observed);
    let plan = plan(&effective, &observed, &["Service db-members".to_owned()]);
    assert_eq!(plan.reason, Reason::Drift);
    let outcome = Outcome::Planned { effective: &effective, plan: &plan, failed: None, refused: false };
    let status = report(&observed, outcome).status;
    assert_eq!(status.recovery.and_then(|recovery| recovery.plan), Some(plan_of(&world)));
}
