//! Writes batches of records to the WAL's segments, and creates and recycles the segments.
//!
//! A job's callback reports success only after its records are synced. After any error, every later job fails. The
//! exception is a full volume under [`Options::waits_for_space`]: the jobs are then kept and written again.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use super::files::{NEW_SUFFIX, OLD_SUFFIX, SPARE_SUFFIX, SUFFIX, Watermark, path_of, unless_missing};
use super::index::{Index, Segment};
use super::options::Options;
use super::record::Record;
use super::segment::{Header, Place};
use super::span::Extent;
use crate::ballast::Ballast;
use crate::compression;
use crate::fs::{File, Fs};

/// Zeros are written ahead of the data, so that a sync does not have to grow the file. The amount doubles with what
/// has been written since the segment began or a large batch grew it, within these limits.
const AHEAD_BYTES_MAX: u64 = 4 << 20;
const AHEAD_BYTES_MIN: u64 = 64 << 10;
/// A batch of this size grows the file itself. Zeros would double its writes, and spare only a few syncs the growth.
const LARGE_BATCH_BYTES: usize = 64 << 10;
/// The unit in which the kernel reads the rest of a partly written block.
const PAGE_BYTES: u64 = 4 << 10;
/// Purged segments that are kept for reuse, because a new one must first be filled with zeros. The larger number is what
/// one checkpoint purges. It applies while the volume has free space for `AMPLE_SEGMENTS` more.
const SPARES_MAX: usize = 8;
const SPARES_MAX_IF_SHORT: usize = 2;
const AMPLE_SEGMENTS: u64 = 64;
/// A caller may sync on its own thread if the last sync took at most this: a tenth of the default heartbeat interval.
const QUICK_MAX: Duration = Duration::from_millis(10);

pub(super) type Done = Box<dyn FnOnce(io::Result<()>) + Send>;

pub(super) struct Job {
    pub(super) records: Vec<Record>,
    /// A job without a callback needs no sync.
    pub(super) done: Option<Done>,
}

impl Job {
    pub(super) fn size_bytes(&self) -> usize {
        self.records.iter().map(record_bytes).sum()
    }
}

/// Whether the writer waits for free space. Other threads read it without waiting for the disk.
#[derive(Default)]
pub(super) struct SpaceWait {
    pub(super) is_waiting: AtomicBool,
    /// The log is being closed, so a full volume is an error.
    pub(super) is_cancelled: AtomicBool,
}

pub(super) struct Writer {
    fs: Arc<dyn Fs>,
    folder: PathBuf,
    options: Options,
    index: Arc<Mutex<Index>>,
    spares: Vec<PathBuf>,
    next_sequence: u64,
    /// The suffix of all segments.
    suffix: &'static str,
    current: Option<Current>,
    /// Everything before this place is synced.
    durable: Place,
    /// Memory is ahead of it by what is queued.
    written: Newest,
    last_sync: Duration,
    simulated_sync: Option<Duration>,
    /// The error that stopped the log for good.
    failed: Option<(io::ErrorKind, String)>,
    /// The last error came from a write that can be repeated when there is space.
    is_out_of_space: bool,
    /// The jobs that wait for space, in order.
    postponed: Vec<Job>,
    pub(super) space_wait: Arc<SpaceWait>,
}

/// The segment being written.
struct Current {
    segment: Segment,
    offset: u64,
    /// Up to here the file has blocks.
    filled: u64,
    /// The end of the last large batch that grew the file, or 0.
    large_end: u64,
    /// The size of the file at the last sync.
    synced_bytes: u64,
    /// What compression has saved.
    saved_bytes: u64,
    /// Its end record is synced, but the next segment does not exist yet.
    is_ended: bool,
}

/// The newest vote, commit hint and purge point among the records that have been written.
#[derive(Default)]
struct Newest {
    vote: Option<Record>,
    committed: Option<Record>,
    purged: Option<Record>,
}

impl Newest {
    fn note(&mut self, record: &Record) {
        match record {
            Record::Vote(_) => self.vote = Some(record.clone()),
            Record::Committed(_) => self.committed = Some(record.clone()),
            Record::Purged { through, .. } if self.purged_through() < Some(*through) => {
                self.purged = Some(record.clone());
            }
            Record::Purged { .. } | Record::Entry(_) | Record::TruncateAfter(_) => {}
        }
    }

    fn purged_through(&self) -> Option<u64> {
        match self.purged {
            Some(Record::Purged { through, .. }) => Some(through),
            _ => None,
        }
    }

