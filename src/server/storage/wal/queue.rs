//! Group commit: queued records are written in order, with one write and one sync for each batch.
//!
//! A [`Batcher`] empties the queue. It runs on the `wal` thread, or step by step in a simulation.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::thread::JoinHandle;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};

use super::record::Record;
use super::writer::{Job, SpaceWait, Writer};

/// Limits the time that one sync takes.
const BATCH_BYTES_MAX: usize = 8 << 20;
/// How long records without a callback wait for a batch to join, and how many of them.
const LAZY_MAX: Duration = Duration::from_millis(20);
const LAZY_JOBS_MAX: usize = 64;
/// The pause before a batch is written again to a full volume.
const SPACE_RETRY: Duration = Duration::from_millis(200);

pub(super) type OnPush = Box<dyn Fn() + Send + Sync>;

/// The sending end. Dropping it waits until the thread has written what is queued.
pub(super) struct Queue {
    sender: Option<Sender<Job>>,
    thread: Option<JoinHandle<()>>,
    on_push: Option<OnPush>,
    writer: Arc<Mutex<Writer>>,
    /// Jobs that have been pushed but not written.
    waiting: Arc<AtomicUsize>,
    pub(super) space_wait: Arc<SpaceWait>,
}

/// The receiving end.
pub struct Batcher {
    jobs: Receiver<Job>,
    batch: Vec<Job>,
    writer: Arc<Mutex<Writer>>,
    waiting: Arc<AtomicUsize>,
    space_wait: Arc<SpaceWait>,
}

impl Queue {
    /// Returns a queue that the caller empties. `on_push` is called for each job.
    pub(super) fn new(writer: Writer, on_push: Option<OnPush>) -> (Self, Batcher) {
        let (sender, jobs) = channel();
        let space_wait = Arc::clone(&writer.space_wait);
        let (writer, waiting) = (Arc::new(Mutex::new(writer)), Arc::new(AtomicUsize::new(0)));
        let batcher = Batcher {
            jobs,
            batch: Vec::new(),
            writer: Arc::clone(&writer),
            waiting: Arc::clone(&waiting),
            space_wait: Arc::clone(&space_wait),
        };
        (Self { sender: Some(sender), thread: None, on_push, writer, waiting, space_wait }, batcher)
    }

    /// Returns a queue that a new thread empties.
    pub(super) fn with_thread(writer: Writer) -> io::Result<Self> {
        let (mut queue, batcher) = Self::new(writer, None);
        queue.thread = Some(std::thread::Builder::new().name("wal".to_owned()).spawn(move || batcher.run())?);
        Ok(queue)
    }

    /// Returns the writer if nothing is queued and it can write `records` quickly. The caller must keep others from
    /// pushing until it has added the records to the index.
    pub(super) fn idle_writer(&self, records: &[Record]) -> Option<MutexGuard<'_, Writer>> {
        let writer = self.writer.try_lock()?;
        (self.waiting.load(Ordering::Acquire) == 0 && writer.is_quick_for(records)).then_some(writer)
    }

    pub(super) fn sync_watermark(&self) -> io::Result<()> {
        self.writer.lock().sync_watermark()
    }

    pub(super) fn push(&self, job: Job) {
        self.waiting.fetch_add(1, Ordering::AcqRel);
        let sender = self.sender.as_ref().expect("open until dropped");
        if let Err(refused) = sender.send(job)
            && let Some(done) = refused.0.done
        {
            done(Err(io::Error::other("the WAL writer has stopped")));
        }
        if let Some(on_push) = &self.on_push {
            on_push();
        }
    }
}

impl Drop for Queue {
    fn drop(&mut self) {
        self.space_wait.is_cancelled.store(true, Ordering::Release);
        drop(self.sender.take());
        if let Some(thread) = self.thread.take()
            && thread.thread().id() != std::thread::current().id()
        {
            // The thread has already reported its own panic.
            let _ = thread.join();
        }
    }
}

impl Batcher {
    /// Moves queued jobs into the batch. Returns how long the batch may wait for more, or `None` if it is empty.
    pub fn collect(&mut self) -> Option<Duration> {
        if self.is_waiting_for_space() {
            return Some(SPACE_RETRY);
        }
        let mut bytes: usize = self.batch.iter().map(Job::size_bytes).sum();
        while bytes < BATCH_BYTES_MAX
            && let Ok(job) = self.jobs.try_recv()
        {
            bytes += job.size_bytes();
            self.batch.push(job);
        }
        let is_due = self.batch.len() > LAZY_JOBS_MAX || self.batch.iter().any(|job| job.done.is_some());
        (!self.batch.is_empty()).then_some(if is_due { Duration::ZERO } else { LAZY_MAX })
    }

    /// Writes the collected jobs and runs their callbacks.
    pub fn write_batch(&mut self) {
        let count = self.batch.len();
        if count > 0 || self.is_waiting_for_space() {
            self.writer.lock().write_jobs(std::mem::take(&mut self.batch));
            self.waiting.fetch_sub(count, Ordering::AcqRel);
        }
    }

    fn is_waiting_for_space(&self) -> bool {
        self.space_wait.is_waiting.load(Ordering::Acquire)
    }

    /// Makes the writer assume that syncs take this long, instead of measuring them.
    pub fn set_sync_time(&self, time: Duration) {
        self.writer.lock().set_sync_time(time);
    }

    /// Writes batches until the queue is dropped.
    fn run(mut self) {
        loop {
            let next = match self.collect() {
                None => self.jobs.recv().map_err(|_| RecvTimeoutError::Disconnected),
                Some(Duration::ZERO) => Err(RecvTimeoutError::Timeout),
                Some(wait) if self.is_waiting_for_space() => {
                    #[expect(clippy::disallowed_methods, reason = "no event reports free space")]
                    std::thread::sleep(wait);
                    Err(RecvTimeoutError::Timeout)
                }
                Some(wait) => self.jobs.recv_timeout(wait),
            };
            match next {
                Ok(job) => self.batch.push(job),
                Err(RecvTimeoutError::Timeout) => self.write_batch(),
                Err(RecvTimeoutError::Disconnected) => return self.write_batch(),
            }
        }
    }
}
