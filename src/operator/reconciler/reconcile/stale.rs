//! Withdraws the status of a cluster that cannot be observed.

use std::time::Duration;

use kvorum_planner::report;
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::leader_lease::LeaderLease;
use crate::platform::{Platform, PlatformError, chain};

/// A shorter outage may be a brief failure of the API server.
const STALE_AFTER: Duration = Duration::from_secs(30);

#[derive(Default)]
pub(super) struct StaleView(Mutex<Option<Outage>>);

#[derive(Clone, Copy)]
struct Outage {
    /// Every observation since then has failed.
    since: Instant,
    is_reported: bool,
}

impl StaleView {
    pub(super) fn is_reported(&self) -> bool {
        self.0.lock().is_some_and(|outage| outage.is_reported)
    }

    pub(super) fn clear(&self) {
        *self.0.lock() = None;
    }

    /// Records a failed observation. It publishes the status once per outage.
    pub(super) async fn report(
        &self,
        platform: &impl Platform,
        leader_lease: &LeaderLease,
        error: &PlatformError,
        now: Instant,
    ) {
        let outage = *self.0.lock().get_or_insert(Outage { since: now, is_reported: false });
        let age = now.duration_since(outage.since);
        if outage.is_reported || age < STALE_AFTER || leader_lease.require("report a stale view").is_err() {
            return;
        }
        let cause = chain(error);
        match platform.publish_unobserved(|status, now| report::unseen(status, now, age, &cause)).await {
            Ok(()) => *self.0.lock() = Some(Outage { is_reported: true, ..outage }),
            // The API server may be down. The next failed observation tries again.
            Err(error) => tracing::debug!(error = chain(&error), "failed to publish stale-view status"),
        }
    }
}
