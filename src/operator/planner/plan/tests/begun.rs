//! Faults of the source, the member that the cluster is rebuilt from, after a recovery has started.

use kvorum_api::{ConditionReason, ConditionStatus, ConditionType, NextAction, RecoveryVerdict};

use super::model::World;
use super::recovery::{assert_condition, confirm, lose_volumes, plan_of, settle, voters};
use super::stories::assert_story;
use crate::names::MemberName;

/// Reconciles until the recovery plan has started. By then the source has only been asked to stop.
pub(super) fn until_plan_starts(world: &mut World) {
    while plan_of(world).begun.is_none() {
        let _plan = world.reconcile(1.0, true);
    }
}

/// Returns a cluster of three whose confirmed recovery has just started, and the source. Only the volume of db-1 is left.
pub(super) fn about_to_rebuild() -> (World, MemberName) {
    let mut world = World::settled(3);
    lose_volumes(&mut world, &[0, 2]);
    settle(&mut world);
    confirm(&mut world);
    until_plan_starts(&mut world);
    let source = world.name(1);
    (world, source)
}

/// Runs until the source has rebuilt the cluster. The operator has not observed the new epoch yet.
fn until_rebuilt(world: &mut World) {
    for _ in 0..60 {
        let _plan = world.reconcile(1.0, true);
        world.advance_all();
        if world.epoch.counter() == 1 {
            return;
        }
    }
    panic!("the cluster is never rebuilt");
}

/// Returns a cluster of two or three that db-1 has just rebuilt, and that source. The other members' nodes are gone, but
/// their volumes are intact and may return.
pub(super) fn rebuilt_without_the_others(replicas: i32) -> (World, MemberName) {
    let mut world = World::settled(replicas);
    world.start_writes();
    for ordinal in (0..replicas.unsigned_abs()).filter(|ordinal| *ordinal != 1) {
        let away = world.name(ordinal);
        world.lose_node(&away);
    }
    if replicas == 3 {
        settle(&mut world);
        confirm(&mut world);
    }
    until_rebuilt(&mut world);
    let source = world.name(1);
    (world, source)
}

#[test]
fn an_unresponsive_source_is_reported_once_its_pod_has_had_time_to_start() {
    let (mut world, source) = about_to_rebuild();
    world.wait(3_600);
    until_rebuilt(&mut world);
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

/// Until then, the old volumes may be all that is left after one more loss.
#[test]
fn volumes_of_an_earlier_epoch_are_not_retired_until_the_cluster_has_regrown() {
    let (mut world, _source) = rebuilt_without_the_others(3);
    world.nodes.clear();
    let story = world.settle();
    let last_promotion = story.iter().rposition(|line| line.starts_with("promote"));
    let first_retirement = story.iter().position(|line| line.starts_with("retain"));
    assert!(last_promotion.is_some() && last_promotion < first_retirement, "{story:#?}");
    world.assert_at_rest();
}

/// The writes of the new epoch were only on the source's volume. The old volumes that return are half or most of the
/// recorded voters, but that does not prove that no write is lost.
#[test]
fn losing_the_only_volume_of_a_new_epoch_needs_a_confirmed_recovery_from_the_old_one() {
    let cases = [2, 3].into_iter().flat_map(|replicas| [0, 1, 2].map(|reconciles| (replicas, reconciles)));
    for (replicas, reconciles) in cases {
        let (mut world, source) = rebuilt_without_the_others(replicas);
        // The result is the same whether or not the operator has observed the new epoch.
        (0..reconciles).for_each(|_| drop(world.reconcile(0.0, true)));
        world.lose_volume(&source);
        world.nodes.clear();
        let story = settle(&mut world);
        assert!(
            story.last().is_some_and(|last| last.contains("confirm-recovery")),
            "{reconciles}: {story:#?}"
        );
        let plan = plan_of(&world);
        // In the cluster of three, db-2 was the last leader.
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

/// Returns a cluster of two that db-1 has just rebuilt after db-0 lost its volume, and that source.
fn rebuilt_from_one_of_two() -> (World, MemberName) {
    let mut world = World::settled(2);
    lose_volumes(&mut world, &[0]);
    until_rebuilt(&mut world);
    let source = world.name(1);
    (world, source)
}

#[test]
fn a_source_that_becomes_unreadable_is_reported_as_data_loss() {
    let (mut world, source) = rebuilt_from_one_of_two();
    world.unfit.insert(source);
    settle(&mut world);
    assert_condition(&world, ConditionType::DataLost, ConditionStatus::True, ConditionReason::DataLost);
}

/// The source had not rebuilt the cluster yet, but the operator cannot know that.
#[test]
fn an_old_majority_needs_confirmation_if_the_source_is_lost_after_the_plan_starts() {
    let mut world = World::settled(3);
    for away in [world.name(0), world.name(2)] {
        world.lose_node(&away);
    }
    settle(&mut world);
    confirm(&mut world);
    until_plan_starts(&mut world);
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

/// The source refuses the token if its volume was swapped, or has changed, since the plan was made.
#[test]
fn a_source_that_refuses_its_token_causes_a_new_plan_that_gives_the_reason() {
    let (mut world, source) = about_to_rebuild();
    let first = plan_of(&world).id;
    world.volumes.get_mut(&source).expect("the volume exists").log.last -= 1;
    settle(&mut world);
    let plan = plan_of(&world);
    assert!(plan.begun.is_none() && plan.id != first, "{plan:?}");
    let names_refusal = plan
        .why
        .iter()
        .any(|why| why == "db-1 refused to rebuild the cluster: the token is for another disk");
    assert!(names_refusal, "{:?}", plan.why);
    assert_condition(
        &world,
        ConditionType::Recovery,
        ConditionStatus::True,
        ConditionReason::AwaitingConfirmation,
    );
    confirm(&mut world);
    world.settle();
    world.assert_at_rest();
    assert_eq!(voters(&world), ["db-1", "db-3", "db-4"]);
}

#[test]
fn a_wiped_source_is_reported_as_data_loss() {
    let (mut world, source) = about_to_rebuild();
    world.wipe(&source);
    settle(&mut world);
    assert_condition(&world, ConditionType::DataLost, ConditionStatus::True, ConditionReason::DataLost);
}

/// The source's volume may still contain the rebuilt cluster, so no other recovery starts until it is known to be gone.
#[test]
fn a_source_whose_node_is_gone_needs_manual_action() {
    let (mut world, source) = rebuilt_from_one_of_two();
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
