//! What an administrator, or an accident, can do to a set of machines.

use std::path::Path;
use std::time::Duration;

use kvorum_bootstrap::{BootstrapFlags, ClusterState, Recover, Source};
use kvorum_client::{MemberState, ServerState};
use kvorum_core::feature::FeatureLevel;
use kvorum_core::host_url::HostUrl;
use kvorum_core::membership::{Change, Member};
use kvorum_core::recovery::Position;
use kvorum_core::types::MemberId;
use kvorum_storage::Layout;
use kvorum_storage::fs_forgetful::Forgetful;
use rand::Rng;
use rand::rngs::StdRng;
use rand::seq::{IndexedRandom, SliceRandom};

use super::ledger::Incarnation;
use super::process::{self, NODES, Node, node};
use crate::cluster::Cluster;
use crate::disk::Disk;
use crate::network::{self, PathFault};
use crate::trace::{self, fail, log};
use crate::world::{Config, Id, Machine, World, machine, millis, world};

pub(super) const TOKEN: &str = "lifecycle";

pub(super) struct Site {
    pub cluster: Cluster,
    pub config: Config,
    pub rng: StdRng,
    /// The same on every machine. Half of the seeds have a separate WAL directory.
    pub layout: Layout,
    /// A first start or a join is interrupted at every `stride`th write.
    stride: usize,
    last_incarnation: Incarnation,
}

pub(super) fn url(id: Id) -> String {
    network::ip_urls(network::ip(id)).remove(0)
}

/// Returns `--initial-cluster`.
pub(super) fn initial_cluster(ids: &[Id]) -> String {
    ids.iter().map(|id| format!("m{id}={}", url(*id))).collect::<Vec<_>>().join(",")
}

pub(super) fn without(ids: &[Id], removed: &[Id]) -> Vec<Id> {
    ids.iter().copied().filter(|id| !removed.contains(id)).collect()
}

/// Returns whether the machine runs a process whose state passes `test`.
pub(super) fn shows(id: Id, test: impl FnOnce(&MemberState) -> bool) -> bool {
    node(id, |node| node.state.as_ref().is_some_and(test))
}

pub(super) fn has_leader(id: Id) -> bool {
    shows(id, |state| !state.position.leader.is_empty())
}

pub(super) fn is_refused(id: Id) -> bool {
    shows(id, |state| matches!(state.state, ServerState::Safe | ServerState::Refused))
}

pub(super) fn position(id: Id) -> Position {
    node(id, |node| node.state.clone()).expect("the process runs").position
}

/// Returns what a snapshot of the volume would hold.
pub(super) fn copy_disk(id: Id) -> Forgetful {
    machine(id, |machine| machine.disk.fs.copy_all())
}

impl Site {
    pub(super) fn new(config: Config, mut rng: StdRng, stride: usize) -> Self {
        let cluster = Cluster::new(config, rng.random(), |id| Box::pin(process::run(id)));
        let layout = Layout::new(Path::new("/data"), rng.random::<bool>().then_some(Path::new("/wal")));
        Self { cluster, config, rng, layout, stride, last_incarnation: 0 }
    }

    pub(super) fn pick<T: Copy>(&mut self, values: &[T]) -> T {
        *values.choose(&mut self.rng).expect("not empty")
    }

    /// Returns the numbers of writes after which to cut the power, one for each attempt.
    pub(super) fn cut_points(&mut self) -> impl Iterator<Item = usize> + use<> {
        (self.rng.random_range(1..=self.stride)..).step_by(self.stride)
    }

    pub(super) fn shuffled(&mut self, ids: &[Id]) -> Vec<Id> {
        let mut ids = ids.to_vec();
        ids.shuffle(&mut self.rng);
        ids
    }

    /// Lets a random time of up to `limit_millis` pass.
    pub(super) fn pause(&mut self, limit_millis: u64) {
        self.cluster.run_for(millis(self.rng.random_range(0..=limit_millis)));
    }

    /// Fails the `liveness` check unless `is_done` becomes true in time.
    pub(super) fn wait_for(&mut self, what: &str, is_done: impl Fn() -> bool) {
        let limit = 2 * self.config.recovery_limit();
        if !self.wait_at_most(limit, is_done) {
            let states: Vec<_> = NODES.with_borrow(|nodes| {
                nodes.iter().map(|(id, node)| (*id, node.state.as_ref().map(MemberState::summary))).collect()
            });
            fail("liveness", format_args!("waited {limit:?} for {what}; the members report {states:?}"));
        }
    }

    pub(super) fn wait_at_most(&mut self, limit: Duration, is_done: impl Fn() -> bool) -> bool {
        let deadline = trace::now() + limit;
        while !is_done() && trace::now() < deadline {
            self.cluster.run_for(self.config.tick);
        }
        is_done()
    }

    /// Gives a machine an empty disk and the flags of a first start. It stays down until [`Site::start`].
    pub(super) fn install(&mut self, id: Id, state: ClusterState, members: &[Id]) {
        let flags = BootstrapFlags {
            name: format!("m{id}"),
            state,
            token: TOKEN.to_owned(),
            source: Source::Listed(initial_cluster(members)),
            size: None,
            advertise_peer: vec![HostUrl::parse(&url(id)).expect("a URL")],
            managed: true,
            await_grant: false,
            wait_until_added: false,
            discarded_verification: None,
            peer_hints: Default::default(),
            hold: false,
            standby: false,
            recover: Recover::No,
            max_feature_level: FeatureLevel::LATEST,
            patience: Duration::MAX,
        };
        world(|world| _ = world.machines.entry(id).or_insert_with(Machine::default));
        let layout = self.layout.clone();
        let node = Node {
            flags,
            layout,
            incarnation: 0,
            state: None,
            must_verify: false,
            change: None,
            update: None,
            may_diverge: false,
            last_error: None,
            service: None,
        };
        NODES.with_borrow_mut(|nodes| nodes.insert(id, node));
        self.wipe(id);
    }

