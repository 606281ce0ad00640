//! Members that return at new addresses, like recreated Pods, while DNS keeps the old address or has none.

use std::time::Duration;

use kvorum_core::types::MemberId;
use rand::Rng;
use rand::rngs::StdRng;

use crate::cluster::Cluster;
use crate::disk::Disk;
use crate::scenario::check_liveness;
use crate::trace::{count, fail, log};
use crate::world::{Id, World, config, machine, pick, world};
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
        refresh_dns(&members);
        settle(cluster);
    }
    lose_admitting_leader(cluster, &members, plan);
    restore_outdated_volume(cluster, &members, plan);
}

/// Puts back a volume snapshot from before a change of address. The others must admit it again.
fn restore_outdated_volume(cluster: &mut Cluster, members: &[Id], plan: &mut StdRng) {
    let id = pick(plan, members);
    let snapshot = machine(id, |machine| machine.disk.fs.copy_all());
    recreate(cluster, id, plan);
    settle(cluster);
    cluster.kill(id);
    machine(id, |machine| machine.disk = Disk::new(snapshot));
    if plan.random() {
        refresh_dns(members);
    }
    settle(cluster);
}

/// The leader commits an admission, and fails before another member learns of the commit. A bare quorum remains.
fn lose_admitting_leader(cluster: &mut Cluster, members: &[Id], plan: &mut StdRng) {
    let leader = world(|world| world.leader()).expect("a settled cluster has a leader");
    let mut followers = members.iter().copied().filter(|id| *id != leader);
    let moved = followers.next().expect("the cluster has followers");
    let number = |world: &World| -> Option<u64> {
        Some(world.machines[&leader].state()?.incarnation(MemberId(moved))?.number)
    };
    let before = world(|world| number(world));
    recreate(cluster, moved, plan);
    if !cluster.run_until(config().recovery_limit(), |world| number(world) > before) {
        fail("liveness", format_args!("m{moved} was not admitted at its new address"));
    }
    let lost: Vec<Id> = std::iter::once(leader).chain(followers).take(config().minority()).collect();
    for id in &lost {
        cluster.cut_power(*id);
        machine(*id, |machine| machine.is_held_down = true);
    }
    refresh_dns(members);
    check_liveness(cluster, &lost);
    settle(cluster);
}

fn refresh_dns(members: &[Id]) {
    for id in members {
        let ip = network::current_ip(*id);
        world(|world| world.network.records.insert(*id, Some(ip)));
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
