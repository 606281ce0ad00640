//! Whether this operator is the one that works.

use std::sync::Arc;

use parking_lot::Mutex;
use tokio::time::Instant;

use super::platform::PlatformError;

/// How long this operator may act; asked before every step. Clones share it.
#[derive(Clone, Debug)]
pub enum LeaderLease {
    /// As long as it runs: there is no other.
    Unbounded,
    /// Until then. It ends by itself, so that one who slept meanwhile finds it over.
    Until(Arc<Mutex<Instant>>),
}

#[derive(Debug, thiserror::Error)]
#[error("the leader election Lease was not renewed in time; another replica may take over")]
struct Over;

impl LeaderLease {
    /// One that is over until it is extended.
    pub fn over(now: Instant) -> LeaderLease {
        LeaderLease::Until(Arc::new(Mutex::new(now)))
    }

    pub fn extend(&self, end: Instant) {
        if let LeaderLease::Until(until) = self {
            *until.lock() = end;
        }
    }

    /// # Errors
    /// When it is over. `doing` is what is not to be done then.
    pub fn require(&self, doing: impl Into<String>) -> Result<(), PlatformError> {
        if self.holds_at(Instant::now()) { Ok(()) } else { Err(PlatformError::new(doing, Over)) }
    }

    pub fn holds_at(&self, now: Instant) -> bool {
        match self {
            LeaderLease::Unbounded => true,
            LeaderLease::Until(until) => now < *until.lock(),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use jiff::Timestamp;

    use super::*;
    use crate::{Platform, Reconciler};
    use kvorum_api::KvorumClusterStatus;
    use kvorum_planner::{EffectiveSpec, Observed, OwnedResources, Report, Step};

    /// Where no member is yet, and some sleep while they write.
    struct Place {
        leader_lease: LeaderLease,
        sleeps: bool,
        status: Mutex<usize>,
        performed: Mutex<Vec<Step>>,
    }

    impl Platform for Place {
        type Found = ();

        async fn observe(&self) -> Result<(Observed, ()), PlatformError> {
            let mut observed = Observed::empty();
            observed.spec.bootstrap.plaintext = true;
            Ok((observed, ()))
        }

        fn drifted(&self, (): &(), _: &EffectiveSpec, _: &OwnedResources) -> Vec<String> {
            Vec::new()
        }

        async fn perform(
            &self,
            step: &Step,
            _: &EffectiveSpec,
            _: &Observed,
            (): &(),
        ) -> Result<(), PlatformError> {
            self.performed.lock().push(step.clone());
            Ok(())
        }

        async fn publish(&self, _: &Report, _: &Observed, (): &()) -> Result<(), PlatformError> {
            *self.status.lock() += 1;
            if self.sleeps {
                self.leader_lease.extend(Instant::now());
            }
            Ok(())
        }

        async fn publish_unseen(
            &self,
            _: impl FnOnce(&KvorumClusterStatus, Timestamp) -> Report + Send,
        ) -> Result<(), PlatformError> {
            panic!("every look is answered")
        }
    }

    /// How often a status was written in one pass, which steps were performed, and what failed.
    async fn reconcile(leader_lease: LeaderLease, sleeps: bool) -> (usize, Vec<String>, Option<String>) {
        let (status, performed) = (Mutex::default(), Mutex::default());
        let place = Place { leader_lease: leader_lease.clone(), sleeps, status, performed };
        let reconciler = Reconciler::new(place, leader_lease);
        let failure = reconciler.reconcile().await.map_or_else(Some, |reconcile| reconcile.failure);
        let Place { status, performed, .. } = &reconciler.platform;
        let performed = performed.lock().iter().map(ToString::to_string).collect();
        (*status.lock(), performed, failure.map(|failure| failure.to_string()))
    }

    #[tokio::test]
    async fn whose_tenure_is_over_performs_no_step() {
        let held = || {
            let leader_lease = LeaderLease::over(Instant::now());
            leader_lease.extend(Instant::now() + Duration::from_secs(3_600));
            leader_lease
        };
        let (status, performed, failure) = reconcile(held(), false).await;
        assert_eq!((status, performed.len(), failure), (1, 1, None));
        let step = performed[0].clone();
        assert_eq!(reconcile(held(), true).await, (1, Vec::new(), Some(step)));
        assert_eq!(reconcile(LeaderLease::Unbounded, true).await, (1, performed, None));
        let over = LeaderLease::over(Instant::now());
        assert_eq!(
            reconcile(over, false).await,
            (0, Vec::new(), Some("act on the observed state".to_owned()))
        );
    }
}
