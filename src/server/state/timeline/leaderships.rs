//! The table of leaderships. Each row reaches up to the next one.

use kvorum_core::types::{LogIndex, Revision, Term};
use kvorum_proto::kvorumpb::{Leadership, RevisionRange};

pub const LEADERSHIPS_MAX: usize = 1024;

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Table {
    #[prost(message, repeated, tag = "1")]
    rows: Vec<Row>,
}

#[derive(Clone, Copy, PartialEq, prost::Message)]
struct Row {
    #[prost(fixed64, optional, tag = "1")]
    id: Option<u64>,
    #[prost(uint64, tag = "2")]
    term: u64,
    #[prost(uint64, tag = "3")]
    first_index: u64,
    #[prost(int64, tag = "4")]
    revision_before: i64,
}

impl Table {
    pub(super) fn begin(&mut self, index: LogIndex, term: Term, revision: Revision) {
        self.rows.push(Row { id: None, term: term.0, first_index: index.0, revision_before: revision.0 });
        if self.rows.len() > LEADERSHIPS_MAX {
            // Leaderships without writes go first, so that a series of elections does not displace the others.
            let idle =
                self.rows.windows(3).position(|rows| rows[0].revision_before == rows[2].revision_before);
            idle.inspect(|first| self.rows[*first].id = None);
            self.rows.remove(idle.map_or(0, |first| first + 1));
        }
    }

    /// Gives the current leadership its ID. Revisions that it wrote before stay without one.
    pub(super) fn name(&mut self, index: LogIndex, term: Term, revision: Revision, id: u64) {
        let fits = |row: &Row| row.id == Some(id) || (row.id.is_none() && row.revision_before == revision.0);
        if !self.rows.last().is_some_and(fits) {
            self.begin(index, term, revision);
        }
        self.rows.last_mut().expect("a row fits or was added").id = Some(id);
    }

    pub(super) fn forget_revisions(&mut self, through: Revision) {
        self.rows.iter_mut().for_each(|row| row.revision_before = through.0);
    }

    pub(super) fn list(&self, applied: LogIndex, revision: Revision) -> Vec<Leadership> {
        let ends =
            self.rows.iter().skip(1).map(|next| (next.first_index.saturating_sub(1), next.revision_before));
        let describe = |(row, (last_index, last)): (&Row, (u64, i64))| {
            let revisions =
                RevisionRange { first: row.revision_before.saturating_add(1), last: last.min(revision.0) };
            Some(Leadership {
                id: row.id.filter(|_| row.first_index <= applied.0)?,
                term: row.term,
                first_index: row.first_index,
                last_index: last_index.min(applied.0),
                revisions: (revisions.first <= revisions.last).then_some(revisions),
            })
        };
        self.rows.iter().zip(ends.chain([(u64::MAX, i64::MAX)])).filter_map(describe).collect()
    }
}

/// Returns the first log index for which two lists have different IDs. An index that either lacks proves nothing.
pub fn find_conflict(mut ours: &[Leadership], mut theirs: &[Leadership]) -> Option<LogIndex> {
    while let ([a, after_a @ ..], [b, after_b @ ..]) = (ours, theirs) {
        let first = a.first_index.max(b.first_index);
        if a.id != b.id && first <= a.last_index.min(b.last_index) {
            return Some(LogIndex(first));
        }
        if a.last_index <= b.last_index { ours = after_a } else { theirs = after_b }
    }
    None
}
