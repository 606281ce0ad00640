//! The machine under a member's [lifecycle], with tasks in place of the server's threads. The member's identity is fixed.

use std::cell::{Cell, RefCell};
use std::convert::Infallible;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::{Duration, UNIX_EPOCH};

use futures::future::BoxFuture;
use kvorum_bootstrap::lifecycle::{self, Ended, Error, Holds, Phase, Process, Started};
use kvorum_bootstrap::{Identity, Refusal, Unidentified};
use kvorum_core::clock::WallClock;
use kvorum_core::membership::Member;
use kvorum_core::recovery::Epoch;
use kvorum_core::types::{ClusterId, MemberId};
use kvorum_core::verdict::Cause;
use kvorum_raft::{
    FeatureLevels, Handle, Names, OnApplied, PeerStream, Resources, Simulator, Start, TransferOptions,
};
use kvorum_state::apply::{Applier, State};
use kvorum_state::engine::Seed;
use kvorum_state::watch::Hub;
use kvorum_storage::Checkpoints;
use kvorum_storage::fs::Fs;
use kvorum_storage::wal::{self, Batcher, Wal};
use kvorum_telemetry::metrics::Metrics;
use tokio::sync::Notify;
use tokio::task::{JoinHandle, spawn_local};
use tokio::time::{Instant, advance, sleep, timeout};
use turmoil::net::TcpListener;

use crate::disk::{Part, SNAP_DIRECTORY, WAL_DIRECTORY};
use crate::network::{self, PORT, Stream};
use crate::trace::{self, count};
use crate::world::{Exit, Id, Serving, config, machine, millis, pausable, random, world};
use crate::{admin, clients, copies, disk, imports};

/// How often a process checks for instructions from the simulator.
pub(crate) const POLL_INTERVAL: Duration = millis(100);

/// What a client of one member can reach.
#[derive(Clone)]
pub(crate) struct Server {
    pub id: Id,
    pub raft: Handle,
    pub state: State,
    pub hub: Hub,
}

impl Server {
    pub(crate) fn new(id: Id, started: &Started) -> Self {
        let Started { raft, state, hub, .. } = started.clone();
        Self { id, raft, state, hub }
    }
}

pub(crate) fn record(id: Id, is_learner: bool) -> Member {
    let peer_urls = network::peer_urls(network::ip(id));
    Member { id: MemberId(id), name: format!("m{id}"), peer_urls, client_urls: Vec::new(), is_learner }
}

/// Runs until the simulator kills the process, which it does after an exit too.
pub(crate) async fn run(id: Id) -> turmoil::Result {
    let listener = TcpListener::bind((Ipv4Addr::UNSPECIFIED, PORT)).await?;
    spawn_local(drift(id));
    let process = FixedMember {
        id,
        files: Files::new(id, machine(id, |machine| machine.disk.mount())),
        listener: RefCell::new(Some(listener)),
        has_fetched: Cell::new(false),
    };
    let initial_urls = (1..=config().size).flat_map(|id| record(id, false).peer_urls).collect();
    let options = lifecycle_options(id, format!("m{}", copies::member_on(id)), initial_urls);
    let exit = match pausable(id, lifecycle::run(&process, &options)).await {
        Ok(Ended::Stopped) => Exit::Stopped,
        Ok(Ended::Removed) => Exit::Removed,
        Err(Error::Fault(fault)) => Exit::Failed(fault.to_string()),
        Err(error) => Exit::Unstarted(error.to_string()),
    };
    process.exit(exit);
    std::future::pending().await
}

pub(crate) fn lifecycle_options(id: Id, name: String, initial_peer_urls: Vec<String>) -> lifecycle::Options {
    lifecycle::Options {
        name,
        client_urls: Vec::new(),
        initial_peer_urls,
        timing: config().timing,
        holds: Holds::default(),
        simulator: Some(Arc::new(SimulatedHost(id))),
    }
}

/// A member whose identity and marks are kept by the simulator, so that faults strike only Raft's files.
struct FixedMember {
    id: Id,
    files: Files,
    listener: RefCell<Option<TcpListener>>,
    has_fetched: Cell<bool>,
}

impl FixedMember {
    /// Asks the simulator to check the exit, and to kill the process.
    fn exit(&self, exit: Exit) {
        machine(self.id, |machine| _ = machine.exit.get_or_insert(exit));
    }
}

impl Process for FixedMember {
    type Server = ();

    fn enter(&self, phase: &Phase) {
        trace::log(format_args!("{phase:?}"));
        match phase {
            Phase::Opening { repaired: Some(_) } => {
                self.has_fetched.set(true);
                count("checkpoint fetched at a start");
            }
            Phase::Fetching { damage } if !machine(self.id, |machine| machine.was_damaged) => {
                self.exit(Exit::Unstarted(damage.clone()));
            }
            // An administrator restarts a member that waits for long.
            Phase::Damaged { .. } => self.exit(Exit::Stopped),
            Phase::Refused(Refusal::Corrupt(_)) if self.has_fetched.get() => self.exit(Exit::Stopped),
            Phase::WaitingForSpace { reason, .. } | Phase::Refused(Refusal::Corrupt(reason)) => {
                self.exit(Exit::Unstarted(reason.clone()));
            }
            Phase::Marking(Refusal::Diverged(reason)) => trace::fail("durability", reason),
            _ => {}
        }
    }

