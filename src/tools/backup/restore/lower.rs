//! Brings a cluster's revisions below [`SAFE_LIMIT`], and keeps them there in later restores.
//!
//! A key's revisions cannot exceed the cluster's, so the high ones get new numbers in the same order. With a base of
//! 5000, the create and mod revisions 7, 1798554998418227 and 1798554998418300 become 7, 5001 and 5002. The oldest key
//! of a lock or an election is thus still the oldest.
//!
//! A restore cannot write to the store. It leaves `Label::LOWERED` in the cluster's label, and each backup copies that.

use kvorum_proto::kvorumpb::Record;
use kvorum_proto::mvccpb::KeyValue;
use prost::Message;

use super::bump::SAFE_LIMIT;
use crate::catalog::Catalog;
use crate::history::Histories;

/// Returns whether the clients of this history were last served by a cluster whose revisions were lowered.
pub(super) fn is_recorded(catalog: &Catalog, history: &str) -> bool {
    let histories = Histories::of(catalog);
    let succession = histories.succession();
    let Some(last) = histories.get(succession.current_of(history)) else { return false };
    // A migration does not pass the mark on.
    let line = histories.iter().filter(|other| other.id == last.id || succession.replaces(last.id, other.id));
    let mut backups = line.flat_map(|history| &history.backups);
    last.summary().revision < SAFE_LIMIT && backups.any(|backup| backup.manifest.revisions_lowered)
}

/// The create and mod revisions of the live keys.
#[derive(Default)]
pub(super) struct KeyRevisions {
    high: Vec<i64>,
    pub highest_low: i64,
}

impl KeyRevisions {
    pub(super) fn add(&mut self, revision: i64) {
        if revision < SAFE_LIMIT {
            self.highest_low = self.highest_low.max(revision);
        } else {
            self.high.push(revision);
        }
    }

    /// `base` must be at least [`Self::highest_low`].
    pub(super) fn renumber_after(mut self, base: i64) -> Renumbering {
        self.high.sort_unstable();
        self.high.dedup();
        Renumbering { high: self.high, base }
    }
}

pub(super) struct Renumbering {
    /// Sorted.
    high: Vec<i64>,
    base: i64,
}

impl Renumbering {
    pub(super) fn last_revision(&self) -> i64 {
        self.base + self.high.len() as i64
    }

    fn map(&self, revision: i64) -> i64 {
        self.high.binary_search(&revision).map_or(revision, |rank| self.base + 1 + rank as i64)
    }

    /// Leaves a malformed record as it is, for the member to refuse.
    pub(super) fn apply(&self, record: Record) -> Record {
        let Ok(mut pair) = KeyValue::decode(record.key_value.clone()) else { return record };
        (pair.create_revision, pair.mod_revision) =
            (self.map(pair.create_revision), self.map(pair.mod_revision));
        Record { revision: self.map(record.revision), key_value: pair.encode_to_vec().into(), ..record }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn new_numbers_keep_the_order_and_the_low_revisions() {
        let (old, mut revisions) =
            ([SAFE_LIMIT + 90, 7, SAFE_LIMIT, 1 << 60, SAFE_LIMIT], KeyRevisions::default());
        old.into_iter().for_each(|revision| revisions.add(revision));
        assert_eq!(revisions.highest_low, 7);
        let renumbering = revisions.renumber_after(50);
        assert_eq!(old.map(|revision| renumbering.map(revision)), [52, 7, 51, 53, 51]);
        assert_eq!(renumbering.last_revision(), 53);
    }
}