    fn records(&self) -> impl Iterator<Item = &Record> {
        [&self.vote, &self.committed, &self.purged].into_iter().flatten()
    }
}

impl Writer {
    /// Creates the segment `next_sequence`.
    pub(super) fn open(
        fs: Arc<dyn Fs>,
        folder: &Path,
        options: Options,
        next_sequence: u64,
        spares: Vec<PathBuf>,
        index: Arc<Mutex<Index>>,
    ) -> io::Result<Self> {
        let mut writer = Writer {
            fs,
            folder: folder.to_owned(),
            options,
            index,
            spares,
            next_sequence,
            suffix: OLD_SUFFIX,
            current: None,
            durable: Place::default(),
            written: Newest::default(),
            last_sync: Duration::MAX,
            simulated_sync: None,
            failed: None,
            is_out_of_space: false,
            postponed: Vec::new(),
            space_wait: Arc::default(),
        };
        writer.index.lock().state().iter().for_each(|record| writer.written.note(record));
        writer.rename_if_upgraded()?;
        writer.begin_segment()?;
        Ok(writer)
    }

    pub(super) fn set_sync_time(&mut self, time: Duration) {
        self.simulated_sync = Some(time);
    }

    /// Returns whether the last sync was quick, and the records need neither a new segment nor new blocks.
    pub(super) fn is_quick_for(&self, records: &[Record]) -> bool {
        self.simulated_sync.unwrap_or(self.last_sync) <= QUICK_MAX
            && self.postponed.is_empty()
            && self.has_room_for(records)
    }

    /// Writes the postponed jobs and these as one batch, and runs their callbacks unless they are postponed.
    pub(super) fn write_jobs(&mut self, mut jobs: Vec<Job>) {
        let was_waiting = !self.postponed.is_empty();
        jobs.splice(..0, self.postponed.drain(..));
        let result = if self.failed.is_none() { self.write(&jobs) } else { Ok(()) };
        let is_waiting = std::mem::take(&mut self.is_out_of_space)
            && self.options.waits_for_space
            && !self.space_wait.is_cancelled.load(Ordering::Acquire);
        self.space_wait.is_waiting.store(is_waiting, Ordering::Release);
        let folder = self.folder.display();
        match result {
            Err(error) if is_waiting => {
                if !was_waiting {
                    tracing::warn!(%error, %folder, "write-ahead log is waiting for free space");
                }
                self.postponed = jobs;
                return;
            }
            Err(error) => {
                tracing::error!(%error, %folder, "write-ahead log failed");
                self.failed = Some((error.kind(), error.to_string()));
            }
            Ok(()) if was_waiting => tracing::info!(%folder, "write-ahead log has free space again"),
            Ok(()) => {}
        }
        for done in jobs.into_iter().filter_map(|job| job.done) {
            done(match &self.failed {
                None => Ok(()),
                Some((kind, text)) => Err(io::Error::new(*kind, text.clone())),
            });
        }
    }

    fn write(&mut self, jobs: &[Job]) -> io::Result<()> {
        let (find_values, damaged, lacks_watermark) = {
            let index = self.index.lock();
            (
                index.find_values,
                index.damage.as_ref().map(|(sequence, _)| *sequence),
                index.is_upgraded && index.watermark.is_none(),
            )
        };
        if lacks_watermark {
            self.rename_if_upgraded()?;
            self.move_watermark()?;
        }
        self.roll_if_due(damaged)?;
        let current = self.current.as_mut().expect("a segment is open");
        let header = current.segment.header;
        let base = current.offset;
        let records_bytes: usize = jobs.iter().map(Job::size_bytes).sum();
        let mut batch = Vec::with_capacity(BATCH_HEAD_BYTES + records_bytes + PAGE_BYTES as usize);
        let (mut extents, mut saved_bytes) = (Vec::new(), 0);
        header.push_batch(&mut batch, base, self.durable);
        for record in jobs.iter().flat_map(|job| &job.records) {
            let Record::Entry(entry) = record else {
                header.push_record(&mut batch, base, record);
                continue;
            };
            let start = base + batch.len() as u64;
            current.segment.greatest = current.segment.greatest.max(Some(entry.index));
            let values = find_values.map(|find| find(&entry.payload)).unwrap_or_default();
            let packed = compression::pack_quickly(&entry.payload, values.iter().map(|value| &value[..]));
            saved_bytes += packed.as_ref().map_or(0, |packed| entry.payload.len() - packed.len()) as u64;
            header.push_entry(&mut batch, base, entry, packed.as_deref());
            let extent = Extent { sequence: header.sequence, start, end: base + batch.len() as u64 };
            extents.push((entry.index, entry.term, extent));
        }
        let took = self.append(&mut batch, self.ahead_bytes_max())?;
        self.current.as_mut().expect("a segment is open").saved_bytes += saved_bytes;
        if let Some(on_write) = &self.options.on_write {
            on_write(batch.len() as u64, took);
        }
        jobs.iter().flat_map(|job| &job.records).for_each(|record| self.written.note(record));
        let purged = jobs.iter().flat_map(|job| &job.records).any(|r| matches!(r, Record::Purged { .. }));
        // Segments go only after the purge point that lets them go is durable.
        if purged || jobs.iter().any(|job| job.done.is_some()) {
            self.sync()?;
        }
        self.settle(extents, purged)
    }

