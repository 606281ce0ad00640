//! One voter has a memory limit that the keys outgrow. No alarm may stop the others, which `space` checks at each step.
//!
//! The small voter must stay within its limit and still count for the quorum, also if its peers or it itself restart.

use rand::Rng;
use rand::rngs::StdRng;

use crate::cluster::Cluster;
use crate::scenario::check_liveness;
use crate::space::Growth;
use crate::trace::{count, fail};
use crate::world::{Id, World, config, machine, world};

const LIMIT_BYTES: u64 = 4 << 20;
const KEY_BYTES: usize = 32 << 10;

pub(crate) fn run(cluster: &mut Cluster, plan: &mut StdRng) {
    let small = plan.random_range(1..=config().size);
    let others = Vec::from_iter((1..=config().size).filter(|id| *id != small));
    check_liveness(cluster, &[]);
    restart(cluster, small, Some(LIMIT_BYTES));
    check_liveness(cluster, &[]);
    grow_to(cluster, others[0], LIMIT_BYTES / 8 * 3);
    cluster.run_for(3 * config().link_unit());

    // From here on, nothing commits without the small voter.
    for id in others.iter().rev().take(config().minority()) {
        cluster.kill(*id);
        machine(*id, |machine| machine.is_held_down = true);
    }
    cluster.kill(small);
    cluster.run_for(config().recovery_limit() / 2);
    grow_to(cluster, others[0], LIMIT_BYTES / 4 * 3);
    cluster.kill(if plan.random() { small } else { others[0] });
    grow_to(cluster, others[0], LIMIT_BYTES);
    let held = world(|world| index_bytes(world, small));
    if held > LIMIT_BYTES / 8 * 5 {
        fail(
            "space",
            format_args!("m{small} has applied {held} bytes of keys, and its limit is {LIMIT_BYTES}"),
        );
    }
    restart(cluster, small, None);
}

pub(crate) fn note_aside(id: Id) {
    if machine(id, |machine| machine.memory_bytes.is_none()) {
        fail("space", format_args!("m{id} has stepped aside without a memory limit"));
    }
    count("small voter stepped aside");
}

fn restart(cluster: &mut Cluster, id: Id, memory_bytes: Option<u64>) {
    cluster.kill(id);
    machine(id, |machine| machine.memory_bytes = memory_bytes);
}

fn index_bytes(world: &World, id: Id) -> u64 {
    world.machines[&id].state().map_or(0, |state| state.store().index_bytes())
}

fn grow_to(cluster: &mut Cluster, id: Id, bytes: u64) {
    world(|world| world.space.key_padding = KEY_BYTES);
    world(|world| world.space.growth = Some(Growth::Writing));
    if !cluster.run_until(3 * config().recovery_limit(), |world| index_bytes(world, id) >= bytes) {
        fail(
            "liveness",
            format_args!("the keys of m{id} did not grow to {bytes} bytes beside a small voter"),
        );
    }
    world(|world| world.space.growth = None);
}
