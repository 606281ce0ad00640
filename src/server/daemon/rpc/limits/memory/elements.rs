//! Counts the elements of a protobuf request before it is decoded.
//!
//! An empty comparison takes two bytes on the wire and over a hundred in memory, so the size of a message says little
//! about its cost.

use std::sync::Arc;

use kvorum_core::space::memory::{ELEMENT_BYTES, Part};
use prost::encoding::{DecodeContext, WireType, decode_key, decode_varint, skip_field};
use tokio::time::timeout;
use tonic::Status;

use super::uploads::{SMALL_BYTES, TIMEOUT};
use crate::rpc::limits::shares::{Account, Pool, PoolPermit, Pooled};
use crate::rpc::wire::parse::Invalid;
use crate::rpc::wire::status;

/// The decoder rejects deeper messages.
const DEPTH_MAX: usize = 100;
/// An import cannot split a revision, and its member serves no writes, so it may send this many times more elements.
const IMPORT_FACTOR: usize = 4;

/// Where a message has repeated fields.
pub(super) struct Shape {
    /// Whether each of its strings and messages is an element.
    is_counted: bool,
    /// The tags of the messages that have repeated fields of their own.
    nested: &'static [(u32, &'static Shape)],
}

static FLAT: Shape = Shape { is_counted: true, nested: &[] };
static TXN: Shape = Shape { is_counted: true, nested: &[(2, &REQUEST_OP), (3, &REQUEST_OP)] };
static REQUEST_OP: Shape = Shape { is_counted: false, nested: &[(4, &TXN)] };
static LOAD: Shape = Shape { is_counted: true, nested: &[] };
static REPLAY: Shape = Shape { is_counted: true, nested: &[] };
static PROMOTE: Shape = Shape { is_counted: true, nested: &[(4, &AUTH)] };
static SWITCH: Shape = Shape { is_counted: true, nested: &[(3, &AUTH), (4, &FLAT)] };
static AUTH: Shape = Shape { is_counted: true, nested: &[(3, &FLAT), (4, &FLAT)] };

impl Shape {
    pub(super) fn of(method: &str) -> &'static Shape {
        match method {
            "Txn" => &TXN,
            "Load" => &LOAD,
            "Replay" => &REPLAY,
            "Promote" => &PROMOTE,
            "Switch" => &SWITCH,
            _ => &FLAT,
        }
    }

    fn is(&self, other: &Shape) -> bool {
        std::ptr::eq(self, other)
    }

    /// Returns `None` if the message is malformed.
    fn count(&self, mut message: &[u8], depth: usize) -> Option<usize> {
        let mut count = 0;
        while !message.is_empty() && depth <= DEPTH_MAX {
            let Some((tag, field)) = next_field(&mut message)? else { continue };
            count += usize::from(self.is_counted);
            if let Some((_, shape)) = self.nested.iter().find(|(nested, _)| *nested == tag) {
                count += shape.count(field, depth + 1)?;
            }
        }
        Some(count)
    }
}

/// Reads one field, and returns it if it is a string or a message. The outer `None` means that it is malformed.
fn next_field<'a>(message: &mut &'a [u8]) -> Option<Option<(u32, &'a [u8])>> {
    let (tag, wire_type) = decode_key(message).ok()?;
    if wire_type != WireType::LengthDelimited {
        return skip_field(wire_type, tag, message, DecodeContext::default()).ok().map(|()| None);
    }
    let length = usize::try_from(decode_varint(message).ok()?).ok()?;
    Some(Some((tag, message.split_off(..length)?)))
}

/// Returns the length of a transaction's longest list.
fn longest_list(mut txn: &[u8]) -> usize {
    let mut lengths = [0; 3];
    for (tag, _) in std::iter::from_fn(|| next_field(&mut txn)).flatten() {
        if let Some(length) = lengths.get_mut(tag as usize - 1) {
            *length += 1;
        }
    }
    lengths.into_iter().max().unwrap_or(0)
}

/// The elements that requests in progress may have together.
pub(super) struct Elements {
    permits: Arc<Pool>,
    count_max: usize,
    txn_ops_max: usize,
}

impl Elements {
    pub(super) fn new(memory_bytes: u64, txn_ops_max: usize) -> Self {
        let count_max =
            (Part::Elements.of(memory_bytes) / ELEMENT_BYTES as u64).min(u32::MAX.into()) as usize;
        Self { permits: Pool::new(Pooled::Elements, count_max as u64), count_max, txn_ops_max }
    }

