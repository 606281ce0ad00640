//! Shrinks an update that has already lost a conflict, before it is proposed.
//!
//! A key never returns to an earlier `mod_revision`, so such an update fails wherever it enters the log. Its values
//! therefore need not be compressed, sent and stored. It still goes through the log with all its steps, so permissions,
//! alarms and its response are decided as for any other write.

use bytes::Bytes;
use kvorum_core::types::Revision;

use super::block::COMPRESSED_BYTES_MIN;
use super::op::{Compare, CompareResult, CompareTarget, KeyRange, Op, TxnOp};
use super::store::Store;
use super::txn::all_hold;
use super::view::View;

impl Store {
    /// Drops the values that `op` can never write. This store may lag behind the one that applies `op`.
    pub fn shrink_if_stale(&self, op: &mut TxnOp) {
        let is_large = |step: &Op| matches!(step, Op::Put(put) if put.value.len() >= COMPRESSED_BYTES_MIN);
        let [compare] = &mut op.compares[..] else { return };
        if !op.success.iter().any(is_large) || !self.never_holds_again(compare) {
            return;
        }
        // No key has this revision, so the empty values are not written even if an import replaces the history.
        compare.target = CompareTarget::Mod(Revision(-1));
        for step in &mut op.success {
            if let Op::Put(put) = step {
                put.value = Bytes::new();
            }
        }
    }

    fn never_holds_again(&self, compare: &Compare) -> bool {
        let Compare {
            range: KeyRange::One(_),
            result: CompareResult::Equal,
            target: CompareTarget::Mod(expected),
        } = compare
        else {
            return false;
        };
        let space = self.read();
        let mut view = &*space;
        // A missing key has revision 0, and can go missing again.
        (Revision(1)..=View::revision(&view)).contains(expected)
            && all_hold(&mut view, std::slice::from_ref(compare)) == Ok(false)
    }
}
