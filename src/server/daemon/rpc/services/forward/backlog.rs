//! Counts the bytes that relays have read from the source, and that their clients have not taken yet.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use tokio::sync::watch::Sender;

const STREAM_BYTES_MAX: usize = 4 << 20;
/// While all streams together hold more than this, each may hold only [`STREAM_BYTES_MIN`].
const TOTAL_BYTES_MAX: usize = 32 << 20;
const STREAM_BYTES_MIN: usize = 64 << 10;
/// About the memory of an empty response in the queue.
const RESPONSE_BYTES: usize = 256;

#[derive(Clone)]
pub(super) struct Backlog {
    own: Sender<usize>,
    total: Arc<AtomicUsize>,
}

/// One queued response. It counts until it is dropped.
pub(super) struct Queued {
    backlog: Backlog,
    bytes: usize,
}

impl Backlog {
    pub(super) fn new(total: Arc<AtomicUsize>) -> Backlog {
        Backlog { own: Sender::default(), total }
    }

    pub(super) fn add(&self, encoded_bytes: usize) -> Queued {
        let bytes = encoded_bytes + RESPONSE_BYTES;
        self.own.send_modify(|own| *own += bytes);
        self.total.fetch_add(bytes, Relaxed);
        Queued { backlog: self.clone(), bytes }
    }

    pub(super) fn is_full(&self) -> bool {
        let is_scarce = self.total.load(Relaxed) > TOTAL_BYTES_MAX;
        *self.own.borrow() > if is_scarce { STREAM_BYTES_MIN } else { STREAM_BYTES_MAX }
    }

    pub(super) async fn until_empty(&self) {
        // It cannot fail, because `self` holds the sender.
        let _ = self.own.subscribe().wait_for(|bytes| *bytes == 0).await;
    }
}

impl Drop for Queued {
    fn drop(&mut self) {
        self.backlog.own.send_modify(|own| *own -= self.bytes);
        self.backlog.total.fetch_sub(self.bytes, Relaxed);
    }
}
