//! Keeps a late request from writing a revision to the source a second time.
//!
//! A request is in doubt if it went unanswered, or if a follower that did not stop in order may have sent it. Its
//! comparisons refuse it, unless it creates a key that has been deleted again. So before such a key is deleted, and before
//! clients return, the source is compacted past the request's revision. That makes its read fail for good; see `rewrite::guard`.

use std::collections::BTreeSet;

use bytes::Bytes;
use kvorum_transfer::feed::Change;

use super::rewrite::{created_key, is_delete, key};

#[derive(Clone, Default)]
pub(super) struct Doubt {
    /// Requests for revisions up to this one may still arrive.
    until: i64,
    /// The keys that such requests create and that no compaction covers. `None` if they are unknown.
    created: Option<BTreeSet<Bytes>>,
    compacted: i64,
}

impl Doubt {
    pub(super) fn raise(&mut self, until: i64) {
        (self.until, self.created) = (self.until.max(until), None);
    }

    /// Returns the compaction that refuses every request in doubt up to the source's `revision`, if one is needed.
    pub(super) fn compaction(&self, revision: i64) -> Option<i64> {
        Some(self.until.min(revision)).filter(|needed| *needed > self.compacted)
    }

    pub(super) fn is_settled(&self) -> bool {
        self.compacted >= self.until
    }

    /// Records a compaction while the source is at `revision`.
    pub(super) fn settle(&mut self, compacted: i64, revision: i64) {
        self.compacted = self.compacted.max(compacted);
        if self.compaction(revision).is_none() {
            self.created = Some(BTreeSet::new());
        }
    }

    /// Records a revision that the source now has.
    pub(super) fn record(&mut self, change: &Change) {
        if let Some(created) = self.created.as_mut().filter(|_| change.revision <= self.until) {
            created.extend(created_key(change));
        }
    }

    /// Returns how many of the changes can be written before the next compaction.
    pub(super) fn count_safe(&self, changes: &[Change]) -> usize {
        let mut after = self.clone();
        let is_safe = |change: &&Change| {
            let is_revivable = |key| after.created.as_ref().is_none_or(|created| created.contains(&key));
            let mut deleted = change.events.iter().filter(|event| is_delete(event)).map(key);
            let is_safe = after.compaction(change.revision - 1).is_none() || !deleted.any(is_revivable);
            after.record(change);
            is_safe
        };
        changes.iter().take_while(is_safe).count()
    }
}

#[cfg(test)]
mod tests {
    use kvorum_proto::mvccpb::event::EventType::{self, Delete, Put};
    use kvorum_proto::mvccpb::{Event, KeyValue};

    use super::*;

    fn changes(first: i64, events: &[(EventType, &'static str)]) -> Vec<Change> {
        let change = |(revision, &(kind, key)): (i64, &(EventType, &'static str))| {
            let kv = Some(KeyValue { key: key.into(), version: 1, ..Default::default() });
            Change { revision, events: vec![Event { r#type: kind.into(), kv, prev_kv: None }] }
        };
        (first..).zip(events).map(change).collect()
    }

    #[test]
    fn a_key_in_doubt_is_deleted_only_after_a_compaction() {
        let batch = changes(11, &[(Put, "a"), (Delete, "old"), (Delete, "a"), (Put, "b"), (Delete, "b")]);
        let mut doubt = Doubt::default();
        assert_eq!((doubt.count_safe(&batch), doubt.compaction(15)), (5, None));
        doubt.raise(12);
        assert_eq!(doubt.count_safe(&batch), 1);
        doubt.settle(10, 10);
        assert_eq!((doubt.count_safe(&batch), doubt.compaction(15)), (2, Some(12)));
        doubt.settle(12, 12);
        assert_eq!((doubt.count_safe(&batch[2..]), doubt.compaction(15)), (3, None));
    }
}
