//! One cluster as a single real state machine. The source's has etcd's semantics, because Kvorum's does.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use kvorum_core::feature::FeatureLevel;
use kvorum_core::membership::{AlarmKind, Member};
use kvorum_core::reason::{REASON_HEADER, ReasonCode};
use kvorum_core::types::{LeaseId, LogIndex, MemberId, Term};
use kvorum_proto::{etcdserverpb as pb, kvorumpb, mvccpb};
use kvorum_state::apply::{Applier, Command, Envelope, Outcome, ProposalId, Rejection, State, codec};
use kvorum_state::lease::LeaseCommand;
use kvorum_state::mvcc::{EventKind, KeyValue};
use kvorum_state::standby::{FileBuilder, Refusal};
use tokio::time::Instant;
use tonic::{Code, Status};

pub(crate) type History = BTreeMap<i64, Vec<mvccpb::Event>>;

pub(crate) struct Cluster {
    pub(crate) id: u64,
    applier: Applier,
    pub(crate) state: State,
    /// Every revision that was applied, whatever is compacted.
    pub(crate) history: History,
    deadlines: BTreeMap<i64, Instant>,
    /// The build in progress, by its ID.
    builder: Option<(u64, FileBuilder)>,
    pub(crate) term: u64,
    /// Changes when all connections break.
    pub(crate) boot: u64,
    pub(crate) is_down: bool,
    /// The member that has lost its peers.
    pub(crate) isolated: Option<usize>,
}

fn to_proto(kv: KeyValue) -> mvccpb::KeyValue {
    let KeyValue { key, value, create_revision, mod_revision, version, lease } = kv;
    mvccpb::KeyValue {
        key,
        value,
        create_revision: create_revision.0,
        mod_revision: mod_revision.0,
        version,
        lease: lease.0,
    }
}

pub(crate) fn to_status(rejection: Rejection) -> Status {
    let (code, prefix) = match &rejection {
        Rejection::Compacted | Rejection::FutureRevision => (Code::OutOfRange, "mvcc: "),
        Rejection::Corrupt => (Code::DataLoss, ""),
        Rejection::LeaseNotFound => (Code::NotFound, ""),
        _ => (Code::FailedPrecondition, ""),
    };
    let mut status = Status::new(code, format!("etcdserver: {prefix}{rejection}"));
    if let Rejection::Standby(refusal) = rejection {
        status.metadata_mut().insert(REASON_HEADER, refusal.reason.to_string().parse().unwrap());
    }
    status
}

pub(crate) fn is_held(status: &Status) -> bool {
    status.metadata().get(REASON_HEADER).is_some_and(|name| *name == ReasonCode::Standby.to_string())
}

