//! Reads untrusted parts. It decompresses a value only if that is asked for. Errors describe the offending record.

use std::ops::Range;

use bytes::{Buf, Bytes};
use kvorum_core::types::Revision;
use kvorum_storage::compression::{self, PLAIN_BYTES_MAX};

use super::entry::{BASE, CURRENT, DELTA, Reference};
use super::key_sum::Current;
use super::window::Window;
use crate::mvcc::import::IMPORTED_REVISION_MAX;
use crate::mvcc::op::KeyValue;
use crate::mvcc::record::{Record, fields, parse};
use crate::mvcc::revision::Stamp;

#[derive(Clone)]
struct Base {
    frame: Bytes,
    len: usize,
}

/// One row of etcd's `key` bucket. A clone copies no data.
#[derive(Clone, Default)]
pub struct PackedRecord {
    pub main: Revision,
    pub sub: u32,
    pub is_tombstone: bool,
    /// It holds its key's value at the backup's revision.
    pub is_current: bool,
    part: Bytes,
    /// The places of the head and of the stored value in the part.
    head: Range<usize>,
    stored: Range<usize>,
    reference: Reference,
    base: Option<Base>,
}

impl PackedRecord {
    fn record(&self) -> Record<'_> {
        parse(&self.part[self.head.clone()])
    }

    /// The marker of a revision bump has no key.
    pub fn key(&self) -> &[u8] {
        self.record().key().expect("the head was validated")
    }

    /// Returns the key-value without its value.
    pub fn head(&self) -> KeyValue {
        fields(&self.record()).cut_head(&self.part)
    }

    /// Returns what the record counts against a member's space quota.
    pub fn quota_bytes(&self) -> u64 {
        self.head.len() as u64 + u64::from(self.reference.len)
    }

    /// Fails unless the value has the checksum that it got when it was put.
    pub fn verify(&self) -> Result<(), String> {
        self.with_value(|_| ())
    }

    /// Returns the encoded `mvccpb.KeyValue`, after [`Self::verify`].
    pub fn body(&self) -> Result<Vec<u8>, String> {
        self.with_value(|value| {
            let mut body = Vec::with_capacity(self.head.len() + value.len());
            let after = self.record().encode_until_value(value.len(), &mut body);
            body.extend_from_slice(value);
            body.extend_from_slice(after);
            body
        })
    }

    /// Returns the body in the form of [`compression::pack`], if the value is a frame without a base.
    pub fn packed_body(&self) -> Option<Vec<u8>> {
        let len = self.reference.len as usize;
        if self.base.is_some() || self.stored.len() == len {
            return None;
        }
        let mut before = Vec::with_capacity(self.head.len());
        let after = self.record().encode_until_value(len, &mut before);
        compression::pack_frame(&before, len, &self.part[self.stored.clone()], after)
    }

    fn with_value<T>(&self, read: impl FnOnce(&[u8]) -> T) -> Result<T, String> {
        let (stored, len) = (&self.part[self.stored.clone()], self.reference.len as usize);
        let checked = |value: &[u8]| (crc32c::crc32c(value) == self.reference.checksum).then(|| read(value));
        let decompress = || {
            let base = match &self.base {
                Some(base) => compression::decompress(&base.frame, &[], base.len)?,
                None => Vec::new(),
            };
            compression::decompress(stored, &base, len)
        };
        let result = if stored.len() == len {
            checked(stored)
        } else {
            decompress().and_then(|value| checked(&value))
        };
        result.ok_or_else(|| self.record().error("has a value that does not match its checksum"))
    }
}

/// Checks the order and the fields of each record, but not how it continues its key's history.
pub struct Unpacker {
    revision: Revision,
    compacted: Revision,
    /// The last record. Its value ends where the next one's begins.
    record: PackedRecord,
    /// The unread entries of its part.
    entries: Range<usize>,
    window: Window<Base>,
    current: Current,
}

impl Unpacker {
    pub fn new(revision: Revision, compacted: Revision) -> Self {
        let (record, window, current) = Default::default();
        Self { revision, compacted, record, entries: 0..0, window, current }
    }

    /// Takes the next part, after [`Self::advance`] has returned false.
    pub fn start_part(&mut self, part: Bytes) -> Result<(), String> {
        let start = size_of::<u32>();
        let end = (&part[..]).try_get_u32_le().ok().map(|len| start + len as usize);
        let end = end.filter(|end| *end <= part.len()).ok_or("a part is truncated")?;
        (self.entries, self.record.stored) = (start..end, end..end);
        self.record.part = part;
        Ok(())
    }

    /// Moves to the next record, or returns false at the end of the part.
    pub fn advance(&mut self) -> Result<bool, String> {
        let PackedRecord { main, sub, part, stored, .. } = &self.record;
        let Some((&marks, mut rest)) = part[self.entries.clone()].split_first() else {
            return if stored.end == part.len() { Ok(false) } else { Err("a part has extra bytes".into()) };
        };
        let record =
            Record::parse(rest).ok_or_else(|| format!("the record after revision {main} is truncated"))?;
        rest.advance(record.len);
        let fields = record.check_order(Stamp { main: *main, sub: *sub })?;
        let is_put = !record.tombstone && !record.is_bump_marker(self.compacted);
        if is_put || record.tombstone {
            record.check_history(&fields, None, record.stamp.main)?;
        }
        if !(Revision(1)..=self.revision).contains(&record.stamp.main)
            || record.stamp.main.0.max(fields.version) > IMPORTED_REVISION_MAX
        {
            return Err(record.error("has a revision or version that is out of range"));
        }
        let reference = Reference::parse(fields.value).filter(|reference| allows(marks, is_put, *reference));
        let reference = reference.ok_or_else(|| record.error("has invalid marks or lengths"))?;
        let stored = stored.end..stored.end + reference.stored_len as usize;
        let value = part.get(stored.clone()).ok_or_else(|| record.error("has a truncated value"))?;
        let mut base = None;
        if marks & DELTA != 0 {
            let found = rest.try_get_u32_le().ok().and_then(|distance| self.window.get(distance as usize));
            base = Some(found.cloned().ok_or_else(|| record.error("has no base"))?);
        }
        if marks & BASE != 0 {
            let base = Base { frame: Bytes::copy_from_slice(value), len: reference.len as usize };
            self.window.push(base, value.len(), drop);
        }
        let is_current = marks & CURRENT != 0;
        if is_current {
            self.current.keys.add_head(&fields, reference.len as usize, reference.checksum);
            self.current.bytes += record.len as u64 + u64::from(reference.len);
        }
        let head = self.entries.start + 1..self.entries.start + 1 + record.len;
        let (Stamp { main, sub }, is_tombstone) = (record.stamp, record.tombstone);
        self.entries.start = self.entries.end - rest.len();
        let part = std::mem::take(&mut self.record.part);
        self.record =
            PackedRecord { main, sub, is_tombstone, is_current, part, head, stored, reference, base };
        Ok(true)
    }

    /// Returns the record that [`Self::advance`] has moved to.
    pub fn record(&self) -> &PackedRecord {
        &self.record
    }

    /// Describes the records so far that are marked as current.
    pub fn current(&self) -> &Current {
        &self.current
    }
}

fn allows(marks: u8, is_put: bool, Reference { stored_len, len, .. }: Reference) -> bool {
    let is_frame = stored_len < len;
    let is_known = match marks & !CURRENT {
        0 => true,
        BASE | DELTA => is_frame,
        _ => false,
    };
    is_known && (is_put || (marks, len) == (0, 0)) && (!is_frame || len as usize <= PLAIN_BYTES_MAX)
}
