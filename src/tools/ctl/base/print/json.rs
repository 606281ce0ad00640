//! The JSON format, identical to what Go's encoding/json produces for etcdctl's types.
//!
//! This is not canonical protobuf JSON: names are spelled as in the .proto file, and enums and 64-bit integers are
//! numbers. Where etcdctl prints a Go struct of its own, a struct here has the same shape.

use std::sync::LazyLock;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use kvorum_proto::{etcdserverpb, etcdserverpb as pb, mvccpb};
use pb::response_op::Response;
use prost_reflect::{DescriptorPool, DynamicMessage, SerializeOptions};
use serde::ser::{Error, SerializeMap};
use serde::{Serialize, Serializer};

use super::MemberAnswer;

static DESCRIPTORS: LazyLock<DescriptorPool> = LazyLock::new(|| {
    DescriptorPool::decode(kvorum_proto::DESCRIPTORS).expect("generated descriptors are valid")
});

const OPTIONS: SerializeOptions = SerializeOptions::new()
    .use_proto_field_name(true)
    .use_enum_numbers(true)
    .stringify_64_bit_integers(false);

/// A message that has a descriptor.
pub(crate) trait Named: prost::Message + Sized {
    const FULL_NAME: &'static str;

    /// Reflection copies the message, so those that carry many keys override this.
    fn serialize_json<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serialize_by_reflection(self, serializer)
    }
}

fn serialize_by_reflection<M: Named, S: Serializer>(message: &M, serializer: S) -> Result<S::Ok, S::Error> {
    let descriptor = DESCRIPTORS.get_message_by_name(M::FULL_NAME);
    let descriptor =
        descriptor.ok_or_else(|| S::Error::custom(format!("no descriptor for {}", M::FULL_NAME)))?;
    let mut dynamic = DynamicMessage::new(descriptor);
    dynamic.transcode_from(message).map_err(S::Error::custom)?;
    dynamic.serialize_with_options(serializer, &OPTIONS)
}

macro_rules! named {
    ($package:ident: $($message:ident),*) => {$(
        impl Named for $package::$message {
            const FULL_NAME: &'static str = concat!(stringify!($package), ".", stringify!($message));
        }
    )*};
}

named!(etcdserverpb:
    ResponseHeader, PutResponse, LeaseRevokeResponse, Member,
    StatusResponse, MoveLeaderResponse, AlarmResponse, DowngradeResponse, AuthStatusResponse,
    AuthUserGetResponse, AuthUserListResponse, AuthRoleGetResponse, AuthRoleListResponse, MemberAddResponse
);

impl Named for pb::HashKvResponse {
    const FULL_NAME: &'static str = "etcdserverpb.HashKVResponse";
}

/// Like `named!`, for a message that is serialized without reflection. Lists all its fields in the order of their
/// numbers, each with its name in the .proto file. A missing field does not compile.
macro_rules! direct {
    ($package:ident::$message:ident { $($field:ident: $name:literal),* }) => {
        impl Named for $package::$message {
            const FULL_NAME: &'static str = concat!(stringify!($package), ".", stringify!($message));

            fn serialize_json<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                let Self { $($field),* } = self;
                let mut map = serializer.serialize_map(None)?;
                $(if let Some(value) = $field.unless_default() {
                    map.serialize_entry($name, &value)?;
                })*
                map.end()
            }
        }
    };
}

direct!(mvccpb::KeyValue {
    key: "key",
    create_revision: "create_revision",
    mod_revision: "mod_revision",
    version: "version",
    value: "value",
    lease: "lease"
});
direct!(mvccpb::Event { r#type: "type", kv: "kv", prev_kv: "prev_kv" });
direct!(etcdserverpb::RangeResponse { header: "header", kvs: "kvs", more: "more", count: "count" });
direct!(etcdserverpb::DeleteRangeResponse { header: "header", deleted: "deleted", prev_kvs: "prev_kvs" });

/// A field of a `direct!` message.
trait Field {
    /// Returns `None` for the default value, which is omitted.
    fn unless_default(&self) -> Option<impl Serialize>;
}

macro_rules! scalar_fields {
    ($($scalar:ty),*) => {$(
        impl Field for $scalar {
            fn unless_default(&self) -> Option<impl Serialize> {
                (*self != Self::default()).then_some(*self)
            }
        }
    )*};
}

scalar_fields!(bool, i32, i64);

impl Field for Bytes {
    fn unless_default(&self) -> Option<impl Serialize> {
        (!self.is_empty()).then(|| STANDARD.encode(self))
    }
}

impl<M: Named> Field for Option<M> {
    fn unless_default(&self) -> Option<impl Serialize> {
        self.as_ref().map(Proto)
    }
}

impl<M: Named> Field for Vec<M> {
    fn unless_default(&self) -> Option<impl Serialize> {
        null_if_empty(self.iter().map(Proto))
    }
}

/// Makes a protobuf message serializable.
pub(super) struct Proto<'a, M>(pub &'a M);

impl<M: Named> Serialize for Proto<'_, M> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.0.serialize_json(serializer)
    }
}

