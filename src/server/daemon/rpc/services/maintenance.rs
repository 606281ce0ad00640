//! The Maintenance service: status, alarms, hashes, snapshots and leader transfer.

use std::sync::Arc;
use std::time::Instant;

use kvorum_core::membership::{Alarm, AlarmKind};
use kvorum_core::types::{CLUSTER_VERSION, ETCD_VERSION, MemberId, Revision};
use kvorum_proto::etcdserverpb as pb;
use kvorum_raft::{self as raft, Handle};
use kvorum_state::apply::{Command, Outcome};
use kvorum_state::mvcc::HashKv;
use kvorum_telemetry::metrics::{Metrics, Seconds};
use tonic::Status;

use super::consensus::Consensus;
use super::downgrade;
use super::snapshot::Snapshots;
use crate::rpc::limits::reads::Reads;
use crate::rpc::pipeline::access::Caller;
use crate::rpc::pipeline::dispatch::{Call, ResponseStream};
use crate::rpc::wire::header::Headers;
use crate::rpc::wire::{responses, status};

pub(super) struct Maintenance {
    pub(super) headers: Headers,
    pub(super) handle: Handle,
    pub(super) consensus: Consensus,
    pub(super) snapshots: Snapshots,
    pub(super) reads: Arc<Reads>,
    /// `--quota-backend-bytes` with its default filled in.
    pub(super) quota_bytes: i64,
    pub(super) metrics: Metrics,
}

impl Maintenance {
    /// Local: says what this member knows, whether or not it has a leader.
    pub(super) async fn status(
        self: Arc<Self>,
        _: Call<pb::StatusRequest>,
    ) -> Result<pb::StatusResponse, Status> {
        let raft = self.handle.status();
        let (state, store) = (&self.headers.state, self.headers.state.store());
        let mut errors = Vec::new();
        if raft.leader.is_none() {
            errors.push("etcdserver: no leader".to_string());
        }
        errors.extend(state.alarms().iter().map(|alarm| {
            let kind = match alarm.kind {
                AlarmKind::NoSpace => "NOSPACE",
                AlarmKind::Corrupt => "CORRUPT",
            };
            format!("memberID:{} alarm:{kind}", alarm.member.0)
        }));
        let me = state.members().get(self.headers.me).cloned();
        Ok(pb::StatusResponse {
            header: self.headers.now(),
            version: ETCD_VERSION.to_string(),
            db_size: store.size_in_bytes() as i64,
            leader: raft.leader.map_or(0, |leader| leader.0),
            raft_index: raft.committed.0,
            raft_term: raft.term.0,
            raft_applied_index: raft.applied.0,
            errors,
            db_size_in_use: store.size_in_use_in_bytes() as i64,
            is_learner: me.is_some_and(|me| me.is_learner),
            storage_version: CLUSTER_VERSION.to_string(),
            db_size_quota: self.quota_bytes,
            downgrade_info: Some(pb::DowngradeInfo::default()),
        })
    }

    /// Lists, raises and clears alarms. etcd sends even the listing through the log; a read barrier does.
    pub(super) async fn alarm(
        self: Arc<Self>,
        call: Call<pb::AlarmRequest>,
    ) -> Result<pb::AlarmResponse, Status> {
        use pb::alarm_request::AlarmAction;
        let kind = alarm_kind(call.message.alarm)?;
        let member = MemberId(call.message.member_id);
        let alarms = match (AlarmAction::try_from(call.message.action), kind) {
            (Ok(AlarmAction::Get), kind) => {
                self.handle.read_index().await.map_err(status::of_raft)?;
                let mut alarms = self.headers.state.alarms();
                alarms.retain(|alarm| kind.is_none_or(|kind| alarm.kind == kind));
                alarms
            }
            (Ok(AlarmAction::Activate), Some(kind)) => {
                self.propose(&call.caller, Command::RaiseAlarm(Alarm { member, kind })).await?
            }
            (Ok(AlarmAction::Deactivate), Some(kind)) => {
                self.propose(&call.caller, Command::ClearAlarm { member, kind: Some(kind) }).await?
            }
            // Nothing is named: etcd changes nothing and says so by an empty list.
            (Ok(AlarmAction::Activate | AlarmAction::Deactivate), None) => Vec::new(),
            (Err(_), _) => {
                let text = format!(
                    "unknown alarm action {}; use 0 (get), 1 (activate) or 2 (deactivate)",
                    call.message.action
                );
                return Err(Status::invalid_argument(text));
            }
        };
        let alarms = alarms.iter().map(responses::alarm).collect();
        Ok(pb::AlarmResponse { header: self.headers.now(), alarms })
    }