/// Returns the live keys of a history at a revision.
pub(crate) fn fold(history: &History, revision: i64) -> Vec<mvccpb::KeyValue> {
    let mut keys = BTreeMap::new();
    for event in history.range(..=revision).flat_map(|(_, events)| events) {
        let kv = event.kv.clone().unwrap();
        keys.insert(kv.key.clone(), Some(kv).filter(|_| event.r#type == 0));
    }
    keys.into_values().flatten().collect()
}

impl Cluster {
    pub(crate) fn new(id: u64) -> Cluster {
        let mut applier = Applier::new();
        applier.apply_membership(LogIndex(1), Term(1), vec![Member { id: MemberId(1), ..Member::default() }]);
        let (state, (history, deadlines)) = (applier.state(), Default::default());
        let mut cluster = Cluster {
            id,
            applier,
            state,
            history,
            deadlines,
            builder: None,
            term: 1,
            boot: 0,
            is_down: false,
            isolated: None,
        };
        cluster.apply(Command::RaiseFeatureLevel(FeatureLevel::LATEST)).unwrap();
        cluster
    }

    pub(crate) fn serves(&self, member: usize) -> bool {
        !self.is_down && self.isolated != Some(member)
    }

    pub(crate) fn revision(&self) -> i64 {
        self.state.store().revision().0
    }

    pub(crate) fn compacted(&self) -> i64 {
        self.state.store().compacted_revision().0
    }

    pub(crate) fn header(&self, member: usize) -> Option<pb::ResponseHeader> {
        let member_id = member as u64 + 1;
        Some(pb::ResponseHeader {
            cluster_id: self.id,
            member_id,
            revision: self.revision(),
            raft_term: self.term,
        })
    }

    pub(crate) fn fences(&self) -> Vec<u64> {
        let alarms = self.state.alarms();
        alarms.iter().filter(|alarm| alarm.kind == AlarmKind::Corrupt).map(|alarm| alarm.member.0).collect()
    }

    pub(crate) fn apply(&mut self, command: Command) -> Result<Outcome, Status> {
        let (index, envelope) =
            (LogIndex(self.state.applied().0.0 + 1), Envelope { id: ProposalId::default(), command });
        let applied = self.applier.apply(index, Term(1), envelope, &|| true);
        self.state.store().finish_compaction();
        for events in applied.events.chunk_by(|a, b| a.kv.mod_revision == b.kv.mod_revision) {
            let convert = |event: &kvorum_state::mvcc::Event| mvccpb::Event {
                r#type: i32::from(event.kind == EventKind::Delete),
                kv: Some(to_proto(event.kv.clone())),
                prev_kv: None,
            };
            self.history.insert(events[0].kv.mod_revision.0, events.iter().map(convert).collect());
        }
        match &applied.outcome {
            Ok(Outcome::LeaseGranted { id, .. }) => drop(self.deadlines.remove(&id.0)),
            Ok(Outcome::Standby { is_transition: true, .. }) => self.deadlines.clear(),
            _ => {}
        }
        self.start_timers();
        applied.outcome.map_err(to_status)
    }

    /// Returns whether the other members of etcd 3.5 or 3.6 would write what the receiving member has refused. They
    /// remove the transaction's reads first, except those of nested transactions.
    pub(crate) fn is_written_by_peers(&self, mut txn: pb::TxnRequest) -> bool {
        for ops in [&mut txn.success, &mut txn.failure] {
            ops.retain(|op| !matches!(op.request, Some(pb::request_op::Request::RequestRange(_))));
        }
        let mut peer = Cluster::new(self.id);
        peer.restore(&self.save());
        peer.apply(Command::Txn(codec::txn_from_proto(txn).unwrap())).is_ok()
            && peer.revision() != self.revision()
    }

    pub(crate) fn builder(&mut self, id: u64) -> Result<&mut FileBuilder, Refusal> {
        let build = self.state.import().unwrap_or_default().require_build(id)?;
        self.builder.take_if(|(current, _)| *current != id);
        Ok(&mut self.builder.get_or_insert_with(|| (id, FileBuilder::new(build))).1)
    }

    /// Returns the step that must be applied next. The simulation of Raft covers how the files reach a quorum.
    pub(crate) fn finish_build(
        &mut self,
        request: kvorumpb::AdoptRequest,
    ) -> Result<kvorumpb::Adoption, Refusal> {
        let files = self.builder(request.build)?.finish(&request)?;
        let digest = files.digest();
        self.applier.provide_files(files);
        Ok(kvorumpb::Adoption { request: Some(request), digest, holders: vec![1] })
    }

    pub(crate) fn range(&self, request: pb::RangeRequest) -> Result<pb::RangeResponse, Status> {
        let op = codec::range_from_proto(request).unwrap();
        let result = self.state.store().range(&op).map_err(|error| to_status(error.into()))?;
        let kvs = result.kvs.into_iter().map(to_proto).collect();
        Ok(pb::RangeResponse { header: None, kvs, more: result.more, count: result.count })
    }

    pub(crate) fn keys_after(&self, key: &[u8], revision: i64) -> Result<Vec<mvccpb::KeyValue>, Status> {
        let key = [key, b"\0"].concat().into();
        Ok(self.range(pb::RangeRequest { key, range_end: "\0".into(), revision, ..Default::default() })?.kvs)
    }

    pub(crate) fn snapshot(&self) -> Bytes {
        let (checkpoint, mut bytes) = (self.applier.checkpoint(), Vec::new());
        kvorum_snapshot::Export::new(&checkpoint).unwrap().write_to(&mut bytes).unwrap();
        bytes.into()
    }

    pub(crate) fn save(&self) -> Vec<u8> {
        let mut bytes = Vec::new();
        self.applier.checkpoint().write_to(&mut bytes).unwrap();
        bytes
    }

    /// Goes back to a saved state under the same cluster ID. Returns the history that is undone.
    pub(crate) fn restore(&mut self, saved: &[u8]) -> History {
        let old = self.history.clone();
        self.applier = Applier::new();
        self.applier.restore(&mut &saved[..]).unwrap();
        self.state = self.applier.state();
        let revision = self.revision();
        self.history.retain(|at, _| *at <= revision);
        self.boot += 1;
        self.elect();
        old
    }

    /// A new leader restarts every TTL.
    pub(crate) fn elect(&mut self) {
        self.term += 1;
        self.deadlines.clear();
        self.start_timers();
    }

    fn start_timers(&mut self) {
        let leases = self.state.leases();
        self.deadlines.retain(|id, _| leases.get(LeaseId(*id)).is_some());
        for (id, lease) in leases.iter() {
            self.deadlines.entry(id.0).or_insert(Instant::now() + Duration::from_secs(lease.ttl as u64));
        }
    }

    pub(crate) fn lease_ids(&self) -> Vec<i64> {
        self.deadlines.keys().copied().collect()
    }

    /// Returns the granted and the remaining TTL.
    pub(crate) fn time_to_live(&self, id: i64) -> Option<(i64, i64)> {
        let remaining = self.deadlines.get(&id)?.saturating_duration_since(Instant::now());
        Some((self.state.leases().get(LeaseId(id))?.ttl, remaining.as_secs() as i64))
    }

    /// Returns the TTL, or 0 if the lease is gone. Like etcd, it fails for one that has run out but is not revoked.
    pub(crate) fn renew(&mut self, id: i64) -> Result<i64, Status> {
        let Some((ttl, _)) = self.time_to_live(id) else { return Ok(0) };
        if self.deadlines[&id] <= Instant::now() {
            return Err(Status::unavailable("etcdserver: request timed out"));
        }
        self.deadlines.insert(id, Instant::now() + Duration::from_secs(ttl as u64));
        Ok(ttl)
    }

    pub(crate) fn expire_leases(&mut self) {
        if self.is_down || self.state.is_lease_expiry_paused() {
            self.deadlines.clear();
            return self.start_timers();
        }
        let now = Instant::now();
        let due: Vec<_> = self.deadlines.iter().filter(|(_, at)| **at <= now).map(|(id, _)| *id).collect();
        for id in due {
            // A fence refuses it.
            let _ = self.apply(Command::Lease(LeaseCommand::Revoke(LeaseId(id))));
        }
    }
}
