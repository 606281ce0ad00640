//! Watching the key space: who wants to know of which keys, and in what order they learn it.
//!
//! The pipeline: `apply` tells the [`Hub`] of each revision -> the hub finds the watchers in step with the
//! store (synced) and puts the shared batch into their streams' queues -> the stream hands out messages.
//! A watcher that is behind (it starts in the past, or its stream did not keep up) is not known to the hub:
//! its stream reads the history until it has caught up, then joins. So no queue grows without bound.
//!
//! Rules and texts as etcd's (docs/start/compatibility.md). No async and no clock here: the caller polls, and says
//! when a progress tick is due.

mod batch;
mod catch_up;
mod groups;
mod hub;
mod queue;
mod ranges;
mod scans;
mod stream;
mod watcher;

#[cfg(test)]
mod tests;

pub use catch_up::{CatchUp, CaughtUp};
pub use catch_up::{PlannedEvent, PlannedEvents, Resume};
pub use hub::{Counts, Hub};
pub use queue::Next;
pub use stream::{Requests, Stream};
pub use watcher::{CloseReason, Create, Filters, Message, Refused, Told, WatchId};
