//! A recovery that was begun, and what may befall the disk that begins the cluster anew, told as stories.

use kvorum_api::{ConditionReason, ConditionStatus, ConditionType, NextAction, RecoveryVerdict};

use super::model::World;
use super::recovery::{confirm, holds, lose_volumes, plan_of, settle, voters};
use super::stories::assert_story;
use crate::names::MemberName;

/// Until a plan is carried out; its source is only told to stop yet.
pub(super) fn until_begun(world: &mut World) {
    while plan_of(world).begun.is_none() {
        let _plan = world.reconcile(1.0, true);
    }
}

/// The second of three, whose disk alone is left, is about to begin the cluster anew, by a plan that a person agreed to.
pub(super) fn about_to_begin() -> (World, MemberName) {
    let mut world = World::settled(3);
    lose_volumes(&mut world, &[0, 2]);
    settle(&mut world);
    confirm(&mut world);
    until_begun(&mut world);
    let source = world.name(1);
    (world, source)
}

/// Until the source of a recovery has begun the cluster anew, and nobody has looked since.
fn until_begun_anew(world: &mut World) {
    for _ in 0..60 {
        let _plan = world.reconcile(1.0, true);
        world.advance_all();
        if world.epoch.counter() == 1 {
            return;
        }
    }
    panic!("nothing begins anew");
}

/// Of two or three members the second has just begun the cluster anew; the others' disks are whole, and may return.
pub(super) fn begun_while_the_others_are_away(replicas: i32) -> (World, MemberName) {
    let mut world = World::settled(replicas);
    world.begin_to_write();
    for ordinal in (0..replicas.unsigned_abs()).filter(|ordinal| *ordinal != 1) {
        let away = world.name(ordinal);
        world.lose_node(&away);
    }
    if replicas == 3 {
        settle(&mut world);
        confirm(&mut world);
    }
    until_begun_anew(&mut world);
    let source = world.name(1);
    (world, source)
}

#[test]
fn a_silent_source_is_reported_once_its_pod_has_had_time_to_start() {
    let (mut world, source) = about_to_begin();
    world.wait(3_600);
    until_begun_anew(&mut world);
    world.cut_off(&source);
    let created = Some(world.observe().now);
    world.pods.get_mut(&source).unwrap().created = created;
    let _starting = world.reconcile(1.0, true);
    assert_eq!(world.asked(), None);

    world.wait(60);
    let _overdue = world.reconcile(1.0, true);
    assert_eq!(world.asked(), Some(NextAction::ReturnSource));

    assert!(world.help());
    world.settle();
    world.assert_at_rest();
}

/// Until then one more disk that is lost may leave nothing else.
#[test]
fn disks_of_an_earlier_life_are_kept_in_use_until_the_cluster_is_whole_again() {
    let (mut world, _source) = begun_while_the_others_are_away(3);
    world.nodes.clear();
    let story = world.settle();
    let whole = story.iter().rposition(|line| line.starts_with("promote"));
    let given_up = story.iter().position(|line| line.starts_with("retain"));
    assert!(whole.is_some() && whole < given_up, "{story:#?}");
    world.assert_at_rest();
}

/// What it acknowledged was on one disk. The old disks that come back are half of those that were recorded, or
/// most of them, and no proof of anything.
#[test]
fn a_life_that_is_lost_is_not_forgotten_and_an_earlier_one_is_begun_anew() {
    let cases = [2, 3].into_iter().flat_map(|replicas| [0, 1, 2].map(|looks| (replicas, looks)));
    for (replicas, looks) in cases {
        let (mut world, source) = begun_while_the_others_are_away(replicas);
        // Whether or not somebody has seen it in its new life.
        (0..looks).for_each(|_| drop(world.reconcile(0.0, true)));
        world.lose_volume(&source);
        world.nodes.clear();
        let story = settle(&mut world);
        assert!(story.last().is_some_and(|last| last.contains("confirm-recovery")), "{looks}: {story:#?}");
        let plan = plan_of(&world);
        // Of three it led last.
        let best = if replicas == 2 { "db-0" } else { "db-2" };
        assert_eq!((plan.source.as_str(), plan.verdict), (best, RecoveryVerdict::LossPossible));
        assert!(
            plan.why.iter().any(|why| why.contains("all surviving volumes predate recovery")),
            "{:?}",
            plan.why
        );
        confirm(&mut world);
        world.settle();
        world.assert_at_rest();
        assert_eq!(world.epoch.counter(), 2);
    }
}

/// The first disk is lost, and the other member has just begun the cluster anew.
fn begun_on_the_second_of_two() -> (World, MemberName) {
    let mut world = World::settled(2);
    lose_volumes(&mut world, &[0]);
    until_begun_anew(&mut world);
    let source = world.name(1);
    (world, source)
}

#[test]
fn a_source_that_cannot_be_read_any_more_is_not_waited_for() {
    let (mut world, source) = begun_on_the_second_of_two();
    world.unfit.insert(source);
    settle(&mut world);
    holds(&world, ConditionType::DataLost, ConditionStatus::True, ConditionReason::DataLost);
}

/// It had yet to begin the cluster anew, which nobody can know any more.
#[test]
fn a_source_that_is_lost_as_soon_as_its_plan_is_begun_leaves_an_old_majority_to_people() {
    let mut world = World::settled(3);
    for away in [world.name(0), world.name(2)] {
        world.lose_node(&away);
    }
    settle(&mut world);
    confirm(&mut world);
    until_begun(&mut world);
    let source = world.name(1);
    world.lose_volume(&source);
    world.nodes.clear();
    settle(&mut world);
    let plan = plan_of(&world);
    assert_eq!((plan.begun, plan.verdict), (None, RecoveryVerdict::LossPossible));
    confirm(&mut world);
    world.settle();
    world.assert_at_rest();
    assert_eq!(world.epoch.counter(), 2);
}

/// A disk that is another one than the plan was made on, or has moved on since.
#[test]
fn a_source_that_refuses_its_token_is_judged_anew_and_people_are_told_why() {
    let (mut world, source) = about_to_begin();
    let first = plan_of(&world).id;
    world.volumes.get_mut(&source).expect("it has a disk").log.last -= 1;
    settle(&mut world);
    let plan = plan_of(&world);
    assert!(plan.begun.is_none() && plan.id != first, "{plan:?}");
    let status = plan
        .why
        .iter()
        .any(|why| why == "db-1 refused to rebuild the cluster: the token is for another disk");
    assert!(status, "{:?}", plan.why);
    holds(&world, ConditionType::Recovery, ConditionStatus::True, ConditionReason::AwaitingConfirmation);
    confirm(&mut world);
    world.settle();
    world.assert_at_rest();
    assert_eq!(voters(&world), ["db-1", "db-3", "db-4"]);
}

#[test]
fn a_source_whose_disk_was_emptied_is_lost() {
    let (mut world, source) = about_to_begin();
    world.wipe(&source);
    settle(&mut world);
    holds(&world, ConditionType::DataLost, ConditionStatus::True, ConditionReason::DataLost);
}

/// Its disk may still hold what it began, and nobody else begins anything before that is known to be gone.
#[test]
fn a_source_whose_node_is_gone_is_waited_for_and_people_are_told() {
    let (mut world, source) = begun_on_the_second_of_two();
    world.lose_node(&source);
    let story = settle(&mut world);
    assert_story(
        &story[story.len() - 1..],
        "waits for manual action: bring node node-of-db-1 back, or delete the volume of db-1 if the \
         node is permanently lost",
    );
    world.nodes.clear();
    settle(&mut world);
    world.assert_at_rest();
}
