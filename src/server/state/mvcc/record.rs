//! One record of the revision log: a change of one key, encoded.
//!
//! ```text
//! record = varint main, varint (sub * 2 + 1 if it is a tombstone), varint length of body, body
//! body   = protobuf mvccpb.KeyValue, fields in order, zero fields left out; a tombstone's holds the key only
//! ```
//! The body is byte for byte what etcd keeps in its bucket `key`. The log stores the record as a *head*, in which
//! a reference takes the place of the value (see `block`).

use bytes::{BufMut, Bytes};
use kvorum_core::types::{LeaseId, Revision};
use prost::encoding::{decode_varint, encode_varint, encoded_len_varint};

use super::op::KeyValue;
use super::revision::Stamp;

const KEY: u8 = 0x0a;
const CREATE: u8 = 0x10;
const MOD: u8 = 0x18;
const VERSION: u8 = 0x20;
const VALUE: u8 = 0x2a;
const LEASE: u8 = 0x30;

/// A change to be written.
pub(super) struct Draft<'a> {
    pub(super) stamp: Stamp,
    pub(super) key: &'a [u8],
    /// None: the key is deleted.
    pub(super) put: Option<DraftPut<'a>>,
}

#[derive(Clone, Copy)]
pub(super) struct DraftPut<'a> {
    pub(super) create: Revision,
    pub(super) version: i64,
    pub(super) value: &'a [u8],
    pub(super) lease: LeaseId,
}

impl Draft<'_> {
    fn marks(&self) -> u64 {
        u64::from(self.stamp.sub) << 1 | u64::from(self.put.is_none())
    }

    fn body_len(&self) -> usize {
        let put_len = self.put.as_ref().map_or(0, |put| {
            int_len(put.create.0)
                + int_len(self.stamp.main.0)
                + int_len(put.version)
                + bytes_len(put.value.len())
                + int_len(put.lease.0)
        });
        bytes_len(self.key.len()) + put_len
    }

    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        encode_varint(self.stamp.main.0 as u64, out);
        encode_varint(self.marks(), out);
        encode_varint(self.body_len() as u64, out);
        put_bytes(out, KEY, self.key);
        if let Some(put) = &self.put {
            put_int(out, CREATE, put.create.0);
            put_int(out, MOD, self.stamp.main.0);
            put_int(out, VERSION, put.version);
            put_bytes(out, VALUE, put.value);
            put_int(out, LEASE, put.lease.0);
        }
    }
}

fn int_len(n: i64) -> usize {
    if n == 0 { 0 } else { 1 + encoded_len_varint(n as u64) }
}

fn bytes_len(len: usize) -> usize {
    if len == 0 { 0 } else { 1 + encoded_len_varint(len as u64) + len }
}

fn put_bytes(out: &mut Vec<u8>, tag: u8, bytes: &[u8]) {
    put_length(out, tag, bytes.len());
    out.extend_from_slice(bytes);
}

fn put_length(out: &mut Vec<u8>, tag: u8, len: usize) {
    put_int(out, tag, len as i64);
}

fn put_int(out: &mut Vec<u8>, tag: u8, n: i64) {
    if n != 0 {
        out.put_u8(tag);
        encode_varint(n as u64, out);
    }
}

/// A record as it lies in the log.
#[derive(Clone, Copy, Debug)]
pub(super) struct Record<'a> {
    pub(super) stamp: Stamp,
    pub(super) tombstone: bool,
    pub(super) body: &'a [u8],
    /// Length of the whole record in bytes.
    pub(super) len: usize,
}

impl<'a> Record<'a> {
    /// Reads the record at the start of `bytes`; None when they do not hold one.
    pub(super) fn parse(bytes: &'a [u8]) -> Option<Record<'a>> {
        let mut rest = bytes;
        let main = i64::try_from(decode_varint(&mut rest).ok()?).ok()?;
        let marks = decode_varint(&mut rest).ok()?;
        let body_len = usize::try_from(decode_varint(&mut rest).ok()?).ok()?;
        let body = rest.get(..body_len)?;
        Some(Record {
            stamp: Stamp { main: Revision(main), sub: u32::try_from(marks >> 1).ok()? },
            tombstone: marks & 1 == 1,
            body,
            len: bytes.len() - rest.len() + body_len,
        })
    }

    /// The body's key alone.
    pub(super) fn key(&self) -> Option<&'a [u8]> {
        take_bytes(&mut { self.body }, KEY)
    }

