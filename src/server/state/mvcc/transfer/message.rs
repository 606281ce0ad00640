//! The messages of a transfer, as protobuf.

use std::io;

use bytes::Bytes;
use kvorum_core::types::Revision;
use prost::{Message, Oneof};

use crate::mvcc::block_list::Span;
use crate::mvcc::revision::Stamp;

#[derive(Clone, PartialEq, Oneof)]
pub enum Part {
    #[prost(message, tag = "1")]
    Offer(Offer),
    #[prost(message, tag = "2")]
    Probe(Stamps),
    #[prost(message, tag = "3")]
    Proofs(Proofs),
    #[prost(message, tag = "4")]
    Want(Want),
    #[prost(message, tag = "5")]
    Blocks(Blocks),
    #[prost(message, tag = "6")]
    Records(Records),
    #[prost(message, tag = "7")]
    End(()),
    #[prost(message, tag = "8")]
    Done(Done),
}

#[derive(Message)]
struct AnyPart {
    #[prost(oneof = "Part", tags = "1, 2, 3, 4, 5, 6, 7, 8")]
    part: Option<Part>,
}

impl Part {
    pub fn decode(bytes: Bytes) -> io::Result<Self> {
        AnyPart::decode(bytes)?.part.ok_or_else(|| invalid("unknown message"))
    }
}

/// Tells whose revisions some records are, within one cluster and epoch.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct Origin {
    /// The history ID, or 0 if there is none yet.
    #[prost(fixed64, tag = "1")]
    pub history: u64,
    #[prost(uint64, tag = "2")]
    pub import_session: u64,
    /// The build that the import's first records come from, or 0.
    #[prost(uint64, tag = "3")]
    pub build: u64,
}

#[derive(Clone, PartialEq, Message)]
pub struct Offer {
    #[prost(message, required, tag = "1")]
    pub origin: Origin,
    /// A checkpoint up to its key space. Empty if only the files of a build are offered.
    #[prost(bytes = "bytes", tag = "2")]
    pub state: Bytes,
    /// Of all records.
    #[prost(bytes = "bytes", tag = "3")]
    pub digest: Bytes,
    /// The last record, if there is one.
    #[prost(message, required, tag = "4")]
    pub last: Stamps,
    /// Raft's metadata of the checkpoint.
    #[prost(bytes = "bytes", tag = "5")]
    pub meta: Bytes,
    /// The leader's vote, if this is a snapshot.
    #[prost(bytes = "bytes", tag = "6")]
    pub vote: Bytes,
}

/// A list of records, or of spans as pairs of records.
#[derive(Clone, PartialEq, Message)]
pub struct Stamps {
    /// Each as the difference from the one before.
    #[prost(sint64, repeated, tag = "1")]
    revisions: Vec<i64>,
    #[prost(uint32, repeated, tag = "2")]
    subrevisions: Vec<u32>,
}

impl Stamps {
    pub(super) fn new(stamps: impl IntoIterator<Item = Stamp>) -> Self {
        let mut last = 0;
        let encode = |Stamp { main, sub }| (main.0 - std::mem::replace(&mut last, main.0), sub);
        let (revisions, subrevisions) = stamps.into_iter().map(encode).unzip();
        Self { revisions, subrevisions }
    }

    pub(super) fn of_spans(spans: impl Iterator<Item = Span>) -> Self {
        Self::new(spans.flat_map(|span| [span.first, span.last]))
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = Stamp> {
        self.revisions.iter().zip(&self.subrevisions).scan(0_i64, |main, (difference, sub)| {
            *main = main.wrapping_add(*difference);
            Some(Stamp { main: Revision(*main), sub: *sub })
        })
    }

    pub(super) fn spans(&self) -> Vec<Span> {
        let mut stamps = self.iter();
        std::iter::from_fn(|| Some(Span { first: stamps.next()?, last: stamps.next()? })).collect()
    }
}

/// For the next spans of the probe.
#[derive(Clone, PartialEq, Message)]
pub struct Proofs {
    #[prost(message, repeated, tag = "1")]
    pub(super) proofs: Vec<Proof>,
}

/// The sender's live records in one span.
#[derive(Clone, PartialEq, Message)]
pub(super) struct Proof {
    #[prost(message, required, tag = "1")]
    pub(super) records: Stamps,
    #[prost(bytes = "bytes", tag = "2")]
    pub(super) digest: Bytes,
}

#[derive(Clone, PartialEq, Message)]
pub struct Want {
    /// The spans that the receiver has, in order and without overlap.
    #[prost(message, required, tag = "1")]
    pub(super) except: Stamps,
    /// The size of the receiver's own segments.
    #[prost(uint64, tag = "2")]
    pub(super) segment_bytes: u64,
}

/// The next whole blocks of a segment.
#[derive(Clone, PartialEq, Message)]
pub struct Blocks {
    #[prost(fixed64, tag = "1")]
    pub(super) segment: u64,
    #[prost(uint64, tag = "2")]
    pub(super) offset: u64,
    #[prost(bytes = "bytes", tag = "3")]
    pub(super) data: Bytes,
    /// In order. The other blocks may hold the bases of deltas.
    #[prost(message, repeated, tag = "4")]
    pub(super) wanted: Vec<WantedBlock>,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct WantedBlock {
    #[prost(uint64, tag = "1")]
    pub(super) offset: u64,
    /// The offsets of its dead heads.
    #[prost(uint32, repeated, tag = "2")]
    pub(super) dead: Vec<u32>,
}

#[derive(Clone, PartialEq, Message)]
pub struct Records {
    #[prost(message, repeated, tag = "1")]
    pub(super) excerpts: Vec<Excerpt>,
}

/// Adjacent live records of one block.
#[derive(Clone, PartialEq, Message)]
pub(super) struct Excerpt {
    #[prost(bytes = "bytes", tag = "1")]
    pub(super) heads: Bytes,
    /// One for each head. It is a zstd frame unless it has the length that the head states.
    #[prost(bytes = "bytes", repeated, tag = "2")]
    pub(super) values: Vec<Bytes>,
}

/// The receiver's last message.
#[derive(Clone, PartialEq, Message)]
pub struct Done {
    /// Its vote, after a snapshot.
    #[prost(bytes = "bytes", tag = "1")]
    pub vote: Bytes,
    /// Empty after a success.
    #[prost(string, tag = "2")]
    pub error: String,
    #[prost(bool, tag = "3")]
    pub is_disk_full: bool,
}

pub(super) fn invalid(problem: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("transfer: {problem}"))
}
