//! Disks that start at another address: copies, which must stay out, and moved members, which must come back.
//!
//! | Mode | Twin at the copy's start | The copy |
//! |---|---|---|
//! | Strict | Up or down | Is *barred*: no write through it may ever be applied |
//! | Default | Up | Is barred, also while the twin restarts later |
//! | Default | Down | Looks like a moved member. Below level 4, it may serve until the twin is back |
//!
//! In each case, the copy must stop once its twin runs. No network fault hides the twin from it. From level 4, a copy that a
//! quorum has admitted is the member, and its twin must stop instead.

use std::time::Duration;

use kvorum_core::types::MemberId;
use kvorum_state::apply::INCARNATION_FEATURE_LEVEL;
use rand::Rng;
use rand::rngs::StdRng;

use crate::cluster::Cluster;
use crate::disk::Disk;
use crate::network;
use crate::trace::{count, fail, log};
use crate::world::{Id, Machine, World, config, machine, world};

/// The copy of member N runs on the machine with this ID plus N.
const COPY_IDS: Id = 100;
/// A member moves at most once, into this subnet.
const NEW_SUBNET: u8 = 1;

/// Marks a machine whose disk is a copy.
#[derive(Clone, Copy)]
pub(crate) struct Copied {
    is_barred: bool,
}

/// Returns the member that a machine's process acts as.
pub(crate) fn member_on(id: Id) -> Id {
    id % COPY_IDS
}

pub(crate) fn is_barred(id: Id) -> bool {
    machine(id, |machine| machine.copied.is_some_and(|copied| copied.is_barred))
}

/// Returns whether the member stays at its first address.
fn is_settled(world: &World, id: Id) -> bool {
    let is_leaving = world.admin.replacement.is_some_and(|replacement| replacement.old == id);
    let machine = &world.machines[&id];
    !is_leaving && !machine.is_removed && machine.next_subnet != NEW_SUBNET && world.admin.update != Some(id)
}

/// Returns whether the member has joined the cluster and has no damage.
fn can_copy(machine: &Machine, id: Id) -> bool {
    machine.damage.is_none()
        && machine.state().is_some_and(|state| state.members().get(MemberId(id)).is_some())
}

/// Starts a snapshot of the member's volume, in place of any earlier copy.
fn start_copy(cluster: &mut Cluster, id: Id, copied: Copied, rng: &mut StdRng) {
    let copy_id = COPY_IDS + id;
    log(format_args!("m{copy_id} is a copy of m{id}"));
    if world(|world| world.machines.contains_key(&copy_id)) {
        cluster.kill(copy_id);
    }
    world(|world| {
        let Machine { ref disk, stored_level, allowed_level, .. } = world.machines[&id];
        let disk = Disk::new(disk.fs.crash(rng));
        disk.fs.unfill();
        let copy = Machine { disk, stored_level, allowed_level, copied: Some(copied), ..Machine::default() };
        world.machines.insert(copy_id, copy);
    });
}

fn has_stopped(world: &World, original: Id) -> bool {
    world.machines[&(COPY_IDS + original)].is_removed
}

/// Starts barred copies of the targets, and then restarts the originals in turn. Returns whether there is a copy.
pub(crate) fn copy(cluster: &mut Cluster, targets: &[Id], rng: &mut StdRng) -> bool {
    let config = config();
    let mut originals = targets.to_vec();
    world(|world| {
        let is_in_sight = |id: Id| is_settled(world, id) && world.machines[&id].is_healthy();
        originals.retain(|id| can_copy(&world.machines[id], *id) && (config.is_strict || is_in_sight(*id)));
    });
    originals.iter().for_each(|id| start_copy(cluster, *id, Copied { is_barred: true }, rng));
    if !config.is_strict || rng.random() {
        cluster.run_until(2 * config.link_unit(), |world| originals.iter().all(|id| has_stopped(world, *id)));
    } else if let Some(first) = originals.first() {
        count("copy started in strict mode while its twin was down");
        cluster.kill(*first);
    }
    for id in originals.iter().take(2) {
        let was_held_down = machine(*id, |machine| {
            machine.is_stopping = machine.is_running;
            std::mem::replace(&mut machine.is_held_down, true)
        });
        cluster.run_for(rng.random_range(config.timing.election..4 * config.timing.election));
        machine(*id, |machine| machine.is_held_down = was_held_down);
        cluster.run_for(config.timing.election);
    }
    !originals.is_empty()
}

/// Starts a barred copy beside its running twin, and requires that it stops.
pub(crate) fn clone_beside(cluster: &mut Cluster, id: Id, rng: &mut StdRng) {
    start_copy(cluster, id, Copied { is_barred: true }, rng);
    check_all_stopped(cluster);
}

