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
    /// The highest number that each peer has presented. A process presents only a committed one.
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

    /// Returns the lowest number with which a process counts as `member`.
    pub(crate) fn required(&self, state: &State, member: MemberId) -> u64 {
        let mut known = self.0.lock();
        known.logged.retain(|index, _| *index >= state.applied().0.0);
        let entries = known.logged.values().copied().chain(state.incarnation(member));
        let numbers = entries.filter(|entry| entry.member == member.0).map(|entry| entry.number);
        numbers.chain(known.presented.get(&member).copied()).max().unwrap_or(0)
    }
}
