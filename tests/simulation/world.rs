//! The state that outlives the members' processes: their machines, the network and the checkers.
//!
//! A run has one thread, so the state is a thread-local. Never call a member while it is borrowed.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::pin::pin;
use std::task::{Context, Poll, Waker, ready};
use std::time::Duration;

use kvorum_core::feature::FeatureLevel;
use kvorum_core::types::Revision;
use kvorum_raft::{Status, Timing};
use kvorum_state::apply::State;
use kvorum_storage::fs_forgetful::Forgetful;
use rand::Rng;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use tokio::sync::watch;

use crate::admin::Admin;
use crate::copies::Copied;
use crate::damage::Damage;
use crate::disk::Disk;
use crate::history::History;
use crate::imports::Imports;
use crate::leases::Leases;
use crate::network::Network;
use crate::space::{SMALL_DISK_BYTES, Space};

/// Identifies a machine. It is also the ID of the member on it, unless the machine runs a copy.
pub(crate) type Id = u64;

pub(crate) const fn millis(count: u64) -> Duration {
    Duration::from_millis(count)
}

/// The parameters that a seed chooses.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Config {
    pub size: u64,
    pub timing: Timing,
    /// The step of the simulation, and the least latency.
    pub tick: Duration,
    pub latency_max: Duration,
    pub sync_time: Duration,
    pub snapshot_count: u64,
    pub catchup_entries: u64,
    pub segment_bytes: u64,
    pub cached_bytes: usize,
    pub initial_level: FeatureLevel,
    /// A client's longest pause between requests.
    pub think_millis: u64,
    /// Without a size, members do not check their free space.
    pub disk_bytes: Option<u64>,
    pub scrub_bytes_per_second: u64,
    /// `--kvorum-strict-peer-urls`
    pub is_strict: bool,
    /// `--strict-reconfig-check`
    pub strict_reconfig: bool,
    /// Peer URLs have host names.
    pub has_names: bool,
}

pub(crate) fn pick<T: Copy>(rng: &mut StdRng, values: &[T]) -> T {
    *values.choose(rng).expect("not empty")
}

impl Config {
    pub(crate) fn choose(rng: &mut StdRng) -> Self {
        let election = millis(pick(rng, &[500, 1000, 1000, 1500]));
        let tick = millis(pick(rng, &[4, 10, 10]));
        Self {
            size: pick(rng, &[3, 3, 5]),
            timing: Timing { heartbeat: election / pick(rng, &[5, 10]), election },
            tick,
            latency_max: tick * pick(rng, &[1, 3]),
            sync_time: millis(pick(rng, &[1, 5, 20])),
            snapshot_count: pick(rng, &[5, 20, 60, 10_000]),
            catchup_entries: pick(rng, &[0, 3, 30]),
            segment_bytes: pick(rng, &[2 << 10, 8 << 10, 64 << 10]),
            cached_bytes: pick(rng, &[0, 2 << 10, 1 << 20]),
            initial_level: FeatureLevel(pick(rng, &[0, 1, u32::MAX, u32::MAX])).min(FeatureLevel::LATEST),
            think_millis: pick(rng, &[400, 800, 1600]),
            disk_bytes: None,
            scrub_bytes_per_second: 0,
            is_strict: false,
            strict_reconfig: false,
            has_names: false,
        }
    }

    /// Adds the parameters that matter for damage, full disks and copies.
    pub(crate) fn with_self_repair(self, rng: &mut StdRng) -> Self {
        Self {
            disk_bytes: Some(pick(rng, &[SMALL_DISK_BYTES, SMALL_DISK_BYTES, 1 << 30])),
            // A pass takes at least as long as reading 128 MiB.
            scrub_bytes_per_second: pick(rng, &[0, 16 << 20, 64 << 20, 64 << 20]),
            is_strict: rng.random(),
            ..self
        }
    }

    /// Returns the number of members that may fail.
    pub(crate) fn minority(&self) -> usize {
        (self.size as usize - 1) / 2
    }

    /// Returns the time to restart, to notice dead connections and to catch up, plus ten election timeouts.
    pub(crate) fn recovery_limit(&self) -> Duration {
        5 * self.link_unit() + 10 * self.timing.election
    }

    /// The unit of the members' connection timeouts.
    pub(crate) fn link_unit(&self) -> Duration {
        self.timing.election.max(millis(1000))
    }
}

/// A process that has opened its data and serves requests.
pub(crate) struct Serving {
    pub status: watch::Receiver<Status>,
    pub state: State,
}

/// How a process has ended by itself.
pub(crate) enum Exit {
    Stopped,
    Removed,
    /// It has found its twin.
    Copied,
    /// It could not open its data.
    Unstarted(String),
    Failed(String),
}

