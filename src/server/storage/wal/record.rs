//! What is written to the log, and what a start recovers from it.

use bytes::Bytes;

/// One entry of the log; the payload is opaque here.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    pub index: u64,
    pub term: u64,
    pub payload: Bytes,
}

/// What can be written to the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Record {
    Entry(Entry),
    /// The latest vote replaces all before it.
    Vote(Bytes),
    /// Entries above this index are void; `None` voids all.
    TruncateAfter(Option<u64>),
    /// How far the log is known to be committed: a hint that bounds re-apply after a restart.
    Committed(Bytes),
    /// Entries up to and including `through` are not needed any more.
    Purged {
        through: u64,
        position: Bytes,
    },
}

/// What the disk held at open.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Recovered {
    pub vote: Option<Bytes>,
    pub committed: Option<Bytes>,
    /// The last purged index and the position that was recorded with it.
    pub purged: Option<(u64, Bytes)>,
    /// First and last entry present.
    pub first: Option<u64>,
    pub last: Option<u64>,
    pub last_term: Option<u64>,
}
