//! Divides a RangeStream into chunks, which are all read at the first chunk's revision.

use kvorum_core::types::Revision;
use kvorum_state::mvcc::{KeyRange, PlannedRange, RangeOp, SortTarget};

use crate::rpc::limits::reads::kvs_len;

/// Keys in the first message, as in etcd.
const FIRST_CHUNK_KEYS: i64 = 10;

pub(super) struct Cursor {
    /// Reads the next chunk.
    pub(super) op: RangeOp,
    /// The keys that have been sent, and that the client's limit still allows.
    sent: i64,
    left: i64,
    /// The store's revision at the first chunk.
    revision: Option<Revision>,
}

impl Cursor {
    pub(super) fn new(mut op: RangeOp) -> Self {
        let left = if op.limit > 0 { op.limit } else { i64::MAX };
        // A chunk resumes after the last key sent, so a range that is not in key order goes in one message.
        op.sort = op.sort.filter(|sort| sort.target != SortTarget::Key);
        op.limit = if op.sort.is_some() { left } else { FIRST_CHUNK_KEYS.min(left) };
        Cursor { op, sent: 0, left, revision: None }
    }

    /// Returns whether the chunk may reach the client's limit, and so must count the keys that are never sent.
    pub(super) fn counts_all(&self) -> bool {
        self.op.limit == self.left
    }

    /// Returns the next cursor, if any. Gives the last chunk the totals of the stream, and other chunks none.
    pub(super) fn advance(&self, chunk: &mut PlannedRange, target_bytes: usize) -> Option<Cursor> {
        let keys = chunk.entries.len() as i64;
        let left = self.left - keys;
        chunk.revision = self.revision.unwrap_or(chunk.revision);
        chunk.count += self.sent;
        let last = chunk.entries.last().filter(|_| chunk.more && left > 0)?;
        let op = RangeOp {
            range: after(self.op.range.clone(), &last.head().key),
            limit: chunk_limit(self.op.limit, kvs_len(chunk), target_bytes).min(left),
            revision: if self.op.revision > Revision(0) { self.op.revision } else { chunk.revision },
            ..self.op
        };
        (chunk.count, chunk.more) = (0, false);
        Some(Cursor { op, sent: self.sent + keys, left, revision: Some(chunk.revision) })
    }
}

/// Keeps a message within half to double the size that one request may have.
fn chunk_limit(limit: i64, bytes: usize, target_bytes: usize) -> i64 {
    let limit = if bytes < target_bytes / 2 {
        limit.saturating_mul(2)
    } else if bytes > target_bytes.saturating_mul(2) {
        limit / 2
    } else {
        limit
    };
    limit.max(1)
}

/// The part of `range` behind `key`.
fn after(range: KeyRange, key: &[u8]) -> KeyRange {
    let mut next = Vec::with_capacity(key.len() + 1);
    next.extend_from_slice(key);
    next.push(0);
    match range {
        KeyRange::One(_) => KeyRange::Span(next.clone().into(), next.into()),
        KeyRange::Span(_, end) => KeyRange::Span(next.into(), end),
        KeyRange::From(_) => KeyRange::From(next.into()),
    }
}
