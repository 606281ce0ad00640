//! Entries that this member has decompressed to check them, kept until it applies them.
//!
//! An entry is found by its whole packed bytes, so a hit always equals what decompressing it would give.

use std::collections::VecDeque;
use std::io;

use kvorum_storage::compression::Unpacked;
use parking_lot::Mutex;

use crate::codec;
use crate::types::Proposal;

/// Bounds the search for an entry that another member has proposed.
const ENTRIES_MAX: usize = 128;

/// The default keeps nothing.
#[derive(Default)]
pub(crate) struct UnpackedEntries {
    bytes_max: usize,
    entries: Mutex<VecDeque<(Proposal, Unpacked)>>,
}

impl UnpackedEntries {
    pub(crate) fn new(bytes_max: usize) -> Self {
        Self { bytes_max, ..Self::default() }
    }

    pub(crate) fn keep(&self, proposal: &Proposal, unpacked: Unpacked) {
        if !unpacked.has_frames() {
            return;
        }
        let mut entries = self.entries.lock();
        let bytes: usize = entries.iter().map(|(_, kept)| kept.data().len()).sum();
        if entries.len() < ENTRIES_MAX && bytes + unpacked.data().len() <= self.bytes_max {
            entries.push_back((proposal.clone(), unpacked));
        }
    }

    /// Like [`codec::unpack`].
    pub(crate) fn take(&self, proposal: &Proposal) -> io::Result<Unpacked> {
        if codec::is_packed(&proposal.0) {
            let mut entries = self.entries.lock();
            let position = entries.iter().position(|(kept, _)| kept.0 == proposal.0);
            if let Some((_, unpacked)) = position.and_then(|position| entries.remove(position)) {
                return Ok(unpacked);
            }
        }
        codec::unpack(proposal)
    }

    /// Call this periodically, because a refused entry is never taken.
    pub(super) fn clear(&self) {
        self.entries.lock().clear();
    }
}

#[cfg(test)]
mod tests {
    use kvorum_state::apply::{Command, Envelope, ProposalId};
    use kvorum_state::mvcc::PutOp;

    use super::*;

    #[test]
    fn an_entry_is_decompressed_again_only_beyond_the_budget() {
        let entries = UnpackedEntries::new(5000);
        let kept = [1, 2, 3].map(|byte| {
            let command = Command::Put(PutOp {
                key: "key".into(),
                value: vec![byte; 2000].into(),
                lease: Default::default(),
                prev_kv: false,
                ignore_value: false,
                ignore_lease: false,
            });
            let (proposal, unpacked) =
                codec::pack(&Envelope { id: ProposalId::default(), command }.encode()).unwrap();
            entries.keep(&proposal, unpacked.clone());
            (proposal, unpacked)
        });
        for ((proposal, unpacked), is_reused) in kept.iter().rev().zip([false, true, true]) {
            let taken = entries.take(&Proposal(proposal.0.to_vec().into())).unwrap();
            assert_eq!(taken.data(), unpacked.data());
            assert_eq!(taken.data().as_ptr() == unpacked.data().as_ptr(), is_reused);
        }
    }
}
