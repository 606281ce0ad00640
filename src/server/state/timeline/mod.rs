//! Which leadership wrote each entry, and when each revision was written.
//!
//! A leader appends a [`Stamp`] before its first proposal, and before a write if its last stamp is a second old. Both
//! tables follow from the log alone, so they are equal on all members. Neither is part of a hash or an etcd snapshot.
//!
//! **Invariant.** A stamp describes only entries of its own term. A missing stamp therefore leaves a gap in the tables,
//! and never a wrong row.

mod leaderships;
#[cfg(test)]
mod tests;
mod times;

use std::time::Duration;

use kvorum_core::feature::FeatureLevel;
use kvorum_core::types::{LogIndex, Revision, Term};
pub use kvorum_proto::command::Stamp;
use kvorum_proto::kvorumpb::RevisionRange;
pub use kvorum_proto::kvorumpb::{Leadership, RevisionTimes};

pub use self::leaderships::{LEADERSHIPS_MAX, find_conflict};

/// The form in which a checkpoint stores both tables.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Timeline {
    #[prost(message, required, tag = "1")]
    leaderships: leaderships::Table,
    #[prost(message, required, tag = "2")]
    times: times::Table,
    /// How long the cluster had had a leader at the last stamp. It may be too low, but never too high.
    #[prost(uint64, tag = "3")]
    pub running_millis: u64,
    /// The log index of the last stamp.
    #[prost(uint64, tag = "4")]
    pub stamp_index: u64,
    /// The revision at which an import was promoted, and when. A member that ran Kvorum 0.5 then or since lacks it.
    #[prost(message, optional, tag = "5")]
    pub promotion: Option<RevisionTimes>,
    #[prost(int64, optional, tag = "6")]
    stamp_unix_millis: Option<i64>,
}

impl Timeline {
    pub const FEATURE_LEVEL: FeatureLevel = FeatureLevel(4);
    /// A write needs a new stamp if the last one is this old.
    pub const STAMP_INTERVAL: Duration = times::STAMP_INTERVAL;

    /// `revision` is the store's revision before the entry at `index`, here and below.
    pub(crate) fn begin_term(&mut self, index: LogIndex, term: Term, revision: Revision) {
        self.leaderships.begin(index, term, revision);
        self.times.begin_unknown(revision);
    }

    pub(crate) fn stamp(&mut self, index: LogIndex, term: Term, revision: Revision, stamp: &Stamp) {
        // If the leader had not applied the last stamp, that one has counted some of the same time.
        if std::mem::replace(&mut self.stamp_index, index.0) == stamp.previous_index {
            self.running_millis = self.running_millis.saturating_add(stamp.elapsed_millis);
        }
        self.stamp_unix_millis = Some(stamp.unix_millis);
        self.leaderships.name(index, term, revision, stamp.leadership);
        self.times.begin(revision, stamp.unix_millis, self.running_millis);
    }

    /// Records that the latest revisions were first written in another cluster.
    pub(crate) fn note_replay(&mut self) {
        self.times.forget_last_time();
    }

    /// Records that an import has replaced all revisions up to `revision`.
    pub(crate) fn note_load(&mut self, revision: Revision) {
        self.leaderships.forget_revisions(revision);
        self.times = times::Table::default();
        self.promotion = None;
    }

    pub(crate) fn note_promotion(&mut self, revision: Revision) {
        self.promotion = self.stamp_unix_millis.map(|millis| RevisionTimes {
            revisions: Some(RevisionRange { first: revision.0, last: revision.0 }),
            earliest_unix_millis: millis,
            latest_unix_millis: millis.saturating_add(Self::STAMP_INTERVAL.as_millis() as i64),
        });
    }

    pub(crate) fn compact(&mut self, revision: Revision) {
        self.times.compact(revision);
    }

    /// Returns the leaderships up to an applied position, which must have been read before this timeline.
    pub fn leaderships(&self, applied: LogIndex, revision: Revision) -> Vec<Leadership> {
        self.leaderships.list(applied, revision)
    }

    /// Returns the known times up to `revision`.
    pub fn times(&self, revision: Revision) -> Vec<RevisionTimes> {
        self.times.list(revision)
    }

    /// Returns the highest revision up to `revision` that is known to have existed at a running time.
    pub fn revision_at(&self, running_millis: u64, revision: Revision) -> Option<Revision> {
        self.times.revision_at(running_millis, revision)
    }
}
