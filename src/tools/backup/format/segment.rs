//! Archive segments: one protobuf message in a zstd frame with a checksum.
//!
//! A revision has no time of its own. A record bounds it from both sides: `not_before` and `received`.
//! In an encrypted chain, each segment is inside an [`Envelope`].

use std::collections::BTreeMap;
use std::io::{self, BufRead, BufReader, Write};

use aws_lc_rs::digest::{Context, SHA256};
use bytes::Bytes;
use jiff::{SignedDuration, Timestamp};
use kvorum_core::transfer::{FailureReason as Reason, Gap, TransferError};
use kvorum_proto::mvccpb::Event;
use prost::Message;

use super::COMPRESSION_LEVEL;
use super::envelope::Envelope;
use super::fields::{Fields, Shape};
use super::layout::SegmentName;
use super::witness::Witness;
use crate::encryption::{Identities, Keys};
use crate::error::Result;

/// A revision whose time is known less precisely than this is in a gap.
pub(crate) const TIME_RESOLUTION: SignedDuration = SignedDuration::from_secs(1);

const WRONG_REVISIONS: &str = "its revisions do not match its name";

const RECORDS: u64 = 1;
const LEASE_TTLS: u64 = 2;
const KEY_VALUE: Shape = Shape::Message(&[(1, Shape::Data), (5, Shape::Data)]);
const EVENT: Shape = Shape::Message(&[(2, KEY_VALUE), (3, KEY_VALUE)]);
/// The way from a segment to the keys and values, which are all that compresses without limit.
const SHAPE: &[(u64, Shape)] = &[(RECORDS, Shape::Message(&[(3, EVENT)]))];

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
    /// The `last_digest` of the segment before it. It detects two clusters that wrote to one chain.
    #[prost(bytes = "vec", tag = "4")]
    pub previous_digest: Vec<u8>,
    /// The cluster had acknowledged no later revision at this time, in microseconds. 0 in Kvorum 0.2.
    #[prost(int64, tag = "5")]
    pub complete_until: i64,
    /// Absent before Kvorum 0.5.
    #[prost(message, optional, tag = "16")]
    pub witness: Option<Witness>,
}

/// One whole revision.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Record {
    #[prost(int64, tag = "1")]
    pub revision: i64,
    /// When the archiver received it, or an earlier time by which the cluster had written it. In microseconds since 1970.
    #[prost(int64, tag = "2")]
    pub received: i64,
    #[prost(message, repeated, tag = "3")]
    pub events: Vec<Event>,
    /// The cluster had not acknowledged it at this time, in microseconds. 0 in Kvorum 0.2.
    #[prost(int64, tag = "4")]
    pub not_before: i64,
}

impl Record {
    pub(crate) fn time(&self) -> Timestamp {
        from_micros(self.received)
    }
}

pub(crate) fn from_micros(micros: i64) -> Timestamp {
    Timestamp::from_microsecond(micros).unwrap_or_default()
}

pub(crate) fn digest(events: &[Event]) -> Vec<u8> {
    let mut digest = Context::new(&SHA256);
    events.iter().for_each(|event| digest.update(&event.encode_length_delimited_to_vec()));
    digest.finish().as_ref().to_vec()
}

impl Segment {
    /// Returns the periods in which its records were written at unknown times.
    pub(crate) fn gaps(&self) -> Vec<Gap> {
        let periods = self.records.iter().map(|record| Gap {
            start_time: from_micros(record.not_before),
            end_time: record.time(),
            start_revision: record.revision - 1,
            end_revision: record.revision,
        });
        merge_gaps(periods.filter(|gap| gap.end_time.duration_since(gap.start_time) > TIME_RESOLUTION))
    }

    /// Returns false if the segment has, or follows, another version of `revision` than the one with this digest.
    pub(crate) fn continues(&self, name: SegmentName, revision: i64, expected: &[u8]) -> bool {
        let own = match self.records.iter().find(|record| record.revision == revision) {
            Some(record) => digest(&record.events),
            None if name.after == revision => self.previous_digest.clone(),
            None => Vec::new(),
        };
        own.is_empty() || expected.is_empty() || own == expected
    }

