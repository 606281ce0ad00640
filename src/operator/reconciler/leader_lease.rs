//! Tracks whether this replica is still the leader, and so may act.

use std::sync::Arc;

use parking_lot::Mutex;
use tokio::time::Instant;

use super::platform::PlatformError;

/// The deadline until which this replica may act. It is checked before every step. Clones share it.
#[derive(Clone, Debug)]
pub enum LeaderLease {
    /// There is no leader election, so there is no deadline.
    Unbounded,
    /// The deadline passes without any call, so a process that has stalled finds it expired.
    Until(Arc<Mutex<Instant>>),
}

#[derive(Debug, thiserror::Error)]
#[error("the leader election Lease was not renewed in time; another replica may take over")]
struct Expired;

impl LeaderLease {
    /// Returns a lease that is expired until it is extended.
    pub fn over(now: Instant) -> LeaderLease {
        LeaderLease::Until(Arc::new(Mutex::new(now)))
    }

    pub fn extend(&self, end: Instant) {
        if let LeaderLease::Until(until) = self {
            *until.lock() = end;
        }
    }

    /// # Errors
    /// Fails if the lease has expired. `doing` names the action for the error message.
    pub fn require(&self, doing: impl Into<String>) -> Result<(), PlatformError> {
        if self.holds_at(Instant::now()) { Ok(()) } else { Err(PlatformError::new(doing, Expired)) }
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

    /// A platform without members. If `expires_on_publish` is set, the lease expires while the status is written.
    struct MockPlatform {
        leader_lease: LeaderLease,
        expires_on_publish: bool,
        status_writes: Mutex<usize>,
        performed: Mutex<Vec<Step>>,
    }

    impl Platform for MockPlatform {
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
            *self.status_writes.lock() += 1;
            if self.expires_on_publish {
                self.leader_lease.extend(Instant::now());
            }
            Ok(())
        }

        async fn publish_unobserved(
            &self,
            _: impl FnOnce(&KvorumClusterStatus, Timestamp) -> Report + Send,
        ) -> Result<(), PlatformError> {
            panic!("observing never fails")
        }
    }

    /// Reconciles once. Returns the number of status writes, the performed steps and the error.
    async fn reconcile(
        leader_lease: LeaderLease,
        expires_on_publish: bool,
    ) -> (usize, Vec<String>, Option<String>) {
        let status_writes = Mutex::default();
        let performed = Mutex::default();
        let platform =
            MockPlatform { leader_lease: leader_lease.clone(), expires_on_publish, status_writes, performed };
        let reconciler = Reconciler::new(platform, leader_lease);
        let failure = reconciler.reconcile().await.map_or_else(Some, |reconcile| reconcile.failure);
        let MockPlatform { status_writes, performed, .. } = &reconciler.platform;
        let performed = performed.lock().iter().map(ToString::to_string).collect();
        (*status_writes.lock(), performed, failure.map(|failure| failure.to_string()))
    }

    #[tokio::test]
    async fn no_step_is_performed_after_the_lease_has_expired() {
        let valid = || {
            let leader_lease = LeaderLease::over(Instant::now());
            leader_lease.extend(Instant::now() + Duration::from_secs(3_600));
            leader_lease
        };
        let (status_writes, performed, failure) = reconcile(valid(), false).await;
        assert_eq!((status_writes, performed.len(), failure), (1, 1, None));
        let step = performed[0].clone();
        assert_eq!(reconcile(valid(), true).await, (1, Vec::new(), Some(step)));
        assert_eq!(reconcile(LeaderLease::Unbounded, true).await, (1, performed, None));
        let expired = LeaderLease::over(Instant::now());
        assert_eq!(
            reconcile(expired, false).await,
            (0, Vec::new(), Some("act on the observed state".to_owned()))
        );
    }
}
