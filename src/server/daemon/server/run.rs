//! Start, wait, stop.

use std::convert::Infallible;
use std::io;
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use arc_swap::ArcSwapOption;
use axum::Router;
use kvorum_bootstrap::{self as bootstrap, Founding, Identity, Standing};
use kvorum_client::{Link, Measured, Names};
use kvorum_core::clock::{Clock, SystemClock, WallClock};
use kvorum_core::types::{ETCD_VERSION, KVORUM_VERSION, MemberId};
use kvorum_raft::{self as raft, Handle};
use kvorum_state::apply::{Applier, State};
use kvorum_state::watch::Hub;
use kvorum_storage::{self as storage, Checkpoints, DataDir, wal};
use kvorum_telemetry::health::{self, Facts, Latest};
use kvorum_telemetry::http_guard::{Guard, guarded};
use kvorum_telemetry::metrics::Metrics;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::compactor;
use super::config::Config;
use super::corruption::{self, Checker, Withdrawal};
use super::facts::{Running, count_events, count_leader_changes};
use super::peer_port::PeerPort;
use super::port::{self, Http, Stage};
use super::publish;
use crate::rpc;

/// How long connections may take to finish once the server stops.
const DRAIN_MAX: Duration = Duration::from_secs(3);

/// How a run ended without an error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ended {
    /// It was asked to.
    Stopped,
    /// The member was removed from its cluster.
    Removed,
}

