//! Stops reading an HTTP/2 connection whose client has sent more than the member has answered.
//!
//! h2 keeps reading while its writes block, and reads all that has arrived before it starts a call. Flow control limits
//! only DATA, and the limit on streams counts no stream that has been reset. Each other frame can leave a stream or a
//! task behind:
//!
//! | Left behind | Until | Reading pauses |
//! |---|---|---|
//! | A reset or a refusal in h2's queue | it is written | after [`FRAMES_MAX`] frames since the last complete flush |
//! | The task of a cancelled call | it runs | while [`FRAMES_MAX`] more calls are open than streams may be |
//!
//! A slow reader of a large response may see no complete flush for minutes, so the bytes that it reads count too.

use std::pin::Pin;
use std::task::{Context, Poll, Waker, ready};

use tokio::time::{Sleep, sleep};

use crate::rpc::pressure::TICK;

const FRAMES_MAX: usize = 1024;
/// Writing this much allows one more frame. It exceeds the size of a reset or a refusal, so those cannot pile up.
const WRITTEN_BYTES_PER_FRAME: usize = 512;

pub(super) struct Backlog {
    /// The bytes that must be written to make up for the frames that have been read.
    owed_bytes: usize,
    calls_max: usize,
    reader: Option<Waker>,
    recheck: Option<Pin<Box<Sleep>>>,
}

impl Backlog {
    pub(super) fn new(streams_max: u32) -> Backlog {
        let calls_max = FRAMES_MAX.saturating_add(streams_max as usize);
        Backlog { owed_bytes: 0, calls_max, reader: None, recheck: None }
    }

    /// Returns how many frames may still have an answer in h2's queue.
    pub(super) fn frames(&self) -> usize {
        self.owed_bytes / WRITTEN_BYTES_PER_FRAME
    }

    /// Is ready if a connection with this many open calls may read.
    pub(super) fn poll_ready(&mut self, cx: &mut Context<'_>, calls: usize) -> Poll<()> {
        if self.frames() >= FRAMES_MAX {
            self.reader = Some(cx.waker().clone());
            return Poll::Pending;
        }
        if calls > self.calls_max {
            ready!(self.recheck.get_or_insert_with(|| Box::pin(sleep(TICK))).as_mut().poll(cx));
            self.recheck = None;
            cx.waker().wake_by_ref();
            return Poll::Pending;
        }
        Poll::Ready(())
    }

    pub(super) fn count_read(&mut self, frames: usize) {
        self.owed_bytes += frames * WRITTEN_BYTES_PER_FRAME;
    }

    pub(super) fn count_written(&mut self, bytes: usize) {
        self.owed_bytes = self.owed_bytes.saturating_sub(bytes);
        if self.frames() < FRAMES_MAX
            && let Some(reader) = self.reader.take()
        {
            reader.wake();
        }
    }

    /// Notes that h2 has written all that it can.
    pub(super) fn clear(&mut self) {
        self.count_written(self.owed_bytes);
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;

    use futures::FutureExt;

    use super::*;

    fn may_read(backlog: &mut Backlog, calls: usize) -> bool {
        poll_fn(|cx| backlog.poll_ready(cx, calls)).now_or_never().is_some()
    }

    #[test]
    fn a_client_that_reads_slowly_may_keep_sending() {
        let mut backlog = Backlog::new(10);
        backlog.count_read(FRAMES_MAX);
        for _ in 0..3 {
            assert!(!may_read(&mut backlog, 1));
            backlog.count_written(16 << 10);
            assert!(may_read(&mut backlog, 1));
            backlog.count_read(32);
        }
        backlog.clear();
        assert_eq!(backlog.frames(), 0);
    }

    #[tokio::test]
    async fn reading_waits_for_the_tasks_of_cancelled_calls() {
        let mut backlog = Backlog::new(10);
        assert!(!may_read(&mut backlog, 11 + FRAMES_MAX));
        assert!(may_read(&mut backlog, 10 + FRAMES_MAX));
    }
}
