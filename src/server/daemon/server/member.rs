//! A running member: its storage, Raft node and background work.

use std::convert::Infallible;
use std::io;
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use futures::FutureExt;
use kvorum_bootstrap::{self as bootstrap, Identity, MemberStatus};
use kvorum_client::{HistoryState, Link, Measured, Names, RepairState, StandbyPhase, StandbyState};
use kvorum_core::clock::{Clock, SystemClock, WallClock};
use kvorum_raft::{self as raft, Handle};
use kvorum_state::apply::{Applier, State};
use kvorum_state::standby::{ClientAccess, Phase};
use kvorum_state::watch::Hub;
use kvorum_storage::{Ballast, Checkpoints, DataDir, wal};
use kvorum_telemetry::metrics::Metrics;
use tokio_util::sync::CancellationToken;

use super::config::Config;
use super::corruption::{Checker, Withdrawal};
use super::facts::count_events;
use super::run::{Ended, Error};
use super::startup::StartFailure;
use super::{compactor, early_compaction, publish, systemd};

/// The events of one write may take this part of the memory limit.
const EVENT_MEMORY_DIVISOR: u64 = 128;

/// Why a member stops serving.
#[derive(Debug)]
pub(super) enum Waited {
    Ended(Ended),
    Withdrawn(Withdrawal),
    /// The leader lacks writes that this member has committed. The data stays usable for a recovery.
    Diverged(String),
    /// The member is running in another process, at its registered address.
    Copied(String),
}

/// The components that start once the member's identity is known.
pub(super) struct Member {
    pub(super) raft: Handle,
    pub(super) state: State,
    pub(super) hub: Hub,
    pub(super) clock: Arc<dyn Clock>,
    /// Cancelled when the cluster knows this member's name and client URLs, and the member has caught up.
    pub(super) ready: CancellationToken,
    /// Cancelled when the member stops serving clients.
    pub(super) draining: CancellationToken,
    pub(super) checker: Checker,
}

