//! One fault in a healthy cluster, which the simulator does not heal. The other members must write again by themselves.
//!
//! The fault may strike at any step of a replacement. A member that is down is replaced without a further fault.

use std::time::Duration;

use rand::Rng;
use rand::rngs::StdRng;

use crate::cluster::Cluster;
use crate::damage::Place;
use crate::faults::{self, Fault};
use crate::scenario::check_liveness;
use crate::trace::{count, fail, log};
use crate::world::{Id, config, machine, pick, world};
use crate::{admin, damage};

/// These need a person, or are no fault of one member.
const EXCLUDED: [Fault; 5] =
    [Fault::QuorumLoss, Fault::DataGrowth, Fault::Replace, Fault::Upgrade, Fault::ScatteredDamage];

pub(crate) fn run(cluster: &mut Cluster, plan: &mut StdRng) {
    let election = config().timing.election;
    check_liveness(cluster, &[]);
    cluster.run_for(plan.random_range(3 * election..8 * election));
    let faulty = match plan.random_range(0..8) {
        0 => replace_failed_member(cluster, plan),
        1 => replace_beside_damage(cluster, plan),
        2..5 => inject(cluster, plan),
        _ => {
            let old = pick(plan, &members());
            world(|world| admin::begin_replacement(world, old, plan.random(), false));
            cluster.run_for(plan.random_range(Duration::ZERO..2 * election));
            if world(|world| world.admin.replacement.is_some()) {
                count("single fault during a membership change");
            }
            inject(cluster, plan)
        }
    };
    // A fault may take effect only at a later write, or when a connection times out.
    for time in [election, 5 * config().link_unit()] {
        cluster.run_for(plan.random_range(time / 2..time));
        check_liveness(cluster, faulty.as_slice());
    }
    damage::check_repair(cluster);
    count("writes resumed after a single fault");
}

fn members() -> Vec<Id> {
    world(|world| world.members())
}

fn choose_target(plan: &mut StdRng) -> Id {
    let any = pick(plan, &members());
    world(|world| world.leader().filter(|id| !world.machines[id].is_removed))
        .filter(|_| plan.random())
        .unwrap_or(any)
}

/// Injects any fault. Returns its target, unless that member must write again too.
fn inject(cluster: &mut Cluster, plan: &mut StdRng) -> Option<Id> {
    let mut choices = if plan.random() { Fault::BASIC.to_vec() } else { Fault::SELF_REPAIR.to_vec() };
    choices.retain(|fault| !EXCLUDED.contains(fault));
    let (fault, target) = (pick(plan, &choices), choose_target(plan));
    faults::inject_on(cluster, fault, vec![target], plan);
    Some(target).filter(|_| Fault::BASIC.contains(&fault) || fault == Fault::FilledDisk)
}

fn replace_failed_member(cluster: &mut Cluster, plan: &mut StdRng) -> Option<Id> {
    let old = choose_target(plan);
    if plan.random() {
        faults::inject_on(cluster, Fault::FilledDisk, vec![old], plan);
    } else {
        log(format_args!("m{old} fails for good"));
        cluster.kill(old);
        machine(old, |machine| machine.is_held_down = true);
    }
    cluster.run_for(plan.random_range(Duration::ZERO..3 * config().timing.election));
    if config().strict_reconfig && config().size == 3 {
        replace_one_of_three(cluster, old, plan.random());
    } else {
        replace(cluster, old, plan);
    }
    count("failed member replaced");
    Some(old)
}

/// Two voters are no quorum of four, so the strict check accepts the new member only after the failed one is removed.
fn replace_one_of_three(cluster: &mut Cluster, old: Id, as_learner: bool) {
    if machine(old, |machine| machine.is_held_down) {
        // The leader notices the failure, and its other link becomes old enough to count.
        cluster.run_for(config().recovery_limit());
        world(|world| admin::begin_replacement(world, old, as_learner, false));
        let addition = world(|world| world.admin.replacement);
        if !cluster.run_until(config().recovery_limit(), |world| world.admin.refused == addition) {
            fail("reconfiguration", format_args!("{addition:?} was not refused although m{old} is down"));
        }
        count("strict check refused an addition beside a failed member");
    }
    world(|world| admin::begin_replacement(world, old, as_learner, true));
    wait_for_replacement(cluster);
}

/// The snapshot for the new member may be the first read of the damaged value.
fn replace_beside_damage(cluster: &mut Cluster, plan: &mut StdRng) -> Option<Id> {
    let damaged = world(|world| world.leader()).unwrap_or(1);
    if damage::inject_on(cluster, Place::Value, damaged, false, plan) {
        count("member replaced beside a damaged leader");
    }
    let others: Vec<Id> = members().into_iter().filter(|id| *id != damaged).collect();
    replace(cluster, pick(plan, &others), plan);
    None
}

fn replace(cluster: &mut Cluster, old: Id, plan: &mut StdRng) {
    world(|world| admin::begin_replacement(world, old, plan.random(), plan.random()));
    wait_for_replacement(cluster);
}

fn wait_for_replacement(cluster: &mut Cluster) {
    if !cluster.run_until(2 * config().recovery_limit(), |world| world.admin.replacement.is_none()) {
        fail("liveness", format_args!("{:?} did not finish", world(|world| world.admin.replacement)));
    }
}
