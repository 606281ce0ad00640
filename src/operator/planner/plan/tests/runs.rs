//! Randomized tests of the planner against the model. Pods start, stop and die, the spec is edited, and the operator
//! crashes in the middle of a step, in any order. The model asserts its invariants at every step. Once the faults stop,
//! the cluster must converge to the spec.

use kvorum_api::{OnDrain, RetentionPolicy};
use rand::rngs::StdRng;
use rand::seq::{IndexedRandom, IteratorRandom};
use rand::{Rng, SeedableRng};

use super::model::World;
use crate::names::MemberName;

/// Enough to cover every pair of faults many times, and few enough to run in seconds.
const SEEDS: u64 = 400;

const MOVES: usize = 120;

fn any_pod(world: &World, random: &mut StdRng) -> Option<MemberName> {
    world.pods.keys().choose(random).cloned()
}

fn disturb(world: &mut World, random: &mut StdRng) {
    match random.random_range(0..100) {
        // A complete reconcile.
        0..40 => drop(world.reconcile(1.0, true)),
        // The operator crashes in the middle of its step.
        40..46 => drop(world.reconcile(random.random_range(0.0..1.0), true)),
        // The status is not written.
        46..50 => drop(world.reconcile(1.0, false)),
        50..90 => {
            if let Some(member) = any_pod(world, random) {
                world.advance(&member);
            }
        }
        90..94 => {
            if let Some(member) = any_pod(world, random).filter(|member| world.survives_without(member)) {
                world.kill(&member);
            }
        }
        94 => {
            if let Some(member) = any_pod(world, random).filter(|member| world.survives_without(member)) {
                world.drain(&member);
            }
        }
        95 => {
            if let Some(member) = any_pod(world, random).filter(|member| world.survives_without(member)) {
                world.lose_pod(&member);
            }
        }
        96 => {
            // With fewer than three voters, the loss of a volume would cost the quorum or the data.
            let has_redundancy = world.voters() > 2;
            if let Some(member) =
                any_pod(world, random).filter(|member| has_redundancy && world.survives_without(member))
            {
                world.lose_volume(&member);
            }
        }
        97 if random.random() => world.nodes.clear(),
        97 => world.spec.replicas = *[1, 2, 3, 4, 5].choose(random).unwrap_or(&3),
        98 => world.spec.timing.election_timeout_ms = *[1_000, 2_000, 3_000].choose(random).unwrap_or(&1_000),
        _ if random.random() => world.status = Default::default(),
        _ => world.member_to_replace = Some(random.random_range(0..6)),
    }
}

#[test]
fn random_faults_keep_the_quorum_and_the_cluster_converges() {
    for seed in 0..SEEDS {
        let mut random = StdRng::seed_from_u64(seed);
        let mut world = World::new(*[1, 2, 3, 5].choose(&mut random).unwrap_or(&3));
        world.spec.replacement.max_per_hour = 16;
        world.spec.replacement.on_drain = if random.random() { OnDrain::Migrate } else { OnDrain::Wait };
        world.spec.storage.retention.on_scale_in =
            if random.random() { RetentionPolicy::Delete } else { RetentionPolicy::Retain };
        let run = std::panic::AssertUnwindSafe(|| {
            for _ in 0..MOVES {
                disturb(&mut world, &mut random);
            }
            world.nodes.clear();
            world.settle();
            world.assert_at_rest();
        });
        if let Err(panic) = std::panic::catch_unwind(run) {
            let last = world.history.len().saturating_sub(40);
            let history = world.history[last..].join("\n");
            panic!("seed {seed}: {:?}, after\n{history}", panic.downcast_ref::<String>());
        }
    }
}

/// Crashes the operator once in each run: before, during or after one of its steps.
#[test]
fn the_operator_may_crash_at_any_step() {
    let edits: [fn(&mut World); 3] = [
        |world| world.spec.replicas = 5,
        |world| world.spec.replicas = 1,
        |world| world.spec.timing.election_timeout_ms = 2_000,
    ];
    for edit in edits {
        for crash_at in 0..40 {
            for part in [0.0, 0.3, 0.6, 1.0] {
                let mut world = World::new(3);
                for step in 0..40 {
                    if step == 12 {
                        edit(&mut world);
                    }
                    let _plan = world.reconcile(if step == crash_at { part } else { 1.0 }, step != crash_at);
                    world.advance_all();
                }
                world.settle();
                world.assert_at_rest();
            }
        }
    }
}
