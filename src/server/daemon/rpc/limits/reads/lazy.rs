//! A gRPC message whose values are still on disk.
//!
//! The size of a key-value is known without its value, so the message's length prefix can be sent first. Any run of
//! the repeated field can then be loaded and encoded separately:
//!
//! ```text
//! length prefix, header | kv kv kv | kv kv kv | kv, more, count
//! ```

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use kvorum_proto::etcdserverpb as pb;
use kvorum_state::mvcc::{Entry, KeyValue, PlannedDelete, PlannedRange};
use kvorum_state::watch::{PlannedEvent, Told};
use prost::encoding::{WireType, encode_key, encode_varint, message};
use prost::{Message, length_delimiter_len};
use tonic::Status;

use crate::rpc::wire::framing::length_prefix;
use crate::rpc::wire::responses;

/// `RangeResponse.kvs`
const KVS_TAG: u32 = 2;
/// `DeleteRangeResponse.prev_kvs`
const PREV_KVS_TAG: u32 = 3;
/// `RangeStreamResponse.range_response`
const RANGE_RESPONSE_TAG: u32 = 1;
/// `WatchResponse.events`
const EVENTS_TAG: u32 = 11;

/// The time between two reads of a damaged value.
pub(in crate::rpc) const REREAD_INTERVAL: Duration = Duration::from_millis(250);

/// Waits before a damaged value is read again, or fails if the call must end.
pub(in crate::rpc) type Pause = Arc<dyn Fn() -> BoxFuture<'static, Result<(), Status>> + Send + Sync>;

pub(in crate::rpc) struct LazyMessage {
    before: Vec<u8>,
    items: Items,
    after: Vec<u8>,
    /// `None` if a damaged value can fail the call.
    pub(super) pause: Option<Pause>,
}

enum Items {
    KeyValues { tag: u32, planned: PlannedRange },
    Events(Vec<PlannedEvent>),
}

/// A run of items, and its encoded size with any other fields that it includes.
#[derive(Clone)]
pub(super) struct Piece {
    pub(super) items: Range<usize>,
    pub(super) bytes: usize,
}

impl LazyMessage {
    /// Returns a `RangeResponse`, which is wrapped in a `RangeStreamResponse` if `is_chunk`.
    pub(in crate::rpc) fn range(
        header: Option<pb::ResponseHeader>,
        planned: PlannedRange,
        is_chunk: bool,
    ) -> Result<Self, Status> {
        let head = pb::RangeResponse { header, ..Default::default() }.encode_to_vec();
        let after = pb::RangeResponse { more: planned.more, count: planned.count, ..Default::default() }
            .encode_to_vec();
        let length = head.len() + kvs_len(&planned) + after.len();
        let mut before = length_prefix(if is_chunk { field_len(length) } else { length })?.to_vec();
        if is_chunk {
            encode_key(RANGE_RESPONSE_TAG, WireType::LengthDelimited, &mut before);
            encode_varint(length as u64, &mut before);
        }
        before.extend(head);
        Ok(LazyMessage { before, items: Items::KeyValues { tag: KVS_TAG, planned }, after, pause: None })
    }

    /// Returns a `DeleteRangeResponse`.
    pub(in crate::rpc) fn delete(
        header: Option<pb::ResponseHeader>,
        PlannedDelete { revision, deleted, previous }: PlannedDelete,
    ) -> Result<Self, Status> {
        let head = pb::DeleteRangeResponse { header, deleted, prev_kvs: Vec::new() };
        let planned =
            PlannedRange { revision, entries: previous, count: deleted, more: false, keys_only: false };
        let mut before = length_prefix(head.encoded_len() + kvs_len(&planned))?.to_vec();
        head.encode_raw(&mut before);
        let items = Items::KeyValues { tag: PREV_KVS_TAG, planned };
        Ok(LazyMessage { before, items, after: Vec::new(), pause: None })
    }

    /// Returns `head` with the events, in fragments of at least one event that stay below `bytes_max` if they can.
    pub(in crate::rpc) fn events(
        head: pb::WatchResponse,
        mut events: Vec<PlannedEvent>,
        bytes_max: usize,
        pause: &Pause,
    ) -> Result<Vec<Self>, Status> {
        let fragment = pb::WatchResponse { fragment: true, ..head.clone() };
        let mut messages = Vec::new();
        for piece in split(events.iter().map(event_len), bytes_max - fragment.encoded_len()).iter().rev() {
            let head = if messages.is_empty() { &head } else { &fragment };
            let mut before = length_prefix(head.encoded_len() + piece.bytes)?.to_vec();
            head.encode_raw(&mut before);
            let mut events = match piece.items.start {
                0 => std::mem::take(&mut events),
                start => events.split_off(start),
            };
            events.shrink_to_fit();
            messages.push(LazyMessage {
                before,
                items: Items::Events(events),
                after: Vec::new(),
                pause: Some(pause.clone()),
            });
        }
        messages.reverse();
        Ok(messages)
    }