    /// Appends to the open segment. Returns the duration of the write.
    fn append(&mut self, data: &mut Vec<u8>, ahead_bytes: u64) -> io::Result<Duration> {
        self.retry_if_full(ahead_bytes, |writer, ahead_bytes| {
            let current = writer.current.as_mut().expect("a segment is open");
            let end = current.offset + data.len() as u64;
            // A full volume may have cut the first attempt short. The next one gets its blocks before it writes.
            let grows_file = data.len() >= LARGE_BATCH_BYTES && end > current.filled && ahead_bytes > 1;
            if !grows_file {
                current.fill(end, ahead_bytes)?;
            }
            let filled = if grows_file { end.next_multiple_of(PAGE_BYTES) } else { current.filled };
            let start = Instant::now();
            current.write_padded(data, current.offset, filled)?;
            current.offset = end;
            if grows_file {
                current.filled = filled;
                current.large_end = end;
            }
            Ok(start.elapsed())
        })
    }

    /// If the volume is full, gives up preallocation, the spare segments and the ballast, in that order.
    /// `write` must not sync, because a failed sync cannot be retried.
    fn retry_if_full<T>(
        &mut self,
        mut ahead_bytes: u64,
        mut write: impl FnMut(&mut Self, u64) -> io::Result<T>,
    ) -> io::Result<T> {
        loop {
            let error = match write(self, ahead_bytes) {
                Err(error)
                    if matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded) =>
                {
                    error
                }
                result => return result,
            };
            if ahead_bytes > 1 {
                ahead_bytes = 1;
            } else if let Some(spare) = self.spares.pop() {
                unless_missing(self.fs.remove(&spare))?;
            } else if !self.options.ballast.as_ref().is_some_and(Ballast::release) {
                self.is_out_of_space = true;
                return Err(error);
            }
        }
    }

    /// Neither a new segment nor new blocks are needed.
    fn has_room_for(&self, records: &[Record]) -> bool {
        let needs = records.iter().map(record_bytes).sum::<usize>() + BATCH_HEAD_BYTES;
        self.current.as_ref().is_some_and(|current| {
            !current.is_full(&self.options) && current.offset + needs as u64 <= current.filled
        })
    }

    fn ahead_bytes_max(&self) -> u64 {
        AHEAD_BYTES_MAX
            .min(self.options.segment_bytes / 8)
            .max(AHEAD_BYTES_MIN.min(self.options.segment_bytes))
    }

    fn sync(&mut self) -> io::Result<()> {
        let current = self.current.as_mut().expect("a segment is open");
        let start = Instant::now();
        current.segment.file.sync_data()?;
        self.last_sync = start.elapsed();
        if let Some(on_sync) = &self.options.on_sync {
            on_sync(self.last_sync);
        }
        self.durable = Place { sequence: current.segment.header.sequence, offset: current.offset };
        let has_grown = std::mem::replace(&mut current.synced_bytes, current.filled) < current.filled;
        if has_grown { self.move_watermark() } else { Ok(()) }
    }

    /// Gives all segments the new suffix, once the log is upgraded. A crash may leave both suffixes.
    fn rename_if_upgraded(&mut self) -> io::Result<()> {
        let index = self.index.lock();
        if !index.is_upgraded || self.suffix == SUFFIX {
            return Ok(());
        }
        let sequences: Vec<u64> = index.segments.iter().map(|segment| segment.header.sequence).collect();
        drop(index);
        for sequence in sequences {
            let [old, new] = [OLD_SUFFIX, SUFFIX].map(|suffix| path_of(&self.folder, sequence, suffix));
            self.retry_if_full(1, |writer, _| unless_missing(writer.fs.rename(&old, &new)))?;
        }
        self.suffix = SUFFIX;
        self.fs.sync_folder(&self.folder)
    }

    /// Moves the watermark to what has been synced. It is durable after the next sync of the directory.
    fn move_watermark(&self) -> io::Result<()> {
        let Some(current) = self.current.as_ref().filter(|_| self.suffix == SUFFIX) else { return Ok(()) };
        let (old, new) = {
            let index = self.index.lock();
            let first = index.segments[0].header.sequence;
            (index.watermark, Watermark { end: self.durable, file_bytes: current.synced_bytes, first })
        };
        let (from, to) = (old.unwrap_or(new).path(&self.folder), new.path(&self.folder));
        // Either call can fail on a full volume. No watermark is then better than one that needs a purged segment.
        let is_stored = self.fs.rename(&from, &to).is_ok() || {
            unless_missing(self.fs.remove(&from))?;
            self.fs.create(&to).is_ok()
        };
        self.index.lock().watermark = is_stored.then_some(new);
        Ok(())
    }

    pub(super) fn sync_watermark(&self) -> io::Result<()> {
        if self.suffix != SUFFIX || self.failed.is_some() {
            return Ok(());
        }
        self.move_watermark()?;
        self.fs.sync_folder(&self.folder)
    }

    /// Tells memory where the entries lie, and lets go of what is purged.
    fn settle(&mut self, extents: Vec<(u64, u64, Extent)>, purged: bool) -> io::Result<()> {
        let index = Arc::clone(&self.index);
        let mut index = index.lock();
        for (entry, term, extent) in extents {
            index.set_extent(entry, term, extent);
        }
        if let (Some(newest), Some(current)) = (index.segments.back_mut(), &self.current) {
            newest.greatest = current.segment.greatest;
            index.written = Place { sequence: current.segment.header.sequence, offset: current.offset };
        }
        index.trim_tail();
        let mut gone = Vec::new();
        if purged {
            // Only from the front: a truncation in a later segment voids entries of earlier ones,
            // so it must not go before them. The newest is still written.
            let through = self.written.purged_through();
            while index.segments.len() > 1 && index.segments[0].greatest <= through {
                gone.extend(index.segments.pop_front());
            }
        }
        let damaged = index.damage.as_ref().map(|(sequence, _)| *sequence);
        drop(index);
        if !gone.is_empty() {
            self.sync_watermark()?;
        }
        for sequence in gone.iter().map(|segment| segment.header.sequence) {
            self.retire(sequence, Some(sequence) <= damaged)?;
        }
        if !gone.is_empty() {
            let mut index = self.index.lock();
            let oldest = index.segments.front().map_or(0, |segment| segment.header.sequence);
            index.damage.take_if(|(sequence, _)| *sequence < oldest);
        }
        Ok(())
    }

    fn retire(&mut self, sequence: u64, may_be_damaged: bool) -> io::Result<()> {
        let path = path_of(&self.folder, sequence, self.suffix);
        let ample_bytes = AMPLE_SEGMENTS * self.options.segment_bytes;
        let is_ample = self.fs.space(&self.folder).is_ok_and(|space| space.free >= ample_bytes);
        let spares_max = if is_ample { SPARES_MAX } else { SPARES_MAX_IF_SHORT };
        if self.spares.len() < spares_max && !may_be_damaged {
            let spare = path_of(&self.folder, sequence, SPARE_SUFFIX);
            self.spares.extend(unless_missing(self.fs.rename(&path, &spare))?.map(|()| spare));
        } else {
            for path in self.spares.drain(spares_max.min(self.spares.len())..).chain([path]) {
                unless_missing(self.fs.remove(&path))?;
            }
        }
        self.fs.sync_folder(&self.folder)
    }

    /// Begins the next segment if the open one is full, or its sequence is at most `damaged`.
    fn roll_if_due(&mut self, damaged: Option<u64>) -> io::Result<()> {
        let current = self.current.as_ref().expect("a segment is open");
        let header = current.segment.header;
        if !current.is_full(&self.options) && Some(header.sequence) > damaged {
            return Ok(());
        }
        // The directory may have been deleted with its files. If its parent is gone too, the user has moved the member.
        if let Some(parent) = self.folder.parent().filter(|_| damaged.is_some())
            && self.fs.list(parent).is_ok_and(|names| !names.is_empty())
        {
            self.fs.create_folder(&self.folder)?;
        }
        if !current.is_ended {
            let mut end = Vec::new();
            header.push_batch(&mut end, current.offset, self.durable);
            header.push_end(&mut end, current.offset);
            self.append(&mut end, 1)?;
            self.sync()?;
            self.current.as_mut().expect("a segment is open").is_ended = true;
        }
        self.begin_segment()
    }

    /// Opens the next segment and begins it with the newest vote, commit hint and purge point that
    /// have been written: newer ones may speak of entries that are queued behind this, and are lost
    /// in a crash. It gets its name only when all of that is durable, so a segment with a bad header is corrupt.
    fn begin_segment(&mut self) -> io::Result<()> {
        let header = Header { sequence: self.next_sequence, salt: self.fs.nonce() };
        let path = path_of(&self.folder, header.sequence, self.suffix);
        let (unnamed, file, filled) =
            self.retry_if_full(1, |writer, _| writer.blank_file(header.sequence))?;
        let segment = Segment { header, file, greatest: None };
        let mut start = header.encode().to_vec();
        header.push_batch(&mut start, 0, self.durable);
        self.written.records().for_each(|record| header.push_record(&mut start, 0, record));
        let mut current = Current {
            segment: segment.clone(),
            offset: start.len() as u64,
            filled,
            large_end: 0,
            synced_bytes: 0,
            saved_bytes: 0,
            is_ended: false,
        };
        self.retry_if_full(self.ahead_bytes_max(), |_, ahead_bytes| {
            current.fill(current.offset, ahead_bytes)?;
            current.write_padded(&mut start, 0, current.filled)
        })?;
        segment.file.sync_data()?;
        self.fs.rename(&unnamed, &path)?;
        self.fs.sync_folder(&self.folder)?;
        self.next_sequence += 1;
        self.durable = Place { sequence: header.sequence, offset: current.offset };
        self.current = Some(Current { synced_bytes: current.filled, ..current });
        let mut index = self.index.lock();
        index.segments.push_back(segment);
        index.written = self.durable;
        tracing::debug!(segment = %path.display(), "created WAL segment");
        drop(index);
        self.sync_watermark()
    }

    /// A file to begin a segment in: a purged one used again, or a new one; with how far it has blocks.
    fn blank_file(&mut self, sequence: u64) -> io::Result<(PathBuf, Arc<dyn File>, u64)> {
        while let Some(spare) = self.spares.pop() {
            let Some(file) = unless_missing(self.fs.open(&spare))? else { continue };
            let filled = file.size_bytes()?;
            return Ok((spare, file, filled));
        }
        let path = path_of(&self.folder, sequence, NEW_SUFFIX);
        let file = self.fs.create(&path)?;
        Ok((path, file, 0))
    }
}

