//! Builds the KV and watch requests of locks and elections.

use bytes::Bytes;
use kvorum_proto::etcdserverpb as pb;
use kvorum_proto::mvccpb::KeyValue;
use kvorum_proto::v3electionpb::LeaderKey;
use pb::compare::{CompareTarget, TargetUnion};
use pb::range_request::{SortOrder, SortTarget};
use pb::request_op::Request;

/// Returns a contender's key. The lease ID is in signed hex, as Go prints it.
fn contender_key(name: &[u8], lease: i64) -> Bytes {
    let sign = if lease < 0 { "-" } else { "" };
    [name, format!("/{sign}{:x}", lease.unsigned_abs()).as_bytes()].concat().into()
}

/// Returns the key and range end of everything under `name/`.
fn contenders(name: &[u8]) -> (Bytes, Bytes) {
    ([name, b"/"].concat().into(), [name, b"0"].concat().into())
}

pub(super) fn get(key: Bytes) -> pb::RangeRequest {
    pb::RangeRequest { key, ..Default::default() }
}

pub(super) fn get_owner(name: &[u8]) -> pb::RangeRequest {
    let (key, range_end) = contenders(name);
    pb::RangeRequest {
        range_end,
        limit: 1,
        sort_target: SortTarget::Create as i32,
        sort_order: SortOrder::Ascend as i32,
        ..get(key)
    }
}

/// Reads a contender and then its predecessor from this member's store.
pub(super) fn get_with_predecessor(name: &[u8], contender: &KeyValue) -> pb::TxnRequest {
    let predecessor = pb::RangeRequest {
        sort_order: SortOrder::Descend as i32,
        max_create_revision: contender.create_revision - 1,
        ..get_owner(name)
    };
    let local =
        |range| Request::RequestRange(pb::RangeRequest { serializable: true, keys_only: true, ..range });
    txn(None, [get(contender.key.clone()), predecessor].map(local))
}

/// Puts a contender's key, and reads it and then the owner.
///
/// An existing key keeps its place but gets a new mod revision, which disarms an earlier call's [`withdraw`].
pub(super) fn enqueue(name: &[u8], lease: i64, value: Bytes) -> pb::TxnRequest {
    let key = contender_key(name, lease);
    txn(
        None,
        [
            put(key.clone(), value, lease),
            Request::RequestRange(get(key)),
            Request::RequestRange(get_owner(name)),
        ],
    )
}

/// Deletes a contender's key unless it has been written since.
pub(super) fn withdraw(contender: &KeyValue) -> pb::TxnRequest {
    let unchanged =
        equals(&contender.key, CompareTarget::Mod, TargetUnion::ModRevision(contender.mod_revision));
    txn(Some(unchanged), [delete(contender.key.clone())])
}

pub(super) fn proclaim(leader: LeaderKey, value: Bytes) -> pb::TxnRequest {
    txn(Some(still_exists(&leader)), [put(leader.key, value, leader.lease)])
}

pub(super) fn resign(leader: LeaderKey) -> pb::TxnRequest {
    txn(Some(still_exists(&leader)), [delete(leader.key)])
}

pub(super) fn watch_key(key: Bytes) -> pb::WatchCreateRequest {
    pb::WatchCreateRequest { key, ..Default::default() }
}

pub(super) fn watch_contenders(name: &[u8]) -> pb::WatchCreateRequest {
    let (key, range_end) = contenders(name);
    pb::WatchCreateRequest { range_end, ..watch_key(key) }
}

/// Returns the first key of each of a transaction's two ranges.
pub(super) fn first_keys(responses: Vec<pb::ResponseOp>) -> [Option<KeyValue>; 2] {
    let mut keys = responses.into_iter().filter_map(|op| match op.response? {
        pb::response_op::Response::ResponseRange(range) => Some(range.kvs.into_iter().next()),
        _ => None,
    });
    [keys.next().flatten(), keys.next().flatten()]
}

fn still_exists(leader: &LeaderKey) -> pb::Compare {
    equals(&leader.key, CompareTarget::Create, TargetUnion::CreateRevision(leader.rev))
}

fn equals(key: &Bytes, target: CompareTarget, value: TargetUnion) -> pb::Compare {
    pb::Compare { key: key.clone(), target: target as i32, target_union: Some(value), ..Default::default() }
}

fn put(key: Bytes, value: Bytes, lease: i64) -> Request {
    Request::RequestPut(pb::PutRequest { key, value, lease, ..Default::default() })
}

fn delete(key: Bytes) -> Request {
    Request::RequestDeleteRange(pb::DeleteRangeRequest { key, ..Default::default() })
}

fn txn(condition: Option<pb::Compare>, ops: impl IntoIterator<Item = Request>) -> pb::TxnRequest {
    let success = ops.into_iter().map(|op| pb::RequestOp { request: Some(op) }).collect();
    pb::TxnRequest { compare: Vec::from_iter(condition), success, failure: Vec::new() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_match_those_of_the_go_client() {
        assert_eq!(contender_key(b"job", 255), "job/ff");
        assert_eq!(contender_key(b"", i64::MIN), "/-8000000000000000");
    }
}
