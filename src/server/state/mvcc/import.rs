//! Writes a standby's imported data. Each batch is validated in full before the store changes.

use std::collections::HashMap;

use kvorum_core::types::{LeaseId, Revision};
use kvorum_storage::compression::Unpacked;

use super::cost::SOON_DONE_KEYS;
use super::frozen::StoredRecord;
use super::load::continues;
use super::op::{Event, EventKind};
use super::record::Record;
use super::space::{Space, Trim};
use super::store::Store;
use super::write_txn::LeaseChange;

/// Imported revisions and versions may not exceed this, so that later writes cannot overflow.
pub(crate) const IMPORTED_REVISION_MAX: i64 = (1 << 62) + (1 << 61);

impl Store {
    /// Discards all records. The segments stay on disk while the newest checkpoint refers to them.
    pub(crate) fn begin_load(&self, compacted: Revision) {
        self.replace(Space { revision: compacted.max(Revision(1)), compacted, ..Space::new() });
    }

    /// Appends a snapshot's next records, and raises the revision to the last one.
    pub(crate) fn load(&self, records: &[StoredRecord<'_>]) -> Result<(), String> {
        self.load_with_frames(records, std::iter::empty())
    }

    /// Like [`Self::load`], and keeps the frames that the values came in. Each body is a slice of the next of `sources`.
    pub(crate) fn load_with_frames(
        &self,
        records: &[StoredRecord<'_>],
        mut sources: impl Iterator<Item = Unpacked>,
    ) -> Result<(), String> {
        self.check_records(records)?;
        for slice in records.chunks(SOON_DONE_KEYS) {
            self.alter(|space| {
                for record in slice {
                    if let Some(source) = sources.next() {
                        space.log.applying = source;
                    }
                    space.revision = space.revision.max(record.main);
                    space.load_record(&(*record).into()).expect("the record was validated");
                }
            });
        }
        Ok(())
    }

    fn check_records(&self, records: &[StoredRecord<'_>]) -> Result<(), String> {
        let compacted = self.compacted_revision();
        let mut last = self.read().loaded.last;
        // Up to the compacted revision, a record need not continue its key's history. That spares a restore its lookups.
        let has_history = records.iter().any(|record| record.main > compacted);
        let mut keys = HashMap::with_capacity(if has_history { records.len() } else { 0 });
        for record in records.iter().copied().map(Record::from) {
            let fields = record.check_order(std::mem::replace(&mut last, record.stamp))?;
            if !(1..=IMPORTED_REVISION_MAX).contains(&last.main.0) || fields.version > IMPORTED_REVISION_MAX {
                return Err(record.error("has a revision or version that is out of range"));
            }
            if record.tombstone && fields.lease != LeaseId(0) {
                return Err(record.error("is a tombstone with a lease"));
            }
            if record.is_bump_marker(compacted) {
                continue;
            }
            if has_history {
                let generation = keys.entry(fields.key).or_insert_with(|| self.read().generation(fields.key));
                *generation = record.check_history(&fields, *generation, compacted)?;
            } else {
                record.check_history(&fields, None, compacted)?;
            }
        }
        Ok(())
    }

    /// Completes the source's last compaction. Doing so during the load could keep a put but drop its tombstone.
    pub(crate) fn finish_load(&self) {
        self.alter(|space| {
            space.log.seal();
            if space.compacted >= Revision(0) {
                space.trims.push_back(Trim::again(space.compacted));
            }
        });
        self.compaction_decided();
    }

    /// Commits each revision separately and returns the events. The revisions must follow the store's without a gap.
    pub(crate) fn replay(
        &self,
        events: Vec<Event>,
        on_lease_changes: &dyn Fn(Vec<LeaseChange>),
    ) -> Result<Vec<Event>, String> {
        self.check_events(&events)?;
        let (mut events, mut written) = (events.into_iter().peekable(), Vec::new());
        while let Some(revision) = events.peek().map(|event| event.kv.mod_revision) {
            let mut txn = self.write().on_lease_changes(on_lease_changes);
            while let Some(event) = events.next_if(|event| event.kv.mod_revision == revision) {
                txn.replay(event);
            }
            written.extend(txn.commit().1);
        }
        Ok(written)
    }

    fn check_events(&self, events: &[Event]) -> Result<(), String> {
        let mut keys = HashMap::with_capacity(events.len());
        for Event { kind, kv } in events {
            let before = keys.entry(&kv.key[..]).or_insert_with(|| self.read().generation(&kv.key));
            let after = (*kind == EventKind::Put).then_some((kv.create_revision, kv.version));
            if kv.key.is_empty() || !continues(*before, after, kv.mod_revision) {
                let key = kv.key[..kv.key.len().min(200)].escape_ascii();
                return Err(format!(
                    "revision {} does not continue the history of key \"{key}\"",
                    kv.mod_revision
                ));
            }
            *before = after;
        }
        Ok(())
    }
}
