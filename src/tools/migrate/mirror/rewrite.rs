//! Turns a revision of the target into one request that creates the same revision at the source.
//!
//! Each event becomes one operation of a transaction. etcd allows 128, so a larger revision becomes the revocation or
//! the range deletes that probably caused it, and otherwise nested transactions.

use std::collections::BTreeSet;

use bytes::Bytes;
use kvorum_client::{Client, Error};
use kvorum_proto::etcdserverpb as pb;
use kvorum_proto::mvccpb::Event;
use kvorum_proto::mvccpb::event::EventType;
use pb::compare::{CompareResult, CompareTarget, TargetUnion};
use pb::request_op::Request;

use kvorum_transfer::feed::Change;

/// The default of `--max-txn-ops`, less the transaction and the read that [`guard`] adds. A nested transaction shares
/// it with the list that it is in.
const OPS_MAX: usize = 126;
const NESTED_OPS: usize = OPS_MAX / 2;
/// Shorter runs of deletes are not worth a read.
const RANGE_KEYS_MIN: usize = 8;

pub(super) enum Rewrite {
    Txn(pb::TxnRequest),
    Revoke(i64),
}

/// `source` must be at the revision before `change`.
pub(super) async fn rewrite(source: &Client, change: &Change) -> Result<Rewrite, Error> {
    let events = &change.events[..];
    if events.len() <= OPS_MAX {
        return Ok(Rewrite::Txn(guard(change, events.iter().map(operation).collect())));
    }
    if let Some(lease) = find_lease(source, events).await? {
        return Ok(Rewrite::Revoke(lease));
    }
    let mut ops = Vec::new();
    let mut runs: Vec<_> =
        events.chunk_by(|a, b| is_delete(a) && is_delete(b) && key(a) < key(b)).rev().collect();
    while let Some(run) = runs.pop() {
        if run.len() < RANGE_KEYS_MIN {
            ops.extend(run.iter().map(operation));
            continue;
        }
        let (key, range_end) = (key(&run[0]), Bytes::from([&key(&run[run.len() - 1])[..], b"\0"].concat()));
        let count = pb::RangeRequest { key, range_end, count_only: true, ..Default::default() };
        if source.range(&count).await?.count == run.len() as i64 {
            let delete =
                pb::DeleteRangeRequest { key: count.key, range_end: count.range_end, prev_kv: false };
            ops.push(pb::RequestOp { request: Some(Request::RequestDeleteRange(delete)) });
        } else {
            let (first, second) = run.split_at(run.len() / 2);
            runs.extend([second, first]);
        }
    }
    if ops.len() > OPS_MAX {
        ops = ops.chunks(NESTED_OPS).map(nest).collect();
    }
    Ok(Rewrite::Txn(guard(change, ops)))
}

/// Returns the lease whose revocation has exactly these events.
async fn find_lease(source: &Client, events: &[Event]) -> Result<Option<i64>, Error> {
    if !events.iter().all(is_delete) || !events.is_sorted_by_key(key) {
        return Ok(None);
    }
    let first = source.range(&pb::RangeRequest { key: key(&events[0]), ..Default::default() }).await?;
    let Some(id) = first.kvs.first().map(|kv| kv.lease).filter(|id| *id != 0) else { return Ok(None) };
    let attached: BTreeSet<_> =
        source.call(&pb::LeaseTimeToLiveRequest { id, keys: true }).await?.keys.into_iter().collect();
    Ok(attached.into_iter().eq(events.iter().map(key)).then_some(id))
}

/// Returns transactions for the first of `changes` that can be in flight together. Each takes effect only after the
/// previous one, so in whatever order they arrive, the source applies a prefix of them.
pub(super) fn chain<'a>(changes: impl Iterator<Item = &'a Change>) -> Vec<pb::TxnRequest> {
    let (mut txns, mut touched, mut follows_previous) = (Vec::new(), BTreeSet::new(), None);
    for change in changes.take_while(|change| change.events.len() <= OPS_MAX) {
        let mut txn = guard(change, change.events.iter().map(operation).collect());
        txn.compare.extend(follows_previous.take());
        txns.push(txn);
        let last = &change.events[change.events.len() - 1];
        // A key that an earlier transaction writes may be absent before this one too.
        if is_delete(last) && touched.contains(&key(last)) {
            break;
        }
        let revision = if is_delete(last) { 0 } else { change.revision };
        follows_previous = Some(compare_mod_revision(last, CompareResult::Equal, revision));
        touched.extend(change.events.iter().map(key));
    }
    txns
}

/// Makes the transaction fail if it was applied before, and succeed only if it creates a revision.
///
/// No comparison tells a key that was never created from one that was deleted since. So the transaction also reads
/// at the previous revision, and a compaction past that refuses it for good; see `doubt`.
///
/// The read must be nested. Before etcd 3.7, a member that has no client waiting removes a transaction's own reads, and
/// would apply the writes that the receiving member refuses. Every member of every release runs a nested transaction.
fn guard(change: &Change, mut success: Vec<pb::RequestOp>) -> pb::TxnRequest {
    let first = &change.events[0];
    let read = pb::RangeRequest {
        key: key(first),
        revision: change.revision - 1,
        count_only: true,
        ..Default::default()
    };
    success.insert(0, nest(&[pb::RequestOp { request: Some(Request::RequestRange(read)) }]));
    let is_older = compare_mod_revision(first, CompareResult::Less, change.revision);
    let exists =
        created_key(change).is_none().then(|| compare_mod_revision(first, CompareResult::Greater, 0));
    pb::TxnRequest { compare: [is_older].into_iter().chain(exists).collect(), success, failure: Vec::new() }
}

fn nest(ops: &[pb::RequestOp]) -> pb::RequestOp {
    let txn = pb::TxnRequest { success: ops.to_vec(), ..Default::default() };
    pb::RequestOp { request: Some(Request::RequestTxn(txn)) }
}

/// An absent key has revision 0.
fn compare_mod_revision(event: &Event, result: CompareResult, revision: i64) -> pb::Compare {
    pb::Compare {
        key: key(event),
        result: result.into(),
        target: CompareTarget::Mod.into(),
        target_union: Some(TargetUnion::ModRevision(revision)),
        ..Default::default()
    }
}

fn operation(event: &Event) -> pb::RequestOp {
    let kv = event.kv.clone().unwrap_or_default();
    let request = match is_delete(event) {
        true => Request::RequestDeleteRange(pb::DeleteRangeRequest { key: kv.key, ..Default::default() }),
        false => Request::RequestPut(pb::PutRequest {
            key: kv.key,
            value: kv.value,
            lease: kv.lease,
            ..Default::default()
        }),
    };
    pb::RequestOp { request: Some(request) }
}

/// Returns the key that [`guard`] compares, if the revision creates it.
pub(super) fn created_key(change: &Change) -> Option<Bytes> {
    let first = change.events.first().filter(|event| !is_delete(event))?;
    first.kv.as_ref().filter(|kv| kv.version <= 1).map(|kv| kv.key.clone())
}

pub(super) fn is_delete(event: &Event) -> bool {
    event.r#type() == EventType::Delete
}

pub(super) fn key(event: &Event) -> Bytes {
    event.kv.as_ref().map(|kv| kv.key.clone()).unwrap_or_default()
}
