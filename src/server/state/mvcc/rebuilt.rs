//! Rebuilds the key space from full records or from stored blocks, and validates every record.

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use kvorum_core::types::Revision;
use kvorum_storage::segments::{Extent, Segments};

use super::block::{Block, ValueRef};
use super::compaction::Trim;
use super::frozen::{Frozen, StoredRecord};
use super::hash::HashKv;
use super::key_index::{Place, Version};
use super::log::Location;
use super::manifest::Manifest;
use super::record::{Fields, Record};
use super::revision::Stamp;
use super::store::{Space, Store};

/// The offset in a [`Location`] must be lower.
const HEAD_OFFSET_MAX: usize = 1 << 22;

impl Store {
    /// Replaces the key space. Handles stay valid; running reads finish or start again.
    pub(crate) fn install(&self, mut rebuilt: Rebuilt) {
        rebuilt.space.log.seal();
        self.replace(rebuilt.space);
    }
}

/// A key space under construction. Errors describe the offending record.
pub(crate) struct Rebuilt {
    space: Space,
    last: Stamp,
    last_bump_marker: Option<Location>,
}

impl Rebuilt {
    pub(crate) fn new(revision: Revision, compacted: Revision, hashes: Vec<HashKv>) -> Result<Self, String> {
        if revision < Revision(1) || compacted < Revision(-1) || compacted > revision {
            return Err(format!("revision {revision} is inconsistent with compacted revision {compacted}"));
        }
        let mut space = Space { revision, compacted, hashes, ..Space::new() };
        if compacted >= Revision(0) {
            // The log may hold dead records that were not trimmed yet when it was frozen.
            space.trims.push_back(Trim::again(compacted));
        }
        Ok(Rebuilt { space, last: Stamp::default(), last_bump_marker: None })
    }

    pub(crate) fn freeze(&mut self) -> Frozen {
        self.space.freeze()
    }

    /// Appends the next record, and raises the store's revision to it.
    pub(crate) fn push(&mut self, stored: StoredRecord<'_>) -> Result<(), String> {
        let StoredRecord { main, sub, is_tombstone, body } = stored;
        self.space.revision = self.space.revision.max(main);
        self.append(&Record { stamp: Stamp { main, sub }, tombstone: is_tombstone, body, len: body.len() })
    }

    /// Appends a bump marker at `revision` and compacts up to it.
    pub(crate) fn bump_to(&mut self, revision: Revision) -> Result<(), String> {
        self.space.compacted = revision;
        self.space.trims = [Trim::again(revision)].into();
        self.push(StoredRecord { main: revision, sub: 0, is_tombstone: false, body: &[] })
    }

    /// `etcdutl snapshot restore --bump-revision` writes an empty record, which counts in etcd's HashKV until the
    /// next bump. It is not in the key index.
    fn is_bump_marker(&self, record: &Record<'_>) -> bool {
        record.body.is_empty() && !record.tombstone && record.stamp.main <= self.space.compacted
    }

    /// Appends full records and returns their number.
    pub(crate) fn add_piece(&mut self, data: Bytes) -> Result<u64, String> {
        let records = parse_all(&data)?;
        records.iter().try_for_each(|(_, record)| self.append(record))?;
        self.space.log.seal();
        Ok(records.len() as u64)
    }

    fn append(&mut self, record: &Record<'_>) -> Result<(), String> {
        let fields = self.check_order(record)?;
        let location = self.space.log.append_record(record);
        self.add(location, record, fields)
    }

    /// Moves the sealed chunks to disk. Call it after appending, to bound memory.
    pub(crate) fn spill(&mut self, segments: &Segments) -> io::Result<()> {
        while let Some(block) = self.space.log.next_unwritten() {
            segments.check_space(block.len() as u64)?;
            block.store(segments)?;
        }
        Ok(())
    }

    /// Appends the blocks of a manifest without reading their values.
    pub(crate) fn add_manifest(&mut self, manifest: &Manifest, segments: &Segments) -> io::Result<()> {
        for run in &manifest.runs {
            let (mut offset, mut dead) = (run.offset, run.dead_offsets());
            for _ in 0..run.blocks {
                let (heads, extent) = segments.read_heads(run.segment, offset)?;
                let end = extent.end();
                self.add_block(heads, extent, &std::mem::take(&mut dead)).map_err(|reason| {
                    let message = format!("segment {:016x}, block at byte {offset}: {reason}", run.segment);
                    io::Error::new(io::ErrorKind::InvalidData, message)
                })?;
                offset = end;
            }
        }
        Ok(())
    }