#[derive(Default)]
pub(crate) struct Machine {
    pub disk: Disk,
    /// The memory limit from its next start on.
    pub memory_bytes: Option<u64>,
    pub stored_level: FeatureLevel,
    pub allowed_level: FeatureLevel,
    pub is_running: bool,
    pub serving: Option<Serving>,
    pub exit: Option<Exit>,
    /// The process has been asked to shut down.
    pub is_stopping: bool,
    /// A fault keeps the process from restarting.
    pub is_held_down: bool,
    pub is_removed: bool,
    pub restart_at: Duration,
    /// The power is cut at this time, unless the disk loses it sooner.
    pub power_cut_at: Option<Duration>,
    pub is_paused: bool,
    /// How much faster than the true time its clock runs.
    pub drift: f64,
    /// The revision that its watch client expects next.
    pub watch_from: Revision,
    /// The subnet of its address, and the one from its next start on.
    pub subnet: u8,
    pub next_subnet: u8,
    pub copied: Option<Copied>,
    /// Damage that has not been seen repaired.
    pub damage: Option<Damage>,
    /// Its reads may fail.
    pub was_damaged: bool,
    /// A copy of the disk of the member that it replaces.
    pub seed: Option<Forgetful>,
}

impl Machine {
    pub(crate) fn new(config: &Config, allowed_level: FeatureLevel) -> Self {
        let machine = Self { allowed_level, ..Self::default() };
        config.disk_bytes.inspect(|bytes| machine.disk.fs.hold(*bytes));
        machine
    }

    pub(crate) fn state(&self) -> Option<&State> {
        self.serving.as_ref().map(|serving| &serving.state)
    }

    /// Returns whether it serves, and no fault of its process or disk is active or about to strike.
    pub(crate) fn is_healthy(&self) -> bool {
        let is_ending = self.is_stopping || self.exit.is_some() || self.disk.may_have_failed;
        self.serving.is_some()
            && !is_ending
            && !self.is_paused
            && self.disk.is_healthy()
            && self.damage.is_none()
    }

    pub(crate) fn status(&self) -> Option<Status> {
        self.serving.as_ref().map(|serving| *serving.status.borrow())
    }
}

pub(crate) struct World {
    pub config: Config,
    pub rng: StdRng,
    pub machines: BTreeMap<Id, Machine>,
    pub network: Network,
    pub history: History,
    pub leases: Leases,
    pub admin: Admin,
    pub space: Space,
    /// Set if the cluster is a standby, which has importers in place of clients.
    pub imports: Option<Imports>,
    /// The members that have yet to acknowledge a write in this liveness check.
    pub probing: BTreeSet<Id>,
    /// Counts the liveness checks.
    pub probe_round: u64,
    /// Clients start no more requests.
    pub is_quiet: bool,
    /// The run waits for the repair of all damage.
    pub awaits_repair: bool,
    paused_tasks: Vec<Waker>,
}

thread_local! {
    static WORLD: RefCell<Option<World>> = const { RefCell::new(None) };
}

pub(crate) fn world<T>(action: impl FnOnce(&mut World) -> T) -> T {
    WORLD.with_borrow_mut(|world| action(world.as_mut().expect("the world is installed")))
}

pub(crate) fn machine<T>(id: Id, action: impl FnOnce(&mut Machine) -> T) -> T {
    world(|world| action(world.machines.get_mut(&id).expect("the machine exists")))
}

pub(crate) fn config() -> Config {
    world(|world| world.config)
}

pub(crate) fn random(range: Range<u64>) -> u64 {
    world(|world| world.rng.random_range(range))
}

impl World {
    pub(crate) fn install(config: Config, rng: StdRng) {
        WORLD.set(Some(Self {
            config,
            rng,
            machines: BTreeMap::new(),
            network: Network::default(),
            history: History::default(),
            leases: Leases::default(),
            admin: Admin::default(),
            space: Space::default(),
            imports: None,
            probing: BTreeSet::new(),
            probe_round: 0,
            is_quiet: false,
            awaits_repair: false,
            paused_tasks: Vec::new(),
        }));
    }

    /// Returns the members that are not known to be removed.
    pub(crate) fn members(&self) -> Vec<Id> {
        self.originals().filter(|(_, machine)| !machine.is_removed).map(|(id, _)| id).collect()
    }

    /// Returns the machines that run no copy, including those of removed members.
    pub(crate) fn originals(&self) -> impl Iterator<Item = (Id, &Machine)> {
        self.machines
            .iter()
            .filter(|(_, machine)| machine.copied.is_none())
            .map(|(id, machine)| (*id, machine))
    }

    pub(crate) fn all_members(&self, test: impl Fn(&Machine) -> bool) -> bool {
        self.members().iter().all(|id| test(&self.machines[id]))
    }

    /// Returns the member that claims to lead the highest term.
    pub(crate) fn leader(&self) -> Option<Id> {
        let leaders = self.originals().filter_map(|(_, machine)| machine.status()).filter(Status::is_leader);
        leaders.max_by_key(|status| status.term).map(|status| status.me.0)
    }

    /// Lets every task that a fault may have blocked check again.
    pub(crate) fn wake_tasks(&mut self) {
        self.paused_tasks.drain(..).for_each(Waker::wake);
        self.network.wake_readers();
    }

    /// Is pending while the member's process is paused.
    pub(crate) fn poll_running(&mut self, id: Id, context: &Context<'_>) -> Poll<()> {
        if !self.machines[&id].is_paused {
            return Poll::Ready(());
        }
        self.paused_tasks.push(context.waker().clone());
        Poll::Pending
    }
}

/// Runs `task` only while the member's process is not paused.
pub(crate) async fn pausable<T>(id: Id, task: impl Future<Output = T>) -> T {
    let mut task = pin!(task);
    std::future::poll_fn(|context| {
        ready!(world(|world| world.poll_running(id, context)));
        task.as_mut().poll(context)
    })
    .await
}
