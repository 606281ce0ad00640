//! The order in which a member starts and stops.

use std::io;
use std::time::Duration;

use kvorum_bootstrap::{self as bootstrap, Bootstrapper};
use kvorum_core::types::{ETCD_VERSION, KVORUM_VERSION};
use kvorum_raft as raft;
use kvorum_storage::{self as storage, wal};
use kvorum_telemetry::metrics::Metrics;
use tokio_util::sync::CancellationToken;

use super::config::Config;
use super::corruption::Withdrawal;
use super::descriptors::Budget;
use super::facts::count_leader_changes;
use super::listeners::Ports;
use super::member::{Member, Waited, ballasts};
use super::startup::Startup;
use super::tls::MemberTls;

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
    #[error("cannot load the TLS files: {0}")]
    Tls(#[from] kvorum_tls::Error),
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
    pub(super) fn is_unreadable_data(&self) -> bool {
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
    log_config(&config);
    let budget = Budget::claim(config.quota_bytes()).map_err(Error::Port)?;
    let metrics = Metrics::new(config.extensive_metrics);
    metrics.set_features(&config.feature_gates);
    metrics.log_slow_calls(config.warning_unary_request);
    metrics.log_slow_applies(config.warning_apply);
    ballasts(&config).iter().for_each(storage::Ballast::release_if_full);
    let opened = bootstrap::open_data_dir(&config.data_dir, config.wal_dir.as_deref(), &config.first_start)?;
    let tls = MemberTls::load(&config)?;
    let names = config.peer_resolver();
    let founding = Bootstrapper::with_peer_tls(
        config.first_start.clone(),
        opened.layout(),
        names,
        tls.connector.clone(),
    )?;
    let ports = Ports::open(&config, budget, &tls, &founding, &metrics).map_err(Error::Port)?;
    let data = tokio::select! {
        biased;
        data = founding.data_dir(opened) => data?,
        () = stop.cancelled() => {
            ports.close().await;
            return Ok(Ended::Stopped);
        }
    };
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
    let start = || {
        let (levels, lineage) = (founding.feature_levels(), founding.lineage());
        Member::start(&config, &data, &identity, levels, lineage, tls.connector.clone(), &metrics)
    };
    let startup = Startup { founding: &founding, election: config.election, stop: &stop };
    let Some(member) = Box::pin(startup.run(start)).await? else {
        ports.close().await;
        return Ok(Ended::Stopped);
    };
    if config.corruption.initial {
        member.checker.initial().await.map_err(Error::Inconsistent)?;
    }
    tokio::spawn(count_leader_changes(member.raft.clone(), metrics.clone()));
    founding.running(member.standing(&config));
    let drain = ports.go_live(&config, &identity, &member, &metrics);
    let epoch = &identity.epoch;
    tracing::info!(local_member_id = %identity.me, cluster_id = %identity.cluster, %epoch, "member started");
    let ended = tokio::select! {
        ended = member.wait(&config, &identity, &stop) => ended,
        never = ports.steer_clients(&member, drain) => match never {},
    };
    match &ended {
        Ok(Waited::Withdrawn(Withdrawal(reason))) => founding.withdraw(reason).await?,
        Ok(Waited::Diverged(reason)) => {
            member.raft.shutdown(Duration::ZERO).await;
            founding.mark_as_diverged(reason).await?;
        }
        Ok(Waited::Copied(reason)) => {
            member.raft.shutdown(Duration::ZERO).await;
            founding.mark_as_copy(reason).await?;
        }
        _ => {}
    }
    member.close_streams();
    if config.hold_when_removed && matches!(ended, Ok(Waited::Ended(Ended::Removed))) {
        ports.refuse_grpc();
        stop.cancelled().await;
    }
    let reason = match &ended {
        Ok(Waited::Ended(Ended::Stopped)) => "shutdown requested".to_owned(),
        Ok(Waited::Ended(Ended::Removed)) => "removed from the cluster".to_owned(),
        Ok(Waited::Withdrawn(Withdrawal(reason)) | Waited::Diverged(reason) | Waited::Copied(reason)) => {
            reason.clone()
        }
        Err(error) => error.to_string(),
    };
    tracing::info!(reason, "stopping");
    match ended {
        // Raft must outlive the requests in flight, because clients do not retry a failed write.
        Ok(Waited::Ended(Ended::Stopped)) => tokio::select! {
            () = ports.drain_clients(config.request_timeout()) => {}
            () = member.wait_for_isolation(config.heartbeat) => {}
            _ = member.raft.fault() => {}
        },
        _ => ports.refuse_grpc(),
    }
    member.raft.shutdown(config.request_timeout()).await;
    if let Ok(Waited::Withdrawn(Withdrawal(reason)) | Waited::Diverged(reason) | Waited::Copied(reason)) =
        &ended
    {
        founding.stopped();
        ports.go_back();
        let is_intact = matches!(ended, Ok(Waited::Copied(_) | Waited::Diverged(_)));
        tokio::select! {
            () = founding.stay_copied(reason), if is_intact => {}
            () = founding.stay_out(reason), if !is_intact => {}
            () = stop.cancelled() => {}
        }
    }
    ports.close().await;
    match ended? {
        Waited::Ended(ended) => Ok(ended),
        Waited::Withdrawn(_) | Waited::Diverged(_) | Waited::Copied(_) => Ok(Ended::Stopped),
    }
}

fn log_config(config: &Config) {
    tracing::info!(
        etcd_version = ETCD_VERSION,
        kvorum_version = KVORUM_VERSION,
        name = config.name,
        data_dir = %config.data_dir.display(),
        heartbeat_interval = ?config.heartbeat,
        election_timeout = ?config.election,
        snapshot_count = config.snapshot_count,
        snapshot_catchup_entries = config.snapshot_catchup_entries,
        memory_limit_bytes = config.memory_bytes,
        "starting a member"
    );
    config.log_notes();
}
