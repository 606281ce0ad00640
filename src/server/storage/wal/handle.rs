//! The handle of an open log, which feeds the index and the queue of the writer.

use std::io;
use std::ops::Range;
use std::path::Path;
use std::sync::atomic::Ordering;
use std::sync::{Arc, mpsc};

use parking_lot::Mutex;

use super::error::Error;
use super::index::{Index, Located};
use super::options::{FindValues, Options};
use super::queue::{Batcher, Queue};
use super::record::{Entry, Record, Recovered};
use super::recovery;
use super::writer::{self, Writer};
use crate::fs::{Disk, Fs, Space, Usage};

const BUDGET_BYTES_MIN: u64 = 1 << 20;
const BUDGET_BYTES_MAX: u64 = 512 << 20;

/// The log. Cheap to clone; the last clone to go stops the writer after all that was queued.
#[derive(Clone)]
pub struct Wal {
    pub(super) index: Arc<Mutex<Index>>,
    queue: Arc<Queue>,
    pub(super) fs: Arc<dyn Fs>,
    pub(super) directory: Arc<Path>,
    budget_bytes: u64,
}

impl Wal {
    /// Opens the log in `folder`, making it if there is none.
    ///
    /// # Errors
    /// [`Error::Corrupt`] when a hole lies below a position that a later record says was durable;
    /// an ordinary torn batch at the end is cut off instead.
    pub fn open(folder: &Path, options: Options) -> Result<(Self, Recovered), Error> {
        let disk = Disk { unsafe_no_fsync: options.unsafe_no_fsync };
        Self::open_on(Arc::new(disk), folder, options)
    }

    pub fn open_on(fs: Arc<dyn Fs>, folder: &Path, options: Options) -> Result<(Self, Recovered), Error> {
        let (scan, recovered) = Self::scan(&*fs, folder, &options)?;
        let io_error = |source| Error::Io { folder: folder.to_owned(), source };
        Ok((Self::start(fs, folder, options, scan).map_err(io_error)?, recovered))
    }

    /// Like [`Wal::open_on`], but without a thread. `on_push` is called when the [`Batcher`] has new work.
    pub fn open_without_thread(
        fs: Arc<dyn Fs>,
        folder: &Path,
        options: Options,
        on_push: impl Fn() + Send + Sync + 'static,
    ) -> Result<(Self, Recovered, Batcher), Error> {
        let (scan, recovered) = Self::scan(&*fs, folder, &options)?;
        let connect = |writer| Ok(Queue::new(writer, Some(Box::new(on_push))));
        let (wal, batcher) = Self::start_with(fs, folder, options, scan, connect)
            .map_err(|source| Error::Io { folder: folder.to_owned(), source })?;
        Ok((wal, recovered, batcher))
    }

    fn scan(fs: &dyn Fs, folder: &Path, options: &Options) -> Result<(recovery::Scan, Recovered), Error> {
        let mut scan = recovery::scan(fs, folder)?;
        scan.index.set_tail_bytes_max(options.tail_bytes);
        let recovered = scan.index.recovered();
        Ok((scan, recovered))
    }

    /// Starts the writer thread.
    pub(super) fn start(
        fs: Arc<dyn Fs>,
        directory: &Path,
        options: Options,
        scan: recovery::Scan,
    ) -> io::Result<Self> {
        let connect = |writer| Ok((Queue::with_thread(writer)?, ()));
        Ok(Self::start_with(fs, directory, options, scan, connect)?.0)
    }

    fn start_with<T>(
        fs: Arc<dyn Fs>,
        directory: &Path,
        options: Options,
        scan: recovery::Scan,
        connect: impl FnOnce(Writer) -> io::Result<(Queue, T)>,
    ) -> io::Result<(Self, T)> {
        // Some file systems report no size.
        let volume_bytes = fs.space(directory).ok().map(|space| space.total).filter(|total| *total > 0);
        let budget_bytes = (volume_bytes.unwrap_or(u64::MAX) / 2).clamp(BUDGET_BYTES_MIN, BUDGET_BYTES_MAX);
        // Space is freed a whole segment at a time.
        let options = Options { segment_bytes: options.segment_bytes.min(budget_bytes / 16), ..options };
        let index = Arc::new(Mutex::new(scan.index));
        let writer = Writer::open(
            Arc::clone(&fs),
            directory,
            options,
            scan.next_sequence,
            scan.spares,
            Arc::clone(&index),
        )?;
        let (queue, other_end) = connect(writer)?;
        Ok((Self { index, queue: Arc::new(queue), fs, directory: directory.into(), budget_bytes }, other_end))
    }

    /// Compresses the values in the entries that are written from now on. Kvorum 0.2 cannot read such a log.
    pub fn start_compressing(&self, find_values: FindValues) {
        self.index.lock().find_values = Some(find_values);
    }

    /// Renames the segments with the next write, and keeps a watermark from then on. Kvorum 0.4 cannot read such a log.
    pub fn upgrade(&self) {
        self.index.lock().is_upgraded = true;
    }

