//! Keeps the unapplied entries out of memory. openraft collects a whole range of entries before it applies the first,
//! so it gets *placeholders*, and the state machine reads the payloads one chunk at a time.
//!
//! A member that restarts with a long unapplied log gets all of it as one range, and even a placeholder for each entry
//! could exceed its memory limit. The recovered entries of a range therefore get only two:
//!
//! ```text
//! range          100 ... 900000 | 900001 900002     recovered | appended by this process
//! placeholders   100     900000   900001 900002
//! ```
//!
//! The state machine fills the gap. Later entries each need a placeholder, because openraft attaches a proposal's
//! responder to it. Their ranges are short (see `replication::commit_pace`).

use std::io;
use std::ops::Range;

use bytes::Bytes;
use kvorum_storage::wal::Wal;
use openraft::entry::RaftEntry;

use crate::codec;
use crate::types::{Entry, LogId, Payload, Proposal};

/// No real proposal is empty.
pub(super) fn placeholder(id: LogId) -> Entry {
    Entry::new(id, Payload::Normal(Proposal(Bytes::new())))
}

pub(super) fn is_placeholder(entry: &Entry) -> bool {
    matches!(&entry.payload, Payload::Normal(proposal) if proposal.0.is_empty())
}

/// Returns the placeholders for `range`. The entries before `recovered_end` were in the log when the process started.
pub(super) fn for_range(
    wal: &Wal,
    range: Range<u64>,
    recovered_end: u64,
) -> impl Iterator<Item = io::Result<Entry>> + use<> {
    let last_recovered = recovered_end.min(range.end).saturating_sub(1);
    let positions = if range.start < last_recovered {
        let first = range.start.max(wal.bounds().0.unwrap_or(0));
        [wal.positions(first..last_recovered.min(first + 1)), wal.positions(last_recovered..range.end)]
            .concat()
    } else {
        wal.positions(range)
    };
    positions.into_iter().map(|(term, index)| Ok(placeholder(codec::position(term, index))))
}

#[cfg(test)]
mod tests {
    use kvorum_storage::wal::{self, Record};

    use super::*;

    #[test]
    fn only_the_first_and_the_last_recovered_entry_get_a_placeholder() {
        let directory = tempfile::tempdir().unwrap();
        let (wal, _) = Wal::open(directory.path(), wal::Options::default()).unwrap();
        let entry = |index| Record::Entry(wal::Entry { index, term: 1, payload: Bytes::new() });
        wal.write((3..12).map(entry).collect()).unwrap();
        for (range, recovered_end, expected) in [
            (4..7, 0, &[4, 5, 6][..]),
            (4..99, 10, &[4, 9, 10, 11]),
            (4..8, 10, &[4, 7]),
            (0..8, 10, &[3, 7]),
            (8..11, 10, &[8, 9, 10]),
            (9..11, 10, &[9, 10]),
            (5..5, 10, &[]),
        ] {
            let entries = for_range(&wal, range.clone(), recovered_end);
            let indexes: Vec<u64> = entries.map(|entry| entry.unwrap().log_id.index).collect();
            assert_eq!(indexes, expected, "{range:?}");
        }
    }
}
