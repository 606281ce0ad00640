//! Finds damage in the files of an open log, and removes those files.
//!
//! The next start would refuse a damaged log. While the log is open, its vote and positions are in memory, and each new
//! segment begins with them. So the repair is to move on to a new segment, and to purge the entries of the old ones once
//! a checkpoint covers them.

use std::io::{self, ErrorKind};

use super::files::{files, open_segment, unless_missing};
use super::handle::Wal;
use super::record::Record;
use super::segment::{Content, HEADER_BYTES, Header, Place};
use crate::fs::File;

/// The next record to verify. The default is the start of a pass.
#[derive(Clone, Copy, Debug, Default)]
pub struct ScrubCursor {
    next: Place,
    /// The end of the log when the pass began. A pass that followed the writes might never end.
    last: Option<Place>,
}

/// Damage that has not been removed yet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Damage {
    pub description: String,
    /// The entries up to this index must be purged.
    pub through: Option<u64>,
}

impl Wal {
    /// Verifies about `bytes_max` of one segment, and returns how much it read. Returns `None` at the end of a pass.
    pub fn scrub(&self, ScrubCursor { next: cursor, last }: &mut ScrubCursor, bytes_max: u64) -> Option<u64> {
        let (header, written) = {
            let index = self.index.lock();
            let left = cursor.sequence..=last.get_or_insert(index.written).sequence;
            let next = index.segments.iter().find(|segment| left.contains(&segment.header.sequence))?;
            (next.header, index.written)
        };
        let sequence = header.sequence;
        let start = if sequence == cursor.sequence { cursor.offset } else { 0 };
        // A direct read would make the writer wait.
        let is_open = sequence == written.sequence;
        let (path, file) = open_segment(&self.directory, sequence, |path| {
            if is_open { self.fs.open(path) } else { self.fs.open_uncached(path) }
        });
        let limit = if is_open { written.offset } else { u64::MAX };
        let limit =
            last.filter(|last| last.sequence == sequence).map_or(limit, |last| last.offset.min(limit));
        let until = limit.min(start.saturating_add(bytes_max));
        let result = match file {
            Ok(file) => verify(&*file, header, start, until),
            Err(error) if error.kind() == ErrorKind::NotFound => {
                self.mark_missing(sequence);
                Ok((start, true))
            }
            Err(error) => {
                tracing::warn!(path = %path.display(), %error, "cannot open a WAL segment to verify it");
                Ok((start, true))
            }
        };
        let (end, is_ended) = result.unwrap_or_else(|error| {
            self.mark_damaged(sequence, format!("WAL segment {}: {error}", path.display()));
            (start, true)
        });
        *cursor = match is_ended || end >= limit {
            true => Place { sequence: sequence + 1, offset: 0 },
            false => Place { sequence, offset: end },
        };
        Some(end - start)
    }

    /// Looks for deleted files, without reading any. It also restores a missing watermark.
    pub fn check_names(&self) -> io::Result<()> {
        let sequences: Vec<u64> =
            self.index.lock().segments.iter().map(|segment| segment.header.sequence).collect();
        let found = files(&*self.fs, &self.directory)?;
        for sequence in sequences.into_iter().filter(|sequence| !found.sequences.contains(sequence)) {
            // A listing can miss a file that is being renamed.
            if unless_missing(open_segment(&self.directory, sequence, |path| self.fs.open(path)).1)?.is_none()
            {
                self.mark_missing(sequence);
            }
        }
        if found.watermark.is_none() { self.sync_watermark() } else { Ok(()) }
    }

    fn mark_missing(&self, sequence: u64) {
        self.mark_damaged(
            sequence,
            format!("WAL segment {sequence:016x} in {}: the file is missing", self.directory.display()),
        );
    }

    /// Records that an entry could not be read. All of today's segments then count as damaged.
    pub fn report_damage(&self, error: &io::Error) {
        let newest = {
            let index = self.index.lock();
            index.damage.is_none().then_some(index.written.sequence)
        };
        if let Some(newest) = newest {
            self.mark_damaged(newest, format!("WAL in {}: {error}", self.directory.display()));
        }
    }

    fn mark_damaged(&self, sequence: u64, description: String) {
        let mut index = self.index.lock();
        // The segment may have been purged and reused while it was read.
        if index.segment(sequence).is_some() {
            let (newest, _) = index.damage.get_or_insert((sequence, description));
            *newest = sequence.max(*newest);
        }
    }

    pub fn damage(&self) -> Option<Damage> {
        let index = self.index.lock();
        let (sequence, description) = index.damage.clone()?;
        let damaged = index.segments.iter().take_while(|segment| segment.header.sequence <= sequence);
        Some(Damage { description, through: damaged.filter_map(|segment| segment.greatest).max() })
    }

    /// Moves on from a damaged segment, and deletes the damaged ones whose entries are purged. Does not wait.
    pub fn discard_damaged(&self) {
        let state = self.index.lock().state();
        // Repeating the purge point changes nothing, even if a later one is written first.
        let purged = state.into_iter().filter(|record| matches!(record, Record::Purged { .. }));
        self.enqueue(purged.collect(), None, false);
    }
}

/// Verifies the records that begin before `until`. Returns where they end, and whether the segment ends there.
fn verify(file: &dyn File, header: Header, start: u64, until: u64) -> io::Result<(u64, bool)> {
    let damaged =
        |offset| io::Error::new(ErrorKind::InvalidData, format!("checksum mismatch at byte {offset}"));
    let size = file.size_bytes()?;
    let read = |offset: u64, len: u64| {
        let mut bytes = vec![0; len.min(size.saturating_sub(offset)) as usize];
        file.read_at(&mut bytes, offset).map(|_| bytes)
    };
    if start == 0 && Header::decode(&read(0, HEADER_BYTES)?) != Some(header) {
        return Err(damaged(0));
    }
    let mut offset = start.max(HEADER_BYTES);
    while offset < until {
        let len = read(offset, 4)?.first_chunk().map_or(0, Header::record_bytes);
        let (content, taken) =
            header.decode_record(&read(offset, len)?, offset).ok_or_else(|| damaged(offset))?;
        offset += taken as u64;
        if content == Content::End {
            return Ok((offset, true));
        }
    }
    Ok((offset, false))
}
