//! The table of times. Each span has the revisions up to the next one. A full table merges two spans, which widens
//! their bounds but keeps them true.

use std::time::Duration;

use kvorum_core::types::Revision;
use kvorum_proto::kvorumpb::{RevisionRange, RevisionTimes};

pub(super) const SPANS_MAX: usize = 2048;
pub(super) const STAMP_INTERVAL: Duration = Duration::from_secs(1);
const STAMP_MILLIS: u64 = STAMP_INTERVAL.as_millis() as u64;

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Table {
    #[prost(message, repeated, tag = "1")]
    spans: Vec<Span>,
}

#[derive(Clone, Copy, PartialEq, prost::Message)]
struct Span {
    #[prost(int64, tag = "1")]
    revision_before: i64,
    #[prost(message, optional, tag = "2")]
    wall: Option<WallTimes>,
    /// The running time by which all of its revisions existed. A span without a stamp gets it from the next stamp.
    #[prost(uint64, optional, tag = "3")]
    written_by: Option<u64>,
}

/// In milliseconds since 1970.
#[derive(Clone, Copy, PartialEq, prost::Message)]
struct WallTimes {
    #[prost(int64, tag = "1")]
    earliest: i64,
    #[prost(int64, tag = "2")]
    latest: i64,
}

impl Span {
    fn merge(self, next: Span) -> Span {
        // The clock may have gone back in between.
        let both = |(a, b): (WallTimes, WallTimes)| WallTimes {
            earliest: a.earliest.min(b.earliest),
            latest: a.latest.max(b.latest),
        };
        Span { wall: self.wall.zip(next.wall).map(both), written_by: next.written_by, ..self }
    }
}

impl Table {
    pub(super) fn begin_unknown(&mut self, revision: Revision) {
        if self.spans.last().is_some_and(|last| last.written_by.is_some()) {
            self.push(Span { revision_before: revision.0, wall: None, written_by: None }, None);
        }
    }

    pub(super) fn begin(&mut self, revision: Revision, unix_millis: i64, running_millis: u64) {
        match self.spans.last_mut() {
            Some(last) => _ = last.written_by.get_or_insert(running_millis),
            None => {
                self.spans.push(Span { revision_before: 0, wall: None, written_by: Some(running_millis) })
            }
        }
        let wall =
            WallTimes { earliest: unix_millis, latest: unix_millis.saturating_add_unsigned(STAMP_MILLIS) };
        let written_by = Some(running_millis.saturating_add(STAMP_MILLIS));
        self.push(Span { revision_before: revision.0, wall: Some(wall), written_by }, written_by);
    }

    /// Only a span with a stamp makes space, because that needs the running time `now`.
    fn push(&mut self, span: Span, now: Option<u64>) {
        self.spans.pop_if(|last| last.revision_before == span.revision_before);
        while let Some(now) = now.filter(|_| self.spans.len() >= SPANS_MAX) {
            let first = (1..self.spans.len() - 1)
                .min_by_key(|first| self.merge_cost(*first, now))
                .expect("the table is full");
            let next = self.spans.remove(first + 1);
            self.spans[first] = self.spans[first].merge(next);
        }
        self.spans.push(span);
    }

    /// Returns whether a merge would lose known times, and the width of its result relative to its age.
    fn merge_cost(&self, first: usize, now: u64) -> (bool, u64) {
        let [before, a, b] = [first - 1, first, first + 1].map(|at| self.spans[at]);
        let [start, end] = [before, b].map(|span| span.written_by.unwrap_or(now));
        let width =
            a.merge(b).wall.map_or(end.saturating_sub(start), |wall| wall.latest.abs_diff(wall.earliest));
        (a.wall.is_some() != b.wall.is_some(), width.saturating_mul(1 << 20) / now.saturating_sub(end).max(1))
    }

    pub(super) fn forget_last_time(&mut self) {
        if let Some(last) = self.spans.last_mut() {
            (last.wall, last.written_by) = (None, None);
        }
    }

    /// Drops the spans before the one that has `revision`.
    pub(super) fn compact(&mut self, revision: Revision) {
        self.spans
            .drain(..self.spans.partition_point(|span| span.revision_before < revision.0).saturating_sub(1));
    }

    /// Returns each span with its last revision, which is at most `revision`.
    fn with_ends(&self, revision: Revision) -> impl Iterator<Item = (&Span, i64)> {
        let ends = self.spans.iter().skip(1).map(move |next| next.revision_before.min(revision.0));
        self.spans.iter().zip(ends.chain([revision.0]))
    }

    pub(super) fn list(&self, revision: Revision) -> Vec<RevisionTimes> {
        let describe = |(span, last): (&Span, i64)| {
            let wall = span.wall.filter(|_| span.revision_before < last)?;
            let revisions = Some(RevisionRange { first: span.revision_before + 1, last });
            Some(RevisionTimes {
                revisions,
                earliest_unix_millis: wall.earliest,
                latest_unix_millis: wall.latest,
            })
        };
        self.with_ends(revision).filter_map(describe).collect()
    }

    pub(super) fn revision_at(&self, running_millis: u64, revision: Revision) -> Option<Revision> {
        let existed = |(span, _): &(&Span, i64)| span.written_by.is_some_and(|time| time <= running_millis);
        self.with_ends(revision).filter(existed).last().map(|(_, last)| Revision(last))
    }
}
