//! Archive segments: one protobuf message in a zstd frame with a checksum.

use std::collections::BTreeMap;
use std::io::Write;

use bytes::Bytes;
use futures::{Stream, StreamExt, stream};
use jiff::Timestamp;
use kvorum_core::transfer::{FailureReason as Reason, TransferError};
use kvorum_proto::mvccpb::Event;
use prost::Message;
use ring::digest::{Context, SHA256};

use crate::layout::SegmentName;
use crate::save::COMPRESSION_LEVEL;
use crate::{Progress, Result, Store};

const CONCURRENT_READS: usize = 8;

#[derive(Clone, PartialEq, Message)]
pub(crate) struct Segment {
    #[prost(message, repeated, tag = "1")]
    pub records: Vec<Record>,
    /// The granted TTL of each lease in `records`, in seconds: -1 if it was already gone, and 0 if unknown.
    #[prost(btree_map = "int64, int64", tag = "2")]
    pub lease_ttls: BTreeMap<i64, i64>,
    /// The [`digest`] of the chain's last revision so far. Empty if the chain has none.
    #[prost(bytes = "vec", tag = "3")]
    pub last_digest: Vec<u8>,
}

/// One whole revision.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Record {
    #[prost(int64, tag = "1")]
    pub revision: i64,
    /// When the archiver received it, in microseconds since 1970.
    #[prost(int64, tag = "2")]
    pub received: i64,
    #[prost(message, repeated, tag = "3")]
    pub events: Vec<Event>,
}

impl Record {
    pub(crate) fn time(&self) -> Timestamp {
        Timestamp::from_microsecond(self.received).unwrap_or_default()
    }
}

pub(crate) fn digest(events: &[Event]) -> Vec<u8> {
    let mut digest = Context::new(&SHA256);
    events.iter().for_each(|event| digest.update(&event.encode_length_delimited_to_vec()));
    digest.finish().as_ref().to_vec()
}

impl Segment {
    pub(crate) fn compress(&self) -> Bytes {
        let compress = || {
            let mut encoder = zstd::Encoder::new(Vec::new(), COMPRESSION_LEVEL)?;
            encoder.include_checksum(true)?;
            encoder.write_all(&self.encode_to_vec())?;
            encoder.finish()
        };
        compress().expect("compression in memory does not fail").into_boxed_slice().into()
    }

    pub(crate) fn decompress(chain: &str, name: SegmentName, bytes: &[u8]) -> Result<Segment> {
        let plain = zstd::decode_all(bytes).map_err(|error| damaged(chain, name, error))?;
        let segment = Segment::decode(Bytes::from(plain)).map_err(|error| damaged(chain, name, error))?;
        if !segment.records.iter().map(|record| record.revision).eq((name.after..=name.last).skip(1)) {
            return Err(damaged(chain, name, "its revisions do not match its name"));
        }
        Ok(segment)
    }
}

/// Reads segments in order, downloading a few ahead.
pub(crate) fn read_all(
    store: &Store,
    chain: &str,
    names: &[SegmentName],
    progress: &Progress,
) -> impl Stream<Item = Result<Segment>> {
    let downloads =
        stream::iter(names).map(move |&name| async move { (name, store.get(&name.path(chain)).await) });
    downloads.buffered(CONCURRENT_READS).enumerate().map(move |(index, (name, bytes))| {
        progress("Reading the archive", index as u64, names.len() as u64);
        Segment::decompress(chain, name, &bytes?.ok_or_else(|| damaged(chain, name, "it was deleted"))?)
    })
}

fn damaged(chain: &str, name: SegmentName, problem: impl std::fmt::Display) -> TransferError {
    Reason::BackupCorrupt.error(format!(
        "segment {} is damaged: {problem}; restore to revision {} or earlier",
        name.path(chain),
        name.after
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn damage_never_changes_the_contents_silently() {
        let record = Record { revision: 8, received: 5, events: vec![Event::default()] };
        let segment = Segment { records: vec![record], lease_ttls: [(1, 60)].into(), last_digest: vec![9] };
        let version_1 = [10, 6, 8, 8, 16, 5, 26, 0, 18, 4, 8, 1, 16, 60, 26, 1, 9];
        assert_eq!(segment.encode_to_vec(), version_1);

        let (name, bytes) =
            (SegmentName { after: 7, last: 8, time: Timestamp::UNIX_EPOCH }, segment.compress());
        assert_eq!(Segment::decompress("c", name, &bytes).unwrap(), segment);
        assert!(Segment::decompress("c", SegmentName { last: 9, ..name }, &bytes).is_err());
        for index in 0..bytes.len() {
            assert!(Segment::decompress("c", name, &bytes[..index]).is_err());
            let mut flipped = bytes.to_vec();
            flipped[index] ^= 1;
            assert!(Segment::decompress("c", name, &flipped).ok().is_none_or(|read| read == segment));
        }
    }
}
