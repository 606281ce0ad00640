//! Replaces damaged values with those of another member.
//!
//! Every member stores the same record under the same revision and subrevision, whatever its chunks and segments are.
//! The heads are in memory and hold each value's checksum. A record from a peer is therefore used only if it equals the
//! one that was lost, and the repair itself is an ordinary rewrite of its chunk.

use std::collections::BTreeMap;
use std::io;
use std::ops::Range;

use bytes::Bytes;
use kvorum_core::types::Revision;
use kvorum_storage::segments::Segments;

use super::block::ValueRef;
use super::record::{Fields, Record, fields, parse_all};
use super::store::Store;

/// A record's revision and subrevision.
pub type RecordId = (Revision, u32);

/// Each record's `mvccpb.KeyValue`, encoded.
pub type Records = BTreeMap<RecordId, Bytes>;

/// The result of [`Store::read_records`].
#[derive(Debug, Default)]
pub struct FoundRecords {
    pub records: Records,
    /// A record that exists was left out, because it is damaged here too or exceeds the size limit.
    pub is_incomplete: bool,
}

fn id_of(head: &Record<'_>) -> RecordId {
    (head.stamp.main, head.stamp.sub)
}

impl Store {
    /// Reads those of the records in ascending `ids` that this store has, until they exceed `bytes_max`. May wait for the
    /// disk.
    pub fn read_records(&self, ids: &[RecordId], bytes_max: usize) -> FoundRecords {
        let (mut found, mut bytes, mut chunk, mut wanted) = (FoundRecords::default(), 0, 0, ids);
        while let (Some(first), Some(last)) = (wanted.first(), wanted.last()) {
            let Some(part) = self.read().log.part(chunk, first.0, last.0) else { break };
            chunk = part.chunk + 1;
            for (_, head, _) in part.records() {
                let id = id_of(&head);
                wanted = &wanted[wanted.partition_point(|wanted| *wanted < id)..];
                if wanted.first() != Some(&id) {
                    continue;
                }
                let Some(Ok(value)) = (bytes <= bytes_max).then(|| part.block.read_value(&head)) else {
                    found.is_incomplete = true;
                    continue;
                };
                let mut body = Vec::new();
                let rest = head.encode_until_value(value.len(), &mut body);
                body.extend_from_slice(&value);
                body.extend_from_slice(rest);
                bytes += body.len();
                found.records.insert(id, body.into());
            }
        }
        found
    }

    /// Returns the key of a record, which is in memory even if its value is damaged.
    pub fn key_of(&self, id: RecordId) -> Option<Bytes> {
        let mut chunk = 0;
        loop {
            let part = self.read().log.part(chunk, id.0, id.0)?;
            if let Some((_, head, _)) = part.records().find(|(_, head, _)| id_of(head) == id) {
                return Some(Bytes::copy_from_slice(fields(&head).key));
            }
            chunk = part.chunk + 1;
        }
    }

    /// Copies a chunk's live records to the active segment, and takes unreadable values from `fetched`. If that lacks
    /// any, it changes nothing and returns their IDs.
    pub(crate) fn repair_chunk(
        &self,
        number: u64,
        to: &Segments,
        fetched: &Records,
    ) -> io::Result<Vec<RecordId>> {
        let _trimming = self.trimming();
        let Some(chunk) = self.read().log.share_one(number) else { return Ok(Vec::new()) };
        let all = chunk.block.read_all();
        let (mut values, mut missing) = (Vec::new(), Vec::new());
        for (_, head) in chunk.block.live_heads(&chunk.dead) {
            let own = match &all {
                Ok(all) => all.get(ValueRef::of(&head)),
                Err(_) => chunk.block.read_value(&head),
            };
            match own.ok().or_else(|| value_for(&head, fetched.get(&id_of(&head))?)) {
                Some(value) => values.push(value),
                None => missing.push(id_of(&head)),
            }
        }
        if missing.is_empty() {
            let mut values = values.into_iter();
            self.rewrite_with(number, &chunk, Some(to), |_| {
                Ok((values.next().expect("one for each head"), None))
            })?;
        }
        Ok(missing)
    }
}

/// Returns the value in `body` if that is the record that `head` describes.
fn value_for(head: &Record<'_>, body: &Bytes) -> Option<Bytes> {
    let (own, other) = (fields(head), Record { body, ..*head }.fields()?);
    let numbers = |fields: Fields<'_>| (fields.create, fields.modified, fields.version, fields.lease);
    let reference = ValueRef::of(head);
    let is_same = own.key == other.key
        && numbers(own) == numbers(other)
        && reference.range().len() == other.value.len()
        && reference.checksum() == crc32c::crc32c(other.value);
    is_same.then(|| body.slice_ref(other.value))
}

/// Returns the range and checksum of each nonempty value of a block. Malformed heads list nothing.
pub(crate) fn list_values(heads: &[u8]) -> Vec<(Range<usize>, u32)> {
    let references =
        parse_all(heads).into_iter().flatten().filter_map(|(_, head)| ValueRef::parse(head.fields()?.value));
    references.map(|value| (value.range(), value.checksum())).filter(|(range, _)| !range.is_empty()).collect()
}
