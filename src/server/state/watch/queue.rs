//! The queue and the watchers of one stream, which the hub and both halves of the stream share.
//!
//! The queue is limited in batches and in bytes. A watcher whose batch does not fit falls behind.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::task::Waker;

use futures::task::AtomicWaker;
use kvorum_core::types::Revision;
use parking_lot::Mutex;

use super::batch::Batch;
use super::catch_up::{CatchUp, Source};
use super::scans::Scans;
use super::watcher::{CloseReason, Create, Filters, Message, Refused, Token, Told, WatchId, wants};
use crate::mvcc::KeyRange;

/// Batches that wait for a slow client before its watchers fall back on history.
const BATCHES_MAX: usize = 1024;
/// The same limit in bytes.
const QUEUE_BYTES_MAX: usize = 16 << 20;
/// A stream may queue this much even if stalled streams have used up the hub's limit.
const QUEUE_BYTES_MIN: usize = 32 << 10;
/// A larger batch is planned, so that it can be sent piece by piece.
const DIRECT_BYTES_MAX: usize = 32 << 10;
pub(super) const ITEM_BYTES: usize = size_of::<Item>();

/// What both halves of a stream and the hub share.
#[derive(Default)]
pub(super) struct Shared {
    pub(super) state: Mutex<State>,
    /// Wakes who waits for messages.
    pub(super) output: AtomicWaker,
    /// Wakes who waits until requests may be taken again.
    pub(super) input: AtomicWaker,
}

#[derive(Default)]
pub(super) struct State {
    pub(super) queue: VecDeque<Item>,
    pub(super) backlog: Backlog,
    pub(super) watchers: BTreeMap<WatchId, Watcher>,
    next_id: i64,
    /// Watchers that are behind, next to be served first.
    pub(super) behind: VecDeque<(WatchId, Token)>,
    /// Messages since the last catch-up.
    pub(super) told: usize,
    pub(super) ended: bool,
}

/// The batches in a queue. A batch counts once, however many of the stream's watchers receive it.
#[derive(Default)]
pub(super) struct Backlog {
    batches: usize,
    items: usize,
    bytes: usize,
    last_pushed: Revision,
    last_popped: Revision,
}

/// A batch that the hub builds only if a stream accepts it.
pub(super) struct Offer<'a> {
    pub(super) revision: Revision,
    pub(super) bytes: usize,
    pub(super) is_over_limit: bool,
    pub(super) batch: &'a dyn Fn() -> Arc<Batch>,
}

impl Backlog {
    fn try_push(&mut self, offer: &Offer<'_>) -> bool {
        if offer.revision != self.last_pushed {
            let queued = self.bytes + self.items * ITEM_BYTES;
            let fits = if offer.is_over_limit {
                queued + offer.bytes <= QUEUE_BYTES_MIN
            } else {
                queued < QUEUE_BYTES_MAX
            };
            if !fits || self.batches == BATCHES_MAX {
                return false;
            }
            self.last_pushed = offer.revision;
            self.batches += 1;
            self.bytes += offer.bytes;
        }
        self.items += 1;
        true
    }

    pub(super) fn pop(&mut self, batch: &Batch) {
        self.items -= 1;
        if batch.revision != self.last_popped {
            self.last_popped = batch.revision;
            self.batches -= 1;
            self.bytes -= batch.bytes;
        }
    }
}

pub(super) enum Item {
    /// Passed on as it is.
    Message(Message),
    Batch {
        id: WatchId,
        token: Token,
        batch: Arc<Batch>,
    },
    /// The watcher's batches before this place in the queue were the last that the hub gave.
    Fell {
        id: WatchId,
        token: Token,
        next: Revision,
    },
    /// The watcher ends here. Its batches before this place were written while its user could read them.
    Revoked {
        id: WatchId,
        token: Token,
        revision: Revision,
    },
}

pub(super) struct Watcher {
    pub(super) token: Token,
    pub(super) range: KeyRange,
    start: Revision,
    pub(super) filters: Filters,
    prev_kv: bool,
    fragment: bool,
    pub(super) position: Position,
    /// None: the client does not want ticks. Some(true): nothing was told since the last tick.
    pub(super) quiet: Option<bool>,
    _memory: Box<dyn Send>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Position {
    Synced,
    /// Out of the hub; batches that it gave before are still in the queue.
    Falling,
    /// All revisions below this one are told.
    Behind(Revision),
    /// Told so; counts as not synced until the client cancels it, as in etcd.
    Compacted,
    /// Out of the hub for good, with an [`Item::Revoked`] in the queue.
    Revoked,
}

/// What is to be done next for a stream.
#[derive(Debug)]
pub enum Next {
    Message(Message),
    /// Run it, wherever, and give the result to [`Stream::caught_up`](super::Stream::caught_up).
    CatchUp(CatchUp),
    Nothing,
}

impl Shared {
    /// Queues a batch and adds the stream's waker to `wakers`. Returns false if the watcher has fallen behind.
    pub(super) fn push_batch(
        &self,
        id: WatchId,
        token: Token,
        offer: &Offer<'_>,
        wakers: &mut Vec<Waker>,
    ) -> bool {
        let mut state = self.state.lock();
        let fits = state.backlog.try_push(offer);
        if fits {
            state.queue.push_back(Item::Batch { id, token, batch: (offer.batch)() });
        } else {
            state.fall(id, token, offer.revision);
        }
        drop(state);
        wakers.extend(self.output.take());
        fits
    }

