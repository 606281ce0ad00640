//! The key space standing still, for a checkpoint, and its return from one.

use std::io;

use bytes::Bytes;
use kvorum_core::types::Revision;
use prost::encoding::encode_varint;

use super::compaction::Trim;
use super::hash::HashKv;
use super::key_index::{Place, Version};
use super::log::{self, Location, SharedChunk};
use super::record::{Draft, DraftPut, Record};
use super::revision::Stamp;
use super::store::{Space, Store};

/// The offset in a [`Location`] must be lower.
const PIECE_OFFSET_MAX: usize = 1 << 22;

/// One row of etcd's `key` bucket.
#[derive(Clone, Copy, Debug)]
pub struct StoredRecord<'a> {
    pub main: Revision,
    pub sub: u32,
    pub is_tombstone: bool,
    /// An encoded `mvccpb.KeyValue`, or nothing for the marker of a revision bump.
    pub body: &'a [u8],
}

/// The key space at one moment. Taking it costs a reference per chunk and at most one chunk's copy.
pub(crate) struct Frozen {
    pub(crate) revision: Revision,
    pub(crate) compacted: Revision,
    pub(crate) hashes: Vec<HashKv>,
    pub(crate) is_compaction_finished: bool,
    chunks: Vec<SharedChunk>,
}

impl Frozen {
    /// Visits the records in order of revision, and stops at the first error.
    pub(crate) fn visit_records(
        &self,
        visit: &mut dyn FnMut(StoredRecord<'_>) -> io::Result<()>,
    ) -> io::Result<()> {
        for chunk in &self.chunks {
            for (_, Record { stamp, tombstone, body, .. }) in log::records(&chunk.living()) {
                visit(StoredRecord { main: stamp.main, sub: stamp.sub, is_tombstone: tombstone, body })?;
            }
        }
        Ok(())
    }

    /// The revision log in order: pieces of whole records, and how many there are in each.
    pub(crate) fn pieces(&self) -> impl Iterator<Item = (Bytes, u64)> {
        let pieces = self.chunks.iter().map(SharedChunk::living).filter(|data| !data.is_empty());
        pieces.map(|data| {
            let records = log::records(&data).count() as u64;
            (data, records)
        })
    }
}

impl Store {
    pub(crate) fn freeze(&self) -> Frozen {
        let space = self.read();
        Frozen {
            revision: space.revision,
            compacted: space.compacted,
            hashes: space.hashes.clone(),
            is_compaction_finished: space.trims.is_empty(),
            chunks: space.log.share(),
        }
    }

    /// Puts a rebuilt key space in the place of this one. Handles stay valid; running reads finish or start again.
    pub(crate) fn install(&self, mut rebuilt: Rebuilt) {
        rebuilt.space.log.seal();
        self.replace(rebuilt.space);
    }
}

/// A key space made anew from its revision log, every record of which was checked.
pub(crate) struct Rebuilt {
    space: Space,
    /// The last record's place.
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

    /// Checks and appends the next record, and raises the store's revision to it.
    pub(crate) fn push(&mut self, stored: StoredRecord<'_>) -> Result<(), String> {
        let StoredRecord { main, sub, is_tombstone, body } = stored;
        let stamp = Stamp { main, sub };
        if stamp <= self.last {
            return Err(format!("revision {main} is out of order"));
        }
        self.space.revision = self.space.revision.max(main);
        let record = Record { stamp, tombstone: is_tombstone, body, len: body.len() };
        if self.is_bump_marker(&record) {
            let mut piece = Vec::new();
            for number in [main.0 as u64, u64::from(sub) << 1, 0] {
                encode_varint(number, &mut piece);
            }
            return self.add_piece(piece.into()).map(drop);
        }
        let fields =
            record.fields().ok_or_else(|| format!("revision {main}.{sub} does not hold a key-value"))?;
        let put = DraftPut {
            create: fields.create,
            version: fields.version,
            value: fields.value,
            lease: fields.lease,
        };
        let location =
            self.space.log.append(&Draft { stamp, key: fields.key, put: (!is_tombstone).then_some(put) });
        self.last = stamp;
        self.add(location, &record)
    }

    /// Appends a bump marker at `revision` and compacts up to it.
    pub(crate) fn bump_to(&mut self, revision: Revision) -> Result<(), String> {
        self.space.compacted = revision;
        self.space.trims = [Trim::again(revision)].into();
        self.push(StoredRecord { main: revision, sub: 0, is_tombstone: false, body: &[] })
    }

    /// `etcdutl snapshot restore --bump-revision` writes an empty record, which counts in etcd's HashKV until the
    /// next bump. It is not in the key index, and has a chunk of its own so that compaction never moves it.
    fn is_bump_marker(&self, record: &Record<'_>) -> bool {
        record.body.is_empty() && !record.tombstone && record.stamp.main <= self.space.compacted
    }

    /// Takes the next piece of the log; answers the number of its records.
    ///
    /// # Errors
    /// What is wrong with which record.
    pub(crate) fn add_piece(&mut self, data: Bytes) -> Result<u64, String> {
        let mut records = Vec::new();
        let mut offset = 0;
        while offset < data.len() {
            if offset >= PIECE_OFFSET_MAX {
                return Err(format!("a record starts at byte {offset}, beyond the end of a chunk"));
            }
            let record =
                Record::parse(&data[offset..]).ok_or_else(|| format!("truncated record at byte {offset}"))?;
            records.push((offset, record));
            offset += record.len;
        }
        let (Some((_, first)), Some((_, last))) = (records.first(), records.last()) else {
            return Err("no record".into());
        };
        if first.stamp <= self.last {
            return Err(format!("revision {} is out of order", first.stamp.main));
        }
        if let Some(pair) = records.windows(2).find(|pair| pair[0].1.stamp >= pair[1].1.stamp) {
            return Err(format!("revision {} is out of order", pair[1].1.stamp.main));
        }
        if last.stamp.main > self.space.revision {
            return Err(format!("revision {} is above the store's {}", last.stamp.main, self.space.revision));
        }
        let number = self.space.log.append_chunk(data.clone(), first.stamp.main, last.stamp.main);
        for (offset, record) in &records {
            let location = Location::new(number, *offset);
            if records.len() > 1 || !self.is_bump_marker(record) {
                self.add(location, record)?;
            } else if let Some(previous) = self.last_bump_marker.replace(location) {
                self.space.log.supersede(previous, record.stamp.main);
            }
        }
        self.last = last.stamp;
        Ok(records.len() as u64)
    }

    /// Checks one record against what is known of its key, and indexes it.
    fn add(&mut self, location: Location, record: &Record<'_>) -> Result<(), String> {
        let main = record.stamp.main;
        let wrong = |what: &str| format!("revision {main}.{} {what}", record.stamp.sub);
        let fields = record.fields().ok_or_else(|| wrong("does not hold a key-value"))?;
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
