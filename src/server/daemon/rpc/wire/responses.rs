//! Outcomes become answers. Keys and values are shared with the store, not copied, until they are encoded.

use kvorum_core::membership::{Alarm, AlarmKind, Member};
use kvorum_proto::{etcdserverpb as pb, mvccpb};
use kvorum_state::mvcc::{
    DeleteResult, Event, EventKind, KeyValue, OpResult, PutResult, RangeResult, TxnResult,
};

use super::header;

type Header = Option<pb::ResponseHeader>;

pub(in crate::rpc) fn key_value(kv: KeyValue) -> mvccpb::KeyValue {
    mvccpb::KeyValue {
        key: kv.key,
        create_revision: kv.create_revision.0,
        mod_revision: kv.mod_revision.0,
        version: kv.version,
        value: kv.value,
        lease: kv.lease.0,
    }
}

pub(in crate::rpc) fn event(event: Event, prev_kv: Option<KeyValue>) -> mvccpb::Event {
    let kind = match event.kind {
        EventKind::Put => mvccpb::event::EventType::Put,
        EventKind::Delete => mvccpb::event::EventType::Delete,
    };
    mvccpb::Event { r#type: kind as i32, kv: Some(key_value(event.kv)), prev_kv: prev_kv.map(key_value) }
}

pub(in crate::rpc) fn range(header: Header, result: RangeResult) -> pb::RangeResponse {
    pb::RangeResponse {
        header,
        kvs: result.kvs.into_iter().map(key_value).collect(),
        more: result.more,
        count: result.count,
    }
}

pub(in crate::rpc) fn put(header: Header, result: PutResult) -> pb::PutResponse {
    pb::PutResponse { header, prev_kv: result.prev_kv.map(key_value) }
}

pub(in crate::rpc) fn delete_range(header: Header, result: DeleteResult) -> pb::DeleteRangeResponse {
    let prev_kvs = result.prev_kvs.into_iter().map(key_value).collect();
    pb::DeleteRangeResponse { header, deleted: result.deleted, prev_kvs }
}

pub(in crate::rpc) fn txn(header: Header, result: TxnResult) -> pb::TxnResponse {
    let responses = result.results.into_iter().map(|r| pb::ResponseOp { response: Some(op(r)) }).collect();
    pb::TxnResponse { header, succeeded: result.succeeded, responses }
}

/// A part's header holds its revision only, that of a nested transaction nothing, as etcd has it.
fn op(result: OpResult) -> pb::response_op::Response {
    use pb::response_op::Response;
    match result {
        OpResult::Range(r) => Response::ResponseRange(range(header::of_part(r.revision), r)),
        OpResult::Put(r) => Response::ResponsePut(put(header::of_part(r.revision), r)),
        OpResult::Delete(r) => Response::ResponseDeleteRange(delete_range(header::of_part(r.revision), r)),
        OpResult::Txn(r) => Response::ResponseTxn(txn(Some(pb::ResponseHeader::default()), r)),
    }
}

/// In the order of their identities, as etcd lists them.
pub(in crate::rpc) fn members(members: impl IntoIterator<Item = Member>) -> Vec<pb::Member> {
    let mut members: Vec<_> = members.into_iter().map(member).collect();
    members.sort_by_key(|member| member.id);
    members
}

pub(in crate::rpc) fn member(member: Member) -> pb::Member {
    pb::Member {
        id: member.id.0,
        name: member.name,
        peer_ur_ls: member.peer_urls,
        client_ur_ls: member.client_urls,
        is_learner: member.is_learner,
    }
}

pub(in crate::rpc) fn alarm(alarm: &Alarm) -> pb::AlarmMember {
    let kind = match alarm.kind {
        AlarmKind::NoSpace => pb::AlarmType::Nospace,
        AlarmKind::Corrupt => pb::AlarmType::Corrupt,
    };
    pb::AlarmMember { member_id: alarm.member.0, alarm: kind as i32 }
}
