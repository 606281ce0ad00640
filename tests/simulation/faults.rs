//! The faults that a seed can inject. Most last until [`Cluster::heal_except`] ends them. Damage, copies and moves
//! are left to the members.

use std::time::Duration;

use kvorum_core::feature::FeatureLevel;
use rand::Rng;
use rand::rngs::StdRng;
use rand::seq::{IndexedRandom, SliceRandom};

use crate::cluster::Cluster;
use crate::damage::Place;
use crate::leases::DRIFT_MAX;
use crate::network::{ConnectionState, PathFault};
use crate::space::SMALL_DISK_BYTES;
use crate::trace::{self, count, log};
use crate::world::{Id, World, config, machine, millis, world};
use crate::{admin, copies, damage, space};

const SELF_REPAIR_LEVEL: FeatureLevel = FeatureLevel(3);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fault {
    Partition,
    OneWayPartition,
    LinkCut,
    /// A firewall drops new connections to the targets.
    InboundBlocked,
    /// A firewall drops new connections from the targets.
    OutboundBlocked,
    Reset,
    Delay,
    /// Writes are dropped for a while, on old and new connections.
    ByteLoss,
    /// Some open connections drop all writes from now on.
    Blackhole,
    SlowDisk,
    HungDisk,
    FailedSync,
    FullDisk,
    Kill,
    Shutdown,
    /// All followers are down for longer than a lease lasts.
    QuorumLoss,
    PowerCut,
    PowerCutOfAll,
    Pause,
    ClockDrift,
    Replace,
    Transfer,
    /// A rolling restart that allows the latest feature level.
    Upgrade,
    Damage(Place),
    /// Each member has another damaged value.
    ScatteredDamage,
    /// Another program fills the volume.
    FilledDisk,
    /// Clients write until the members' own data fills their volumes.
    DataGrowth,
    /// A copy of the disk starts at another address.
    Copy,
    CopyOfAll,
    /// A copy starts while its twin is down, and the twin returns.
    StandIn,
    /// The member restarts at another address.
    Move,
}

impl Fault {
    pub(crate) const BASIC: [Self; 23] = [
        Self::Partition,
        Self::OneWayPartition,
        Self::LinkCut,
        Self::InboundBlocked,
        Self::OutboundBlocked,
        Self::Reset,
        Self::Delay,
        Self::ByteLoss,
        Self::Blackhole,
        Self::SlowDisk,
        Self::HungDisk,
        Self::FailedSync,
        Self::FullDisk,
        Self::Kill,
        Self::Shutdown,
        Self::QuorumLoss,
        Self::PowerCut,
        Self::PowerCutOfAll,
        Self::Pause,
        Self::ClockDrift,
        Self::Replace,
        Self::Transfer,
        Self::Upgrade,
    ];

    /// The faults that members handle from [`SELF_REPAIR_LEVEL`] on.
    pub(crate) const SELF_REPAIR: [Self; 13] = [
        Self::Damage(Place::Value),
        Self::Damage(Place::BlockHead),
        Self::Damage(Place::Checkpoint),
        Self::Damage(Place::SegmentEnd),
        Self::Damage(Place::WholeSegment),
        Self::Damage(Place::OldWalFile),
        Self::ScatteredDamage,
        Self::FilledDisk,
        Self::DataGrowth,
        Self::Copy,
        Self::CopyOfAll,
        Self::StandIn,
        Self::Move,
    ];

    pub(crate) fn all() -> impl Iterator<Item = Self> {
        Self::BASIC.into_iter().chain(Self::SELF_REPAIR)
    }

    pub(crate) fn event_name(self) -> String {
        format!("fault {self:?}")
    }

    /// Returns a fault that can take effect in place of this one.
    fn applicable(self, world: &World) -> Self {
        let is_upgraded = world.all_members(|machine| machine.allowed_level == FeatureLevel::LATEST);
        let is_at = |level| world.all_members(|machine| machine.stored_level >= level);
        let has_applied = |level| {
            world.all_members(|machine| machine.state().is_none_or(|state| state.feature_level() >= level))
        };
        let repairs_itself = is_at(SELF_REPAIR_LEVEL) && has_applied(SELF_REPAIR_LEVEL);
        let substitute = if is_upgraded { Self::Reset } else { Self::Upgrade };
        match self {
            // Below level 2, snapshot connections have no pings.
            Self::ByteLoss | Self::Blackhole if !is_at(FeatureLevel(2)) => substitute,
            // Below that level, an alarm waits for a person.
            Self::FullDisk if world.config.disk_bytes.is_some() && !repairs_itself => substitute,
            fault if Self::SELF_REPAIR.contains(&fault) && !repairs_itself => substitute,
            Self::DataGrowth if world.config.disk_bytes != Some(SMALL_DISK_BYTES) => Self::FilledDisk,
            Self::StandIn if world.config.is_strict => Self::Copy,
            // Only the scrub reads an old WAL file before the next start.
            Self::Damage(Place::OldWalFile) if world.config.scrub_bytes_per_second == 0 => {
                Self::Damage(Place::Value)
            }
            Self::Upgrade if is_upgraded => Self::Replace.applicable(world),
            Self::Replace if world.admin.replacement.is_some() => Self::Kill,
            fault => fault,
        }
    }
}

