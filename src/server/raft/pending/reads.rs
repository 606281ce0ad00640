//! The linearizable reads that wait for the next round of [`crate::requests::read_index`].
//!
//! A read never joins a round that is in progress, because that round may have started before the read did.

use std::mem;

use parking_lot::Mutex;
use tokio::sync::{Notify, oneshot};
use tokio::time::Instant;

use super::applied::Waiter;
use crate::error::Error;

#[derive(Default)]
pub(crate) struct Reads {
    next: Mutex<Round>,
    /// Wakes the Raft thread.
    round_due: Notify,
    /// Wakes [`Reads::request_rounds`].
    reader_joined: Notify,
}

/// The participants of one round.
#[derive(Default)]
pub(crate) struct Round {
    /// When the first of them joined.
    pub since: Option<Instant>,
    pub readers: Vec<Waiter>,
    /// Followers need only the index, and do not wait until this member has applied it.
    pub followers: Vec<oneshot::Sender<Option<u64>>>,
    is_stopped: bool,
}

impl Reads {
    /// Waits until this member has applied everything that was committed at the time of the call.
    pub(crate) async fn wait(&self) -> Result<(), Error> {
        let (reader, response) = oneshot::channel();
        if self.join(|round| round.readers.push(reader)) {
            self.reader_joined.notify_one();
        }
        response.await.unwrap_or(Err(Error::Stopped))
    }

    /// Returns the read index of the next round, on behalf of a follower.
    pub(crate) async fn index_for_follower(&self) -> Option<u64> {
        let (follower, index) = oneshot::channel();
        self.join(|round| round.followers.push(follower));
        // A follower must not wait for this member's API thread.
        self.round_due.notify_one();
        index.await.ok().flatten()
    }

    /// Returns whether the caller is the first in the round.
    fn join(&self, add: impl FnOnce(&mut Round)) -> bool {
        let mut round = self.next.lock();
        if round.is_stopped {
            return false;
        }
        add(&mut round);
        let is_first = round.since.is_none();
        if is_first {
            round.since = Some(Instant::now());
        }
        is_first
    }

    /// Wakes the Raft thread whenever readers have joined. This runs on the readers' runtime, so it is scheduled after
    /// the readers that are ready, and they all share one cross-thread wake-up.
    pub(crate) async fn request_rounds(&self) {
        loop {
            self.reader_joined.notified().await;
            self.round_due.notify_one();
        }
    }

    pub(crate) async fn wait_until_due(&self) {
        self.round_due.notified().await;
    }

    pub(crate) fn take_round(&self) -> Round {
        let mut round = self.next.lock();
        let is_stopped = round.is_stopped;
        mem::replace(&mut *round, Round { is_stopped, ..Round::default() })
    }

    pub(crate) fn stop(&self) {
        self.next.lock().is_stopped = true;
        // A dropped waiter resolves to `Error::Stopped`.
        drop(self.take_round());
    }
}