/// Why a server cannot start or go on.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error(transparent)]
    Port(io::Error),
    #[error(transparent)]
    DataDir(#[from] storage::OpenError),
    #[error(transparent)]
    Log(#[from] wal::Error),
    #[error("compaction thread: {0}")]
    Thread(io::Error),
    #[error("checkpoints: {0}")]
    Checkpoints(io::Error),
    #[error(transparent)]
    Bootstrap(#[from] bootstrap::Error),
    #[error(transparent)]
    Raft(#[from] raft::StartError),
    /// etcd's text.
    #[error("{0}")]
    Inconsistent(String),
    #[error("cannot bootstrap the cluster: {0}")]
    Founding(raft::Error),
    #[error(transparent)]
    Fault(#[from] raft::Fault),
}

impl Error {
    /// Returns whether the data is corrupt or too new. Unlike an I/O error, a restart cannot fix that.
    fn is_unreadable_data(&self) -> bool {
        match self {
            Error::Log(error) => {
                matches!(error, wal::Error::Corrupt { .. } | wal::Error::UnsupportedVersion(_))
            }
            Error::Raft(raft::StartError::Checkpoint(error) | raft::StartError::Log(error)) => {
                error.kind() == io::ErrorKind::InvalidData
                    || storage::UnsupportedVersion::find(error).is_some()
            }
            _ => false,
        }
    }
}

/// Runs a member until `stop`, its removal, or a fault.
pub async fn run(config: Config, stop: CancellationToken) -> Result<Ended, Error> {
    tracing::info!(
        etcd_version = ETCD_VERSION,
        kvorum_version = KVORUM_VERSION,
        name = config.name,
        data_dir = %config.data_dir.display(),
        heartbeat_interval = ?config.heartbeat,
        election_timeout = ?config.election,
        snapshot_count = config.snapshot_count,
        "starting a member"
    );
    config.log_notes();
    let metrics = Metrics::new(config.extensive_metrics);
    metrics.set_features(&config.feature_gates);
    metrics.log_slow_calls(config.warning_unary_request);
    metrics.log_slow_applies(config.warning_apply);
    let data = DataDir::open(&config.data_dir, config.wal_dir.as_deref())?;
    let names = Names::asking(config.name_servers.iter().copied());
    let founding = Founding::new(config.first_start.clone(), &data, names)?;
    let ports = Ports::open(&config, &founding, &metrics)?;
    let come = async {
        if founding.is_held() {
            founding.stay_held().await;
        }
        match founding.identity().await {
            Err(bootstrap::Error::Refused(reason)) if config.hold_when_refused => {
                founding.stay_refused(&reason).await;
                Err(bootstrap::Error::Refused(reason))
            }
            identity => identity,
        }
    };
    let identity = tokio::select! {
        identity = come => identity?,
        () = stop.cancelled() => {
            ports.close().await;
            return Ok(Ended::Stopped);
        }
    };
    let member = match Member::start(&config, &data, &identity, founding.feature_levels(), &metrics).await {
        // Stay up and report the cause instead of crash looping.
        Err(error) if error.is_unreadable_data() => {
            let reason = error.to_string();
            tokio::select! {
                () = founding.stay_out(&reason) => {}
                () = stop.cancelled() => {}
            }
            ports.close().await;
            return Ok(Ended::Stopped);
        }
        started => started?,
    };
    if config.corruption.initial {
        member.checker.initial().await.map_err(Error::Inconsistent)?;
    }
    tokio::spawn(count_leader_changes(member.raft.clone(), metrics.clone()));
    founding.running(member.standing(&config));
    ports.go_live(&config, &identity, &member, &metrics);
    let epoch = &identity.epoch;
    tracing::info!(local_member_id = %identity.me, cluster_id = %identity.cluster, %epoch, "member started");
    let ended = member.wait(&config, &identity, &stop).await;
    if let Ok(Waited::Withdrawn(Withdrawal(reason))) = &ended {
        founding.withdraw(reason).await?;
    }
    tracing::info!(?ended, "stopping");
    member.raft.shutdown(config.request_timeout()).await;
    // Streams never end by themselves, and connections wait for their streams.
    member.hub.close();
    if let Ok(Waited::Withdrawn(Withdrawal(reason))) = &ended {
        founding.stopped();
        ports.go_back();
        tokio::select! {
            () = founding.stay_out(reason) => {}
            () = stop.cancelled() => {}
        }
    }
    ports.close().await;
    match ended? {
        Waited::Ended(ended) => Ok(ended),
        Waited::Withdrawn(_) => Ok(Ended::Stopped),
    }
}

/// What a running member waits for.
#[derive(Debug)]
enum Waited {
    Ended(Ended),
    Withdrawn(Withdrawal),
}

/// The parts that live once it is known who the member is.
struct Member {
    raft: Handle,
    state: State,
    hub: Hub,
    clock: Arc<dyn Clock>,
    /// Cancelled when the cluster knows this member's name and client URLs.
    published: CancellationToken,
    checker: Checker,
}

impl Member {
    async fn start(
        config: &Config,
        data: &DataDir,
        identity: &Identity,
        feature_levels: raft::FeatureLevels,
        metrics: &Metrics,
    ) -> Result<Self, Error> {
        let (fsync, written) = (metrics.clone(), metrics.clone());
        let options = wal::Options {
            on_sync: Some(Arc::new(move |took| fsync.disk.wal_fsync.observe(took))),
            on_write: Some(Arc::new(move |bytes, took| written.disk.wrote(bytes, took))),
            unsafe_no_fsync: config.unsafe_no_fsync,
            ..wal::Options::default()
        };
        let (wal, recovered) = wal::Wal::open(data.wal(), options)?;
        let checkpoints =
            Checkpoints::open(&data.snap(), config.max_snapshots.unwrap_or(0)).map_err(Error::Checkpoints)?;
        let applier = Applier::new();
        let state = applier.state();
        let store = state.store().clone();
        thread::Builder::new()
            .name("compaction".into())
            .spawn(move || store.trim_until_closed())
            .map_err(Error::Thread)?;
        let hub = Hub::new(state.store().clone());
        let (watchers, written) = (hub.clone(), metrics.clone());
        let raft = raft::start(raft::Start {
            me: identity.me,
            cluster: identity.cluster,
            epoch: identity.epoch.clone(),
            wal,
            recovered,
            checkpoints,
            applier,
            timing: raft::Timing { heartbeat: config.heartbeat, election: config.election },
            wall_clock: WallClock::system(),
            snapshot_count: config.snapshot_count,
            catchup_entries: config.snapshot_catchup_entries,
            pre_vote: config.pre_vote,
            max_request_bytes: config.max_request_bytes,
            managed_membership: config.managed_membership,
            feature_levels,
            on_applied: Box::new(move |revision, events| {
                count_events(&written, events);
                watchers.notify(revision, events);
            }),
            names: names_of_peers(config),
            metrics: metrics.clone(),
        })?;
        if let Some(founders) = &identity.founders {
            raft.found(founders.clone()).await.map_err(Error::Founding)?;
        }
        metrics.identify(identity.me);
        metrics.own.epoch.set(i64::try_from(identity.epoch.counter()).unwrap_or(i64::MAX));
        let clock: Arc<dyn Clock> = Arc::new(SystemClock);
        let checker = Checker {
            me: identity.me,
            cluster: identity.cluster,
            raft: raft.clone(),
            state: state.clone(),
            names: Names::asking(config.name_servers.iter().copied()),
            clock: Arc::clone(&clock),
            metrics: metrics.clone(),
            notes: Arc::default(),
        };
        Ok(Self { raft, state, hub, clock, published: CancellationToken::new(), checker })
    }

    /// What `bootstrap` tells others about this member from now on.
    fn standing(&self, config: &Config) -> bootstrap::Running {
        let (managed_membership, unsafe_no_fsync) = (config.managed_membership, config.unsafe_no_fsync);
        let (raft, state, checker) = (self.raft.clone(), self.state.clone(), self.checker.clone());
        let standing = move || Standing {
            is_learner: raft.status().role == raft::Role::Learner,
            is_removed: state.members().is_removed(raft.status().me),
            position: raft.position(),
            links: raft.peers().iter().map(link).collect(),
            managed_membership,
            unsafe_no_fsync,
            feature_level: state.feature_level(),
            compared: checker.compared(),
        };
        let state = self.state.clone();
        bootstrap::Running {
            standing: Box::new(standing),
            members: Box::new(move || state.members().to_vec()),
        }
    }

    /// Tells the cluster about this member, then waits for the end.
    async fn wait(
        &self,
        config: &Config,
        identity: &Identity,
        stop: &CancellationToken,
    ) -> Result<Waited, Error> {
        let client_urls: Vec<String> = config.advertise_client.iter().map(ToString::to_string).collect();
        let work = async {
            publish::attributes(&self.raft, &self.state, identity.me, &config.name, &client_urls).await;
            self.published.cancel();
            notify_ready();
            tracing::info!("ready to serve client requests");
            publish::cluster_version(self.raft.clone(), self.state.clone()).await;
            tokio::join!(self.compact(config), self.alarm(config)).0
        };
        tokio::select! {
            () = stop.cancelled() => Ok(Waited::Ended(Ended::Stopped)),
            () = self.raft.removed() => self.removed(config, identity.me, stop).await.map(Waited::Ended),
            fault = self.raft.fault() => Err(fault.into()),
            withdrawal = self.guard(config) => Ok(Waited::Withdrawn(withdrawal)),
            never = work => match never {},
        }
    }

    /// Ends when this member's data are found to differ, where that is looked for.
    async fn guard(&self, config: &Config) -> Withdrawal {
        match config.corruption.guard {
            Some(period) => self.checker.guard(period).await,
            None => std::future::pending().await,
        }
    }

    /// Raises the alarm CORRUPT where that is asked for; never ends.
    async fn alarm(&self, config: &Config) -> Infallible {
        let periodic = async {
            if let Some(period) = config.corruption.alarm {
                self.checker.alarm_every(period).await;
            }
        };
        let after_compactions = async {
            if let Some(period) = config.corruption.after_compactions {
                self.checker.alarm_after_compactions(period).await;
            }
        };
        tokio::join!(periodic, after_compactions);
        std::future::pending().await
    }

    /// Compacts by itself where that is asked for; never ends.
    async fn compact(&self, config: &Config) -> Infallible {
        if let Some(mode) = config.auto_compaction {
            let store = self.state.store().clone();
            compactor::run(mode, self.raft.clone(), store, Arc::clone(&self.clock)).await;
        }
        std::future::pending().await
    }

    /// A removed member exits, as in etcd; under an operator it stays up and says what it is.
    async fn removed(&self, config: &Config, me: MemberId, stop: &CancellationToken) -> Result<Ended, Error> {
        tracing::warn!(local_member_id = %me, "the member has been permanently removed from the cluster");
        if config.hold_when_removed {
            stop.cancelled().await;
        }
        Ok(Ended::Removed)
    }
}

fn link(peer: &raft::PeerState) -> Link {
    let micros = |time: Duration| u64::try_from(time.as_micros()).unwrap_or(u64::MAX);
    let measured = peer.usual_round_trip.zip(peer.clock).map(|(round_trip, clock)| Measured {
        round_trip_micros: micros(round_trip),
        for_seconds: peer.measured_for.as_secs(),
        clock_ahead_micros: clock.ahead_micros,
        clock_error_micros: micros(clock.error),
    });
    let up = peer.active_since.is_some();
    Link { member: peer.id.to_string(), up, settled: peer.is_settled(), measured }
}

/// The open ports and what they answer now.
struct Ports {
    stop: CancellationToken,
    tracker: TaskTracker,
    client: Stage,
    client_http: Stage,
    peer: Stage,
    facts: Latest,
    raft: Arc<ArcSwapOption<Handle>>,
    /// What the ports answer while no member runs.
    before: Before,
    /// Bootstrap's own routes, served from the first moment to the last.
    state_routes: Router,
    founding_routes: Router,
}

/// What the ports answer while no member runs: what it waits for.
struct Before {
    facts: Arc<dyn Facts>,
    client: Router,
    peer: Router,
}

impl Before {
    fn of(founding: &Founding, latest: &Latest, metrics: &Metrics) -> Self {
        let facts = founding.facts();
        let why = facts.clone();
        let client = founding.client_routes().merge(rpc::not_running(move || why.leaderless()));
        Self {
            client: client.merge(health::routes(latest.clone(), metrics.clone())),
            peer: founding.peer_routes().merge(health::version_route(latest.clone(), metrics.clone())),
            facts,
        }
    }
}

impl Ports {
    /// Opens every port; until the member runs they tell what it waits for.
    fn open(config: &Config, founding: &Founding, metrics: &Metrics) -> Result<Self, Error> {
        let http = Http { streams_max: config.max_concurrent_streams, keepalive: config.keepalive };
        let facts = Latest::new(founding.facts());
        let before = Before::of(founding, &facts, metrics);
        let ports = Self {
            stop: CancellationToken::new(),
            tracker: TaskTracker::new(),
            client: Stage::new(before.client.clone()),
            client_http: Stage::new(before.client.clone()),
            peer: Stage::new(before.peer.clone()),
            facts,
            raft: Arc::default(),
            before,
            state_routes: founding.client_routes(),
            founding_routes: founding.peer_routes(),
        };
        for url in &config.listen.peer {
            let port = PeerPort { stage: ports.peer.clone(), http, raft: Arc::clone(&ports.raft) };
            let listener = port::listen(url, config.socket).map_err(Error::Port)?;
            tokio::spawn(port.serve(listener, ports.stop.clone(), ports.tracker.clone()));
        }
        let probes = Stage::new(health::metrics_routes(ports.facts.clone(), metrics.clone()));
        let sets = [
            (&config.listen.client, &ports.client, &ports.tracker),
            (&config.listen.client_http, &ports.client_http, &ports.tracker),
            // A member that stops does not wait for a probe that waits.
            (&config.listen.metrics, &probes, &TaskTracker::new()),
        ];
        for (urls, stage, tracker) in sets {
            for url in urls {
                let listener = port::listen(url, config.socket).map_err(Error::Port)?;
                let stop = ports.stop.clone();
                tokio::spawn(port::serve(listener, stage.clone(), http, stop, tracker.clone()));
            }
        }
        Ok(ports)
    }

    /// Replaces "starting" by the member's services.
    fn go_live(&self, config: &Config, identity: &Identity, member: &Member, metrics: &Metrics) {
        self.facts.replace(Arc::new(Running {
            raft: member.raft.clone(),
            state: member.state.clone(),
            hub: member.hub.clone(),
            published: member.published.clone(),
            request_timeout: config.request_timeout(),
            quota_bytes: quota_bytes(config),
        }));
        let guard = Guard { origins: config.cors.clone(), hosts: config.host_whitelist.clone() };
        let http = health::routes(self.facts.clone(), metrics.clone()).merge(self.state_routes.clone());
        let http = guarded(http, guard);
        let grpc = services(config, identity, member, metrics).routes();
        if config.listen.client_http.is_empty() {
            self.client.replace(grpc.merge(http));
        } else {
            self.client.replace(grpc);
            self.client_http.replace(http);
        }
        let peer = self.founding_routes.clone().merge(corruption::peer_routes(member.checker.clone()));
        self.peer.replace(peer.merge(health::version_route(self.facts.clone(), metrics.clone())));
        self.raft.store(Some(Arc::new(member.raft.clone())));
    }

    /// Replaces the member's services by what was told before it ran.
    fn go_back(&self) {
        self.raft.store(None);
        self.facts.replace(self.before.facts.clone());
        let stages = [
            (&self.client, &self.before.client),
            (&self.client_http, &self.before.client),
            (&self.peer, &self.before.peer),
        ];
        for (stage, routes) in stages {
            stage.replace(routes.clone());
        }
    }

    async fn close(self) {
        self.stop.cancel();
        self.tracker.close();
        if tokio::time::timeout(DRAIN_MAX, self.tracker.wait()).await.is_err() {
            tracing::warn!(connections = self.tracker.len(), "connections did not finish in time");
        }
    }
}

fn services(config: &Config, identity: &Identity, member: &Member, metrics: &Metrics) -> rpc::Services {
    rpc::Services {
        cluster: identity.cluster,
        me: identity.me,
        is_founder: identity.founders.is_some(),
        handle: member.raft.clone(),
        state: member.state.clone(),
        hub: member.hub.clone(),
        clock: Arc::clone(&member.clock),
        published: member.published.clone(),
        metrics: metrics.clone(),
        limits: rpc::Limits {
            txn_ops_max: config.max_txn_ops,
            request_bytes_max: config.max_request_bytes,
            election: config.election,
            progress_interval: config.watch_progress_notify_interval,
            strict_reconfig: config.strict_reconfig_check,
            learners_max: config.max_learners,
            managed_membership: config.managed_membership,
            quota_bytes: quota_bytes(config),
        },
    }
}

/// A resolver of its own: raft has its own runtime.
fn names_of_peers(config: &Config) -> raft::Names {
    let names = Names::asking(config.name_servers.iter().copied());
    raft::Names::by(move |name| {
        let names = names.clone();
        async move { names.addresses(&name).await }
    })
}

fn quota_bytes(config: &Config) -> i64 {
    config.quota_bytes().and_then(|bytes| i64::try_from(bytes).ok()).unwrap_or(config.quota_backend_bytes)
}

/// Tells the service manager that started us, where there is one (sd_notify's protocol).
fn notify_ready() {
    let Some(socket) = std::env::var_os("NOTIFY_SOCKET") else { return };
    let sent = std::os::unix::net::UnixDatagram::unbound()
        .and_then(|datagram| datagram.send_to(b"READY=1", std::path::Path::new(&socket)));
    if let Err(error) = sent {
        tracing::warn!(%error, "failed to notify the service manager");
    }
}
