//! Reading the log back: scan the segments in order, rebuild the index, tell a torn tail from corruption.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::error::Error;
use super::files::{Files, Watermark, files, open_segment};
use super::index::{Index, Segment};
use super::record::{Entry, Record};
use super::segment::{Content, HEADER_BYTES, Header, Place};
use super::span::Extent;
use crate::fs::{File, Fs};
use crate::version::UnsupportedVersion;

/// What the segments hold, and where writing goes on: always in a new segment, whose salt makes
/// whatever a torn batch left behind unreadable for ever.
pub(super) struct Scan {
    pub(super) index: Index,
    pub(super) next_sequence: u64,
    pub(super) spares: Vec<PathBuf>,
}

pub(super) fn scan(fs: &dyn Fs, folder: &Path) -> Result<Scan, Error> {
    let io_error = |source| Error::Io { folder: folder.to_owned(), source };
    fs.create_folder(folder).map_err(io_error)?;
    let files = tidy(fs, folder).map_err(io_error)?;
    let mut index = Index::default();
    let last = read(fs, folder, &files, &mut index)?;
    if let Some(last) = last {
        last.seal(fs).map_err(io_error)?;
    }
    (index.is_upgraded, index.watermark) = (files.is_upgraded, files.watermark);
    let next_sequence = files.next_sequence();
    Ok(Scan { index, next_sequence, spares: files.spares })
}

/// Removes what is not part of the log, and says what is.
pub(super) fn tidy(fs: &dyn Fs, folder: &Path) -> io::Result<Files> {
    // A killed process may have left a rename unsynced. A power loss must not undo it after a spare is overwritten.
    fs.sync_folder(folder)?;
    let files = files(fs, folder)?;
    files.unused.iter().try_for_each(|path| fs.remove(path))?;
    if let Some(marker) = &files.marker {
        // Without it they would count again, and with it the next segments might not.
        fs.sync_folder(folder)?;
        fs.remove(marker)?;
        fs.sync_folder(folder)?;
    }
    Ok(files)
}

/// What a log's folder holds, read without changing anything in it: up to the first damage, and what that is.
pub(super) fn look(fs: &dyn Fs, folder: &Path) -> Result<(Index, Option<Error>), Error> {
    let files = files(fs, folder).map_err(|source| Error::Io { folder: folder.to_owned(), source })?;
    let mut index = Index::default();
    match read(fs, folder, &files, &mut index) {
        Ok(_) => Ok((index, None)),
        Err(damage @ Error::Corrupt { .. }) => Ok((index, Some(damage))),
        Err(error) => Err(error),
    }
}

/// Takes the segments into the index, and gives the last one back.
fn read(fs: &dyn Fs, folder: &Path, files: &Files, index: &mut Index) -> Result<Option<Reader>, Error> {
    let io_error = |source| Error::Io { folder: folder.to_owned(), source };
    let (sequences, mut last) = (&files.sequences, None::<Reader>);
    for (at, sequence) in sequences.iter().enumerate() {
        let is_last = at + 1 == sequences.len();
        if at > 0 && sequences[at - 1] + 1 != *sequence {
            let (path, what) = (open_segment(folder, *sequence, |path| fs.open(path)).0, sequence - 1);
            let what = format!("the previous segment {what:016x} is missing");
            return Err(Error::Corrupt { path, offset: 0, what });
        }
        // One buffer serves all segments, because two of them would be half of a small memory limit.
        let buffer = last.take().map(|previous| previous.bytes).unwrap_or_default();
        let (reader, file) = Reader::open(fs, folder, *sequence, is_last, buffer).map_err(io_error)?;
        reader.check_version()?;
        reader.take_in(index, file, files.watermark.filter(|mark| mark.end.sequence == *sequence))?;
        last = Some(reader);
    }
    refuse_gap(index, folder)?;
    if let Some(sequence) = files.watermark.and_then(|mark| mark.find_missing(sequences)) {
        let (path, _) = open_segment(folder, sequence, |path| fs.open(path));
        return Err(Error::Corrupt { path, offset: 0, what: "the file is missing".to_owned() });
    }
    Ok(last)
}

pub(super) struct Reader {
    path: PathBuf,
    bytes: Vec<u8>,
    sequence: u64,
    is_last: bool,
    /// The first page that the disk cannot read, and why. Such pages are zeros in `bytes`.
    bad_page: Option<(u64, io::Error)>,
}

