//! What Kubernetes does not take from us, as for want of a quota. It holds up nothing else: members have to be brought back
//! whatever size their disks have, and whatever stands around them. After a while it is asked again.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

const ASK_AGAIN_AFTER: Duration = Duration::from_secs(60);

/// When and why, by what was asked for.
#[derive(Clone, Debug, Default)]
pub(super) struct Refusals(Arc<Mutex<BTreeMap<String, (Instant, String)>>>);

impl Refusals {
    pub(super) fn note(&self, asked: String, why: String) {
        self.0.lock().insert(asked, (Instant::now(), why));
    }

    /// Why, as far as it is not to be asked for again yet.
    pub(super) fn standing(&self) -> BTreeMap<String, String> {
        let mut all = self.0.lock();
        all.retain(|_, (at, _)| at.elapsed() < ASK_AGAIN_AFTER);
        all.iter().map(|(asked, (_, why))| (asked.clone(), why.clone())).collect()
    }
}