/// Injects a fault, and returns the members that it targets.
pub(crate) fn inject(cluster: &mut Cluster, fault: Fault, rng: &mut StdRng) -> Vec<Id> {
    let targets = choose_targets(&world(|world| world.members()), rng);
    inject_on(cluster, fault, targets, rng)
}

/// Like [`inject`], with given targets. Some faults change them.
pub(crate) fn inject_on(
    cluster: &mut Cluster,
    fault: Fault,
    mut targets: Vec<Id>,
    rng: &mut StdRng,
) -> Vec<Id> {
    let (fault, members) = world(|world| (fault.applicable(world), world.members()));
    match fault {
        Fault::PowerCutOfAll
        | Fault::Upgrade
        | Fault::ScatteredDamage
        | Fault::DataGrowth
        | Fault::CopyOfAll => targets = members.clone(),
        Fault::QuorumLoss => {
            let leader = world(|world| world.leader());
            targets = members.iter().copied().filter(|id| Some(*id) != leader).collect();
        }
        Fault::Partition | Fault::OneWayPartition => targets.truncate(members.len() - 1),
        Fault::LinkCut
        | Fault::InboundBlocked
        | Fault::OutboundBlocked
        | Fault::Replace
        | Fault::Transfer
        | Fault::ClockDrift
        | Fault::Copy
        | Fault::StandIn
        | Fault::Move => targets.truncate(1),
        _ => {}
    }
    log(format_args!("FAULT {fault:?} on {targets:?}"));
    let others: Vec<Id> = members.iter().copied().filter(|id| !targets.contains(id)).collect();
    let election = config().timing.election;
    let mut has_effect = true;
    match fault {
        Fault::Partition => break_both_ways(&targets, &others, PathFault::Cut),
        Fault::OneWayPartition if rng.random() => break_paths(&targets, &others, PathFault::Cut),
        Fault::OneWayPartition => break_paths(&others, &targets, PathFault::Cut),
        Fault::LinkCut => {
            break_both_ways(&targets, &[*others.choose(rng).expect("others exist")], PathFault::Cut)
        }
        Fault::InboundBlocked => block_dials(&others, &targets, targets[0], rng),
        Fault::OutboundBlocked => block_dials(&targets, &others, targets[0], rng),
        Fault::Reset => break_connections(&targets, ConnectionState::Reset, rng),
        Fault::Blackhole => break_connections(&targets, ConnectionState::Blackholed, rng),
        Fault::ByteLoss if rng.random() => break_paths(&members, &targets, PathFault::Lossy),
        Fault::ByteLoss => break_paths(&targets, &members, PathFault::Lossy),
        Fault::Delay => {
            let latency = rng.random_range(election / 20..election / 5);
            break_paths(&targets, &members, PathFault::Delayed);
            paths(&targets, &members).for_each(|(a, b)| cluster.set_latency(a, b, Some(latency)));
        }
        Fault::Replace => world(|world| admin::begin_replacement(world, targets[0], rng.random(), false)),
        Fault::Transfer => world(|world| {
            let is_leader = world.leader() == Some(targets[0]);
            world.admin.transfer_to = if is_leader { others.choose(rng).copied() } else { Some(targets[0]) };
        }),
        Fault::QuorumLoss => {
            for id in &targets {
                cluster.kill(*id);
                machine(*id, |machine| machine.is_held_down = true);
            }
            cluster.run_for(rng.random_range(4 * election..7 * election));
        }
        Fault::Upgrade => {
            for id in &targets {
                machine(*id, |machine| {
                    (machine.allowed_level, machine.is_stopping) = (FeatureLevel::LATEST, machine.is_running)
                });
                cluster.run_for(rng.random_range(Duration::ZERO..election));
            }
        }
        Fault::Damage(place) => has_effect = damage::inject(cluster, place, &targets, rng),
        Fault::ScatteredDamage => has_effect = damage::scatter(rng),
        Fault::FilledDisk => targets.iter().for_each(|id| space::fill(*id, rng)),
        Fault::DataGrowth => has_effect = space::grow(cluster, rng),
        Fault::Copy | Fault::CopyOfAll => has_effect = copies::copy(cluster, &targets, rng),
        Fault::StandIn => has_effect = copies::stand_in(cluster, targets[0], rng),
        Fault::Move => has_effect = copies::relocate(cluster, targets[0], rng),
        _ => targets.iter().for_each(|id| inject_on_machine(cluster, fault, *id, rng)),
    }
    if has_effect {
        count(&fault.event_name());
    }
    world(World::wake_tasks);
    targets
}