impl Reader {
    /// Reads the segment, and gives its file for what is read of it later.
    pub(super) fn open(
        fs: &dyn Fs,
        folder: &Path,
        sequence: u64,
        is_last: bool,
        buffer: Vec<u8>,
    ) -> io::Result<(Reader, Arc<dyn File>)> {
        let (path, file) = open_segment(folder, sequence, |path| fs.open(path));
        let (file, mut reader) = (file?, Reader { path, bytes: buffer, sequence, is_last, bad_page: None });
        reader.load(&*file)?;
        Ok((reader, file))
    }

    fn load(&mut self, file: &dyn File) -> io::Result<()> {
        const PAGE_BYTES: usize = 4096;
        let size = file.size_bytes()? as usize;
        if self.bytes.capacity() < size {
            // The old buffer goes first. Segments differ by the size of their last batch.
            drop(std::mem::take(&mut self.bytes));
            self.bytes = vec![0; size + size / 4];
        }
        self.bytes.resize(size, 0);
        match file.read_at(&mut self.bytes, 0) {
            Err(error) if error.kind() == io::ErrorKind::InvalidData => {}
            result => return result.map(|count| self.bytes.truncate(count)),
        }
        for (offset, page) in (0..).step_by(PAGE_BYTES).zip(self.bytes.chunks_mut(PAGE_BYTES)) {
            if let Err(error) = file.read_at(page, offset) {
                page.fill(0);
                self.bad_page.get_or_insert((offset, error));
            }
        }
        Ok(())
    }

    fn take_in(&self, index: &mut Index, file: Arc<dyn File>, mark: Option<Watermark>) -> Result<(), Error> {
        if let Some((offset, error)) = &self.bad_page {
            return Err(self.corrupt(*offset, &error.to_string()));
        }
        let Some(header) = self.header() else {
            return Err(self.corrupt(0, "the header is damaged"));
        };
        index.segments.push_back(Segment { header, file, greatest: None });
        let mut offset = HEADER_BYTES;
        loop {
            match header.decode_record(self.rest(offset), offset) {
                Some((Content::End, _)) => return Ok(()),
                Some((Content::Batch { .. }, taken)) => offset += taken as u64,
                Some((Content::Record(record), taken)) => {
                    let extent =
                        Extent { sequence: self.sequence, start: offset, end: offset + taken as u64 };
                    self.apply(index, &record, extent)?;
                    offset = extent.end;
                }
                Some((Content::Unknown { kind }, _)) => return Err(self.unknown_record(kind, offset).into()),
                None => {
                    self.judge_hole(header, offset)?;
                    return mark.map_or(Ok(()), |mark| self.check_end(offset, mark));
                }
            }
        }
    }

    /// Fails if the log is known to have continued after `offset`, or may have continued in a part that was cut off.
    fn check_end(&self, offset: u64, mark: Watermark) -> Result<(), Error> {
        let (rest, size) = (self.rest(offset), self.bytes.len() as u64);
        if size < mark.file_bytes
            && rest.first_chunk().is_none_or(|head| Header::record_bytes(head) > rest.len() as u64)
        {
            Err(self.corrupt(offset, &format!("the file was cut from {} to {size} bytes", mark.file_bytes)))
        } else if offset < mark.end.offset {
            Err(self.corrupt(
                offset,
                &format!("a record is damaged, and the file was synced up to offset {}", mark.end.offset),
            ))
        } else {
            Ok(())
        }
    }

    pub(super) fn check_version(&self) -> Result<(), UnsupportedVersion> {
        let Some(version) = Header::newer_version(&self.bytes) else { return Ok(()) };
        Err(UnsupportedVersion(format!("WAL segment {} has format version {version}", self.path.display())))
    }

    pub(super) fn unknown_record(&self, kind: u8, offset: u64) -> UnsupportedVersion {
        let path = self.path.display();
        UnsupportedVersion(format!("WAL segment {path} has a record of kind {kind} at offset {offset}"))
    }

    pub(super) fn header(&self) -> Option<Header> {
        Header::decode(&self.bytes).filter(|header| header.sequence == self.sequence)
    }

    pub(super) fn rest(&self, offset: u64) -> &[u8] {
        self.bytes.get(offset as usize..).unwrap_or_default()
    }