    /// Records how far the log is synced, so that the next start detects the loss of any part of it. Blocks.
    pub fn sync_watermark(&self) -> io::Result<()> {
        self.queue.sync_watermark()
    }

    /// Writes records, and returns when they are durable.
    ///
    /// # Errors
    /// The one that stopped the log.
    pub fn write(&self, records: Vec<Record>) -> io::Result<()> {
        let (tell, told) = mpsc::channel();
        self.append(records, move |result| {
            // The receiver waits for exactly one message.
            let _ = tell.send(result);
        });
        told.recv().map_err(io::Error::other)?
    }

    /// Queues records. `done` runs on the writer's thread once they are durable, or with the error
    /// that stopped the log. Order is kept; nothing here waits for the disk.
    pub fn append(&self, records: Vec<Record>, done: impl FnOnce(io::Result<()>) + Send + 'static) {
        self.enqueue(records, Some(Box::new(done)), false);
    }

    /// As [`Wal::append`], but written and synced here and now where that takes a moment: nothing else is
    /// queued, and the disk has been quick. It saves the way to the writer's thread and back.
    pub fn append_here(&self, records: Vec<Record>, done: impl FnOnce(io::Result<()>) + Send + 'static) {
        self.enqueue(records, Some(Box::new(done)), true);
    }

    /// Queues a record that no one waits for; it is written with the next batch, or soon alone, unsynced.
    pub fn append_lazily(&self, record: Record) {
        self.enqueue(vec![record], None, false);
    }

    /// Returns the first entries that are present in `range`: at least one, and beyond that at most `bytes_max` of
    /// payloads. It includes those that [`Wal::append`] has queued.
    pub fn read(&self, range: Range<u64>, bytes_max: usize) -> io::Result<Vec<Entry>> {
        self.locate(range, bytes_max).load()
    }

    /// Finds the entries that [`Wal::read`] returns, without reading the disk.
    pub fn locate(&self, range: Range<u64>, bytes_max: usize) -> Located {
        self.index.lock().locate(range, bytes_max)
    }

    /// Returns the term and the index of each entry in `range`, without reading the disk.
    pub fn positions(&self, range: Range<u64>) -> Vec<(u64, u64)> {
        self.index.lock().positions(range)
    }

    /// Returns the memory of the cached entries. It exceeds [`Options::tail_bytes`] if the disk falls behind.
    pub fn cached_bytes(&self) -> u64 {
        self.index.lock().cached_bytes as u64
    }

    /// Frees the memory of the written entries up to `last`. They are read from the disk from now on.
    pub fn uncache_through(&self, last: u64) {
        self.index.lock().trim_tail_through(last);
    }

    /// Returns the size and free space of the log's volume.
    pub fn space(&self) -> io::Result<Space> {
        self.fs.space(&self.directory)
    }

    /// Returns the space that the log's files take.
    pub fn usage(&self) -> io::Result<Usage> {
        self.fs.usage(&self.directory)
    }

    /// Returns whether writes are waiting because the volume is full. Nothing becomes durable meanwhile.
    pub fn is_waiting_for_space(&self) -> bool {
        self.queue.space_wait.is_waiting.load(Ordering::Acquire)
    }

    /// Makes writes fail from now on if the volume is full, so that the log can be closed.
    pub fn stop_waiting_for_space(&self) {
        self.queue.space_wait.is_cancelled.store(true, Ordering::Release);
    }

    /// Term and index of the first entry of each term that is present, oldest first.
    pub fn terms(&self) -> Vec<(u64, u64)> {
        self.index.lock().terms()
    }

    /// Returns the size that the log should stay under: half of its volume, and at most 512 MiB.
    pub fn budget_bytes(&self) -> u64 {
        self.budget_bytes
    }

    /// Returns the free space on the log's volume.
    pub fn free_bytes(&self) -> io::Result<u64> {
        Ok(self.space()?.free)
    }

    /// Returns the last index to purge so that the entries up to `through` take at most `bytes`, if they take more.
    /// Outside the cache, the sizes of neighboring entries are averaged.
    pub fn last_beyond(&self, through: u64, bytes: u64) -> Option<u64> {
        self.index.lock().last_beyond(through, bytes)
    }

    /// First and last entry present.
    pub fn bounds(&self) -> (Option<u64>, Option<u64>) {
        let index = self.index.lock();
        (index.first(), index.last())
    }

    /// `here`: without the queue, if the writer is idle.
    pub(super) fn enqueue(&self, records: Vec<Record>, done: Option<writer::Done>, here: bool) {
        // The queue is fed, and the writer taken, under the index's lock, so that memory and disk agree on the order.
        let mut index = self.index.lock();
        let writer = if here { self.queue.idle_writer(&records) } else { None };
        for record in &records {
            index.note(record);
        }
        let job = writer::Job { records, done };
        match writer {
            Some(mut writer) => {
                drop(index);
                writer.write_jobs(vec![job]);
                if self.is_waiting_for_space() {
                    // This wakes the batcher, which retries.
                    self.queue.push(writer::Job { records: Vec::new(), done: None });
                }
            }
            None => self.queue.push(job),
        }
    }
}
