//! When openraft hears that our own disk has what was appended.
//!
//! A leader's disk is one of a quorum: where others vote, nothing is committed by it before a follower has
//! answered. To wake the Raft thread for it earlier is in vain, so the news waits for the next answer and is told
//! together with it.

use std::io;
use std::sync::Arc;

use openraft::storage::IOFlushed;
use parking_lot::Mutex;

use crate::types::TypeConfig;

/// Shared by the log, the links to the followers, and whoever knows about the membership.
#[derive(Clone, Default)]
pub(crate) struct Flushed(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    /// This member leads, and its disk alone commits nothing.
    needs_others: bool,
    /// Through this index a follower has answered.
    answered: Option<u64>,
    /// The newest news; openraft needs no older one beside it.
    held: Option<IOFlushed<TypeConfig>>,
}

impl Flushed {
    pub(crate) fn are_others_needed(&self) -> bool {
        self.0.lock().needs_others
    }

    /// The log is on our disk through this index, or could not be written.
    pub(crate) fn here(&self, through: u64, result: io::Result<()>, tell: IOFlushed<TypeConfig>) {
        let mut state = self.0.lock();
        if result.is_ok() && state.needs_others && state.answered < Some(through) {
            state.held = Some(tell);
            return;
        }
        drop(state);
        tell.io_completed(result);
    }

    /// A follower has the log through this index. What is held may reach further: our disk has gone on meanwhile, and what
    /// both have is committed by it.
    pub(crate) fn there(&self, through: u64) {
        let mut state = self.0.lock();
        state.answered = state.answered.max(Some(through));
        let due = state.held.take();
        drop(state);
        tell(due);
    }

    /// Called at every change of that, and every now and then besides: no news is held for long.
    pub(crate) fn needs_others(&self, needs_others: bool) {
        let mut state = self.0.lock();
        if state.needs_others != needs_others {
            // What followers had of an earlier leader's log says nothing.
            (state.needs_others, state.answered) = (needs_others, None);
        }
        let due = state.held.take();
        drop(state);
        tell(due);
    }
}

fn tell(news: Option<IOFlushed<TypeConfig>>) {
    if let Some(news) = news {
        news.io_completed(Ok(()));
    }
}

#[cfg(test)]
mod tests {
    use openraft::type_config::TypeConfigExt;
    use tokio::sync::oneshot;

    use super::*;

    type Told = oneshot::Receiver<Result<(), io::Error>>;

    fn flush(flushed: &Flushed, through: u64, result: io::Result<()>) -> Told {
        let (signal, told) = TypeConfig::oneshot();
        flushed.here(through, result, IOFlushed::signal(signal));
        told
    }

    #[track_caller]
    fn is_told(told: &mut Told, expected: bool) {
        assert_eq!(told.try_recv().is_ok(), expected);
    }

    #[test]
    fn a_leader_with_others_hears_of_its_disk_with_the_first_answer() {
        let flushed = Flushed::default();
        flushed.needs_others(true);
        let mut told = flush(&flushed, 7, Ok(()));
        is_told(&mut told, false);
        flushed.there(7);
        is_told(&mut told, true);
        // Entries come without a break, and our disk is ahead of the followers each time.
        for index in 8..12 {
            let mut told = flush(&flushed, index, Ok(()));
            is_told(&mut told, false);
            flushed.there(index - 1);
            is_told(&mut told, true);
        }
        // Followers were faster.
        flushed.there(19);
        is_told(&mut flush(&flushed, 19, Ok(())), true);
    }

    #[test]
    fn who_follows_or_is_alone_hears_at_once() {
        let flushed = Flushed::default();
        is_told(&mut flush(&flushed, 1, Ok(())), true);
        flushed.needs_others(true);
        let mut told = flush(&flushed, 2, Ok(()));
        is_told(&mut told, false);
        flushed.needs_others(false);
        is_told(&mut told, true);
        is_told(&mut flush(&flushed, 3, Ok(())), true);
    }

    #[test]
    fn a_disk_that_fails_and_followers_that_do_not_answer_are_told_of() {
        let flushed = Flushed::default();
        flushed.needs_others(true);
        is_told(&mut flush(&flushed, 1, Err(io::Error::other("full"))), true);
        let mut told = flush(&flushed, 2, Ok(()));
        flushed.needs_others(true);
        is_told(&mut told, true);
    }

    #[test]
    fn what_followers_had_of_another_leader_does_not_count() {
        let flushed = Flushed::default();
        flushed.needs_others(true);
        flushed.there(90);
        flushed.needs_others(false);
        flushed.needs_others(true);
        is_told(&mut flush(&flushed, 80, Ok(())), false);
    }
}
