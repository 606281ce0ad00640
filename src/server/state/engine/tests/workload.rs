//! The fixed workload, and the states of a member that runs it in memory without faults.

use std::sync::LazyLock;

use bytes::Bytes;
use kvorum_core::feature::FeatureLevel;
use kvorum_core::types::{LeaseId, LogIndex, Revision, Term};
use kvorum_proto::etcdserverpb::RangeRequest;
use kvorum_storage::checkpoint_stream;
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};

use crate::apply::{
    Applier, COMPRESSION_FEATURE_LEVEL, Command, Envelope, Outcome, ProposalId, Rejection, State, codec,
};
use crate::auth::AuthCommand;
use crate::engine::TRANSFER_FEATURE_LEVEL;
use crate::lease::LeaseCommand;
use crate::mvcc::{self, DeleteOp, HashKv, KeyRange, KeyValue, Op, PutOp, TxnOp};

pub(super) const LAST_INDEX: u64 = 330;
/// The entry that raises the feature level.
pub(super) const RAISE_INDEX: u64 = 61;
/// The entry that raises it again, while a level-1 checkpoint is still being written.
pub(super) const COMPRESSION_INDEX: u64 = 113;

/// The entry that raises it to the level of transfers. The next one assigns the history ID.
pub(super) const TRANSFER_INDEX: u64 = 261;
/// The snapshot that is transferred.
pub(super) const LEADER_INDEX: u64 = 325;

/// Each step may be repeated after a crash.
#[derive(Clone, Copy, Debug)]
pub(super) enum Step {
    /// Logs, acknowledges and applies the entries up to this index.
    Write(u64),
    /// Installs the leader's snapshot at this index.
    Install(u64),
    Flush,
    /// Takes the view that the next `Save` writes, as a background checkpoint does.
    Freeze,
    /// Writes a checkpoint and purges the WAL.
    Save,
    /// Carries out the pending compactions.
    Trim,
    Reclaim,
    Defragment,
}

#[rustfmt::skip]
pub(super) const STEPS: &[Step] = {
    use Step::*;
    &[
        // Level 0.
        Write(20), Flush, Save, Write(33), Trim, Defragment, Install(42), Write(55), Save,
        // Migration, while a level-0 checkpoint is still being written.
        Write(58), Freeze, Write(66), Flush, Save, Write(70), Reclaim, Save,
        // A checkpoint before its compaction has been carried out.
        Write(80), Flush, Write(95), Save, Trim, Reclaim,
        // A checkpoint that is overtaken by a compaction, and one that is overtaken by reclamation.
        Write(110), Flush, Freeze, Write(125), Trim, Flush, Save, Reclaim,
        Write(140), Freeze, Write(155), Flush, Trim, Defragment, Save,
        // A snapshot replaces segments.
        Write(165), Flush, Install(190), Reclaim, Write(215), Flush, Trim, Reclaim, Save,
        Write(230), Save, Write(260), Flush, Defragment, Save,
        // A transfer reuses some blocks, copies segments and picks records.
        Write(275), Save, Install(LEADER_INDEX), Write(LAST_INDEX), Reclaim, Save,
    ]
};

pub(super) fn put(key: u64, value: impl Into<Bytes>) -> PutOp {
    let (key, value) = (format!("key/{key}").into(), value.into());
    PutOp { key, value, lease: LeaseId(0), prev_kv: true, ignore_value: false, ignore_lease: false }
}

/// Returns text that shrinks to a little over half, and differs from the key's other versions only in `number`.
pub(super) fn version(key: u64, number: u64, len: usize) -> String {
    let mut random = StdRng::seed_from_u64(key);
    format!("{number:04}")
        .chars()
        .chain(std::iter::repeat_with(|| random.random_range('a'..='h')))
        .take(len)
        .collect()
}

