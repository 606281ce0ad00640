//! A bounded queue in front of a log destination, so that a slow one never blocks the code that logs.
//!
//! One thread per destination does the writing. A record is dropped and counted if the queue is full or the write
//! fails. The limit is in bytes because clients influence the size of a record.

use std::io;
use std::sync::{Arc, LazyLock, Weak};
use std::time::{Duration, Instant};

use parking_lot::{Condvar, Mutex};
use prometheus::{IntCounter, IntCounterVec, Opts};

use super::{Error, Output, Sink};

/// One record of any size may exceed this. The thread holds at most as much again while it writes.
const QUEUED_BYTES_MAX: usize = 4 << 20;
/// A pipe does not interleave writes up to this size with those of other writers.
const WRITE_BYTES: usize = 4096;
const FLUSH_TIMEOUT: Duration = Duration::from_secs(2);

/// It belongs to the process, because the log is set up before the member's metrics.
pub(crate) static DROPPED: LazyLock<IntCounterVec> = LazyLock::new(|| {
    let help = "Log records that were dropped because their destination was too slow or failed.";
    IntCounterVec::new(Opts::new("kvorum_log_dropped_records_total", help), &["log"])
        .expect("the name and the label are valid")
});

static QUEUES: Mutex<Vec<Weak<Shared>>> = Mutex::new(Vec::new());

/// The sending end. After it is dropped, the thread writes the remaining records and ends.
pub struct Queue(Arc<Shared>);

struct Shared {
    state: Mutex<State>,
    filled: Condvar,
    drained: Condvar,
    dropped: IntCounter,
}

#[derive(Default)]
struct State {
    lines: Vec<u8>,
    is_writing: bool,
    is_closed: bool,
}

impl Queue {
    /// Opens the destination of an audit log. Only the owner can read a new file.
    pub fn open_audit(output: &Output) -> Result<Queue, Error> {
        Queue::open(output, "audit", 0o600)
    }

    /// `log` is the label in the metric, and `mode` has the permissions of a new file.
    pub(super) fn open(output: &Output, log: &str, mode: u32) -> Result<Queue, Error> {
        let sink = Sink::open(output, mode)?;
        Queue::start(DROPPED.with_label_values(&[log]), move |lines| sink.write(lines))
            .map_err(|source| Error { path: format!("of the {log} log").into(), source })
    }

    fn start(
        dropped: IntCounter,
        write: impl FnMut(&[u8]) -> io::Result<()> + Send + 'static,
    ) -> io::Result<Queue> {
        let shared = Arc::new(Shared {
            state: Mutex::default(),
            filled: Condvar::new(),
            drained: Condvar::new(),
            dropped,
        });
        let writer = Arc::clone(&shared);
        std::thread::Builder::new().name("log".into()).spawn(move || writer.write_until_closed(write))?;
        let mut queues = QUEUES.lock();
        queues.retain(|queue| queue.strong_count() > 0);
        queues.push(Arc::downgrade(&shared));
        Ok(Queue(shared))
    }

    /// Queues one record, which must end in a newline. Never waits for the destination.
    pub fn push(&self, line: &[u8]) {
        let mut state = self.0.state.lock();
        if state.lines.len() >= QUEUED_BYTES_MAX {
            self.0.dropped.inc();
            return;
        }
        state.lines.extend_from_slice(line);
        drop(state);
        self.0.filled.notify_one();
    }
}

impl Drop for Queue {
    fn drop(&mut self) {
        self.0.state.lock().is_closed = true;
        self.0.filled.notify_one();
    }
}

impl Shared {
    fn write_until_closed(&self, mut write: impl FnMut(&[u8]) -> io::Result<()>) {
        let mut has_failed = false;
        while let Some(lines) = self.take() {
            let mut rest = &lines[..];
            while !rest.is_empty() {
                let batch;
                (batch, rest) = rest.split_at(batch_len(rest));
                // A failed write may have left half a record, which must not damage the next one.
                let separated = if has_failed { write(b"\n") } else { Ok(()) };
                has_failed = separated.and_then(|()| write(batch)).is_err();
                if has_failed {
                    self.dropped.inc_by(batch.iter().filter(|byte| **byte == b'\n').count() as u64);
                }
            }
        }
    }

    /// Waits for records. Returns `None` once the queue is closed and empty.
    fn take(&self) -> Option<Vec<u8>> {
        let mut state = self.state.lock();
        state.is_writing = false;
        self.drained.notify_all();
        self.filled.wait_while(&mut state, |state| state.lines.is_empty() && !state.is_closed);
        state.is_writing = !state.lines.is_empty();
        state.is_writing.then(|| std::mem::take(&mut state.lines))
    }

    fn wait_until_drained(&self, deadline: Instant) {
        let is_busy = |state: &mut State| state.is_writing || !state.lines.is_empty();
        self.drained.wait_while_until(&mut self.state.lock(), is_busy, deadline);
    }
}

/// Returns the length of the whole lines that fit in one write, or else of the first line.
fn batch_len(lines: &[u8]) -> usize {
    let is_end = |byte: &u8| *byte == b'\n';
    let last = lines[..lines.len().min(WRITE_BYTES)].iter().rposition(is_end);
    last.or_else(|| lines.iter().position(is_end)).map_or(lines.len(), |at| at + 1)
}

/// Waits up to two seconds for all queued records to be written. Call it before the process ends.
pub fn flush() {
    let deadline = Instant::now() + FLUSH_TIMEOUT;
    let queues: Vec<_> = QUEUES.lock().iter().filter_map(Weak::upgrade).collect();
    queues.iter().for_each(|queue| queue.wait_until_drained(deadline));
}

#[cfg(test)]
mod tests {
    use std::io::{Read, Write};

    use super::*;

    fn counter() -> IntCounter {
        IntCounter::new("dropped", "Dropped records.").unwrap()
    }

    #[test]
    fn each_record_is_written_whole_and_in_order_or_counted() {
        let ((mut reader, mut writer), dropped) = (io::pipe().unwrap(), counter());
        let queue = Queue::start(dropped.clone(), move |lines| writer.write_all(lines)).unwrap();
        // Nothing reads the pipe yet.
        (0..3000).for_each(|number| queue.push(format!("{number:05000}\n").as_bytes()));
        drop(queue);
        let mut text = String::new();
        reader.read_to_string(&mut text).unwrap();
        assert!(text.len() <= 2 * QUEUED_BYTES_MAX + (1 << 20), "{}", text.len());
        assert!(text.lines().all(|line| line.len() == 5000) && text.lines().is_sorted());
        assert_eq!(text.lines().count() as u64 + dropped.get(), 3000);
    }

    #[test]
    fn records_that_cannot_be_written_are_counted() {
        let ((reader, mut writer), dropped) = (io::pipe().unwrap(), counter());
        drop(reader);
        let queue = Queue::start(dropped.clone(), move |lines| writer.write_all(lines)).unwrap();
        (0..1000).for_each(|_| queue.push(b"record\n"));
        queue.0.wait_until_drained(Instant::now() + Duration::from_secs(60));
        assert_eq!(dropped.get(), 1000);
    }
}