    pub(crate) fn compress(&self) -> Bytes {
        compress(self)
    }

    /// Returns the object to store, which is encrypted if `keys` have recipients.
    pub(crate) fn encode_for(&self, name: SegmentName, keys: &Keys) -> Bytes {
        match keys.encryptor() {
            Some(encryptor) => compress(&Envelope::seal(self, name, encryptor)),
            None => self.compress(),
        }
    }

    pub(crate) fn decompress(chain: &str, name: SegmentName, bytes: &[u8]) -> Result<Segment> {
        decompress(chain, name, bytes)?.0.check_complete(chain, name)
    }

    fn check_complete(self, chain: &str, name: SegmentName) -> Result<Segment> {
        if self.records.last().map_or(name.after, |record| record.revision) != name.last {
            return Err(damaged(chain, name, WRONG_REVISIONS));
        }
        Ok(self)
    }
}

/// Joins the gaps that overlap.
pub(crate) fn merge_gaps(gaps: impl IntoIterator<Item = Gap>) -> Vec<Gap> {
    let mut gaps = Vec::from_iter(gaps);
    gaps.sort_unstable();
    gaps.dedup_by(|next, gap| {
        let overlaps = next.start_time <= gap.end_time;
        if overlaps {
            gap.end_time = gap.end_time.max(next.end_time);
            gap.start_revision = gap.start_revision.min(next.start_revision);
            gap.end_revision = gap.end_revision.max(next.end_revision);
        }
        overlaps
    });
    gaps
}

fn compress(message: &impl Message) -> Bytes {
    let compress = || {
        let mut encoder = zstd::Encoder::new(Vec::new(), COMPRESSION_LEVEL)?;
        encoder.include_checksum(true)?;
        encoder.write_all(&message.encode_to_vec())?;
        encoder.finish()
    };
    compress().expect("compression in memory does not fail").into_boxed_slice().into()
}

fn decompress(chain: &str, name: SegmentName, bytes: &[u8]) -> Result<(Segment, Envelope)> {
    // Apart from records and leases, a segment has only ciphertext, digests and IDs, and those hardly compress.
    let metadata_bytes_max = (1 << 20) + 8 * bytes.len() as u64;
    let input = zstd::Decoder::with_buffer(bytes).map(BufReader::new);
    input
        .and_then(|input| decode(input, name, metadata_bytes_max))
        .map_err(|error| damaged(chain, name, error))
}

/// Decodes a stream as both forms of a segment, and stops at the first field that neither can have.
fn decode(
    input: impl BufRead,
    name: SegmentName,
    metadata_bytes_max: u64,
) -> io::Result<(Segment, Envelope)> {
    let mut fields = Fields::new(input, SHAPE, metadata_bytes_max);
    let mut segment = Segment::default();
    let mut envelope = Envelope::default();
    let mut revisions = (name.after..=name.last).skip(1);
    let mut metadata_bytes = 0;
    while let Some((number, field)) = fields.read()? {
        segment.merge(field.clone()).map_err(io::Error::other)?;
        match number {
            RECORDS if segment.records.last().map(|record| record.revision) != revisions.next() => {
                return Err(io::Error::other(WRONG_REVISIONS));
            }
            RECORDS | LEASE_TTLS => {}
            _ => {
                metadata_bytes += field.len() as u64;
                if metadata_bytes > metadata_bytes_max {
                    return Err(io::Error::other("it has more metadata than any segment of its size"));
                }
                envelope.merge(field).map_err(io::Error::other)?;
            }
        }
    }
    Ok((segment, envelope))
}

/// An intact segment, as far as it can be read without a private key.
pub(crate) enum Stored {
    Plain(Segment),
    Encrypted(Envelope),
}

impl Stored {
    pub(crate) fn witness(&self) -> Witness {
        let (Self::Plain(Segment { witness, .. }) | Self::Encrypted(Envelope { witness, .. })) = self;
        witness.clone().unwrap_or_default()
    }

    pub(crate) fn decode(chain: &str, name: SegmentName, bytes: &[u8]) -> Result<Stored> {
        let (segment, envelope) = decompress(chain, name, bytes)?;
        if envelope.ciphertext.is_empty() {
            return segment.check_complete(chain, name).map(Self::Plain);
        }
        envelope.check(name).map_err(|problem| damaged(chain, name, problem))?;
        Ok(Self::Encrypted(envelope))
    }

