//! Collects the events of one write, up to a memory limit.
//!
//! A small entry can change any number of keys. Past the limit, its events are dropped, and the watch hub finds
//! them in the store.

use super::op::Event;

type OnOmitted = dyn Fn(&[Event]) + Send + Sync;

/// The memory that the events of one write may take.
pub(super) struct EventLimit {
    pub(super) bytes: usize,
    pub(super) on_omitted: Box<OnOmitted>,
}

#[derive(Default)]
pub(super) struct Recorder<'a> {
    pub(super) limit: Option<&'a EventLimit>,
    events: Vec<Event>,
    bytes: usize,
    count: usize,
}

impl<'a> Recorder<'a> {
    pub(super) fn new(limit: Option<&'a EventLimit>) -> Self {
        Self { limit, ..Self::default() }
    }

    /// Returns the number of events, including the omitted ones.
    pub(super) fn count(&self) -> usize {
        self.count
    }

    /// `loaded_bytes` is the part of the event that was read from the store. The rest shares the log entry's memory.
    pub(super) fn push(&mut self, event: Event, loaded_bytes: usize) {
        self.count += 1;
        self.bytes += size_of::<Event>() + loaded_bytes;
        self.events.push(event);
        if self.limit.is_some_and(|limit| self.bytes > limit.bytes) {
            self.omit();
        }
    }

    /// Returns all events, or none.
    pub(super) fn finish(mut self) -> Vec<Event> {
        if self.events.len() < self.count {
            self.omit();
        }
        self.events
    }

    fn omit(&mut self) {
        self.limit.inspect(|limit| (limit.on_omitted)(&self.events));
        self.events.clear();
        self.bytes = 0;
    }
}
