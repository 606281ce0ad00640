//! One client's stream of watches: [`Requests`] takes what it asks, [`Stream`] gives what it is told.
//!
//! What always holds: the queue is in the order in which the client must be told, and a watcher is either
//! synced (the hub puts its batches into the queue) or behind (this stream reads its history), never both.

use std::sync::Arc;
use std::task::{Context, Poll};

use kvorum_core::types::Revision;

use super::catch_up::{CatchUp, CaughtUp, PlannedEvents, Resume, Source};
use super::groups::Synced;
use super::hub::Hub;
use super::queue::{Item, Next, Position, Shared, State, Watcher};
use super::watcher::{CloseReason, Create, Message, Refused, WatchId, is_empty, memory_bytes};
use crate::mvcc::{self, KeyRange};

/// Unsent messages at which no further request is taken from the client.
const UNSENT_MAX: usize = 16 * 1024;
/// Messages after which a watcher that is behind has its turn.
const TOLD_BEFORE_CATCH_UP: usize = 64;

/// A catch-up comes in messages of about this part of the queue limit, so that they fit the gateway's budget.
const CATCH_UP_DIVISOR: usize = 32;

/// Takes what a client asks of its stream. Cheap to clone; never blocks.
#[derive(Clone)]
pub struct Requests {
    hub: Hub,
    shared: Arc<Shared>,
}

impl Requests {
    /// Makes a watcher, or says in the stream why not.
    pub fn create(&self, create: Create) {
        self.create_within(create, |_| Ok(()));
    }

    /// Like [`Requests::create`], but refuses unless `admit` grants the watcher's bytes. The watcher holds the grant.
    /// No [`Requests::revoke`] runs between `admit` and the creation.
    pub fn create_within<R: Send + 'static>(
        &self,
        create: Create,
        admit: impl FnOnce(usize) -> Result<R, Refused>,
    ) {
        let mut hub = self.hub.inner.state.lock();
        let revision = self.hub.inner.store.revision();
        let mut state = self.shared.state.lock();
        if state.ended {
            return;
        }
        let memory = admit(memory_bytes(&create.range));
        match memory.and_then(|memory| Ok((self.refusal_or_id(&create, &mut state)?, memory))) {
            Err(reason) => state.queue.push_back(Item::Message(Message::Refused { reason, revision })),
            Ok((id, memory)) => {
                let token = hub.new_token();
                let (start, filters) = (create.start, create.filters);
                state.queue.push_back(Item::Message(Message::Created { id, revision }));
                state.watchers.insert(id, Watcher::new(token, &create, Box::new(memory)));
                if start == Revision(0) || start > revision {
                    let min = start.max(Revision(revision.0 + 1));
                    let stream = self.shared.clone();
                    hub.join(token, Synced { stream, id, range: create.range, filters, min });
                } else {
                    state.fall(id, token, start);
                }
            }
        }
        drop(state);
        drop(hub);
        self.shared.output.wake();
    }

    /// Rejects a create request. Clients match creates to responses by order, so this goes through the queue.
    pub fn refuse(&self, reason: Refused) {
        self.shared.push(Message::Refused { reason, revision: self.hub.inner.store.revision() });
    }

    fn refusal_or_id(&self, create: &Create, state: &mut State) -> Result<WatchId, Refused> {
        if create.start < Revision(0) {
            return Err(Refused::NegativeStart);
        }
        if is_empty(&create.range) {
            return Err(Refused::EmptyRange);
        }
        state.pick_id(create.id)
    }

    /// Ends a watcher; an unknown one is not answered.
    pub fn cancel(&self, id: WatchId) {
        let mut hub = self.hub.inner.state.lock();
        let Some(watcher) = self.shared.state.lock().watchers.remove(&id) else { return };
        hub.forget(watcher.token);
        let revision = self.hub.inner.store.revision();
        drop(hub);
        self.shared.push(Message::Canceled { id, revision });
    }

    /// Ends the watchers whose range is no longer readable. They get the events that are already queued, because a
    /// progress message in the queue may cover those.
    pub fn revoke(&self, is_readable: impl Fn(&KeyRange) -> bool) {
        let mut hub = self.hub.inner.state.lock();
        let revision = self.hub.inner.store.revision();
        let mut state = self.shared.state.lock();
        let State { watchers, queue, .. } = &mut *state;
        for (&id, watcher) in watchers.iter_mut() {
            let has_ended = matches!(watcher.position, Position::Compacted | Position::Revoked);
            if !has_ended && !is_readable(&watcher.range) {
                watcher.position = Position::Revoked;
                hub.leave(watcher.token);
                queue.push_back(Item::Revoked { id, token: watcher.token, revision });
            }
        }
        drop(state);
        drop(hub);
        self.shared.output.wake();
    }

    /// Asks for one [`Message::Progress`] of all watchers; dropped if any of them is not synced.
    pub fn progress(&self) {
        let mut hub = self.hub.inner.state.lock();
        let revision = self.hub.inner.store.revision();
        if hub.delivered >= revision {
            // With the hub held: a newer event would come before it otherwise, and clients go by the last revision.
            self.shared.push_progress_of_all(hub.delivered);
        } else if self.shared.state.lock().all_are_synced_at(revision) {
            hub.awaiting_progress.push((revision, self.shared.clone()));
        }
    }

    /// A progress interval is over: tells each quiet watcher that wants to know where it is.
    pub fn tick(&self) {
        let hub = self.hub.inner.state.lock();
        let revision = hub.delivered;
        let mut state = self.shared.state.lock();
        let State { watchers, queue, .. } = &mut *state;
        for (id, watcher) in watchers.iter_mut() {
            if watcher.quiet == Some(true) && watcher.is_synced_at(revision) {
                queue.push_back(Item::Message(Message::Progress { id: *id, revision }));
            }
            if watcher.quiet.is_some() {
                watcher.quiet = Some(true);
            }
        }
        drop(state);
        drop(hub);
        self.shared.output.wake();
    }

    /// The server ends the stream: nothing is told after the reason.
    pub fn close(&self, reason: CloseReason) {
        self.shared.close(reason);
    }

    /// Ready while the client takes its messages in good time.
    pub fn poll_ready(&self, context: &mut Context<'_>) -> Poll<()> {
        self.shared.input.register(context.waker());
        let state = self.shared.state.lock();
        if state.ended || state.unsent() < UNSENT_MAX { Poll::Ready(()) } else { Poll::Pending }
    }
}

