//! The options of a member's Raft, and the openraft configuration that follows from them.

use std::time::Duration;

use kvorum_core::clock::WallClock;
use kvorum_core::recovery::Epoch;
use kvorum_core::types::{ClusterId, MemberId};
use kvorum_state::apply::Applier;
use kvorum_storage::Checkpoints;
use kvorum_storage::wal::{Recovered, Wal};
use kvorum_telemetry::metrics::Metrics;
use openraft::{Config, SnapshotPolicy, StepDownPolicy};

use crate::error::StartError;
use crate::log::state_machine::OnApplied;
use crate::node::levels::FeatureLevels;
use crate::node::lineage::Lineage;
use crate::resources::capacity::Resources;
use crate::timing::Timing;
use crate::transfer::TransferOptions;
use crate::transport::resolver::Names;
use crate::types::APPEND_ENTRIES_MAX;

/// The storage and the options with which a member starts.
pub struct Start {
    pub me: MemberId,
    pub cluster: ClusterId,
    /// Changes with each quorum-loss recovery. Members of another epoch are refused.
    pub epoch: Epoch,
    pub lineage: Lineage,
    pub wal: Wal,
    pub recovered: Recovered,
    pub checkpoints: Checkpoints,
    /// Must be empty. The newest checkpoint is restored into it.
    pub applier: Applier,
    pub timing: Timing,
    pub wall_clock: WallClock,
    /// A checkpoint is written after this many applied entries (`--snapshot-count`).
    pub snapshot_count: u64,
    /// Entries kept behind a checkpoint for members that lag (`--experimental-snapshot-catchup-entries`).
    pub catchup_entries: u64,
    pub pre_vote: bool,
    /// Largest encoded proposal (`--max-request-bytes`).
    pub max_request_bytes: usize,
    /// Only the manager may change the membership (`--kvorum-managed-membership`).
    pub managed_membership: bool,
    pub feature_levels: FeatureLevels,
    /// If set, the member raises NOSPACE before it exhausts them.
    pub resources: Option<Resources>,
    pub on_applied: OnApplied,
    /// The URLs that this member advertises now. Peers try them beside those in the member list.
    pub peer_urls: Vec<String>,
    /// Admit no process that is away from its URLs in the member list (`--kvorum-strict-peer-urls`).
    pub strict_peer_urls: bool,
    /// The rate at which the files are verified. 0 turns that off.
    pub scrub_bytes_per_second: u64,
    pub transfer: TransferOptions,
    pub names: Names,
    /// Secures connections to `https` and `unixs` peers.
    pub tls: kvorum_tls::Connector,
    pub metrics: Metrics,
}

pub(super) fn openraft_config(start: &Start) -> Result<Config, StartError> {
    let millis = |duration: Duration| u64::try_from(duration.as_millis()).unwrap_or(u64::MAX);
    let (heartbeat, election) = (millis(start.timing.heartbeat), millis(start.timing.election));
    // The `election` part runs the timers. openraft uses the three intervals only as the heartbeat timeout, the vote
    // timeout and the leader lease. All should be one election timeout, but they must be ascending.
    let heartbeat_timeout = heartbeat.max(election.saturating_sub(2));
    let config = Config {
        enable_heartbeat: false,
        enable_elect: false,
        heartbeat_interval: heartbeat_timeout,
        election_timeout_min: heartbeat_timeout + 1,
        election_timeout_max: election,
        snapshot_policy: SnapshotPolicy::Never,
        max_in_snapshot_log_to_keep: start.catchup_entries,
        max_payload_entries: APPEND_ENTRIES_MAX,
        enable_pre_vote: Some(start.pre_vote),
        enable_leader_restore: Some(false),
        removed_leader_step_down: StepDownPolicy::After(20),
        install_snapshot_timeout: millis(start.timing.install_timeout()),
        // A follower that restarts on an older copy of its data catches up.
        allow_log_reversion: Some(true),
        // Each advance of the commit index waits in this channel while a long entry is applied. A full channel would
        // block openraft, including its heartbeats.
        state_machine_channel_size: Some(1 << 20),
        ..Config::default()
    };
    config.validate().map_err(|error| StartError::Timing {
        heartbeat_ms: heartbeat,
        election_ms: election,
        reason: error.to_string(),
    })
}