fn choose_targets(members: &[Id], rng: &mut StdRng) -> Vec<Id> {
    let (kind, mut targets) = (rng.random_range(0..10), members.to_vec());
    targets.shuffle(rng);
    let leader = world(|world| world.leader()).filter(|id| members.contains(id)).unwrap_or(targets[0]);
    match kind {
        0..3 => targets = vec![leader],
        3..6 => targets.truncate(1),
        6..8 => targets.retain(|id| *id != leader),
        _ => targets.truncate(rng.random_range(2..=members.len())),
    }
    targets
}

fn inject_on_machine(cluster: &mut Cluster, fault: Fault, id: Id, rng: &mut StdRng) {
    let election = config().timing.election;
    if fault == Fault::Kill {
        cluster.kill(id);
    }
    world(|world| world.leases.has_drift |= fault == Fault::ClockDrift);
    if fault == Fault::FullDisk {
        space::note_lack(id);
    }
    machine(id, |machine| match fault {
        Fault::SlowDisk => machine.disk.delay = rng.random_range(election / 50..election * 2 / 5),
        Fault::HungDisk => machine.disk.delay = Duration::MAX,
        Fault::FailedSync => machine.disk.inject(|fs| fs.fail_a_sync_after(rng.random_range(0..8))),
        Fault::FullDisk => machine.disk.inject(|fs| fs.run_out_of_space_after(rng.random_range(0..8))),
        Fault::Kill => machine.is_held_down = rng.random_ratio(3, 4),
        Fault::Shutdown => {
            (machine.is_stopping, machine.is_held_down) = (machine.is_running, rng.random_ratio(3, 4))
        }
        // The disk stops between two operations, often between a write and its sync.
        Fault::PowerCut | Fault::PowerCutOfAll => {
            machine.disk.inject(|fs| fs.lose_power_after(rng.random_range(0..8)));
            machine.power_cut_at = Some(trace::now() + millis(400));
            machine.is_held_down = fault == Fault::PowerCut && rng.random();
        }
        Fault::Pause => machine.is_paused = machine.is_running,
        Fault::ClockDrift => machine.drift = rng.random_range(DRIFT_MAX / 4.0..DRIFT_MAX),
        other => unreachable!("{other:?} is not a fault of one machine"),
    });
}

fn paths<'a>(from: &'a [Id], to: &'a [Id]) -> impl Iterator<Item = (Id, Id)> + 'a {
    from.iter().flat_map(move |a| to.iter().map(move |b| (*a, *b))).filter(|(a, b)| a != b)
}

fn break_paths(from: &[Id], to: &[Id], fault: PathFault) {
    world(|world| world.network.faults.extend(paths(from, to).map(|(a, b)| (a, b, fault))));
}

fn break_both_ways(a: &[Id], b: &[Id], fault: PathFault) {
    break_paths(a, b, fault);
    break_paths(b, a, fault);
}

/// The target keeps some or all of its open connections, so it can still become the leader.
fn block_dials(from: &[Id], to: &[Id], target: Id, rng: &mut StdRng) {
    break_paths(from, to, PathFault::NoDials);
    let resets_open_connections = rng.random_ratio(1, 3);
    world(|world| {
        for connection in world.network.connections.values_mut() {
            if resets_open_connections
                && from.contains(&connection.dialer)
                && to.contains(&connection.acceptor)
            {
                connection.state = ConnectionState::Reset;
            }
        }
        if rng.random() {
            world.admin.transfer_to = Some(target);
        }
    });
}

/// Changes the state of about two thirds of the targets' connections.
fn break_connections(targets: &[Id], state: ConnectionState, rng: &mut StdRng) {
    world(|world| {
        for connection in world.network.connections.values_mut() {
            let is_targeted = targets.contains(&connection.dialer) || targets.contains(&connection.acceptor);
            if is_targeted && connection.state == ConnectionState::Open && rng.random_ratio(2, 3) {
                connection.state = state;
            }
        }
    });
}