    fn apply(&self, index: &mut Index, record: &Record, extent: Extent) -> Result<(), Error> {
        if !has_valid_index(record) {
            return Err(self.corrupt(extent.start, "the log index is out of range"));
        }
        if let Record::Entry(entry) = record {
            if index.purged_through().is_some_and(|through| entry.index <= through) {
                return Ok(());
            }
            if let Some(last) = index.last()
                && entry.index != last + 1
            {
                let what = format!("entry {} follows entry {last}", entry.index);
                return Err(self.corrupt(extent.start, &what));
            }
        }
        index.note_stored(record, extent);
        if let Record::Entry(entry) = record {
            let newest = index.segments.back_mut().expect("this segment");
            newest.greatest = newest.greatest.max(Some(entry.index));
        }
        Ok(())
    }

    /// A record cannot be read at `offset`. An ordinary torn batch, unless this is not the last
    /// segment (it was synced before the next was written), or a whole record further on says that
    /// the log was durable past the hole.
    pub(super) fn judge_hole(&self, header: Header, offset: u64) -> Result<(), Error> {
        if !self.is_last {
            return Err(self.corrupt(offset, "a record is damaged, and the segment is not the last"));
        }
        let hole = Place { sequence: self.sequence, offset };
        match self.batches_behind(header, offset).find(|(_, durable)| *durable > hole) {
            None => Ok(()),
            Some((at, _)) => {
                let what = format!(
                    "a record is damaged, and the batch at offset {at} shows that it had been synced"
                );
                Err(self.corrupt(offset, &what))
            }
        }
    }

    /// The batches that begin behind `offset`: where, and how far the log was durable before each.
    pub(super) fn batches_behind(&self, header: Header, offset: u64) -> impl Iterator<Item = (u64, Place)> {
        let places = (offset..self.bytes.len() as u64).step_by(8).skip(1);
        places.filter_map(move |at| Some((at, header.decode_batch(self.rest(at), at)?)))
    }

    /// Marks where the segment ends, so that the next start does not judge the same tail again. What no batch says was
    /// durable is written anew: a sync that failed has left it in the kernel's memory, which takes it for written.
    fn seal(&self, fs: &dyn Fs) -> io::Result<()> {
        let Some(header) = self.header() else { return Ok(()) };
        let (mut durable, mut end, mut is_sealed) = (0, HEADER_BYTES, false);
        while !is_sealed && let Some((content, taken)) = header.decode_record(self.rest(end), end) {
            match content {
                Content::Batch { durable: place } if place.sequence == self.sequence => {
                    durable = place.offset.min(end)
                }
                Content::Batch { .. } | Content::Record(_) | Content::Unknown { .. } => {}
                Content::End => is_sealed = true,
            }
            end += taken as u64;
        }
        let (rest, count) = (self.rest(durable), (end - durable) as usize);
        let mut tail = rest[..count.min(rest.len())].to_vec();
        // The last record may end before its padding.
        tail.resize(count, 0);
        if !is_sealed {
            header.push_end(&mut tail, durable);
        }
        let file = fs.open(&self.path)?;
        file.write_at(&tail, durable)?;
        file.sync_data()
    }

    fn corrupt(&self, offset: u64, what: &str) -> Error {
        Error::Corrupt { path: self.path.clone(), offset, what: what.to_owned() }
    }
}

/// Returns whether the record's log index is small enough that counting on from it cannot overflow.
pub(super) fn has_valid_index(record: &Record) -> bool {
    match record {
        Record::Entry(Entry { index, .. })
        | Record::TruncateAfter(Some(index))
        | Record::Purged { through: index, .. } => i64::try_from(*index).is_ok(),
        Record::TruncateAfter(None) | Record::Vote(_) | Record::Committed(_) => true,
    }
}

/// Entries must begin right above the purge point.
fn refuse_gap(index: &Index, folder: &Path) -> Result<(), Error> {
    let expected = index.purged_through().map_or(0, |through| through + 1);
    match index.first() {
        Some(first) if first != expected => {
            let what = format!("entries begin at {first}, expected {expected}: a segment is missing");
            Err(Error::Corrupt { path: folder.to_owned(), offset: 0, what })
        }
        _ => Ok(()),
    }
}
