//! Opens a member's WAL and checkpoints, and derives Raft's options from the flags.

use std::sync::Arc;
use std::thread;

use kvorum_bootstrap::lifecycle::Error;
use kvorum_bootstrap::{self as bootstrap, Bootstrapper, Identity};
use kvorum_core::clock::WallClock;
use kvorum_core::space::memory::{MemoryPlan, Part};
use kvorum_raft as raft;
use kvorum_state::apply::Applier;
use kvorum_state::watch::Hub;
use kvorum_storage::{Ballast, Checkpoints, Layout, wal};
use kvorum_telemetry::metrics::Metrics;

use super::config::Config;
use super::facts::count_events;

pub(super) async fn open(
    config: &Config,
    data: &Layout,
    identity: &Identity,
    bootstrapper: &Bootstrapper,
    tls: &kvorum_tls::Connector,
    metrics: &Metrics,
) -> Result<(raft::Start, Hub), Error> {
    let wal_path = data.wal();
    let options = wal_options(config, metrics);
    let (wal, recovered) = load(move || wal::Wal::open(&wal_path, options)).await??;
    let snap_path = data.snap();
    let keep = config.max_snapshots.unwrap_or(0);
    let checkpoints = load(move || Checkpoints::open(&snap_path, keep)).await?.map_err(Error::Checkpoints)?;
    let seed_dir = config.seed_dir.clone();
    let own = identity.clone();
    let seed = load(move || bootstrap::open_seed(&seed_dir?, &own)).await?;
    let applier = Applier::new();
    let state = applier.state();
    if config.standby || bootstrapper.has_run_as_standby() {
        state.expect_import();
    }
    let store = state.store().clone();
    thread::Builder::new()
        .name("compaction".into())
        .spawn(move || store.trim_until_closed())
        .map_err(Error::Thread)?;
    let hub = Hub::new(state.store().clone());
    let watchers = hub.clone();
    let written = metrics.clone();
    if let Some(bytes) = MemoryPlan::new(config.buffer_memory_bytes).budget(Part::Events) {
        let written = metrics.clone();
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
        feature_levels: bootstrapper.feature_levels(),
        lineage: bootstrapper.lineage(),
        resources: Some(raft::Resources {
            memory_bytes: config.memory_bytes,
            buffer_memory_bytes: config.buffer_memory_bytes,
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
    Ok((start, hub))
}

/// Reads stored data on another thread, so that probes get a response meanwhile.
async fn load<T: Send + 'static>(read: impl FnOnce() -> T + Send + 'static) -> Result<T, Error> {
    match tokio::task::spawn_blocking(read).await {
        Err(error) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
        loaded => loaded.map_err(|error| raft::StartError::Thread(error.into()).into()),
    }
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
        tail_bytes: MemoryPlan::new(config.buffer_memory_bytes).bytes(Part::WalCache),
        ballast: ballasts(config).pop(),
        waits_for_space: true,
        ..default
    }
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