    /// Installs the initial members of a new cluster on machines 1 to `size`.
    pub(super) fn install_cluster(&mut self, size: u64) -> Vec<Id> {
        let ids: Vec<Id> = (1..=size).collect();
        ids.iter().for_each(|id| self.install(*id, ClusterState::New, &ids));
        ids
    }

    /// Returns the members of a new cluster that has acknowledged some writes.
    pub(super) fn create_cluster(&mut self, size: u64) -> Vec<Id> {
        let ids = self.install_cluster(size);
        self.start(&ids);
        self.verify(&ids);
        self.pause(1500);
        ids
    }

    pub(super) fn start(&mut self, ids: &[Id]) {
        ids.iter().for_each(|id| machine(*id, |machine| machine.is_held_down = false));
    }

    /// Cuts the power, and keeps the machine down.
    pub(super) fn stop(&mut self, id: Id) {
        machine(id, |machine| machine.is_held_down = true);
        self.cluster.cut_power(id);
        // Half of the time the host is back at once, and refuses connections instead of dropping them.
        if self.rng.random() {
            world(|world| world.network.powered_off.remove(&id));
        }
    }

    /// Stops the machine and puts `fs` in place of its disk.
    pub(super) fn replace_disk(&mut self, id: Id, fs: Forgetful) {
        self.stop(id);
        machine(id, |machine| machine.disk = Disk::new(fs));
    }

    pub(super) fn wipe(&mut self, id: Id) {
        self.replace_disk(id, Forgetful::default());
        self.count_as_wiped(id);
    }

    pub(super) fn count_as_wiped(&mut self, id: Id) {
        log(format_args!("m{id} is wiped"));
        self.last_incarnation += 1;
        node(id, |node| node.incarnation = self.last_incarnation);
    }

    /// Cuts the machine's power after this many writes, syncs or renames. It then restarts.
    pub(super) fn cut_power_after(&mut self, id: Id, writes: usize) {
        log(format_args!("m{id} will lose power after {writes} writes"));
        machine(id, |machine| {
            machine.disk.inject(|fs| fs.lose_power_after(writes));
            machine.power_cut_at = Some(Duration::MAX);
        });
    }

    /// Waits for the cut from [`Site::cut_power_after`]. Returns false and cancels it if `is_done` comes first.
    pub(super) fn wait_for_cut(&mut self, id: Id, is_done: impl Fn() -> bool) -> bool {
        let is_cut = || machine(id, |machine| machine.power_cut_at.is_none());
        let is_lost = || machine(id, |machine| machine.disk.fs.has_lost_power());
        self.wait_for("a power cut", || is_cut() || (is_done() && !is_lost()));
        machine(id, |machine| machine.disk.heal());
        machine(id, |machine| machine.power_cut_at.take().is_none())
    }

    /// Starts a machine, and cuts its power after random numbers of writes, a few times or until `is_done`.
    pub(super) fn start_with_cuts(&mut self, id: Id, writes_max: usize, is_done: impl Fn() -> bool) {
        self.start(&[id]);
        for _ in 0..self.rng.random_range(0..4) {
            let writes = self.rng.random_range(1..=writes_max);
            self.cut_power_after(id, writes);
            self.wait_for_cut(id, &is_done);
        }
    }

    /// Drops all packets between `id` and `others`, until [`Site::reconnect`].
    pub(super) fn isolate(&mut self, id: Id, others: &[Id]) {
        log(format_args!("m{id} is cut off from {others:?}"));
        let paths =
            others.iter().flat_map(|other| [(id, *other, PathFault::Cut), (*other, id, PathFault::Cut)]);
        world(|world| world.network.faults.extend(paths));
    }

    pub(super) fn reconnect(&mut self) {
        world(|world| world.network.faults.clear());
        world(World::wake_tasks);
    }

    /// Requires each member to acknowledge a write, and to read back all that its epoch has acknowledged.
    pub(super) fn verify(&mut self, ids: &[Id]) {
        ids.iter().for_each(|id| node(*id, |node| node.must_verify = true));
        self.wait_for(&format!("{ids:?} to write"), || {
            ids.iter().all(|id| !node(*id, |node| node.must_verify))
        });
    }

    pub(super) fn change(&mut self, through: Id, change: Change) {
        node(through, |node| node.change = Some(change));
        self.wait_for("a membership change", || node(through, |node| node.change.is_none()));
    }

    /// Adds a member for machine `id`, and installs it without starting it. Returns its member ID.
    pub(super) fn add(&mut self, id: Id, members: &[Id], is_learner: bool) -> MemberId {
        self.install(id, ClusterState::Existing, &[members, &[id]].concat());
        let member = MemberId(self.rng.random());
        let added = Member { id: member, peer_urls: vec![url(id)], is_learner, ..Member::default() };
        self.change(members[0], Change::Add(added));
        member
    }
}