impl Member {
    pub(super) async fn start(
        config: &Config,
        data: &DataDir,
        identity: &Identity,
        feature_levels: raft::FeatureLevels,
        lineage: raft::Lineage,
        tls: kvorum_tls::Connector,
        metrics: &Metrics,
    ) -> Result<Self, StartFailure> {
        let (wal_path, options) = (data.wal().to_owned(), wal_options(config, metrics));
        let (wal, recovered) = load(move || wal::Wal::open(&wal_path, options)).await??;
        let (snap_path, keep) = (data.snap(), config.max_snapshots.unwrap_or(0));
        let checkpoints =
            load(move || Checkpoints::open(&snap_path, keep)).await?.map_err(Error::Checkpoints)?;
        let (seed_dir, own) = (config.seed_dir.clone(), identity.clone());
        let seed = load(move || bootstrap::open_seed(&seed_dir?, &own)).await?;
        let applier = Applier::new();
        let state = applier.state();
        if config.standby {
            state.expect_import();
        }
        let store = state.store().clone();
        thread::Builder::new()
            .name("compaction".into())
            .spawn(move || store.trim_until_closed())
            .map_err(Error::Thread)?;
        let hub = Hub::new(state.store().clone());
        let (watchers, written) = (hub.clone(), metrics.clone());
        if let Some(bytes) = config.memory_bytes {
            let written = metrics.clone();
            let bytes = usize::try_from(bytes / EVENT_MEMORY_DIVISOR).unwrap_or(usize::MAX);
            state.store().limit_events(bytes, move |events| count_events(&written, events));
        }
        let start = raft::Start {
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
            lineage,
            resources: Some(raft::Resources {
                memory_bytes: config.memory_bytes,
                quota_bytes: config.quota_bytes(),
                ballasts: ballasts(config),
            }),
            on_applied: Box::new(move |revision, events| {
                count_events(&written, events);
                watchers.notify(revision, events);
            }),
            peer_urls: config.advertise_peer.iter().map(ToString::to_string).collect(),
            strict_peer_urls: config.strict_peer_urls,
            scrub_bytes_per_second: config.scrub_bytes_per_second,
            transfer: raft::TransferOptions { bytes_per_second: config.transfer_bytes_per_second, seed },
            names: names_of_peers(config),
            tls: tls.clone(),
            metrics: metrics.clone(),
        };
        let fetch = raft::CheckpointFetch::new(&start, initial_peer_urls(config));
        let raft = load(move || raft::start(start)).await?.map_err(|error| {
            let is_damaged =
                matches!(&error, raft::StartError::Checkpoint(error) if error.kind() == io::ErrorKind::InvalidData);
            StartFailure { error: error.into(), fetch: fetch.filter(|_| is_damaged).map(Box::new) }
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
            // It uses no address hints, because a hash does not identify the member that sent it.
            names: Names::asking(config.name_servers.iter().copied()),
            tls,
            clock: Arc::clone(&clock),
            metrics: metrics.clone(),
            election: config.election,
            notes: Arc::default(),
        };
        Ok(Self {
            raft,
            state,
            hub,
            clock,
            ready: CancellationToken::new(),
            draining: CancellationToken::new(),
            checker,
        })
    }

    /// Returns the live sources for `/kvorum/state` and `/members`.
    pub(super) fn standing(&self, config: &Config) -> bootstrap::ServerHooks {
        let (managed_membership, unsafe_no_fsync) = (config.managed_membership, config.unsafe_no_fsync);
        let (raft, state, checker) = (self.raft.clone(), self.state.clone(), self.checker.clone());
        let standing = move || MemberStatus {
            is_learner: raft.status().role == raft::Role::Learner,
            // A member may learn of its removal from a peer, and never apply the entry.
            is_removed: state.members().is_removed(raft.status().me)
                || raft.removed().now_or_never().is_some(),
            position: raft.position(),
            links: raft.peers().iter().map(link).collect(),
            managed_membership,
            auth_required: state.auth_enforcement().is_required(),
            unsafe_no_fsync,
            feature_level: state.feature_level(),
            compared: checker.compared(),
            standby: standby_state(&state),
            history: state.history().map(|history| HistoryState {
                id: format!("{:016x}", history.id),
                since_revision: history.since_revision.0,
            }),
            repair: repair_state(raft.repair_status()),
            stepped_aside: raft.has_stepped_aside(),
            away_at: raft.away_at(),
            limits: raft.limits(),
            quota_alarms: state.quota_alarms(),
            blocked: raft.move_advice().or_else(|| {
                let stall = raft.stall().borrow().filter(|stall| *stall != raft::Stall::Replication)?;
                Some(format!("the member has stalled: {stall}"))
            }),
        };
        let state = self.state.clone();
        bootstrap::ServerHooks {
            standing: Box::new(standing),
            members: Box::new(move || state.members().to_vec()),
        }
    }

    /// Publishes the member's attributes and runs its background work until it must stop serving.
    pub(super) async fn wait(
        &self,
        config: &Config,
        identity: &Identity,
        stop: &CancellationToken,
    ) -> Result<Waited, Error> {
        let client_urls: Vec<String> = config.advertise_client.iter().map(ToString::to_string).collect();
        let work = async {
            publish::attributes(&self.raft, &self.state, identity.me, &config.name, &client_urls).await;
            self.check_peer_urls(config, identity);
            self.catch_up(config.heartbeat).await;
            self.ready.cancel();
            tracing::info!("ready to serve client requests");
            let maintenance = async {
                publish::cluster_version(self.raft.clone(), self.state.clone()).await;
                tokio::join!(self.compact(config), self.alarm(config)).0
            };
            tokio::join!(maintenance, systemd::notify_ready()).0
        };
        tokio::select! {
            () = stop.cancelled() => Ok(Waited::Ended(Ended::Stopped)),
            () = self.raft.removed() => {
                tracing::warn!(
                    local_member_id = %identity.me,
                    "the member has been permanently removed from the cluster"
                );
                Ok(Waited::Ended(Ended::Removed))
            }
            fault = self.raft.fault() => Err(fault.into()),
            reason = self.raft.diverged() => Ok(Waited::Diverged(reason)),
            reason = self.raft.copied() => Ok(Waited::Copied(reason)),
            withdrawal = self.guard(config) => Ok(Waited::Withdrawn(withdrawal)),
            never = work => match never {},
        }
    }

    /// Waits until the member has applied everything that was committed before it started.
    async fn catch_up(&self, retry_after: Duration) {
        while let Err(error) = self.raft.read_index().await {
            tracing::warn!(%error, "not serving clients until this member has caught up with a leader");
            tokio::time::sleep(retry_after).await;
            let _ = self.raft.stall().wait_for(Option::is_none).await;
        }
    }

    /// Warns of a directory that was restored for another member, such as etcdutl's default one.
    fn check_peer_urls(&self, config: &Config, identity: &Identity) {
        let members = self.state.members();
        let advertised: Vec<String> = config.advertise_peer.iter().map(ToString::to_string).collect();
        if let Some(me) = members.get(identity.me)
            && !advertised.iter().any(|url| me.peer_urls.contains(url))
        {
            tracing::warn!(
                advertised = advertised.join(","),
                listed = me.peer_urls.join(","),
                voters = members.voters().count(),
                "the cluster lists this member under other peer URLs; run member update, or restore the \
                 snapshot again with this member's --name, --initial-advertise-peer-urls and --initial-cluster"
            );
        }
    }

    /// Resolves if the corruption check is enabled and finds that this member has diverged.
    async fn guard(&self, config: &Config) -> Withdrawal {
        match config.corruption.guard {
            Some(period) => self.checker.guard(period).await,
            None => std::future::pending().await,
        }
    }

    /// Runs the enabled checks that raise the CORRUPT alarm.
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

    /// Runs auto-compaction, if it is enabled.
    async fn compact(&self, config: &Config) -> Infallible {
        if let Some(mode) = config.auto_compaction {
            tokio::join!(
                compactor::run(mode, self.raft.clone(), self.state.clone(), Arc::clone(&self.clock)),
                early_compaction::run(config.min_retention, &self.raft, &self.state, &*self.clock)
            );
        }
        std::future::pending().await
    }

    /// Ends the watch and health streams, which would otherwise keep their connections open.
    pub(super) fn close_streams(&self) {
        self.hub.close();
        self.draining.cancel();
    }

    /// Resolves when the member is connected to neither a leader nor a quorum, so no write can complete.
    pub(super) async fn wait_for_isolation(&self, poll_interval: Duration) {
        loop {
            tokio::time::sleep(poll_interval).await;
            let (status, peers, members) = (self.raft.status(), self.raft.peers(), self.state.members());
            let is_connected = |id| peers.iter().any(|peer| peer.id == id && peer.active_since.is_some());
            let reachable = members.voters().filter(|voter| voter.id == status.me || is_connected(voter.id));
            if !status.leader.is_some_and(is_connected) && reachable.count() <= members.voters().count() / 2 {
                return;
            }
        }
    }
}

/// Reads stored data on another thread, so that probes get a response meanwhile.
async fn load<T: Send + 'static>(read: impl FnOnce() -> T + Send + 'static) -> Result<T, Error> {
    match tokio::task::spawn_blocking(read).await {
        Err(error) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
        loaded => loaded.map_err(|error| raft::StartError::Thread(error.into()).into()),
    }
}

