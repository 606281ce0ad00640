//! The one place that hears of each revision and passes it on to the streams in step with it.

use std::cell::LazyCell;
use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::Waker;

use kvorum_core::types::Revision;
use parking_lot::Mutex;

use super::batch::Batch;
use super::groups::{Groups, Synced};
use super::queue::{ITEM_BYTES, Offer, Shared};
use super::scans::Scans;
use super::watcher::{CloseReason, Token};
use crate::mvcc::{Entry, Event, Store};

/// Cheap to clone; one per server.
#[derive(Clone)]
pub struct Hub {
    pub(super) inner: Arc<Inner>,
}

pub(super) struct Inner {
    pub(super) store: Store,
    pub(super) scans: Arc<Scans>,
    /// Locked before any stream's own state, never after.
    pub(super) state: Mutex<State>,
}

pub(super) struct State {
    /// Every synced watcher has in its queue what it wants of the revisions up to this one.
    /// At or a moment behind the store's own revision.
    pub(super) delivered: Revision,
    pub(super) groups: Groups,
    /// Streams that asked for their progress at a revision the store has and `delivered` has not.
    pub(super) awaiting_progress: Vec<(Revision, Arc<Shared>)>,
    /// The import that `delivered` refers to.
    import_session: u64,
    next_token: u64,
    /// Every open stream, by a number of its own.
    pub(super) streams: HashMap<u64, Arc<Shared>>,
    pub(super) next_stream: u64,
    watchers: usize,
    pub(super) is_closed: bool,
    /// The memory of all batches and their queue items.
    queued_bytes: Arc<AtomicUsize>,
    pub(super) queued_bytes_max: usize,
    wake: Box<dyn Fn(Vec<Waker>) + Send>,
}

/// For the metrics.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    pub streams: usize,
    pub watchers: usize,
    /// Watchers that read history because they are behind.
    pub slow: usize,
}

impl Hub {
    pub fn new(store: Store) -> Self {
        let state = State {
            delivered: store.revision(),
            groups: Groups::default(),
            awaiting_progress: Vec::new(),
            import_session: store.import_session(),
            next_token: 0,
            streams: HashMap::new(),
            next_stream: 0,
            watchers: 0,
            is_closed: false,
            queued_bytes: Arc::default(),
            queued_bytes_max: usize::MAX,
            wake: Box::new(|wakers| wakers.into_iter().for_each(Waker::wake)),
        };
        Hub { inner: Arc::new(Inner { store, scans: Arc::default(), state: Mutex::new(state) }) }
    }

    /// Limits the memory of all queues together. Beyond the limit, watchers read their events from the history.
    pub fn limit_queues(&self, bytes: usize) {
        self.inner.state.lock().queued_bytes_max = bytes;
    }

    /// Passes the wakers to `wake` if a revision wakes several streams. Waking each from the Raft thread would
    /// cost a system call per stream.
    pub fn wake_with(&self, wake: impl Fn(Vec<Waker>) + Send + 'static) {
        self.inner.state.lock().wake = Box::new(wake);
    }

    /// Passes on a revision that the store has just reached, with all of its events or none. Omitted events
    /// and skipped revisions are read from the store. Call it on the applying thread, without the store's lock. It
    /// never waits for a stream.
    pub fn notify(&self, revision: Revision, events: &[Event]) {
        let mut state = self.inner.state.lock();
        let session = self.inner.store.import_session();
        if session != state.import_session {
            (state.import_session, state.delivered) = (session, revision);
            state.streams.values().for_each(|stream| stream.close(CloseReason::ImportRestarted));
        }
        if revision <= state.delivered {
            return;
        }
        if !state.groups.is_empty() {
            let (store, is_next) = (&self.inner.store, revision.0 == state.delivered.0 + 1);
            if is_next && !events.is_empty() {
                state.tell(revision, events);
            } else if is_next && revision > store.compacted_revision() {
                state.tell_stored(revision, store);
            } else {
                state.send_to_history(revision);
            }
        }
        state.delivered = revision;
        state.answer_progress();
    }

    /// The server stops: ends every stream, and those to come.
    pub fn close(&self) {
        let mut state = self.inner.state.lock();
        state.is_closed = true;
        state.streams.values().for_each(|stream| stream.close(CloseReason::Stopped));
    }

