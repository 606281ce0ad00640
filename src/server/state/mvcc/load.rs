//! Validates and indexes records that were written elsewhere: in a checkpoint, a snapshot or an import.
//! Errors describe the offending record.

use kvorum_core::types::Revision;

use super::frozen::StoredRecord;
use super::key_index::{Place, Version};
use super::log::Location;
use super::record::{Fields, Record};
use super::revision::Stamp;
use super::space::Space;

/// The create revision and version of a key, or `None` if the key does not exist.
pub(super) type Generation = Option<(Revision, i64)>;

impl<'a> From<StoredRecord<'a>> for Record<'a> {
    fn from(StoredRecord { main, sub, is_tombstone, body }: StoredRecord<'a>) -> Self {
        Record { stamp: Stamp { main, sub }, tombstone: is_tombstone, body, len: body.len() }
    }
}

impl<'a> Record<'a> {
    /// `etcdutl snapshot restore --bump-revision` writes an empty record, which counts in etcd's HashKV until the
    /// next bump. It is not in the key index.
    pub(super) fn is_bump_marker(&self, compacted: Revision) -> bool {
        self.body.is_empty() && !self.tombstone && self.stamp.main <= compacted
    }

    /// Returns the fields if the record is well formed and comes after `last`.
    pub(super) fn check_order(&self, last: Stamp) -> Result<Fields<'a>, String> {
        if self.stamp <= last {
            return Err(format!("revision {} is out of order", self.stamp.main));
        }
        self.fields().ok_or_else(|| self.error("does not hold a key-value"))
    }

    /// Checks the record against its key's previous state, and returns the next state.
    pub(super) fn check_history(
        &self,
        fields: &Fields<'_>,
        before: Generation,
        compacted: Revision,
    ) -> Result<Generation, String> {
        let (main, Fields { create, version, .. }) = (self.stamp.main, *fields);
        if fields.key.is_empty() {
            return Err(self.error("has no key"));
        }
        if fields.modified != if self.tombstone { Revision(0) } else { main } {
            return Err(self.error(&format!("has mod revision {}", fields.modified)));
        }
        if !self.tombstone && (version < 1 || create > main || version == 1 && create != main) {
            return Err(self.error(&format!("has version {version} since {create}")));
        }
        let after = (!self.tombstone).then_some((create, version));
        // Below the compacted revision a change's predecessor may be gone.
        if main > compacted && !continues(before, after, main) {
            return Err(self.error("does not continue its key's history"));
        }
        Ok(after)
    }

    pub(super) fn error(&self, problem: &str) -> String {
        format!("revision {}.{} {problem}", self.stamp.main, self.stamp.sub)
    }
}

/// Returns whether one put or delete at `revision` leads from `before` to `after`.
pub(super) fn continues(before: Generation, after: Generation, revision: Revision) -> bool {
    match (before, after) {
        (_, None) => before.is_some(),
        (None, Some(after)) => after == (revision, 1),
        (Some((create, version)), Some(_)) => after == version.checked_add(1).map(|next| (create, next)),
    }
}

impl Space {
    /// Appends a full record. After an error the space must be discarded.
    pub(super) fn load_record(&mut self, record: &Record<'_>) -> Result<(), String> {
        let fields = self.advance_to(record)?;
        let location = self.log.append_record(record);
        self.index_record(location, record, fields)
    }

    pub(super) fn advance_to<'a>(&mut self, record: &Record<'a>) -> Result<Fields<'a>, String> {
        if record.stamp.main > self.revision {
            return Err(format!("revision {} is above the store's {}", record.stamp.main, self.revision));
        }
        record.check_order(std::mem::replace(&mut self.loaded.last, record.stamp))
    }

    pub(super) fn index_record(
        &mut self,
        location: Location,
        record: &Record<'_>,
        fields: Fields<'_>,
    ) -> Result<(), String> {
        let main = record.stamp.main;
        if record.is_bump_marker(self.compacted) {
            if let Some(previous) = self.loaded.bump_marker.replace(location) {
                self.log.supersede(previous, main);
            }
            return Ok(());
        }
        let position = self.index.find(fields.key, &self.log);
        let newest = position.ok().map(|position| self.index.newest_at(position));
        let before = self.generation_at(newest);
        let after = record.check_history(&fields, before, self.compacted)?;
        self.key_count = self.key_count + u64::from(after.is_some()) - u64::from(before.is_some());
        let previous = newest.map(|place| self.log.record(place.location()).stamp.main);
        let version = Version { main, place: Place::new(location, record.tombstone) };
        self.index.push(position, fields.key, version, previous, &self.log);
        if let Some(place) = newest {
            self.log.supersede(place.location(), main);
        }
        Ok(())
    }

    pub(super) fn generation(&self, key: &[u8]) -> Generation {
        self.generation_at(self.index.newest(key, &self.log))
    }

    fn generation_at(&self, newest: Option<Place>) -> Generation {
        let fields = self.log.fields(newest.filter(|place| !place.is_tombstone())?.location());
        Some((fields.create, fields.version))
    }
}