fn command(index: u64, revision: Revision) -> Command {
    // Every eleventh key is never overwritten, so compaction leaves segments partly live.
    let key = if index.is_multiple_of(11) { 100 + index } else { index % 13 };
    let write = match index % 3 {
        // One key changes often enough to have deltas in the small segments.
        1 if index > COMPRESSION_INDEX => put(20, version(20, index, 250)),
        _ => put(key, format!("{index},").repeat((index * 7 % 60) as usize)),
    };
    let delete = |key| DeleteOp { range: KeyRange::One(put(key, "").key), prev_kv: true };
    let (lease, is_raised) = (LeaseId(index as i64 / 30), index > RAISE_INDEX);
    match index % 30 {
        _ if index == RAISE_INDEX => Command::RaiseFeatureLevel(FeatureLevel(1)),
        _ if index == COMPRESSION_INDEX => Command::RaiseFeatureLevel(COMPRESSION_FEATURE_LEVEL),
        _ if index == TRANSFER_INDEX => Command::RaiseFeatureLevel(TRANSFER_FEATURE_LEVEL),
        _ if index == TRANSFER_INDEX + 1 => Command::AssignHistory(7.try_into().unwrap()),
        0 => Command::Compact { revision: Revision(revision.0 - 4), physical: false },
        2 if is_raised => Command::Lease(LeaseCommand::Grant { id: lease, ttl: 60 }),
        5 | 16 | 19 if is_raised => Command::Put(PutOp { lease, ..write }),
        8 if is_raised => Command::Auth(Box::new(AuthCommand::AddRole(format!("role-{index}")))),
        24 if is_raised && lease.0 % 2 == 0 => Command::Lease(LeaseCommand::Revoke(lease)),
        9 | 21 => Command::DeleteRange(delete(key)),
        12 | 27 => {
            let success = vec![Op::Put(write), Op::Delete(delete(key + 1)), Op::Put(put(50, ""))];
            Command::Txn(TxnOp { success, ..TxnOp::default() })
        }
        _ => Command::Put(write),
    }
}

/// Applies a command at the next index.
pub(super) fn apply(applier: &mut Applier, command: Command) -> Result<Outcome, Rejection> {
    let index = LogIndex(applier.state().applied().0.0 + 1);
    applier.apply(index, Term(1), Envelope { id: ProposalId::default(), command }, &|| true).outcome
}

pub(super) fn read_all(state: &State) -> Result<Vec<KeyValue>, mvcc::Error> {
    let all = RangeRequest { key: "\0".into(), range_end: "\0".into(), ..RangeRequest::default() };
    Ok(state.store().range(&codec::range_from_proto(all).unwrap())?.kvs)
}

/// What must be equal on two members at the same index.
#[derive(Debug, PartialEq)]
pub(super) struct Digest {
    history: HashKv,
    leases_and_auth: u32,
    leased_keys: usize,
    level: FeatureLevel,
    kvs: Vec<KeyValue>,
}

impl Digest {
    pub(super) fn of(state: &State) -> Self {
        let leased_keys = state.leases().iter().map(|(_, lease)| lease.keys().len()).sum();
        Self {
            history: state.store().hash_anew(Revision(0)).unwrap().0,
            leases_and_auth: state.hash_leases_and_auth(0),
            leased_keys,
            level: state.feature_level(),
            kvs: read_all(state).unwrap(),
        }
    }
}

/// One log entry and the state after it.
pub(super) struct Expected {
    pub(super) payload: Bytes,
    pub(super) outcome: Outcome,
    pub(super) digest: Digest,
    pub(super) snapshot: Vec<u8>,
}

/// The first index is 1.
pub(super) fn expected(index: u64) -> &'static Expected {
    static ALL: LazyLock<Vec<Expected>> = LazyLock::new(|| {
        let mut applier = Applier::new();
        let run = |index| {
            let command = command(index, applier.state().store().revision());
            let outcome = apply(&mut applier, command.clone()).unwrap();
            let mut snapshot = Vec::new();
            checkpoint_stream::write(&mut snapshot, b"", |out| applier.checkpoint().write_to(out)).unwrap();
            let payload = Envelope { id: ProposalId::default(), command }.encode();
            Expected { payload, outcome, digest: Digest::of(&applier.state()), snapshot }
        };
        (1..=LAST_INDEX).map(run).collect()
    });
    &ALL[index as usize - 1]
}