/// Serializes a value on one line.
pub(super) fn line(value: &impl Serialize) -> Vec<u8> {
    let mut json = serde_json::to_string(value).expect("responses are serializable");
    // Go escapes these characters. They can occur only inside strings.
    for char in ['<', '>', '&', '\u{2028}', '\u{2029}'] {
        if json.contains(char) {
            json = json.replace(char, &format!("\\u{:04x}", u32::from(char)));
        }
    }
    (json + "\n").into_bytes()
}

pub(super) fn message(message: &impl Named) -> Vec<u8> {
    line(&Proto(message))
}

/// Collects a list that is `null` if it is empty, like a nil slice in Go.
pub(super) fn null_if_empty<T>(items: impl ExactSizeIterator<Item = T>) -> Option<Vec<T>> {
    (items.len() > 0).then(|| items.collect())
}

#[derive(Serialize)]
struct Txn<'a> {
    #[serde(skip_serializing_if = "Option::is_none")]
    header: Option<Proto<'a, pb::ResponseHeader>>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    succeeded: bool,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    responses: Vec<TxnOp<'a>>,
}

#[derive(Serialize)]
struct TxnOp<'a> {
    #[serde(rename = "Response")]
    response: Option<TxnOpResponse<'a>>,
}

#[derive(Serialize)]
enum TxnOpResponse<'a> {
    #[serde(rename = "response_range")]
    Range(Proto<'a, pb::RangeResponse>),
    #[serde(rename = "response_put")]
    Put(Proto<'a, pb::PutResponse>),
    #[serde(rename = "response_delete_range")]
    Delete(Proto<'a, pb::DeleteRangeResponse>),
    #[serde(rename = "response_txn")]
    Txn(Txn<'a>),
}

impl<'a> Txn<'a> {
    fn new(txn: &'a pb::TxnResponse) -> Txn<'a> {
        let responses = txn.responses.iter().map(|op| TxnOp {
            response: op.response.as_ref().map(|response| match response {
                Response::ResponseRange(range) => TxnOpResponse::Range(Proto(range)),
                Response::ResponsePut(put) => TxnOpResponse::Put(Proto(put)),
                Response::ResponseDeleteRange(delete) => TxnOpResponse::Delete(Proto(delete)),
                Response::ResponseTxn(txn) => TxnOpResponse::Txn(Txn::new(txn)),
            }),
        });
        Txn {
            header: txn.header.as_ref().map(Proto),
            succeeded: txn.succeeded,
            responses: responses.collect(),
        }
    }
}

pub(super) fn txn(response: &pb::TxnResponse) -> Vec<u8> {
    line(&Txn::new(response))
}

pub(super) fn watch(response: &pb::WatchResponse) -> Vec<u8> {
    #[derive(Serialize)]
    #[serde(rename_all = "PascalCase")]
    struct Watch<'a> {
        header: Proto<'a, pb::ResponseHeader>,
        events: Option<Vec<Proto<'a, mvccpb::Event>>>,
        compact_revision: i64,
        canceled: bool,
        created: bool,
        cancel_reason: &'a str,
    }
    line(&Watch {
        header: Proto(&response.header.unwrap_or_default()),
        events: null_if_empty(response.events.iter().map(Proto)),
        compact_revision: response.compact_revision,
        canceled: response.canceled,
        created: response.created,
        cancel_reason: &response.cancel_reason,
    })
}

/// A message whose IDs were taken out, to print them first as hexadecimal strings.
#[derive(Serialize)]
#[serde(bound = "M: Named")]
struct WithHexIds<M> {
    #[serde(flatten)]
    ids: serde_json::Value,
    #[serde(flatten, serialize_with = "serialize_message")]
    rest: M,
}

fn serialize_message<S: Serializer>(message: &impl Named, serializer: S) -> Result<S::Ok, S::Error> {
    Proto(message).serialize(serializer)
}

pub(super) fn members(hex: bool, response: &MemberAnswer<'_>) -> Vec<u8> {
    #[derive(Serialize)]
    struct HexMembers {
        header: Option<WithHexIds<pb::ResponseHeader>>,
        #[serde(skip_serializing_if = "Option::is_none")]
        member: Option<WithHexIds<pb::Member>>,
        members: Vec<WithHexIds<pb::Member>>,
    }
    let (header, member, members) = match response {
        MemberAnswer::Added(response) => (response.header, response.member.clone(), &response.members),
        MemberAnswer::Removed(_, response) => (response.header, None, &response.members),
        MemberAnswer::Updated(_, response) => (response.header, None, &response.members),
        MemberAnswer::Promoted(_, response) => (response.header, None, &response.members),
        MemberAnswer::Listed(response) => (response.header, None, &response.members),
    };
    if !hex {
        return message(&pb::MemberAddResponse { header, member, members: members.clone() });
    }
    let id = |id: u64| format!("{id:x}");
    let hex_member = |member: pb::Member| WithHexIds {
        ids: serde_json::json!({ "ID": id(member.id) }),
        rest: pb::Member { id: 0, ..member },
    };
    line(&HexMembers {
        header: header.map(|header| WithHexIds {
            ids: serde_json::json!({ "cluster_id": id(header.cluster_id), "member_id": id(header.member_id) }),
            rest: pb::ResponseHeader { cluster_id: 0, member_id: 0, ..header },
        }),
        member: member.map(hex_member),
        members: members.iter().cloned().map(hex_member).collect(),
    })
}

#[derive(Serialize)]
#[serde(untagged, rename_all_fields = "PascalCase")]
enum EndpointResult<'a> {
    Status {
        endpoint: &'a str,
        status: Proto<'a, pb::StatusResponse>,
    },
    Hash {
        endpoint: &'a str,
        #[serde(rename = "HashKV")]
        hash: Proto<'a, pb::HashKvResponse>,
    },
}

pub(super) fn endpoint_status(results: &[(String, pb::StatusResponse)]) -> Vec<u8> {
    line(&null_if_empty(
        results.iter().map(|(endpoint, status)| EndpointResult::Status { endpoint, status: Proto(status) }),
    ))
}

pub(super) fn endpoint_hash_kv(results: &[(String, pb::HashKvResponse)]) -> Vec<u8> {
    line(&null_if_empty(
        results.iter().map(|(endpoint, hash)| EndpointResult::Hash { endpoint, hash: Proto(hash) }),
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn assert_same_as_reflection(value: &impl Named) {
        let mut expected = Vec::new();
        serialize_by_reflection(value, &mut serde_json::Serializer::new(&mut expected)).unwrap();
        assert_eq!(serde_json::to_string(&Proto(value)).unwrap(), String::from_utf8(expected).unwrap());
    }

    #[test]
    fn direct_messages_equal_reflection_with_any_fields_set() {
        for bits in 0..64 {
            let has = |bit: u32| bits >> bit & 1 == 1;
            let number = |bit, value: i64| if has(bit) { value } else { 0 };
            let bytes = |bit, value: &'static [u8]| Bytes::from_static(if has(bit) { value } else { b"" });
            let pair = mvccpb::KeyValue {
                key: bytes(0, b"\xfb\xff<k"),
                create_revision: number(1, 2),
                mod_revision: number(2, i64::MAX),
                version: number(3, 4),
                value: bytes(4, b"\0\"value"),
                lease: number(5, i64::MIN),
            };
            let header = has(0).then(|| pb::ResponseHeader { revision: number(1, 7), ..Default::default() });
            let pairs = if has(2) { vec![pair.clone(), mvccpb::KeyValue::default()] } else { Vec::new() };
            let count = number(4, 9);
            assert_same_as_reflection(&pair);
            assert_same_as_reflection(&pb::RangeResponse { header, kvs: pairs.clone(), more: has(3), count });
            assert_same_as_reflection(&pb::DeleteRangeResponse { header, deleted: count, prev_kvs: pairs });
            assert_same_as_reflection(&mvccpb::Event {
                r#type: has(0).into(),
                kv: has(1).then(|| pair.clone()),
                prev_kv: has(2).then(mvccpb::KeyValue::default),
            });
        }
    }
}
