//! Decides when openraft is notified that this member's WAL is synced. It is never notified before the sync.
//!
//! If other members vote, the leader's sync commits nothing until a follower has acknowledged the entries. Waking the
//! Raft thread earlier would be wasted, so the notification is held until the next acknowledgement.

use std::io;
use std::sync::Arc;

use openraft::storage::IOFlushed;
use parking_lot::Mutex;

use crate::types::TypeConfig;

/// Shared by the log store, the append links and the monitor.
#[derive(Clone, Default)]
pub(crate) struct SyncGate(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    /// This member leads, and cannot commit on its own.
    needs_followers: bool,
    /// The highest index that a follower has acknowledged.
    acknowledged: Option<u64>,
    /// The latest notification, which supersedes earlier ones.
    held: Option<IOFlushed<TypeConfig>>,
    /// The first and the last entry that are appended but not synced.
    unsynced: Option<(u64, u64)>,
}

impl SyncGate {
    pub(crate) fn needs_followers(&self) -> bool {
        self.0.lock().needs_followers
    }

    pub(crate) fn on_append(&self, first: u64, last: u64) {
        self.0.lock().unsynced.get_or_insert((first, last)).1 = last;
    }

    pub(crate) fn first_unsynced(&self) -> Option<u64> {
        self.0.lock().unsynced.map(|(first, _)| first)
    }

    /// Reports the result of syncing the log through this index.
    pub(crate) fn on_local_sync(
        &self,
        through: u64,
        result: io::Result<()>,
        callback: IOFlushed<TypeConfig>,
    ) {
        let mut state = self.0.lock();
        state.unsynced =
            state.unsynced.filter(|(_, last)| *last > through).map(|(_, last)| (through + 1, last));
        if result.is_ok() && state.needs_followers && state.acknowledged < Some(through) {
            state.held = Some(callback);
            return;
        }
        drop(state);
        callback.io_completed(result);
    }

    /// Reports that a follower has the log through this index. The held notification is released even if it reaches
    /// further, because the entries that both members have can now be committed.
    pub(crate) fn on_follower_ack(&self, through: u64) {
        let mut state = self.0.lock();
        state.acknowledged = state.acknowledged.max(Some(through));
        let due = state.held.take();
        drop(state);
        release(due);
    }

    /// Call this at every change and also periodically, so that no notification is held for long.
    pub(crate) fn set_needs_followers(&self, needs_followers: bool) {
        let mut state = self.0.lock();
        if state.needs_followers != needs_followers {
            // Acknowledgements from an earlier term do not count.
            (state.needs_followers, state.acknowledged) = (needs_followers, None);
        }
        let due = state.held.take();
        drop(state);
        release(due);
    }
}

fn release(callback: Option<IOFlushed<TypeConfig>>) {
    if let Some(callback) = callback {
        callback.io_completed(Ok(()));
    }
}

#[cfg(test)]
mod tests {
    use openraft::type_config::TypeConfigExt;
    use tokio::sync::oneshot;

    use super::*;

    type Notified = oneshot::Receiver<Result<(), io::Error>>;

    fn flush(gate: &SyncGate, through: u64, result: io::Result<()>) -> Notified {
        let (signal, notified) = TypeConfig::oneshot();
        gate.on_local_sync(through, result, IOFlushed::signal(signal));
        notified
    }

    #[track_caller]
    fn assert_notified(notified: &mut Notified, expected: bool) {
        assert_eq!(notified.try_recv().is_ok(), expected);
    }

    #[test]
    fn a_leader_is_notified_with_the_first_acknowledgement() {
        let gate = SyncGate::default();
        gate.set_needs_followers(true);
        let mut notified = flush(&gate, 7, Ok(()));
        assert_notified(&mut notified, false);
        gate.on_follower_ack(7);
        assert_notified(&mut notified, true);
        // Under constant load, the leader's disk is always ahead of the followers.
        for index in 8..12 {
            let mut notified = flush(&gate, index, Ok(()));
            assert_notified(&mut notified, false);
            gate.on_follower_ack(index - 1);
            assert_notified(&mut notified, true);
        }
        // Followers were faster.
        gate.on_follower_ack(19);
        assert_notified(&mut flush(&gate, 19, Ok(())), true);
    }

    #[test]
    fn a_follower_or_sole_voter_is_notified_at_once() {
        let gate = SyncGate::default();
        assert_notified(&mut flush(&gate, 1, Ok(())), true);
        gate.set_needs_followers(true);
        let mut notified = flush(&gate, 2, Ok(()));
        assert_notified(&mut notified, false);
        gate.set_needs_followers(false);
        assert_notified(&mut notified, true);
        assert_notified(&mut flush(&gate, 3, Ok(())), true);
    }

    #[test]
    fn errors_and_silent_followers_do_not_hold_a_notification() {
        let gate = SyncGate::default();
        gate.set_needs_followers(true);
        assert_notified(&mut flush(&gate, 1, Err(io::Error::other("full"))), true);
        let mut notified = flush(&gate, 2, Ok(()));
        gate.set_needs_followers(true);
        assert_notified(&mut notified, true);
    }

    #[test]
    fn acknowledgements_from_an_earlier_term_do_not_count() {
        let gate = SyncGate::default();
        gate.set_needs_followers(true);
        gate.on_follower_ack(90);
        gate.set_needs_followers(false);
        gate.set_needs_followers(true);
        assert_notified(&mut flush(&gate, 80, Ok(())), false);
    }
}