/// Lets a copy run while its twin is down, and then starts the twin. Returns whether it did.
///
/// The twin lacks what the copy has acknowledged, like a rolled-back volume. So no other fault is active meanwhile.
pub(crate) fn stand_in(cluster: &mut Cluster, id: Id, rng: &mut StdRng) -> bool {
    let (election, limit) = (config().timing.election, config().recovery_limit());
    log("HEAL all");
    cluster.heal_except(&[]);
    if !cluster.run_until(limit, is_in_sync) || !world(|world| is_settled(world, id)) {
        return false;
    }
    machine(id, |machine| (machine.is_stopping, machine.is_held_down) = (true, true));
    cluster.run_until(limit, |world| !world.machines[&id].is_running);
    start_copy(cluster, id, Copied { is_barred: false }, rng);
    cluster.run_for(rng.random_range(2 * election..6 * election));
    machine(id, |machine| machine.is_held_down = false);
    let is_superseded = |world: &World| world.machines[&id].is_held_down;
    cluster.run_until(limit, |world| has_stopped(world, id) || is_superseded(world));
    if world(|world| is_superseded(world)) {
        log(format_args!("the copy of m{id} moves to the registered address"));
        cluster.kill(COPY_IDS + id);
        let fs = machine(COPY_IDS + id, |copy| {
            copy.is_removed = true;
            copy.disk.fs.copy_all()
        });
        machine(id, |machine| (machine.disk, machine.is_held_down) = (Disk::new(fs), false));
    } else if !world(|world| has_stopped(world, id)) {
        fail("copy", format_args!("the copy of m{id} still runs {limit:?} after its twin has returned"));
    }
    if !cluster.run_until(limit, is_in_sync) {
        fail(
            "copy",
            format_args!("the members are not in sync {limit:?} after the copy of m{id} has stopped"),
        );
    }
    true
}

/// Returns whether all members are healthy and have applied the whole history.
pub(crate) fn is_in_sync(world: &World) -> bool {
    let has_history = |machine: &Machine| {
        machine.state().is_some_and(|state| state.store().revision() == world.history.revision())
    };
    let is_up =
        |machine: &Machine| machine.serving.is_some() && !machine.is_stopping && machine.damage.is_none();
    world.admin.is_idle()
        && world.leader().is_some()
        && world.all_members(|machine| is_up(machine) && has_history(machine))
}

/// Records that a process has found its twin. As in the product, it never starts on that disk again.
pub(crate) fn mark(id: Id) {
    if member_on(id) == id {
        let stands_in =
            |copy: &Machine| !copy.is_removed && copy.copied.is_some_and(|copied| !copied.is_barred);
        if !world(|world| world.machines.get(&(COPY_IDS + id)).is_some_and(stands_in)) {
            fail("copy", format_args!("m{id} took itself for a copy"));
        }
        count("original superseded by its copy");
        return machine(id, |machine| machine.is_held_down = true);
    }
    count("copy found its twin");
    machine(id, |machine| machine.is_removed = true);
}

/// Requires that each copy stops, if its twin runs at the address that the copy knows.
pub(crate) fn check_all_stopped(cluster: &mut Cluster) {
    let find_running = |world: &World| {
        let is_running = |id: &Id| world.machines.contains_key(&(COPY_IDS + id)) && !has_stopped(world, *id);
        world.members().into_iter().filter(|id| is_settled(world, *id)).find(is_running)
    };
    cluster.run_until(config().recovery_limit(), |world| find_running(world).is_none());
    if let Some(id) = world(|world| find_running(world)) {
        fail("copy", format_args!("the copy of m{id} still runs beside its twin"));
    }
}

pub(crate) fn urls_after_move(id: Id) -> Vec<String> {
    network::ip_urls(network::ip_in(NEW_SUBNET, id))
}

/// Returns whether some member may not know the address that this member has, or is about to have.
fn is_unregistered(world: &World, id: Id) -> bool {
    let knows_address = |machine: &Machine| {
        let members = machine.state().map(|state| state.members());
        members.is_some_and(|members| {
            members.get(MemberId(id)).is_some_and(|member| member.peer_urls == urls_after_move(id))
        })
    };
    let Machine { subnet, next_subnet, .. } = world.machines[&id];
    world.admin.update == Some(id)
        || subnet != next_subnet
        || (subnet == NEW_SUBNET && !world.all_members(knows_address))
}

/// Returns whether the member needs the others until `member update` has reached them.
pub(crate) fn is_moving(world: &World, id: Id) -> bool {
    (world.config.is_strict || world.machines[&id].stored_level >= INCARNATION_FEATURE_LEVEL)
        && is_unregistered(world, id)
}

/// Moves a member, with `member update` before, afterwards or, in the default mode, not at all. Returns whether it did.
///
/// Two members with unregistered addresses cannot find each other, so an earlier move is registered instead.
pub(crate) fn relocate(cluster: &mut Cluster, id: Id, rng: &mut StdRng) -> bool {
    if let Some(earlier) = world(|world| world.members().into_iter().find(|id| is_unregistered(world, *id))) {
        world(|world| world.admin.update = world.admin.update.or(Some(earlier)));
        return false;
    }
    // A running copy would lose sight of its twin.
    let has_copy = |world: &World| world.machines.get(&(COPY_IDS + id)).is_some_and(|copy| !copy.is_removed);
    if !world(|world| is_settled(world, id) && can_copy(&world.machines[&id], id) && !has_copy(world)) {
        return false;
    }
    let order = rng.random_range(0..if config().is_strict { 2 } else { 4 });
    if order > 0 {
        count("member moved before its update");
        machine(id, restart_in_new_subnet);
        cluster.run_for(rng.random_range(Duration::ZERO..3 * config().timing.election));
    }
    if order < 2 {
        world(|world| world.admin.update = Some(id));
    }
    true
}

/// Records that the new address is in the member list, and moves the member if it is not there yet.
pub(crate) fn finish_update(world: &mut World, id: Id) {
    if world.admin.update.take_if(|updated| *updated == id).is_some() {
        count("member updated");
        restart_in_new_subnet(world.machines.get_mut(&id).expect("the machine exists"));
    }
}

fn restart_in_new_subnet(machine: &mut Machine) {
    if machine.next_subnet != NEW_SUBNET {
        (machine.next_subnet, machine.is_stopping) = (NEW_SUBNET, machine.is_running);
    }
}