    async fn propose(&self, caller: &Caller, command: Command) -> Result<Vec<Alarm>, Status> {
        match self.consensus.propose(caller, command).await? {
            Outcome::Alarms(alarms) => Ok(alarms),
            _ => Ok(Vec::new()),
        }
    }

    /// Returns when the space of all compacted records is reclaimed. Other requests continue meanwhile.
    pub(super) async fn defragment(
        self: Arc<Self>,
        _: Call<pb::DefragmentRequest>,
    ) -> Result<pb::DefragmentResponse, Status> {
        tracing::info!("starting defragment");
        if let Err(error) = self.handle.defragment().await {
            tracing::warn!(%error, "failed to defragment");
            return Err(Status::unknown(format!("cannot defragment: {error}")));
        }
        tracing::info!("finished defragment");
        Ok(pb::DefragmentResponse { header: None })
    }

    pub(super) async fn hash_kv(
        self: Arc<Self>,
        call: Call<pb::HashKvRequest>,
    ) -> Result<pb::HashKvResponse, Status> {
        let (hash, now) =
            self.hash_at(Revision(call.message.revision), &self.metrics.mvcc.hash_at_revision).await?;
        Ok(pb::HashKvResponse {
            header: self.headers.at(now),
            hash: hash.hash,
            compact_revision: hash.compact_revision.0,
            hash_revision: hash.hash_revision.0,
        })
    }

    /// Returns a hash of the keys, leases and auth state.
    pub(super) async fn hash(self: Arc<Self>, _: Call<pb::HashRequest>) -> Result<pb::HashResponse, Status> {
        let (hash, now) = self.hash_at(Revision(0), &self.metrics.mvcc.hash).await?;
        let state = self.headers.state.clone();
        let hash = self.reads.hash(move || Ok(state.hash_leases_and_auth(hash.hash))).await?;
        Ok(pb::HashResponse { header: self.headers.at(now), hash })
    }

    /// The hash, and the store's revision when it was taken.
    async fn hash_at(&self, revision: Revision, times: &Seconds) -> Result<(HashKv, Revision), Status> {
        let (store, begun) = (self.headers.state.store().clone(), Instant::now());
        let hash = self.reads.hash(move || store.hash_kv(revision).map_err(status::of_store)).await;
        times.observe(begun.elapsed());
        hash
    }

    pub(super) async fn snapshot(
        self: Arc<Self>,
        _: Call<pb::SnapshotRequest>,
    ) -> Result<ResponseStream<pb::SnapshotResponse>, Status> {
        if self.headers.state.tenants().iter().any(|tenant| !tenant.managed) {
            tracing::warn!("snapshots hold no tenant limits; kvorumctl backup keeps them");
        }
        self.snapshots.save().await
    }

    pub(super) async fn downgrade(
        self: Arc<Self>,
        call: Call<pb::DowngradeRequest>,
    ) -> Result<pb::DowngradeResponse, Status> {
        Ok(pb::DowngradeResponse { version: downgrade::evaluate(&call.message)?, header: self.headers.now() })
    }

    pub(super) async fn move_leader(
        self: Arc<Self>,
        call: Call<pb::MoveLeaderRequest>,
    ) -> Result<pb::MoveLeaderResponse, Status> {
        if !self.handle.status().is_leader() {
            return Err(status::of_raft(raft::Error::NotLeader));
        }
        self.handle.move_leader(MemberId(call.message.target_id)).await.map_err(status::of_raft)?;
        Ok(pb::MoveLeaderResponse { header: None })
    }
}

fn alarm_kind(kind: i32) -> Result<Option<AlarmKind>, Status> {
    match pb::AlarmType::try_from(kind) {
        Ok(pb::AlarmType::None) => Ok(None),
        Ok(pb::AlarmType::Nospace) => Ok(Some(AlarmKind::NoSpace)),
        Ok(pb::AlarmType::Corrupt) => Ok(Some(AlarmKind::Corrupt)),
        Err(_) => Err(Status::invalid_argument(format!(
            "unknown alarm type {kind}; use 0 (none), 1 (NOSPACE) or 2 (CORRUPT)"
        ))),
    }
}