    pub(crate) fn open(self, chain: &str, name: SegmentName, identities: &Identities) -> Result<Segment> {
        match self {
            Self::Plain(segment) => Ok(segment),
            Self::Encrypted(Envelope { ciphertext, .. }) => {
                let bytes = identities.decrypt_all(&format!("segment {}", name.path(chain)), &ciphertext)?;
                Segment::decompress(chain, name, &bytes.map_err(|error| damaged(chain, name, error))?)
            }
        }
    }
}

pub(crate) fn damaged(chain: &str, name: SegmentName, problem: impl std::fmt::Display) -> TransferError {
    Reason::BackupCorrupt.error(format!(
        "segment {} is damaged: {problem}; restore to revision {} or earlier",
        name.path(chain),
        name.after
    ))
}

#[cfg(test)]
mod tests {
    use kvorum_proto::mvccpb::KeyValue;

    use super::*;

    #[test]
    fn a_segment_of_another_cluster_does_not_continue_a_chain() {
        let record = Record { revision: 8, events: vec![Event::default()], ..Default::default() };
        let own = digest(&record.events);
        let segment = Segment { records: vec![record], previous_digest: vec![7], ..Default::default() };
        let name = SegmentName { after: 7, last: 8, time: Timestamp::UNIX_EPOCH };
        assert!(segment.continues(name, 7, &[7]) && segment.continues(name, 8, &own));
        assert!(!segment.continues(name, 7, &[6]) && !segment.continues(name, 8, &[6]));
    }

    #[test]
    fn invalid_content_fails_before_the_rest_is_unpacked() {
        const LENGTH: u64 = 1 << 31;
        let huge = |key: u8, length: u64| {
            let mut start = vec![key];
            prost::encode_length_delimiter(length as usize, &mut start).unwrap();
            start
        };
        let in_event = [huge(0x0a, LENGTH), huge(0x1a, LENGTH - 6)].concat();
        let name = SegmentName { after: 7, last: 8, time: Timestamp::UNIX_EPOCH };
        for (what, start, filler) in [
            ("zeros", Vec::new(), 0),
            ("an endless number", Vec::new(), 0xff),
            ("a record of zeros", huge(0x0a, LENGTH), 0),
            ("an event of zeros", in_event.clone(), 0),
            ("a field beyond its event", [in_event, huge(0x12, LENGTH)].concat(), 8),
            ("a digest", huge(0x1a, LENGTH), 0),
            ("a ciphertext", huge(0x32, LENGTH), 0),
            ("digest after digest", Vec::new(), 0x1a),
            ("another revision", vec![0x0a, 2, 8, 9], 0x28),
        ] {
            let mut rest = io::Read::take(io::repeat(filler), LENGTH);
            let input = BufReader::new(io::Read::chain(&start[..], &mut rest));
            assert!(decode(input, name, 1000).is_err(), "{what}");
            assert!(LENGTH - rest.limit() < 1 << 16, "{what}");
        }
    }

    #[test]
    fn a_valid_segment_can_have_any_size() {
        let pair = KeyValue { key: "a".into(), value: vec![0; 40 << 20].into(), ..Default::default() };
        let events = vec![Event { kv: Some(pair), ..Default::default() }];
        let records = vec![Record { revision: 8, events, ..Default::default() }];
        let lease_ttls = (0..200_000).map(|id| (id, 60)).collect();
        let segment = Segment { records, lease_ttls, ..Default::default() };
        let name = SegmentName { after: 7, last: 8, time: Timestamp::UNIX_EPOCH };
        assert!(Segment::decompress("c", name, &segment.compress()).unwrap() == segment);
    }

    #[test]
    fn damage_never_changes_the_contents_silently() {
        let record = Record { revision: 8, received: 5, events: vec![Event::default()], not_before: 0 };
        let (records, lease_ttls) = (vec![record], [(1, 60)].into());
        let segment = Segment { records, lease_ttls, last_digest: vec![9], ..Default::default() };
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
