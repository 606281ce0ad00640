//! Counts the watchers of a stream against their budget, and decides how one that does not fit is refused.
//!
//! etcd's clients never retry a cancelled watcher, but they resume all watchers of a stream that ends with
//! `Unavailable`. If other streams fill the budget, the cause passes and another member may have room, so the stream ends.
//! If the stream is large itself, it would only fill the budget again, so it stays and loses the new watcher.

use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

use tonic::Status;

use crate::rpc::limits::shares::{Account, Budget, Holding};
use crate::rpc::wire::status;

/// A stream is large if it needs more than the budget divided by this.
const LARGE_STREAM_DIVISOR: usize = 4;

pub(in crate::rpc) struct StreamWatchers {
    budget: Arc<Budget>,
    account: Arc<Account>,
    stream_bytes: Arc<AtomicUsize>,
}

/// Returns a watcher's memory when it is dropped.
pub(in crate::rpc) struct WatcherCharge {
    holding: Holding,
    stream_bytes: Arc<AtomicUsize>,
}

impl StreamWatchers {
    pub(in crate::rpc) fn new(budget: Arc<Budget>, account: Arc<Account>) -> Self {
        Self { budget, account, stream_bytes: Arc::default() }
    }

    /// Returns `None` if the watcher must be cancelled, and an error if the stream must end.
    pub(in crate::rpc) fn reserve(&self, bytes: usize) -> Result<Option<WatcherCharge>, Status> {
        let Some(holding) = self.budget.take(&self.account, bytes) else {
            let is_large =
                self.stream_bytes.load(Relaxed) + bytes > self.budget.bytes() / LARGE_STREAM_DIVISOR;
            return if is_large { Ok(None) } else { Err(status::too_many_watchers()) };
        };
        self.stream_bytes.fetch_add(bytes, Relaxed);
        Ok(Some(WatcherCharge { holding, stream_bytes: self.stream_bytes.clone() }))
    }
}

impl Drop for WatcherCharge {
    fn drop(&mut self) {
        self.stream_bytes.fetch_sub(self.holding.bytes(), Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rpc::limits::shares::Held;

    #[test]
    fn a_full_budget_ends_a_small_stream_and_cancels_the_watcher_of_a_large_one() {
        let budget = Budget::new(Held::Watchers, 100);
        let account = Arc::<Account>::default();
        let [large, small] = [(); 2].map(|()| StreamWatchers::new(budget.clone(), account.clone()));
        let held = large.reserve(90).unwrap().unwrap();
        let _own = small.reserve(10).unwrap().unwrap();
        assert!(large.reserve(1).unwrap().is_none());
        assert!(small.reserve(15).is_err());
        assert!(small.reserve(16).unwrap().is_none());

        drop(held);
        let _rest = small.reserve(90).unwrap().unwrap();
        assert!(large.reserve(1).is_err(), "a stream that has shrunk is small");
    }
}
