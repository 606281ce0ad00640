//! Which incarnation of each member counts, and this directory's own. [`crate::membership::moving`] has the protocol.

use std::collections::BTreeMap;
use std::sync::Arc;

use kvorum_core::types::MemberId;
use kvorum_state::apply::{Incarnation, State};
use parking_lot::Mutex;

use crate::codec::OwnIncarnation;

/// Clones share the values.
#[derive(Clone, Default)]
pub(crate) struct Incarnations(Arc<Mutex<Known>>);

#[derive(Default)]
struct Known {
    own: OwnIncarnation,
    /// The entries in the log, by openraft's index. Like a membership, each counts before it is committed.
    logged: BTreeMap<u64, Incarnation>,
    /// The highest number that a peer has presented for each member. A process presents only a committed one.
    presented: BTreeMap<MemberId, u64>,
}

impl Incarnations {
    pub(crate) fn own(&self) -> OwnIncarnation {
        self.0.lock().own
    }

    pub(crate) fn set_own(&self, own: OwnIncarnation) {
        self.0.lock().own = own;
    }

    pub(crate) fn record_entry(&self, index: u64, incarnation: Incarnation) {
        self.0.lock().logged.insert(index, incarnation);
    }

    pub(crate) fn truncate_after(&self, last: Option<u64>) {
        self.0.lock().logged.retain(|index, _| Some(*index) <= last);
    }

    pub(crate) fn record_presented(&self, member: MemberId, number: u64) {
        let presented = &mut self.0.lock().presented;
        if number > presented.get(&member).copied().unwrap_or(0) {
            presented.insert(member, number);
        }
    }

    /// Returns the lowest number with which `process` counts as `member`. An entry that records the address of that
    /// very process binds it only once applied, because the entry may need its vote to commit.
    pub(crate) fn required(&self, state: &State, member: MemberId, process: Option<u64>) -> u64 {
        let mut known = self.0.lock();
        known.logged.retain(|index, _| *index >= state.applied().0.0);
        let binds = |entry: &Incarnation| entry.process == 0 || Some(entry.process) != process;
        let entries = known.logged.values().copied().filter(binds).chain(state.incarnation(member));
        let numbers = entries.filter(|entry| entry.member == member.0).map(|entry| entry.number);
        numbers.chain(known.presented.get(&member).copied()).max().unwrap_or(0)
    }
}

#[cfg(test)]
mod tests {
    use kvorum_state::apply::Applier;

    use super::*;

    #[test]
    fn an_uncommitted_entry_bars_all_but_the_process_whose_address_it_records() {
        let (known, state, member) = (Incarnations::default(), Applier::new().state(), MemberId(3));
        let required =
            || [Some(7), Some(8), Some(0), None].map(|process| known.required(&state, member, process));
        let entry = |process| Incarnation { member: member.0, number: 1, process, ..Default::default() };
        known.record_entry(5, entry(7));
        assert_eq!(required(), [0, 1, 1, 1]);
        // The entry of a process with other URLs records no address.
        known.record_entry(5, entry(0));
        assert_eq!(required(), [1; 4]);
    }
}
