//! Keeps the history that the way back needs.
//!
//! The follower reads the revisions that the source lacks from this cluster's history. So while there is a way back, a
//! compaction past the promotion is acknowledged but deferred. A member allows it once the source has caught up, or
//! when space runs short; see `duties`.

use kvorum_core::transfer::switch::GUARDS_FEATURE_LEVEL;
use kvorum_core::types::Revision;

use crate::import::{Import, Switch};
use crate::mvcc::{Error, Store};
use crate::replicated::State;

/// Returns the import's next state, or `None` if the compaction need not wait.
pub(crate) fn defer_compaction(state: &State, revision: Revision) -> Result<Option<Import>, Error> {
    let import = state.import().filter(|import| import.mode().has_way_back());
    let Some(mut import) = import.filter(|_| state.feature_level() >= GUARDS_FEATURE_LEVEL) else {
        return Ok(None);
    };
    let (store, switch) = (state.store(), import.switch.get_or_insert_default());
    if revision <= store.compacted_revision() || switch.deferred_compaction >= Some(revision) {
        return Err(Error::Compacted);
    }
    if revision > store.revision() {
        return Err(Error::FutureRevision);
    }
    switch.deferred_compaction = Some(revision);
    Ok((revision > import.revision).then_some(import))
}

impl Switch {
    /// Carries out the deferred compaction, but not past `limit`.
    pub(super) fn compact_deferred(&mut self, store: &Store, limit: Revision) {
        let Some(deferred) = self.deferred_compaction else { return };
        // It fails only if the revision is already compacted.
        if limit > Revision(0) && store.write().compact(deferred.min(limit)).is_ok() {
            store.compaction_decided();
        }
        self.deferred_compaction = Some(deferred).filter(|deferred| *deferred > limit);
    }
}
