//! Members that return at new addresses, like recreated Pods, while DNS keeps the old address or has none.

use std::time::Duration;

use rand::Rng;
use rand::rngs::StdRng;

use crate::cluster::Cluster;
use crate::scenario::check_liveness;
use crate::trace::{count, fail, log};
use crate::world::{Id, config, machine, pick, world};
use crate::{copies, network};

pub(crate) fn run(cluster: &mut Cluster, plan: &mut StdRng) {
    let (members, election) = (world(|world| world.members()), config().timing.election);
    settle(cluster);
    // A rolling update, after which no name is right.
    for id in &members {
        recreate(cluster, *id, plan);
        settle(cluster);
        count("member served despite stale DNS");
    }
    // Clones with the flags of their originals must stop, although no name leads them to their twins.
    copies::clone_beside(cluster, pick(plan, &members), plan);
    // A second member fails during an admission. That may leave no quorum, so DNS catches up.
    for _ in 0..3 {
        let id = pick(plan, &members);
        recreate(cluster, id, plan);
        cluster.run_for(plan.random_range(Duration::ZERO..election));
        cluster.kill(pick(plan, &members));
        cluster.run_for(plan.random_range(election..3 * election));
        for id in &members {
            let ip = network::current_ip(*id);
            world(|world| world.network.records.insert(*id, Some(ip)));
        }
        settle(cluster);
    }
}

fn recreate(cluster: &mut Cluster, id: Id, plan: &mut StdRng) {
    log(format_args!("m{id} gets a new address"));
    if plan.random() {
        world(|world| world.network.records.insert(id, None));
    }
    machine(id, |machine| (machine.next_subnet, machine.is_stopping) = (machine.subnet + 2, true));
    if plan.random() {
        cluster.kill(id);
    }
    cluster.run_until(config().recovery_limit(), |world| {
        world.machines[&id].subnet == world.machines[&id].next_subnet
    });
}

fn settle(cluster: &mut Cluster) {
    check_liveness(cluster, &[]);
    cluster.run_for(config().timing.election);
    if !cluster.run_until(config().recovery_limit(), copies::is_in_sync) {
        fail("liveness", "the members are not in sync");
    }
}