    fn add_block(&mut self, heads: Bytes, extent: Extent, dead: &[u32]) -> Result<(), String> {
        let (values_len, mut values_end) = (extent.values_len(), 0);
        let block = Arc::new(Block::on_disk(heads, extent));
        let heads = parse_all(&block.heads)?;
        let (first, last) = (heads[0].1.stamp.main, heads[heads.len() - 1].1.stamp.main);
        let number = self.space.log.append_block(Arc::clone(&block), first, last);
        let mut dead = dead.iter().peekable();
        for (offset, head) in heads {
            let fields = self.check_order(&head)?;
            let value = ValueRef::parse(fields.value).map(ValueRef::range);
            let value = value
                .filter(|value| offset < HEAD_OFFSET_MAX && (value.is_empty() || value.start == values_end));
            values_end += value.ok_or_else(|| format!("invalid head at byte {offset}"))?.len();
            let location = Location::new(number, offset);
            match dead.next_if(|dead| **dead as usize == offset) {
                Some(_) => self.space.log.bury(location),
                None => self.add(location, &head, fields)?,
            }
        }
        if values_end != values_len || dead.peek().is_some() {
            return Err("the heads do not match the values or the checkpoint".into());
        }
        Ok(())
    }

    fn check_order<'a>(&mut self, record: &Record<'a>) -> Result<Fields<'a>, String> {
        let Stamp { main, sub } = record.stamp;
        if record.stamp <= self.last {
            return Err(format!("revision {main} is out of order"));
        }
        if main > self.space.revision {
            return Err(format!("revision {main} is above the store's {}", self.space.revision));
        }
        self.last = record.stamp;
        record.fields().ok_or_else(|| format!("revision {main}.{sub} does not hold a key-value"))
    }

    /// Checks one record against what is known of its key, and indexes it.
    fn add(&mut self, location: Location, record: &Record<'_>, fields: Fields<'_>) -> Result<(), String> {
        let main = record.stamp.main;
        let wrong = |what: &str| format!("revision {main}.{} {what}", record.stamp.sub);
        if self.is_bump_marker(record) {
            if let Some(previous) = self.last_bump_marker.replace(location) {
                self.space.log.supersede(previous, main);
            }
            return Ok(());
        }
        if fields.key.is_empty() {
            return Err(wrong("has no key"));
        }
        if record.tombstone && fields.modified != Revision(0) || !record.tombstone && fields.modified != main
        {
            return Err(wrong(&format!("has mod revision {}", fields.modified)));
        }
        let space = &mut self.space;
        let position = space.index.find(fields.key, &space.log);
        let newest = position.ok().map(|position| space.index.newest_at(position));
        let living = newest.filter(|place| !place.is_tombstone());
        let is_first = fields.version == 1;
        if !record.tombstone
            && (fields.version < 1 || fields.create > main || is_first && fields.create != main)
        {
            return Err(wrong(&format!("has version {} since {}", fields.version, fields.create)));
        }
        // Below the compacted revision a change's predecessor may be gone.
        if main > space.compacted {
            let before = living.map(|place| space.log.fields(place.location()));
            let continues = match (before, record.tombstone) {
                (Some(_), true) => true,
                (None, true) => false,
                (Some(before), false) => {
                    (fields.create, fields.version - 1) == (before.create, before.version)
                }
                (None, false) => fields.version == 1,
            };
            if !continues {
                return Err(wrong("does not continue its key's history"));
            }
        }
        match (living.is_some(), record.tombstone) {
            (false, false) => space.key_count += 1,
            (true, true) => space.key_count -= 1,
            _ => {}
        }
        let previous = newest.map(|place| space.log.record(place.location()).stamp.main);
        let version = Version { main, place: Place::new(location, record.tombstone) };
        space.index.push(position, fields.key, version, previous, &space.log);
        if let Some(place) = newest {
            space.log.supersede(place.location(), main);
        }
        Ok(())
    }
}

/// Parses at least one record, and returns each with its offset.
fn parse_all(data: &[u8]) -> Result<Vec<(usize, Record<'_>)>, String> {
    let (mut records, mut offset) = (Vec::new(), 0);
    while records.is_empty() || offset < data.len() {
        let record =
            Record::parse(&data[offset..]).ok_or_else(|| format!("truncated record at byte {offset}"))?;
        records.push((offset, record));
        offset += record.len;
    }
    Ok(records)
}
