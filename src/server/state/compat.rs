//! Released names that Kvorum no longer uses.

use crate::mvcc::{Error, RangeOp, RangeResult, Store};

impl Store {
    #[deprecated(since = "0.6.0", note = "use `plan_range_piece`")]
    pub fn range_piece(&self, op: &RangeOp) -> Result<RangeResult, Error> {
        self.plan_range_piece(op)?.load()
    }
}
