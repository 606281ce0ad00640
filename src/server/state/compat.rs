//! Released names that Kvorum no longer uses.

use crate::auth::ActiveUsers;
use crate::mvcc::{Error, RangeOp, RangeResult, Store};

impl Store {
    #[deprecated(since = "0.6.0", note = "use `plan_range_piece`")]
    pub fn range_piece(&self, op: &RangeOp) -> Result<RangeResult, Error> {
        self.plan_range_piece(op)?.load()
    }
}

impl ActiveUsers {
    #[deprecated(since = "0.6.0", note = "use `record_at`")]
    pub fn record(&self, user: &str) {
        if let Some(now) = self.latest_call() {
            self.record_at(user, now);
        }
    }
}
