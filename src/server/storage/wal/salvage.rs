//! What can be read of a damaged log, also behind the damage: pieces, each without a gap.
//!
//! Nobody knows what stood in a hole: the entries behind it need not belong to those before it, even where their
//! numbers do. So a hole always ends a piece, and whoever wants to use one has to know what comes before it, from a
//! checkpoint. What was purged is read as well where it is there still, for an older checkpoint may need it.

use std::io;
use std::path::Path;
use std::sync::Arc;

use super::files::files;
use super::index::{Index, Segment};
use super::record::Record;
use super::recovery::{Reader, has_valid_index};
use super::segment::{Content, HEADER_BYTES, Header};
use super::span::Extent;
use crate::fs::{File, Fs};

/// Nothing in the folder changes. In the order in which they were written, and at last one without entries. Each
/// knows the newest vote and commit hint of all.
pub(super) fn pieces(fs: &dyn Fs, folder: &Path) -> io::Result<Vec<Index>> {
    let sequences = files(fs, folder)?.sequences;
    let mut pieces = Pieces::default();
    for sequence in &sequences {
        let (reader, file) =
            Reader::open(fs, folder, *sequence, Some(sequence) == sequences.last(), Vec::new())?;
        reader.check_version()?;
        if let Some(header) = reader.header() {
            pieces.take_segment(&reader, header, file)?;
        }
    }
    Ok(pieces.end())
}

#[derive(Default)]
struct Pieces {
    ended: Vec<Index>,
    last: Index,
}

impl Pieces {
    fn take_segment(&mut self, reader: &Reader, header: Header, file: Arc<dyn File>) -> io::Result<()> {
        let before = self.last.segments.back().map(|before| before.header.sequence);
        if before.is_some_and(|before| before + 1 != header.sequence) {
            self.part();
            self.last.segments.clear();
        }
        self.last.segments.push_back(Segment { header, file, greatest: None });
        let mut offset = HEADER_BYTES;
        loop {
            match header.decode_record(reader.rest(offset), offset) {
                Some((Content::End, _)) => return Ok(()),
                Some((Content::Unknown { kind }, _)) => {
                    return Err(reader.unknown_record(kind, offset).into());
                }
                Some((Content::Batch { .. }, taken)) => offset += taken as u64,
                Some((Content::Record(record), taken)) => {
                    let extent =
                        Extent { sequence: header.sequence, start: offset, end: offset + taken as u64 };
                    self.take(&record, extent);
                    offset = extent.end;
                }
                // The log's own end.
                None if reader.judge_hole(header, offset).is_ok() => return Ok(()),
                None => {
                    self.part();
                    let Some((next, _)) = reader.batches_behind(header, offset).next() else { return Ok(()) };
                    offset = next;
                }
            }
        }
    }

    fn take(&mut self, record: &Record, extent: Extent) {
        match record {
            Record::Purged { .. } => return,
            _ if !has_valid_index(record) => return self.part(),
            Record::TruncateAfter(_) => self.ended.iter_mut().for_each(|piece| piece.note(record)),
            Record::Entry(entry) if self.last.last().is_some_and(|last| last + 1 != entry.index) => {
                self.part()
            }
            Record::Entry(_) | Record::Vote(_) | Record::Committed(_) => {}
        }
        if let Record::Entry(entry) = record
            && self.last.first().is_none()
        {
            // It was written behind the one before it: what stands in its place was cut off, perhaps in the hole.
            let cut = Record::TruncateAfter(entry.index.checked_sub(1));
            self.ended.iter_mut().for_each(|piece| piece.note(&cut));
        }
        self.last.note_stored(record, extent);
    }

    /// What comes next does not go on from what came before.
    fn part(&mut self) {
        let next = self.last.successor();
        self.ended.push(std::mem::replace(&mut self.last, next));
    }

    fn end(mut self) -> Vec<Index> {
        self.part();
        self.ended.retain(|piece| piece.first().is_some());
        let newest = self.last.state();
        self.ended.iter_mut().for_each(|piece| newest.iter().for_each(|record| piece.note(record)));
        self.ended.push(self.last);
        self.ended
    }
}
