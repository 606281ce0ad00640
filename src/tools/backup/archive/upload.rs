//! Uploads segments in order from a bounded queue.
//!
//! While the store is down, the queue fills and the archiver stops reading its watch. The cluster's history then
//! holds the backlog.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kvorum_core::transfer::Gap;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio::time::{sleep, timeout};

use super::auth::AuthWatch;
use super::status::Activity;
use super::{Archiver, RETRY_DELAY};
use crate::format::layout::{self, AuthVersion, SegmentName};
use crate::{plaintext, segments};

const QUEUE_BYTES: usize = 16 << 20;
/// The least that a segment counts for, which limits their number.
const ENTRY_BYTES_MIN: usize = 4096;
/// A listing that runs during a replacement could miss a single heartbeat.
const HEARTBEATS_KEPT: usize = 2;
const DELETE_TIMEOUT: Duration = Duration::from_secs(1);

pub(super) enum Entry {
    Segment {
        name: SegmentName,
        bytes: Bytes,
        gaps: Vec<Gap>,
        _space: OwnedSemaphorePermit,
    },
    Auth(AuthVersion),
    /// The [`AuthWatch`] has new rules.
    Rules,
}

pub(super) struct Queue {
    entries: mpsc::UnboundedSender<Entry>,
    space: Arc<Semaphore>,
}

pub(super) fn queue() -> (Queue, mpsc::UnboundedReceiver<Entry>) {
    let (entries, receiver) = mpsc::unbounded_channel();
    (Queue { entries, space: Arc::new(Semaphore::new(QUEUE_BYTES)) }, receiver)
}

impl Queue {
    pub(super) async fn push(&self, name: SegmentName, bytes: Bytes, gaps: Vec<Gap>) {
        let size = bytes.len().clamp(ENTRY_BYTES_MIN, QUEUE_BYTES) as u32;
        let _space = Arc::clone(&self.space).acquire_many_owned(size).await.expect("it is never closed");
        self.send(Entry::Segment { name, bytes, gaps, _space });
    }

    /// The version reaches the store before any segment that is pushed later.
    pub(super) fn push_auth(&self, version: AuthVersion) {
        self.send(Entry::Auth(version));
    }

    pub(super) fn push_rules(&self) {
        self.send(Entry::Rules);
    }

    fn send(&self, entry: Entry) {
        self.entries.send(entry).expect("the uploader outlives the queue");
    }
}

/// Returns once the queue is dropped and everything in it is stored.
pub(super) async fn run(
    archiver: &Archiver,
    chain: &str,
    auth: &AuthWatch,
    mut entries: mpsc::UnboundedReceiver<Entry>,
) {
    let Archiver { store, monitor, .. } = archiver;
    let mut heartbeats = VecDeque::new();
    let put_marker = async |path: &str| {
        while monitor.record(Activity::Upload, store.put(path, Bytes::new()).await).is_none() {
            sleep(RETRY_DELAY).await;
        }
    };
    while let Some(entry) = entries.recv().await {
        let (name, bytes, gaps) = match &entry {
            Entry::Segment { name, bytes, gaps, .. } => (*name, bytes.clone(), gaps),
            Entry::Auth(version) => {
                put_marker(&version.path(chain)).await;
                continue;
            }
            Entry::Rules => {
                while monitor.record(Activity::Upload, auth.store_rules(archiver).await).is_none() {
                    sleep(RETRY_DELAY).await;
                }
                continue;
            }
        };
        if name.is_heartbeat() && !entries.is_empty() {
            continue;
        }
        // The owner can require encryption while the archiver runs.
        while !name.is_heartbeat()
            && let Err(error) = plaintext::check_writer(store).await
        {
            monitor.set_error(Activity::Upload, Some(error));
            sleep(RETRY_DELAY).await;
        }
        // The gaps come first, so that a listing never shows a window without them.
        for gap in gaps {
            put_marker(&layout::gap_path(chain, gap)).await;
        }
        while monitor
            .record(Activity::Upload, segments::write(store, chain, name, bytes.clone()).await)
            .is_none()
        {
            sleep(RETRY_DELAY).await;
        }
        monitor.set_uploaded(name, gaps);
        heartbeats.extend(name.is_heartbeat().then(|| name.path(chain)));
        if heartbeats.len() > HEARTBEATS_KEPT {
            // If this fails, retention deletes the heartbeat later.
            let _ = timeout(DELETE_TIMEOUT, store.delete(heartbeats.pop_front())).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    #[test]
    fn the_queue_is_bounded_in_bytes() {
        let (queue, mut entries) = queue();
        let name = SegmentName { after: 1, last: 2, time: jiff::Timestamp::UNIX_EPOCH };
        let fits = |size| queue.push(name, vec![0; size].into(), Vec::new()).now_or_never().is_some();
        assert!(fits(2 * QUEUE_BYTES), "an oversized revision must not block forever");
        let uploading = entries.try_recv().unwrap();
        assert!(!fits(1));
        drop(uploading);
        assert!(fits(QUEUE_BYTES / 2) && fits(QUEUE_BYTES / 2) && !fits(1));
    }
}