    async fn stop_requested(&self) {
        while !machine(self.id, |machine| machine.is_stopping) {
            sleep(POLL_INTERVAL).await;
        }
    }

    async fn identify(&self) -> Result<Result<Identity, Unidentified>, Error> {
        let size = config().size;
        Ok(Ok(Identity {
            me: MemberId(copies::member_on(self.id)),
            cluster: ClusterId(1),
            epoch: Epoch::default(),
            founders: (self.id <= size).then(|| (1..=size).map(|id| record(id, false)).collect()),
        }))
    }

    async fn open(&self, identity: &Identity) -> Result<(Start, Hub), Error> {
        let start = self.files.open(identity, Path::new(WAL_DIRECTORY), Path::new(SNAP_DIRECTORY))?;
        let hub = Hub::new(start.applier.state().store().clone());
        Ok((Start { on_applied: on_applied(self.id, hub.clone()), ..start }, hub))
    }

    /// The clients start at once, because Raft must be safe without the wait for the catch-up.
    async fn go_live(&self, started: &Started) -> Result<(), Error> {
        let server = Server::new(self.id, started);
        spawn_local(accept(self.listener.take().expect("a process goes live once"), server.clone()));
        spawn_clients(&server);
        Ok(())
    }

    async fn serve(&self, (): &()) -> Infallible {
        std::future::pending().await
    }

    async fn mark(&self, _: &Refusal) -> Result<(), Error> {
        self.exit(Exit::Copied);
        Ok(())
    }

    fn go_back(&self) {}

    async fn report(&self, _: Option<&Refusal>) {}
}

/// The file system of one process, and the task that stands for its WAL thread.
pub(crate) struct Files {
    id: Id,
    fs: Arc<dyn Fs>,
    writer: RefCell<Option<JoinHandle<()>>>,
}

impl Files {
    pub(crate) fn new(id: Id, fs: Arc<dyn Fs>) -> Self {
        Self { id, fs, writer: RefCell::default() }
    }

    /// Opens the WAL and starts its writer. The options have no observer of applied entries.
    pub(crate) fn open(&self, identity: &Identity, wal: &Path, snap: &Path) -> Result<Start, Error> {
        if let Some(earlier) = self.writer.take() {
            earlier.abort();
        }
        let id = self.id;
        let fs = Arc::clone(&self.fs);
        let config = config();
        let options = wal::Options {
            segment_bytes: config.segment_bytes,
            tail_bytes: config.cached_bytes,
            waits_for_space: true,
            ..Default::default()
        };
        let pushed = Arc::new(Notify::new());
        let notify = Arc::clone(&pushed);
        let (wal, recovered, batcher) =
            Wal::open_without_thread(Arc::clone(&fs), wal, options, move || notify.notify_one())?;
        self.writer.replace(Some(spawn_local(pausable(id, write_wal(id, batcher, pushed)))));
        let seed = machine(id, |machine| machine.seed.clone())
            .map(|fs| Seed(Checkpoints::existing_on(Arc::new(fs), snap)));
        Ok(Start {
            me: identity.me,
            cluster: identity.cluster,
            epoch: identity.epoch.clone(),
            wal,
            recovered,
            checkpoints: Checkpoints::open_on(fs, snap, 2).map_err(Error::Checkpoints)?,
            applier: Applier::new(),
            timing: config.timing,
            wall_clock: WallClock::by(|| UNIX_EPOCH + trace::now()),
            snapshot_count: config.snapshot_count,
            catchup_entries: config.catchup_entries,
            pre_vote: true,
            max_request_bytes: 1 << 20,
            managed_membership: false,
            feature_levels: feature_levels(id),
            lineage: Default::default(),
            resources: config.disk_bytes.map(|_| Resources {
                memory_bytes: machine(id, |machine| machine.memory_bytes),
                buffer_memory_bytes: machine(id, |machine| machine.memory_bytes),
                ..Resources::default()
            }),
            on_applied: Box::new(|_, _| {}),
            peer_urls: network::peer_urls(network::current_ip(id)),
            strict_peer_urls: config.is_strict,
            scrub_bytes_per_second: config.scrub_bytes_per_second,
            // A low rate cuts even a small store into parts, between which a fault can strike.
            transfer: TransferOptions { bytes_per_second: 200 << 10, seed },
            names: Names::by(|name| async move { network::resolve(&name) }),
            tls: kvorum_tls::Connector::default(),
            metrics: Metrics::new(false),
        })
    }
}

fn feature_levels(id: Id) -> FeatureLevels {
    let (stored, allowed) = machine(id, |machine| (machine.stored_level, machine.allowed_level));
    let store = move |level| {
        if level > config().initial_level {
            count("feature level raised by an upgrade");
        }
        machine(id, |machine| machine.stored_level = level);
        Ok(())
    };
    FeatureLevels { stored, allowed, store: Arc::new(store) }
}