    /// Called by the hub when it has not the events from `next` on.
    pub(super) fn fall_behind(&self, id: WatchId, token: Token, next: Revision) {
        self.state.lock().fall(id, token, next);
        self.output.wake();
    }

    /// Called by the hub, in order with the batches.
    pub(super) fn push_progress_of_all(&self, revision: Revision) {
        let mut state = self.state.lock();
        if state.all_are_synced_at(revision) {
            state.queue.push_back(Item::Message(Message::Progress { id: WatchId::NONE, revision }));
            drop(state);
            self.output.wake();
        }
    }

    pub(super) fn close(&self, reason: CloseReason) {
        self.push(Message::Closed(reason));
    }

    pub(super) fn push(&self, message: Message) {
        self.state.lock().queue.push_back(Item::Message(message));
        self.output.wake();
    }
}

impl State {
    pub(super) fn watcher(&mut self, id: WatchId, token: Token) -> Option<&mut Watcher> {
        self.watchers.get_mut(&id).filter(|w| w.token == token)
    }

    /// Returns the watcher if it may get more events than those in the queue.
    pub(super) fn live_watcher(&mut self, id: WatchId, token: Token) -> Option<&mut Watcher> {
        self.watcher(id, token).filter(|watcher| watcher.position != Position::Revoked)
    }

    /// Returns the number of queued items other than batches, which have their own limit.
    pub(super) fn unsent(&self) -> usize {
        self.queue.len() - self.backlog.items
    }

    pub(super) fn fall(&mut self, id: WatchId, token: Token, next: Revision) {
        if let Some(watcher) = self.live_watcher(id, token) {
            watcher.position = Position::Falling;
            self.queue.push_back(Item::Fell { id, token, next });
        }
    }

    /// etcd's condition for telling progress; without watchers there is nobody to tell.
    pub(super) fn all_are_synced_at(&self, revision: Revision) -> bool {
        !self.watchers.is_empty() && self.watchers.values().all(|w| w.is_synced_at(revision))
    }

    pub(super) fn pick_id(&mut self, wanted: WatchId) -> Result<WatchId, Refused> {
        if wanted != WatchId::AUTO {
            let taken = self.watchers.contains_key(&wanted);
            return if taken { Err(Refused::DuplicateId) } else { Ok(wanted) };
        }
        while self.watchers.contains_key(&WatchId(self.next_id)) {
            self.next_id += 1;
        }
        self.next_id += 1;
        Ok(WatchId(self.next_id - 1))
    }

    pub(super) fn next_catch_up(&mut self, bytes_max: usize, scans: &Arc<Scans>) -> Option<CatchUp> {
        while let Some((id, token)) = self.behind.pop_front() {
            if let Some(watcher) = self.watcher(id, token)
                && let Position::Behind(from) = watcher.position
            {
                return Some(
                    watcher.search(id, Source::History { from, bytes_max, scans: Arc::clone(scans) }),
                );
            }
        }
        None
    }
}

impl Watcher {
    pub(super) fn new(token: Token, create: &Create, memory: Box<dyn Send>) -> Self {
        Watcher {
            token,
            range: create.range.clone(),
            start: create.start,
            filters: create.filters,
            prev_kv: create.prev_kv,
            fragment: create.fragment,
            position: Position::Synced,
            quiet: create.progress_notify.then_some(true),
            _memory: memory,
        }
    }

    fn search(&self, id: WatchId, source: Source) -> CatchUp {
        let Watcher { token, filters, prev_kv, fragment, .. } = *self;
        CatchUp { id, token, range: self.range.clone(), filters, prev_kv, fragment, source }
    }

    pub(super) fn deliver(&mut self, id: WatchId, batch: Arc<Batch>) -> Next {
        self.mark_told();
        if self.prev_kv || batch.bytes > DIRECT_BYTES_MAX || !batch.entries.is_empty() {
            return Next::CatchUp(self.search(id, Source::Queue(batch)));
        }
        let wanted = batch.events.iter().filter(|event| wants(&self.range, self.filters, event));
        let events = wanted.map(|event| Told { event: event.clone(), prev_kv: None }).collect();
        Next::Message(Message::Events { id, revision: batch.revision, events, fragment: self.fragment })
    }

    /// The next progress tick leaves it out.
    pub(super) fn mark_told(&mut self) {
        self.quiet = self.quiet.map(|_| false);
    }

    pub(super) fn is_synced_at(&self, revision: Revision) -> bool {
        self.position == Position::Synced && self.start <= revision
    }
}
