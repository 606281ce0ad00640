//! Finds a watcher's events and their previous versions. Values are read later, when the response is sent.

use std::sync::Arc;

use kvorum_core::types::Revision;

use super::batch::Batch;
use super::scans::Scans;
use super::watcher::{Filters, Message, Token, Told, WatchId, wants};
use crate::mvcc::{Entry, Error, Event, EventKind, KeyRange, KeyValue, SOON_DONE_KEYS, Store};

/// Distinct revisions in one message of a watcher that catches up, as in etcd.
const REVISIONS_MAX: usize = 1000;

/// A search for one watcher's next events.
#[derive(Debug)]
pub struct CatchUp {
    pub(super) id: WatchId,
    pub(super) token: Token,
    pub(super) range: KeyRange,
    pub(super) filters: Filters,
    pub(super) prev_kv: bool,
    pub(super) fragment: bool,
    pub(super) source: Source,
}

#[derive(Debug)]
pub(super) enum Source {
    /// The message ends after the revision that brings it to `bytes_max`.
    History {
        from: Revision,
        bytes_max: usize,
        scans: Arc<Scans>,
    },
    Queue(Arc<Batch>),
}

/// The result of a [`CatchUp`].
#[derive(Debug)]
pub struct CaughtUp {
    pub planned: PlannedEvents,
    pub resume: Resume,
}

/// How a watcher continues after a [`CatchUp`].
#[derive(Debug)]
pub struct Resume {
    pub(super) id: WatchId,
    pub(super) token: Token,
    pub(super) has_events: bool,
    /// The next revision to read from the history. `None` if the events came from the queue.
    pub(super) next: Result<Option<Revision>, Error>,
}

/// A [`Message::Events`] before its values are read. It may be empty.
#[derive(Debug)]
pub struct PlannedEvents {
    pub id: WatchId,
    pub revision: Revision,
    pub events: Vec<PlannedEvent>,
    pub fragment: bool,
}

#[derive(Debug)]
pub struct PlannedEvent {
    current: Current,
    pub previous: Option<Entry>,
}

#[derive(Debug)]
enum Current {
    Queued(Arc<Batch>, usize),
    Stored(Entry),
}

impl CatchUp {
    /// Returns whether the search is short enough for a thread that must not block.
    pub fn is_short(&self, store: &Store) -> bool {
        match &self.source {
            Source::History { from, .. } => store.is_short_history(&self.range, *from),
            Source::Queue(batch) => batch.len() <= SOON_DONE_KEYS,
        }
    }

    pub fn run(self, store: &Store) -> CaughtUp {
        self.plan(store)
    }

    /// Runs the search. It has no side effects and never reads the disk.
    pub fn plan(&self, store: &Store) -> CaughtUp {
        let mut events = Vec::new();
        let (revision, next) = match &self.source {
            Source::Queue(batch) => {
                let positions = batch.candidates(&self.range);
                events.reserve_exact(positions.len());
                events.extend(
                    positions.into_iter().filter_map(|at| self.plan_queued(store, batch, at as usize)),
                );
                (batch.revision, Ok(None))
            }
            Source::History { from, bytes_max, scans } => {
                let revision = store.revision();
                let next = self.search_history(store, *from, *bytes_max, scans, &mut events);
                (next.map_or(revision, |next| revision.max(Revision(next.0 - 1))), next.map(Some))
            }
        };
        CaughtUp {
            resume: Resume { id: self.id, token: self.token, has_events: !events.is_empty(), next },
            planned: PlannedEvents { id: self.id, revision, events, fragment: self.fragment },
        }
    }

    /// Returns the revision to continue from.
    fn search_history(
        &self,
        store: &Store,
        from: Revision,
        bytes_max: usize,
        scans: &Scans,
        events: &mut Vec<PlannedEvent>,
    ) -> Result<Revision, Error> {
        let (changes, next) =
            store.find_events(&self.range, from, REVISIONS_MAX, bytes_max, &|block, scan| {
                scans.recall(&self.range, block, scan)
            })?;
        events.reserve_exact(changes.iter().map(|(_, entries)| entries.len()).sum());
        let mut bytes = 0;
        for (revision, entries) in changes {
            if bytes >= bytes_max {
                return Ok(revision);
            }
            for entry in entries {
                let entry_bytes = entry.stored_len();
                if let Some(event) = self.plan_stored(store, entry) {
                    bytes += entry_bytes + event.previous.as_ref().map_or(0, Entry::stored_len);
                    events.push(event);
                }
            }
        }
        Ok(next)
    }

    fn plan_queued(&self, store: &Store, batch: &Arc<Batch>, position: usize) -> Option<PlannedEvent> {
        let Some(event) = batch.events.get(position) else {
            return self.plan_stored(store, batch.entries[position].clone());
        };
        self.wants(event).then(|| PlannedEvent {
            current: Current::Queued(Arc::clone(batch), position),
            previous: self.find_previous(store, event),
        })
    }

    fn plan_stored(&self, store: &Store, entry: Entry) -> Option<PlannedEvent> {
        let event = Some(entry.event_head()).filter(|event| self.wants(event))?;
        Some(PlannedEvent { current: Current::Stored(entry), previous: self.find_previous(store, &event) })
    }

    fn wants(&self, event: &Event) -> bool {
        wants(&self.range, self.filters, event)
    }

    fn find_previous(&self, store: &Store, Event { kind, kv }: &Event) -> Option<Entry> {
        let is_create = *kind == EventKind::Put && kv.create_revision == kv.mod_revision;
        (self.prev_kv && !is_create).then(|| store.find_at(&kv.key, Revision(kv.mod_revision.0 - 1)))?
    }
}

impl PlannedEvents {
    /// Reads the values. May wait for the disk. Fails like [`Store::reload`].
    pub(super) fn load(&self, store: &Store) -> Result<Message, Error> {
        let PlannedEvents { id, revision, fragment, .. } = *self;
        let read = |entries: &[Entry]| Entry::load(entries).or_else(|_| store.reload(entries));
        Ok(Message::Events { id, revision, events: PlannedEvent::load(&self.events, read)?, fragment })
    }
}

impl PlannedEvent {
    /// Returns the event as far as it is in memory, and the length of its value if that is still to be read.
    pub fn head(&self) -> (Event, usize) {
        match &self.current {
            Current::Queued(batch, index) => (batch.events[*index].clone(), 0),
            Current::Stored(entry) => (entry.event_head(), entry.value_len()),
        }
    }

    /// Completes the events with the values that `read` returns.
    pub fn load<E>(
        events: &[Self],
        read: impl Fn(&[Entry]) -> Result<Vec<KeyValue>, E>,
    ) -> Result<Vec<Told>, E> {
        // One read serves both, because a value and its previous value share their base.
        let mut entries: Vec<_> = events.iter().filter_map(Self::stored).cloned().collect();
        let stored_count = entries.len();
        entries.extend(events.iter().filter_map(|event| event.previous.clone()));
        let mut values = read(&entries)?;
        let mut previous = values.split_off(stored_count).into_iter();
        let mut current = values.into_iter();
        let complete = |planned: &Self| {
            let (mut event, _) = planned.head();
            if let Some(kv) = planned.stored().and_then(|_| current.next()) {
                event.kv.value = kv.value;
            }
            Told { event, prev_kv: planned.previous.as_ref().and_then(|_| previous.next()) }
        };
        Ok(events.iter().map(complete).collect())
    }

    fn stored(&self) -> Option<&Entry> {
        match &self.current {
            Current::Queued(..) => None,
            Current::Stored(entry) => Some(entry),
        }
    }
}