    pub fn counts(&self) -> Counts {
        let state = self.inner.state.lock();
        let synced = state.groups.len();
        Counts {
            streams: state.streams.len(),
            watchers: state.watchers,
            slow: state.watchers.saturating_sub(synced),
        }
    }
}

impl State {
    fn tell(&mut self, revision: Revision, events: &[Event]) {
        let interested = self.groups.interested(revision, events);
        if !interested.is_empty() {
            let build = |charged, total: &_| Batch::new(revision, events, charged, total);
            self.offer(revision, interested, Batch::size_of(events), build);
        }
    }

    /// Like [`State::tell`], for a revision whose write omitted its events.
    fn tell_stored(&mut self, revision: Revision, store: &Store) {
        let (mut interested, mut count, mut bytes) = (BTreeSet::new(), 0, 0);
        store.visit_revision(revision, |entries| {
            let events: Vec<_> = entries.iter().map(Entry::event_head).collect();
            interested.extend(self.groups.interested(revision, &events));
            (count, bytes) = (count + entries.len(), bytes + Batch::size_of_stored(&entries));
        });
        self.offer(revision, interested.into_iter().collect(), bytes, |charged, total| {
            let mut all = Vec::with_capacity(count);
            store.visit_revision(revision, |entries| all.extend(entries));
            Batch::stored(revision, all, charged, total)
        });
    }

    /// Queues a batch of `bytes`, which is built only if a stream accepts it.
    fn offer(
        &mut self,
        revision: Revision,
        interested: Vec<Token>,
        bytes: usize,
        build: impl FnOnce(usize, &Arc<AtomicUsize>) -> Batch,
    ) {
        let charged = bytes + interested.len() * ITEM_BYTES;
        let is_over_limit = self.queued_bytes.load(Ordering::Relaxed) + charged > self.queued_bytes_max;
        let batch = LazyCell::new(|| Arc::new(build(charged, &self.queued_bytes)));
        let offer = Offer { revision, bytes, is_over_limit, batch: &|| Arc::clone(&batch) };
        let mut wakers = Vec::new();
        for token in interested {
            let watcher = self.groups.get(token).expect("the groups hold every watcher they find");
            if !watcher.stream.push_batch(watcher.id, token, &offer, &mut wakers) {
                self.groups.remove(token);
            }
        }
        if wakers.len() > 1 {
            (self.wake)(wakers);
        } else if let Some(waker) = wakers.pop() {
            waker.wake();
        }
    }

    /// Makes the watchers read the revisions up to `revision` from the store.
    fn send_to_history(&mut self, revision: Revision) {
        for token in self.groups.due_by(revision) {
            if let Some(watcher) = self.groups.remove(token) {
                let next = watcher.min.max(Revision(self.delivered.0 + 1));
                watcher.stream.fall_behind(watcher.id, token, next);
            }
        }
    }

    fn answer_progress(&mut self) {
        if self.awaiting_progress.is_empty() {
            return;
        }
        let delivered = self.delivered;
        self.awaiting_progress.retain(|(revision, stream)| {
            if *revision > delivered {
                return true;
            }
            stream.push_progress_of_all(delivered);
            false
        });
    }

    pub(super) fn new_token(&mut self) -> Token {
        self.next_token += 1;
        self.watchers += 1;
        Token(self.next_token)
    }

    /// The watcher is over, wherever it was.
    pub(super) fn forget(&mut self, token: Token) {
        self.leave(token);
        self.watchers -= 1;
    }

    /// Stops giving batches to a watcher.
    pub(super) fn leave(&mut self, token: Token) {
        self.groups.remove(token);
    }

    pub(super) fn join(&mut self, token: Token, watcher: Synced) {
        self.groups.insert(token, watcher);
    }

    pub(super) fn stream_ended(&mut self, number: u64, watchers: impl Iterator<Item = Token>) {
        for token in watchers {
            self.forget(token);
        }
        if let Some(stream) = self.streams.remove(&number) {
            self.awaiting_progress.retain(|(_, waiting)| !Arc::ptr_eq(waiting, &stream));
        }
    }
}
