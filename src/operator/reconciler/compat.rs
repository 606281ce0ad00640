//! Released names that Kvorum no longer uses.

use std::collections::BTreeMap;

use crate::members::Members;
use crate::names::MemberName;
use crate::observed::{Answer, Observed};

impl Members {
    /// Queries every member that has an address.
    #[deprecated(since = "0.6.0", note = "`Reconciler::pass` queries the members")]
    pub async fn ask(&self, observed: &Observed) -> BTreeMap<MemberName, Answer> {
        self.probe(observed).await.responses
    }

    /// Queries every member that has an address, and records all results in `observed`.
    #[deprecated(since = "0.6.0", note = "`Reconciler::pass` queries the members")]
    pub async fn survey(&self, observed: &mut Observed) {
        *observed = self.probe(observed).await.complete(observed.clone());
    }
}
