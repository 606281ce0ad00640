//! Follows the proposals of traced calls through the leader's log, and tells each call its [phase](Phase).
//!
//! Nothing of a trace is in an entry. The log store recognizes a proposal by the address of its bytes, which openraft
//! does not copy. A forwarded proposal comes back from the leader in other bytes, so a follower sees no phases.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use kvorum_telemetry::phases::{Phase, Phases};
use parking_lot::Mutex;

use crate::types::Proposal;

/// Clones share the table. Indexes are openraft's.
#[derive(Clone, Default)]
pub(crate) struct TracedProposals(Arc<Shared>);

#[derive(Default)]
struct Shared {
    /// Whether the table has an entry. It spares the log store the lock while no call is traced.
    is_active: AtomicBool,
    by_address: Mutex<BTreeMap<usize, Traced>>,
}

struct Traced {
    phases: Phases,
    /// The index and the phase, while the proposal is in the log and not committed.
    uncommitted: Option<(u64, Phase)>,
}

/// Keeps a proposal in the table. It holds the bytes, so that no other proposal gets their address.
pub(crate) struct Following {
    table: TracedProposals,
    proposal: Proposal,
}

fn address(proposal: &Proposal) -> usize {
    proposal.0.as_ptr().addr()
}

impl TracedProposals {
    /// Call this before the proposal is queued.
    pub(crate) fn follow(&self, proposal: &Proposal, phases: Phases) -> Following {
        let mut by_address = self.0.by_address.lock();
        by_address.insert(address(proposal), Traced { phases, uncommitted: None });
        self.0.is_active.store(true, Ordering::Relaxed);
        Following { table: self.clone(), proposal: proposal.clone() }
    }

    /// Returns `None` while no call is traced.
    pub(crate) fn if_active(&self) -> Option<&Self> {
        self.0.is_active.load(Ordering::Relaxed).then_some(self)
    }

    pub(crate) fn on_append(&self, proposal: &Proposal, index: u64) {
        if let Some(traced) = self.0.by_address.lock().get_mut(&address(proposal)) {
            traced.uncommitted = Some((index, Phase::Disk));
            traced.phases.enter(Phase::Disk);
        }
    }

    pub(crate) fn on_sync(&self, through: u64) {
        self.advance(Phase::Quorum, |index| index <= through);
    }

    pub(crate) fn on_commit(&self, through: u64) {
        self.advance(Phase::Apply, |index| index <= through);
    }

    /// The discarded proposals are sent to the next leader.
    pub(crate) fn on_truncate(&self, last_kept: Option<u64>) {
        self.advance(Phase::Leader, |index| Some(index) > last_kept);
    }

    fn advance(&self, next: Phase, is_affected: impl Fn(u64) -> bool) {
        for traced in self.0.by_address.lock().values_mut() {
            if let Some((index, phase)) = traced.uncommitted
                && phase != next
                && is_affected(index)
            {
                traced.uncommitted = (next == Phase::Quorum).then_some((index, next));
                traced.phases.enter(next);
            }
        }
    }
}

impl Drop for Following {
    fn drop(&mut self) {
        let mut by_address = self.table.0.by_address.lock();
        by_address.remove(&address(&self.proposal));
        self.table.0.is_active.store(!by_address.is_empty(), Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec;

    enum Event {
        Append(u64),
        /// The same content arrives from a leader.
        AppendCopy(u64),
        Synced(u64),
        Commit(u64),
        Truncate(u64),
    }

    #[test]
    fn a_proposal_follows_only_its_own_entry() {
        use Event::{Append, AppendCopy, Commit, Synced, Truncate};
        for (events, expected) in [
            (vec![Append(5), Synced(5), Synced(6), Commit(6)], "admission disk quorum apply"),
            (vec![Synced(9), Commit(9), Append(10), Synced(9), Commit(9)], "admission disk"),
            (vec![Append(5), Synced(5), Commit(4)], "admission disk quorum"),
            (vec![Append(5), Commit(5), Synced(5)], "admission disk apply"),
            (vec![Append(5), Truncate(5), Commit(5)], "admission disk apply"),
            (vec![Append(5), Truncate(4), AppendCopy(5), Synced(5), Commit(5)], "admission disk leader"),
            (vec![AppendCopy(5), Synced(5), Commit(5)], "admission"),
        ] {
            let table = TracedProposals::default();
            let proposal = codec::proposal(b"write");
            let phases = Phases::new(std::time::Instant::now());
            let following = table.follow(&proposal, phases.clone());
            for event in events {
                let table = table.if_active().unwrap();
                match event {
                    Append(index) => table.on_append(&proposal, index),
                    AppendCopy(index) => table.on_append(&codec::proposal(b"write"), index),
                    Synced(index) => table.on_sync(index),
                    Commit(index) => table.on_commit(index),
                    Truncate(index) => table.on_truncate(Some(index)),
                }
            }
            drop(following);
            assert!(table.if_active().is_none());
            let names: Vec<_> = phases.finish(true).1.iter().map(|interval| interval.phase.name()).collect();
            assert_eq!(names.join(" "), expected);
        }
    }
}