impl Current {
    /// Counts the plain size, because a restart decompresses whole segments, including their purged entries.
    fn is_full(&self, options: &Options) -> bool {
        self.is_ended || self.offset + self.saved_bytes >= options.segment_bytes
    }

    /// Writes `data`, which it leaves unchanged. If the write enters a new page, it fills that page with zeros. The kernel
    /// would otherwise first read the rest of the page from the disk, because a reused file has often left the page cache.
    /// The zeros end at `limit`, which is not before the end of the data.
    fn write_padded(&self, data: &mut Vec<u8>, offset: u64, limit: u64) -> io::Result<()> {
        let len = data.len();
        let end = offset + len as u64;
        if offset.next_multiple_of(PAGE_BYTES) < end {
            data.resize((end.next_multiple_of(PAGE_BYTES).min(limit) - offset) as usize, 0);
        }
        let result = self.segment.file.write_at(data, offset);
        data.truncate(len);
        result
    }

    /// Gives the file blocks up to `end` and some way beyond.
    fn fill(&mut self, end: u64, ahead_bytes_max: u64) -> io::Result<()> {
        if end <= self.filled {
            return Ok(());
        }
        let ahead_bytes =
            (end - self.large_end).next_power_of_two().max(AHEAD_BYTES_MIN).min(ahead_bytes_max);
        let target = end.next_multiple_of(ahead_bytes);
        self.segment.file.write_zeros(self.filled..target)?;
        self.filled = target;
        Ok(())
    }
}

/// No batch begins with more.
const BATCH_HEAD_BYTES: usize = 64;

/// What the record takes at most.
fn record_bytes(record: &Record) -> usize {
    let payload = match record {
        Record::Entry(entry) => entry.payload.len(),
        Record::Vote(bytes) | Record::Committed(bytes) | Record::Purged { position: bytes, .. } => {
            bytes.len()
        }
        Record::TruncateAfter(_) => 0,
    };
    payload + 40
}