fn initial_peer_urls(config: &Config) -> Vec<String> {
    let members = config.first_start.members().into_iter();
    members.flat_map(|members| members.urls().map(ToString::to_string).collect::<Vec<_>>()).collect()
}

fn repair_state(status: raft::RepairStatus) -> Option<RepairState> {
    let raft::RepairStatus { damage, stalled_for, repairs, last_repaired } = status;
    let has_found = repairs > 0 || !damage.is_empty();
    has_found.then_some(RepairState {
        damage,
        stalled_seconds: stalled_for.as_secs(),
        repairs,
        last_repaired,
    })
}

/// Returns a ballast for each volume. The last one is on the WAL's volume.
pub(super) fn ballasts(config: &Config) -> Vec<Ballast> {
    std::iter::once(&config.data_dir)
        .chain(&config.wal_dir)
        .map(|directory| Ballast::new(directory))
        .collect()
}

fn wal_options(config: &Config, metrics: &Metrics) -> wal::Options {
    let (fsync, written, default) = (metrics.clone(), metrics.clone(), wal::Options::default());
    wal::Options {
        on_sync: Some(Arc::new(move |took| fsync.disk.wal_fsync.observe(took))),
        on_write: Some(Arc::new(move |bytes, took| written.disk.wrote(bytes, took))),
        unsafe_no_fsync: config.unsafe_no_fsync,
        tail_bytes: (config.memory_bytes.unwrap_or(u64::MAX) / 32).min(default.tail_bytes as u64) as usize,
        ballast: ballasts(config).pop(),
        waits_for_space: true,
        ..default
    }
}

fn standby_state(state: &State) -> Option<StandbyState> {
    if state.client_access() == ClientAccess::Waiting {
        return Some(StandbyState { phase: StandbyPhase::Waiting, ..StandbyState::default() });
    }
    let import = state.import()?;
    let phase = match import.phase {
        Phase::Loading => StandbyPhase::Loading,
        Phase::Following => StandbyPhase::Following,
        Phase::Promoted => StandbyPhase::Promoted,
    };
    Some(StandbyState { phase, revision: import.revision.0, source: import.source })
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

/// Returns a separate resolver, because Raft has its own runtime.
fn names_of_peers(config: &Config) -> raft::Names {
    let names = config.peer_resolver();
    raft::Names::by(move |name| {
        let names = names.clone();
        async move { names.addresses(&name).await }
    })
    .with_hints(config.first_start.peer_hints.clone())
}
