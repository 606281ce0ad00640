//! Decides how each value of a block is stored: plain, compressed whole, or as a delta (see `frame`).
//!
//! The encoder remembers the last whole value of each key in the active segment. An incompressible value is never a
//! base, so it costs no read, and at most one attempt at compression.

use std::borrow::Cow;
use std::collections::HashMap;
use std::io;
use std::ops::Range;

use bytes::Bytes;

use super::frame::{BASE_BYTES_MAX, BaseRef, Frame};
use super::offsets::{Mark, Offsets};
use super::segment::Segment;
use crate::compression::{can_be_base, compress, saves_enough};

/// The memory for remembered bases. If it is full, all are forgotten. It fits a segment of Kubernetes' Pods.
const BASES_BYTES_MAX: usize = 2 << 20;
/// The memory that a base takes besides its key.
const BASE_OVERHEAD_BYTES: usize = 80;

/// A value that may be compressed.
pub struct Compressible<'a> {
    pub key: &'a [u8],
    /// Its place in the block's values. It is not empty.
    pub range: Range<usize>,
    /// The whole value as a zstd frame, if it has been compressed before.
    pub frame: Option<&'a [u8]>,
}

/// The values of a block, of which some are compressed.
pub(super) struct Encoded {
    pub(super) values: Vec<u8>,
    pub(super) offsets: Offsets,
    /// The offsets of the deltas whose keys have newer values now.
    pub(super) replaced: Vec<u64>,
}

#[derive(Clone, Copy)]
struct Base {
    location: BaseRef,
    /// The size of its deltas so far.
    delta_bytes: usize,
    /// The offset of its latest delta.
    last_delta: Option<u64>,
}

impl Base {
    /// Returns whether a value of this length may be a delta. Reading it then costs at most three times its length.
    fn suits(&self, len: usize) -> bool {
        len <= BASE_BYTES_MAX && self.location.len as usize <= 2 * len
    }

    /// Returns whether a delta of this size is better than a new base. Deltas grow as a key moves away from its base.
    fn pays(&self, delta_bytes: usize) -> bool {
        let base_bytes = self.location.stored_len as usize;
        2 * delta_bytes <= base_bytes && self.delta_bytes + delta_bytes <= 2 * base_bytes
    }
}

/// It must be replaced when the active segment changes, and when a block that it has encoded is not written.
#[derive(Default)]
pub(super) struct Encoder {
    bases: HashMap<Box<[u8]>, Base>,
    bases_bytes: usize,
}

/// The values that are encoded so far, and where they will be written.
struct Output<'a> {
    segment: &'a Segment,
    offset: u64,
    values: Vec<u8>,
    replaced: Vec<u64>,
}

impl Output<'_> {
    fn read_base(&self, base: BaseRef) -> io::Result<Bytes> {
        let Some(start) = base.offset.checked_sub(self.offset) else {
            return match self.segment.cached_base(base) {
                // A delta would be lost with a base that is damaged on the disk.
                Some(value) => self.segment.verify_base(base).map(|()| value),
                None => self.segment.read_and_offer_base(base, true),
            };
        };
        let value = base.decode(&self.values[start as usize..][..base.stored_len as usize]);
        value.map(Bytes::from).ok_or_else(|| self.segment.corrupt(base.offset, "checksum mismatch"))
    }
}

impl Encoder {
    /// Encodes the values of a block whose heads will end at `heads_end` in `segment`. Returns `None` if the block is
    /// smaller without compression. `compressible` is in ascending order.
    pub(super) fn encode(
        &mut self,
        segment: &Segment,
        heads_end: u64,
        values: &[u8],
        compressible: &[Compressible<'_>],
    ) -> io::Result<Option<Encoded>> {
        // Even values that stay plain get a mark, so that the offset of the values is known in advance.
        let offsets_len = Offsets::encoded_len(compressible.len());
        let mut out = Output {
            segment,
            offset: heads_end + offsets_len as u64,
            values: Vec::new(),
            replaced: Vec::new(),
        };
        let (mut marks, mut done) = (Vec::with_capacity(compressible.len()), 0);
        for Compressible { key, range, frame } in compressible {
            let value = &values[range.clone()];
            let offset = out.offset + (out.values.len() + range.start - done) as u64;
            let delta =
                self.delta(key, value, offset, &mut out)?.map(|(base, delta)| (Some(base), Cow::from(delta)));
            if let Some((base, zstd)) = delta.or_else(|| Some((None, whole(value, *frame)?))) {
                out.values.extend_from_slice(&values[done..range.start]);
                let start = out.values.len();
                Frame { base, zstd: &zstd }.encode(&mut out.values);
                done = range.end;
                if base.is_none() && value.len() <= BASE_BYTES_MAX && can_be_base(value) {
                    let stored_len = (out.values.len() - start) as u32;
                    self.remember(key, BaseRef { offset, stored_len, len: value.len() as u32 });
                }
            }
            marks.push(Mark { end: range.end as u32, saved: (done - out.values.len()) as u32 });
        }
        let offsets = Offsets(marks.into());
        if offsets.saved_bytes() <= offsets_len {
            if done > 0 {
                *self = Self::default();
            }
            return Ok(None);
        }
        out.values.extend_from_slice(&values[done..]);
        Ok(Some(Encoded { values: out.values, offsets, replaced: out.replaced }))
    }

    /// Returns the key's base and a zstd frame that refers to it. If that does not pay, it forgets the base.
    fn delta(
        &mut self,
        key: &[u8],
        value: &[u8],
        offset: u64,
        out: &mut Output<'_>,
    ) -> io::Result<Option<(BaseRef, Vec<u8>)>> {
        if let Some(base) = self.bases.get_mut(key) {
            out.replaced.extend(base.last_delta.replace(offset));
            if base.suits(value.len())
                && let Some(delta) = compress(value, &out.read_base(base.location)?)
                && base.pays(delta.len())
            {
                base.delta_bytes += delta.len();
                return Ok(Some((base.location, delta)));
            }
            self.bases.remove(key);
            self.bases_bytes -= key.len() + BASE_OVERHEAD_BYTES;
        }
        Ok(None)
    }

    /// The key has no base.
    fn remember(&mut self, key: &[u8], location: BaseRef) {
        let bytes = key.len() + BASE_OVERHEAD_BYTES;
        if self.bases_bytes + bytes > BASES_BYTES_MAX {
            *self = Self::default();
        }
        self.bases_bytes += bytes;
        self.bases.insert(key.into(), Base { location, delta_bytes: 0, last_delta: None });
    }
}

/// Returns a zstd frame without a base, or `None` if the value stays plain.
fn whole<'a>(value: &[u8], known: Option<&'a [u8]>) -> Option<Cow<'a, [u8]>> {
    match known {
        Some(frame) => saves_enough(frame, value).then_some(frame.into()),
        None => compress(value, &[]).map(Cow::from),
    }
}
