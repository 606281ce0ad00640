//! Finds the keys that a client creates and deletes while an undo is writing.
//!
//! Such a key passes the comparison for a missing key, so only a watch shows it. The order decides what happens:
//!
//! | The client's deletion | Result |
//! |---|---|
//! | Is seen before the undo sends its write | The write is skipped |
//! | Is seen later, but has a lower revision than the write | The write is taken back |
//! | Has a higher revision | Nothing, because the client has deleted the undo's key |

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

/// The put that has given a missing key its desired value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Creation {
    pub revision: i64,
    /// If false, it is a client's, or from a transaction whose response was lost.
    pub is_own: bool,
}

#[derive(Default)]
pub(crate) struct Creations {
    created: BTreeMap<Bytes, Creation>,
    deleted: BTreeSet<Bytes>,
    /// Every creation is checked once the watch has reached this revision.
    pub last_revision: i64,
}

impl Creations {
    pub(crate) fn add(&mut self, key: Bytes, creation: Creation) {
        self.last_revision = self.last_revision.max(creation.revision);
        self.created.insert(key, creation);
    }

    /// Returns the creation that has overwritten the deletion, if there is one. Deletions must arrive in order.
    pub(crate) fn add_deletion(&mut self, key: &Bytes, revision: i64) -> Option<Creation> {
        self.deleted.insert(key.clone());
        self.created.remove(key).filter(|creation| revision < creation.revision)
    }

    pub(crate) fn is_deleted(&self, key: &Bytes) -> bool {
        self.deleted.contains(key)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_write_after_a_deletion_is_taken_back_and_only_once() {
        let (mut creations, creation) = (Creations::default(), Creation { revision: 7, is_own: true });
        let [before, after, unwritten] = ["a", "b", "c"].map(Bytes::from);
        creations.add(before.clone(), creation);
        creations.add(after.clone(), creation);
        assert_eq!(creations.add_deletion(&before, 4), Some(creation));
        assert_eq!(creations.add_deletion(&before, 6), None);
        assert_eq!(creations.add_deletion(&after, 8), None);
        assert!(!creations.is_deleted(&unwritten));
        assert_eq!(creations.add_deletion(&unwritten, 9), None);
        assert!(creations.is_deleted(&unwritten));
    }
}