    pub(super) fn item_count(&self) -> usize {
        match &self.items {
            Items::KeyValues { planned, .. } => planned.entries.len(),
            Items::Events(events) => events.len(),
        }
    }

    pub(super) fn memory_bytes(&self) -> usize {
        match &self.items {
            Items::KeyValues { planned, .. } => size_of_val(&planned.entries[..]),
            Items::Events(events) => size_of_val(&events[..]),
        }
    }

    /// Returns the items from `start` on that fit in `bytes_max`, or a single larger one.
    pub(super) fn piece(&self, start: usize, bytes_max: usize) -> Piece {
        let mut piece = Piece { items: start..start, bytes: if start == 0 { self.before.len() } else { 0 } };
        for index in start..self.item_count() {
            let bytes = match &self.items {
                Items::KeyValues { planned, .. } => kv_len(planned, &planned.entries[index]),
                Items::Events(events) => event_len(&events[index]),
            };
            if index > start && piece.bytes + bytes > bytes_max {
                return piece;
            }
            piece.items.end += 1;
            piece.bytes += bytes;
        }
        piece.bytes += self.after.len();
        piece
    }

    /// Encodes a piece with the values that `read` returns.
    pub(super) fn encode<E>(
        &self,
        piece: &Piece,
        read: impl Fn(&[Entry]) -> Result<Vec<KeyValue>, E>,
    ) -> Result<Bytes, E> {
        let mut out = Vec::with_capacity(piece.bytes);
        if piece.items.start == 0 {
            out.extend(&self.before);
        }
        match &self.items {
            Items::KeyValues { tag, planned } => {
                let entries = &planned.entries[piece.items.clone()];
                let heads = || entries.iter().map(|entry| planned.head(entry)).collect();
                for kv in if planned.keys_only { heads() } else { read(entries)? } {
                    message::encode(*tag, &responses::key_value(kv), &mut out);
                }
            }
            Items::Events(events) => {
                for Told { event, prev_kv } in PlannedEvent::load(&events[piece.items.clone()], read)? {
                    message::encode(EVENTS_TAG, &responses::event(event, prev_kv), &mut out);
                }
            }
        }
        if piece.items.end == self.item_count() {
            out.extend(&self.after);
        }
        assert_eq!(out.len(), piece.bytes, "the encoded size differs from the announced size");
        Ok(out.into())
    }
}

/// Groups items into runs below `bytes_max`. A larger item gets a run of its own.
fn split(sizes: impl Iterator<Item = usize>, bytes_max: usize) -> Vec<Piece> {
    let mut pieces = Vec::<Piece>::new();
    for (index, bytes) in sizes.enumerate() {
        match pieces.last_mut().filter(|last| last.bytes + bytes < bytes_max) {
            Some(last) => (last.items.end, last.bytes) = (index + 1, last.bytes + bytes),
            None => pieces.push(Piece { items: index..index + 1, bytes }),
        }
    }
    pieces
}

/// Returns the encoded size of a range's key-values.
pub(in crate::rpc) fn kvs_len(planned: &PlannedRange) -> usize {
    planned.entries.iter().map(|entry| kv_len(planned, entry)).sum()
}

fn kv_len(planned: &PlannedRange, entry: &Entry) -> usize {
    field_len(planned.encoded_len(entry))
}

/// Returns the encoded size of an event in a `WatchResponse`.
pub(in crate::rpc) fn event_len(planned: &PlannedEvent) -> usize {
    let (event, unread) = planned.head();
    // PUT is the default, which protobuf omits.
    let kind = if event.kind == kvorum_state::mvcc::EventKind::Put { 0 } else { 2 };
    let previous = planned.previous.as_ref().map_or(0, |entry| kv_field_len(entry.head(), entry.value_len()));
    field_len(kind + kv_field_len(event.kv, unread) + previous)
}

fn kv_field_len(head: KeyValue, unread: usize) -> usize {
    field_len(responses::key_value(head).encoded_len() + if unread == 0 { 0 } else { field_len(unread) })
}

/// All tags here take one byte.
fn field_len(length: usize) -> usize {
    1 + length_delimiter_len(length) + length
}