/// Gives what the client is to be told. Dropping it ends all watchers of the stream.
pub struct Stream {
    hub: Hub,
    /// The hub's name for it.
    number: u64,
    catch_up_bytes_max: usize,
    shared: Arc<Shared>,
    /// Events with a value that waits for its repair. They precede everything in the queue.
    unread: Option<PlannedEvents>,
}

impl Hub {
    /// A new stream without watchers.
    pub fn stream(&self) -> Stream {
        let mut state = self.inner.state.lock();
        let number = state.next_stream;
        state.next_stream += 1;
        let shared = Arc::new(Shared::default());
        if state.is_closed {
            shared.close(CloseReason::Stopped);
        }
        state.streams.insert(number, shared.clone());
        Stream::new(self.clone(), number, shared, state.queued_bytes_max / CATCH_UP_DIVISOR)
    }
}

impl Stream {
    fn new(hub: Hub, number: u64, shared: Arc<Shared>, catch_up_bytes_max: usize) -> Self {
        Stream { hub, number, catch_up_bytes_max, shared, unread: None }
    }

    pub fn requests(&self) -> Requests {
        Requests { hub: self.hub.clone(), shared: self.shared.clone() }
    }

    /// As [`Stream::take`], and arranges to be woken when there is nothing.
    pub fn poll_take(&mut self, context: &mut Context<'_>) -> Poll<Next> {
        self.shared.output.register(context.waker());
        match self.take() {
            Next::Nothing => Poll::Pending,
            next => Poll::Ready(next),
        }
    }

    /// Returns the next message or catch-up. May wait for the disk to read previous values.
    ///
    /// While a value is damaged, the stream pauses before its event and returns [`Next::Nothing`]. Each call tries
    /// again, so a caller that polls continues after the next event or tick.
    pub fn take(&mut self) -> Next {
        if let Some(planned) = self.unread.take() {
            return self.load(planned).map_or(Next::Nothing, Next::Message);
        }
        match self.pop() {
            Next::CatchUp(search @ CatchUp { source: Source::Queue(_), .. }) => {
                let planned = search.run(&self.hub.inner.store).planned;
                self.load(planned).map_or(Next::Nothing, Next::Message)
            }
            next => next,
        }
    }