fn on_applied(id: Id, hub: Hub) -> OnApplied {
    let last = parking_lot::Mutex::new(0);
    Box::new(move |revision, events| {
        let previous = std::mem::replace(&mut *last.lock(), revision.0);
        world(|world| {
            if events.is_empty() && revision.0 > previous.max(1) {
                let is_serving = world.machines[&id].serving.is_some();
                count(if is_serving { "snapshot installed" } else { "checkpoint restored" });
            }
            if world.imports.is_none() && world.history.observe_applied(revision, events) {
                world.leases.observe_events(events);
            }
        });
        hub.notify(revision, events);
    })
}

fn spawn_clients(server: &Server) {
    let id = server.id;
    let serving = Serving { status: server.raft.subscribe(), state: server.state.clone() };
    machine(id, |machine| machine.serving = Some(serving));
    spawn_local(pausable(id, compact(server.state.clone())));
    spawn_local(pausable(id, count_reports(server.clone())));
    if copies::member_on(id) == id {
        spawn_local(pausable(id, admin::run(server.clone())));
        match world(|world| world.imports.is_some()) {
            true => imports::spawn(server),
            false => clients::spawn(server),
        }
    } else {
        spawn_local(pausable(id, clients::write_through_copy(server.clone())));
    }
}

/// Counts what the member reports about its storage, and checks that it has a cause.
async fn count_reports(Server { id, raft, .. }: Server) {
    let (mut repairs, mut had_stepped_aside) = (0, false);
    loop {
        sleep(POLL_INTERVAL).await;
        let status = raft.repair_status();
        let has_stepped_aside = raft.verdict().get().has(Cause::VolumeFull);
        if raft.verdict().get().has(Cause::MemoryFull) {
            crate::small_voter::note_aside(id);
        }
        if !status.damage.is_empty()
            && !machine(id, |machine| machine.was_damaged || machine.disk.may_have_failed)
        {
            trace::fail("repair", format_args!("m{id} reports damage on an intact disk: {}", status.damage));
        }
        if std::mem::replace(&mut repairs, status.repairs) < status.repairs {
            count("damage repaired by a running member");
        }
        if std::mem::replace(&mut had_stepped_aside, has_stepped_aside) != has_stepped_aside {
            count(if has_stepped_aside { "member stepped aside" } else { "member returned with free space" });
        }
    }
}

/// The kernel accepts connections even while the process is paused.
async fn accept(listener: TcpListener, server: Server) {
    while let Ok((tcp, from)) = listener.accept().await {
        server.raft.serve_simulated_peer(Box::new(Stream::accept(server.id, tcp, from)), from);
    }
}

async fn write_wal(id: Id, mut batcher: Batcher, pushed: Arc<Notify>) {
    let usual = config().sync_time;
    loop {
        batcher.set_sync_time(machine(id, |machine| machine.disk.delay_of(Part::Wal)).saturating_add(usual));
        let is_due = match batcher.collect() {
            None => {
                _ = timeout(POLL_INTERVAL, pushed.notified()).await;
                false
            }
            // The volume is full, and new jobs must not postpone the retry.
            Some(wait) if wait >= POLL_INTERVAL => {
                sleep(wait).await;
                true
            }
            Some(wait) => wait.is_zero() || timeout(wait, pushed.notified()).await.is_err(),
        };
        if is_due {
            disk::wait(id, Part::Wal, usual).await;
            batcher.write_batch();
        }
    }
}

async fn compact(state: State) {
    loop {
        let has_worked = state.store().trim_once();
        sleep(millis(random(1..if has_worked { 30 } else { 600 }))).await;
    }
}

/// Makes the member's clock gain on the true time. turmoil advances all clocks equally, so it gains in jumps.
async fn drift(id: Id) {
    let (started, true_start, tick) = (Instant::now(), trace::now(), config().tick);
    let mut target = Duration::ZERO;
    loop {
        sleep(2 * POLL_INTERVAL).await;
        target += (2 * POLL_INTERVAL).mul_f64(machine(id, |machine| machine.drift));
        let gained = started.elapsed().saturating_sub(trace::now() - true_start);
        if target >= gained + tick {
            count("clock gained");
            // A jump of one tick only ends this member's turn.
            advance(tick + millis((target - gained).as_millis() as u64)).await;
        }
    }
}

pub(crate) struct SimulatedHost(pub Id);

impl Simulator for SimulatedHost {
    fn random(&self) -> u64 {
        random(0..u64::MAX)
    }

    fn connect(&self, address: SocketAddr) -> BoxFuture<'static, io::Result<PeerStream>> {
        let id = self.0;
        Box::pin(pausable(id, async move { Ok(Box::new(Stream::connect(id, address).await?) as PeerStream) }))
    }

    fn blocking_delay(&self) -> BoxFuture<'static, ()> {
        Box::pin(disk::wait(self.0, Part::Data, config().sync_time))
    }

    fn poll_running(&self, context: &mut Context<'_>) -> Poll<()> {
        world(|world| world.poll_running(self.0, context))
    }
}
