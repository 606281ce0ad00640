//! The planner breaks ties by ordinal, so a step can merely swap the roles of two members. A key that ignores their
//! order does not change then, although the cluster is not at rest.

use std::collections::BTreeSet;

use super::super::model::World;
use super::moves::{Edit, Fault, Move, Span, take, try_undisturbed};
use super::{Budget, Scope, coarse, explore_from, settled};
use crate::step::Step;

/// Returns the undisturbed moves up to the first that changes the key, or `None` if the cluster comes to rest before.
pub(super) fn path_to_progress(start: &World, scope: Scope) -> Option<Vec<Move>> {
    let key = start.key();
    let mut world = start.clone();
    let mut path = Vec::new();
    let mut seen = BTreeSet::new();
    while world.key() == key {
        assert!(seen.insert(ordered_key(&world)), "members swap their roles forever");
        let (what, next) = first_change(&world, scope)?;
        path.push(what);
        world = next;
    }
    Some(path)
}

/// Returns the first undisturbed move that changes anything, including the order of members, and its result.
fn first_change(world: &World, scope: Scope) -> Option<(Move, World)> {
    let key = ordered_key(world);
    let decision = world.clone().decide();
    let mut first = None;
    try_undisturbed(world, &decision, scope, |what| {
        let mut next = world.clone();
        let is_possible = take(&mut next, &what, &decision);
        if is_possible && first.is_none() && ordered_key(&next) != key {
            first = Some((what, next));
        }
        is_possible
    });
    first
}

fn ordered_key(world: &World) -> u128 {
    let mut world = world.clone();
    world.ignores_order = false;
    world.key()
}

/// Checks that after `moves` the next step is `swap`, that it keeps the key, and that the cluster still converges.
fn assert_converges_after_swap(mut world: World, moves: Vec<Move>, swap: &str) {
    world.freeze_clock();
    let decision = world.decide();
    assert!(take(&mut world, &Move::Sequence(moves), &decision), "a move is not possible");

    let mut next = world.clone();
    let decision = next.decide();
    take(&mut next, &Move::Reconciliation, &decision);
    assert_eq!(decision.plan.step.to_string(), swap);
    assert_eq!(next.key(), world.key());

    explore_from(world, Scope::Members, Budget::NONE);
}

#[test]
fn a_scale_in_that_switches_to_another_unreachable_member_completes() {
    let world = coarse(World::new(5));
    let [first, last] = [0, 4].map(|ordinal| world.name(ordinal));
    let mut moves = vec![Move::Reconciliation];
    moves.extend((0..5).map(|ordinal| Move::Advance(world.name(ordinal))));
    moves.extend([
        Move::Reconciliation,
        Move::Time(Span::Minute),
        Move::Advance(first.clone()),
        Move::Reconciliation,
    ]);
    moves.extend([Move::Edit(Edit::Replicas(4)), Move::Fault(Fault::CutOff(first)), Move::Reconciliation]);
    moves.push(Move::Fault(Fault::CutOff(last)));
    assert_converges_after_swap(world, moves, "update db-0 as voter, db-4 as leaving");
}

/// A damaged member still serves, so its removal waits for its clients to leave.
#[test]
fn a_scale_in_that_switches_to_another_damaged_member_completes() {
    let world = coarse(settled(5));
    let [first, second] = [1, 2].map(|ordinal| Move::Fault(Fault::Corrupt(world.name(ordinal))));
    let moves = vec![Move::Edit(Edit::Replicas(4)), first, Move::Reconciliation, second];
    assert_converges_after_swap(world, moves, "update db-1 as voter, db-2 as leaving");
}

#[test]
fn a_settled_cluster_has_no_path_to_progress() {
    let mut world = coarse(settled(5));
    world.freeze_clock();
    assert_eq!(world.reconcile(1.0, true).step, Step::Nothing);
    assert_eq!(path_to_progress(&world, Scope::Members), None);
}