    /// Waits until the message's elements fit. Fails if they never can.
    pub(super) async fn admit(
        &self,
        account: &Account,
        message: &[u8],
        shape: &Shape,
    ) -> Result<Option<PoolPermit>, Status> {
        let count = self.check(message, shape)?;
        // Loads are pipelined and must stay in order.
        if count * ELEMENT_BYTES <= SMALL_BYTES || shape.is(&LOAD) {
            return Ok(None);
        }
        Box::pin(timeout(TIMEOUT, self.permits.acquire(account, count)))
            .await
            .map_err(|_| status::too_many_requests())
    }

    fn check(&self, message: &[u8], shape: &Shape) -> Result<usize, Status> {
        let is_import = [&LOAD, &REPLAY, &PROMOTE, &SWITCH].into_iter().any(|import| shape.is(import));
        let allowed = self.count_max * if is_import { IMPORT_FACTOR } else { 1 };
        match shape.count(message, 0) {
            Some(count) if count <= allowed => Ok(count),
            Some(_) if shape.is(&TXN) && longest_list(message) > self.txn_ops_max => {
                Err(status::of_invalid(Invalid::TooManyOps))
            }
            Some(count) => Err(status::too_many_elements(count, allowed)),
            // The decoder has the better error, but it may decode many elements before it finds the fault.
            None if message.len() / 2 <= allowed => Ok(message.len() / 2),
            None => Err(Status::internal("grpc: error unmarshalling request: malformed protobuf message")),
        }
    }
}

#[cfg(test)]
mod tests {
    use kvorum_proto::etcdserverpb::{self as pb, request_op::Request};
    use prost::Message;
    use prost_reflect::{DescriptorPool, Kind, MessageDescriptor};

    use super::*;

    fn txn(compares: usize, requests: Vec<Request>) -> pb::TxnRequest {
        let failure = requests.into_iter().map(|request| pb::RequestOp { request: Some(request) }).collect();
        pb::TxnRequest { compare: vec![pb::Compare::default(); compares], failure, ..Default::default() }
    }

    #[test]
    fn a_transaction_is_refused_by_its_nested_operations() {
        let elements = Elements::new(100 * 16 * ELEMENT_BYTES as u64, 64);
        let check = |txn: pb::TxnRequest| {
            elements.check(&txn.encode_to_vec(), &TXN).map_err(|status| status.message().to_owned())
        };
        let nested =
            |compares| Request::RequestTxn(txn(compares, vec![Request::RequestPut(Default::default())]));
        assert_eq!(check(txn(2, vec![nested(47), nested(47)])), Ok(100));
        assert!(check(txn(3, vec![nested(47), nested(47)])).unwrap_err().contains("this one has 101;"));
        assert_eq!(check(txn(101, vec![])).unwrap_err(), "etcdserver: too many operations in txn request");
    }

    #[test]
    fn a_field_that_overruns_its_parent_hides_no_elements() {
        let inner = txn(1000, vec![]).encode_to_vec();
        // An operation of three bytes, which announces a transaction of 2,000.
        let message = [&[0x12, 3, 0x22, 0xd0, 0x0f][..], &inner].concat();
        assert!(Elements::new(100 * 16 * ELEMENT_BYTES as u64, 64).check(&message, &TXN).is_err());
    }

    #[test]
    fn every_repeated_field_of_a_unary_request_is_counted() {
        fn check(message: &MessageDescriptor, shape: Option<&Shape>, depth: usize) {
            for field in message.fields().filter(|_| depth < 6) {
                if field.is_list() {
                    assert!(shape.is_some_and(|shape| shape.is_counted) && !field.is_packed(), "{field:?}");
                }
                if let Kind::Message(inner) = field.kind() {
                    let mut nested = shape.iter().flat_map(|shape| shape.nested);
                    check(
                        &inner,
                        nested.find(|(tag, _)| *tag == field.number()).map(|(_, shape)| *shape),
                        depth + 1,
                    );
                }
            }
        }
        for service in DescriptorPool::decode(kvorum_proto::DESCRIPTORS).unwrap().services() {
            for method in service.methods().filter(|method| !method.is_client_streaming()) {
                check(&method.input(), Some(Shape::of(method.name())), 0);
            }
        }
    }
}