    /// Like [`Stream::poll_take`], but never reads the disk: queued events that are large or need previous values
    /// also come as a [`CatchUp`]. The caller must send its events before it polls again.
    pub fn poll_unloaded(&mut self, context: &mut Context<'_>) -> Poll<Next> {
        self.shared.output.register(context.waker());
        match self.pop() {
            Next::Nothing => Poll::Pending,
            next => Poll::Ready(next),
        }
    }

    fn pop(&mut self) -> Next {
        loop {
            let mut state = self.shared.state.lock();
            if (state.queue.is_empty() || state.told >= TOLD_BEFORE_CATCH_UP)
                && let Some(catch_up) = state.next_catch_up(self.catch_up_bytes_max, &self.hub.inner.scans)
            {
                state.told = 0;
                return Next::CatchUp(catch_up);
            }
            if state.unsent() == UNSENT_MAX / 2 {
                self.shared.input.wake();
            }
            let Some(item) = state.queue.pop_front() else {
                let capacity = 2 * state.watchers.len() + 64;
                state.queue.shrink_to(capacity);
                return Next::Nothing;
            };
            state.told += 1;
            match item {
                Item::Message(message) => return Next::Message(message),
                Item::Fell { id, token, next } => {
                    if let Some(watcher) = state.live_watcher(id, token) {
                        watcher.position = Position::Behind(next);
                        state.behind.push_back((id, token));
                    }
                }
                Item::Revoked { id, token, revision } => {
                    // The client may have canceled the watcher, and given its ID to another.
                    if state.watcher(id, token).is_some() {
                        state.watchers.remove(&id);
                        drop(state);
                        self.hub.inner.state.lock().forget(token);
                        return Next::Message(Message::Revoked { id, revision });
                    }
                }
                Item::Batch { id, token, batch } => {
                    state.backlog.pop(&batch);
                    if let Some(watcher) = state.watcher(id, token) {
                        return watcher.deliver(id, batch);
                    }
                }
            }
        }
    }

    /// Takes the result of a [`CatchUp`] and reads its values. The message precedes everything in the queue.
    pub fn caught_up(&mut self, done: CaughtUp) -> Option<Message> {
        if !self.may_send(&done.resume) {
            return None;
        }
        self.resume(done.resume).or_else(|| self.load(done.planned))
    }

    /// Returns whether the events of a finished [`CatchUp`] may be sent. A search of the history may have found events
    /// that were written after its watcher was revoked.
    pub fn may_send(&self, resume: &Resume) -> bool {
        let is_from_queue = matches!(resume.next, Ok(None));
        is_from_queue || self.shared.state.lock().live_watcher(resume.id, resume.token).is_some()
    }

    fn load(&mut self, planned: PlannedEvents) -> Option<Message> {
        planned.events.first()?;
        match planned.load(&self.hub.inner.store) {
            Ok(message) => Some(message),
            Err(mvcc::Error::Storage) => {
                self.unread = Some(planned);
                None
            }
            Err(_) => Some(Message::Closed(CloseReason::Storage)),
        }
    }

    /// Advances a watcher past the events of a [`CatchUp`]. Returns a message if the search failed.
    pub fn resume(&mut self, Resume { id, token, has_events, next }: Resume) -> Option<Message> {
        let next = match next {
            Ok(next) => next?,
            Err(mvcc::Error::Compacted) => {
                self.shared.state.lock().live_watcher(id, token)?.position = Position::Compacted;
                return Some(Message::Compacted { id, compacted: self.hub.inner.store.compacted_revision() });
            }
            Err(_) => return Some(Message::Closed(CloseReason::Storage)),
        };
        let mut hub = self.hub.inner.state.lock();
        let mut state = self.shared.state.lock();
        let watcher = state.live_watcher(id, token)?;
        if has_events {
            watcher.mark_told();
        }
        if next > hub.delivered {
            watcher.position = Position::Synced;
            let (range, filters) = (watcher.range.clone(), watcher.filters);
            hub.join(token, Synced { stream: self.shared.clone(), id, range, filters, min: next });
        } else {
            watcher.position = Position::Behind(next);
            state.behind.push_back((id, token));
        }
        None
    }
}

impl Drop for Stream {
    fn drop(&mut self) {
        let mut hub = self.hub.inner.state.lock();
        let mut state = self.shared.state.lock();
        state.ended = true;
        state.queue.clear();
        let watchers = std::mem::take(&mut state.watchers);
        drop(state);
        hub.stream_ended(self.number, watchers.into_values().map(|watcher| watcher.token));
        drop(hub);
        self.shared.input.wake();
    }
}
