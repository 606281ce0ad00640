//! A third party evicts a voter at any moment of a change, as far as the PodDisruptionBudget lets it.

use super::model::World;
use crate::step::Step;

/// Runs the change to its end. Before each step is performed, a copy of the world has each voter evicted in turn.
/// Returns how many of these evictions the budget has granted.
fn evict_before_each_step(mut world: World) -> usize {
    let mut granted = 0;
    for _ in 0..200 {
        let decision = world.decide();
        if matches!(decision.plan.step, Step::Stop { .. } | Step::Remove { .. }) {
            for victim in world.pods.keys() {
                let mut raced = world.clone();
                if !raced.evict(victim) {
                    continue;
                }
                granted += 1;
                raced.act_late(&decision);
                assert!(raced.voters_down() <= 1, "{} beside an eviction of {victim}", decision.plan.step);
                raced.settle();
                raced.assert_as_specified();
            }
        }
        world.act(&decision, 1.0, true);
        if decision.plan.step == Step::Nothing {
            world.advance_all();
        }
    }
    world.assert_at_rest();
    granted
}

#[test]
fn a_rolling_update_and_an_eviction_never_stop_two_voters() {
    for replicas in [3, 5] {
        let mut world = World::settled(replicas);
        world.spec.snapshot_count = 500;
        assert!(evict_before_each_step(world) > 0);
    }
}

#[test]
fn a_removal_and_an_eviction_never_take_two_voters() {
    for (from, to) in [(3, 2), (5, 3)] {
        let mut world = World::settled(from);
        world.spec.replicas = to;
        assert!(evict_before_each_step(world) > 0);
    }
    let mut world = World::settled(3);
    world.member_to_replace = Some(1);
    assert!(evict_before_each_step(world) > 0);
}

#[test]
fn two_members_are_updated_although_the_budget_grants_no_eviction() {
    let mut world = World::settled(2);
    world.spec.snapshot_count = 500;
    assert_eq!(evict_before_each_step(world), 0);
}

#[test]
fn stopping_a_voter_that_only_the_operator_cannot_reach_excludes_an_eviction() {
    let mut world = World::settled(3);
    let hidden = world.name(2);
    world.hidden_from_operator.insert(hidden.clone());
    world.spec.snapshot_count = 500;
    let decision = world.decide();
    assert_eq!(decision.plan.step, Step::Stop { member: hidden, basis: crate::step::Basis::Spare });
    assert!(world.evict(&world.name(1)));
    world.act_late(&decision);
    assert_eq!(world.voters_down(), 1);
}