    /// Returns the value of a validated record. It is cheaper than [`Self::fields`], because it decodes no numbers.
    pub(super) fn value(&self) -> &'a [u8] {
        self.split_at_value().expect("the record was validated")[1]
    }

    /// Returns the encoded fields before the value, the value, and the encoded fields after it.
    fn split_at_value(&self) -> Option<[&'a [u8]; 3]> {
        let mut rest = self.body;
        take_bytes(&mut rest, KEY)?;
        for tag in [CREATE, MOD, VERSION] {
            if let Some(number) = rest.strip_prefix(&[tag]) {
                rest = &number[number.iter().position(|byte| *byte < 0x80)? + 1..];
            }
        }
        let before = &self.body[..self.body.len() - rest.len()];
        let value = take_bytes(&mut rest, VALUE)?;
        Some([before, value, rest])
    }

    /// Encodes this record with another value. Converts a full record to a head, and back.
    pub(super) fn encode_with_value(&self, value: &[u8], out: &mut Vec<u8>) {
        let [before, _, after] = self.split_at_value().expect("the record was validated");
        encode_varint(self.stamp.main.0 as u64, out);
        encode_varint(u64::from(self.stamp.sub) << 1 | u64::from(self.tombstone), out);
        encode_varint((before.len() + bytes_len(value.len()) + after.len()) as u64, out);
        out.extend_from_slice(before);
        put_bytes(out, VALUE, value);
        out.extend_from_slice(after);
    }

    /// Encodes the body up to a value of `len` bytes. Returns the rest of the body, which follows the value.
    pub(super) fn encode_until_value(&self, len: usize, out: &mut Vec<u8>) -> &'a [u8] {
        let [before, _, after] = self.split_at_value().expect("the record was validated");
        out.extend_from_slice(before);
        put_length(out, VALUE, len);
        after
    }

    /// The body's fields; None when it is not one that [`Draft::encode`] wrote.
    pub(super) fn fields(&self) -> Option<Fields<'a>> {
        let mut rest = self.body;
        let key = take_bytes(&mut rest, KEY)?;
        let fields = Fields {
            key,
            create: Revision(take_int(&mut rest, CREATE)?),
            modified: Revision(take_int(&mut rest, MOD)?),
            version: take_int(&mut rest, VERSION)?,
            value: take_bytes(&mut rest, VALUE)?,
            lease: LeaseId(take_int(&mut rest, LEASE)?),
        };
        rest.is_empty().then_some(fields)
    }
}

/// The fields of a record's body.
#[derive(Clone, Copy, Debug)]
pub(super) struct Fields<'a> {
    pub(super) key: &'a [u8],
    pub(super) create: Revision,
    pub(super) modified: Revision,
    pub(super) version: i64,
    pub(super) value: &'a [u8],
    pub(super) lease: LeaseId,
}

impl Fields<'_> {
    /// Returns the size of these fields as a `mvccpb.KeyValue` whose value has `value_len` bytes.
    pub(super) fn encoded_len(&self, value_len: usize) -> usize {
        let numbers = [self.create.0, self.modified.0, self.version, self.lease.0];
        bytes_len(self.key.len()) + bytes_len(value_len) + numbers.into_iter().map(int_len).sum::<usize>()
    }

    /// Returns the key-value without its value. The key is a slice of `whole`, which holds these fields.
    pub(super) fn cut_head(&self, whole: &Bytes) -> KeyValue {
        KeyValue {
            key: cut(whole, self.key),
            value: Bytes::new(),
            create_revision: self.create,
            mod_revision: self.modified,
            version: self.version,
            lease: self.lease,
        }
    }
}

fn cut(whole: &Bytes, part: &[u8]) -> Bytes {
    if part.is_empty() { Bytes::new() } else { whole.slice_ref(part) }
}

#[inline]
fn take_bytes<'a>(rest: &mut &'a [u8], tag: u8) -> Option<&'a [u8]> {
    if rest.first() != Some(&tag) {
        return Some(&[]);
    }
    *rest = &rest[1..];
    let len = usize::try_from(decode_varint(rest).ok()?).ok()?;
    let (bytes, after) = rest.split_at_checked(len)?;
    *rest = after;
    Some(bytes)
}

#[inline]
fn take_int(rest: &mut &[u8], tag: u8) -> Option<i64> {
    if rest.first() != Some(&tag) {
        return Some(0);
    }
    *rest = &rest[1..];
    Some(decode_varint(rest).ok()? as i64)
}

/// Every record of a chunk's content with its offset.
pub(super) fn records(data: &[u8]) -> impl Iterator<Item = (usize, Record<'_>)> {
    let mut offset = 0;
    std::iter::from_fn(move || {
        if offset == data.len() {
            return None;
        }
        let record = parse(&data[offset..]);
        let at = offset;
        offset += record.len;
        Some((at, record))
    })
}

/// Every record in the log was encoded by us or checked when it was restored.
pub(super) fn parse(bytes: &[u8]) -> Record<'_> {
    Record::parse(bytes).expect("a record of the revision log is whole")
}

pub(super) fn fields<'a>(record: &Record<'a>) -> Fields<'a> {
    record.fields().expect("a record of the revision log holds a key-value")
}

/// Parses at least one record, and returns each with its offset.
pub(super) fn parse_all(data: &[u8]) -> Result<Vec<(usize, Record<'_>)>, String> {
    let (mut records, mut offset) = (Vec::new(), 0);
    while records.is_empty() || offset < data.len() {
        let record =
            Record::parse(&data[offset..]).ok_or_else(|| format!("truncated record at byte {offset}"))?;
        records.push((offset, record));
        offset += record.len;
    }
    Ok(records)
}

#[cfg(test)]
mod tests {
    use kvorum_proto::mvccpb;
    use prost::Message;

    use super::*;

    #[test]
    fn the_encoded_length_is_that_of_protobuf() {
        for (number, value_len) in [(0, 0), (1, 1), (127, 127), (128, 128), (-1, 20_000)] {
            let fields = Fields {
                key: b"key",
                create: Revision(2),
                modified: Revision(300),
                version: 70_000,
                value: &[],
                lease: LeaseId(number),
            };
            let message = mvccpb::KeyValue {
                key: "key".into(),
                create_revision: 2,
                mod_revision: 300,
                version: 70_000,
                value: vec![0; value_len].into(),
                lease: number,
            };
            assert_eq!(fields.encoded_len(value_len), message.encoded_len());
        }
    }
}
