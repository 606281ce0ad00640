//! Leader election: only the replica that holds the Lease reconciles. [`lease`] has the decisions.

mod lease;

use std::sync::Arc;
use std::time::Duration;

use k8s_openapi::api::coordination::v1::{Lease, LeaseSpec};
use kube::Api;
use kube::api::{ObjectMeta, Patch, PatchParams, PostParams};
use kvorum_core::clock::Clock;
use rand::Rng;
use serde_json::json;
use tokio::time::timeout;

use self::lease::{ACTS_FOR, LOOK_EVERY, Move, RENEW_EVERY, Seen};
use super::Options;
use super::metrics::Metrics;
use crate::leader_lease::LeaderLease;
use crate::objects::FIELD_MANAGER;
use crate::platform::chain;
use crate::platform::kubernetes::{ApiServer, ServerClock};

/// The timeout of a Lease request. A request that takes longer is retried.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// A Lease that is unchanged for this long has no holder that may still act.
pub(super) const LEASE_DURATION: Duration = Duration::from_secs(lease::LEASE_SECONDS as u64);

/// This replica's state in the leader election.
pub(super) struct Election {
    leases: Api<Lease>,
    name: String,
    identity: String,
    clock: Arc<dyn Clock>,
    /// The API server's clock, for the timestamps in the Lease.
    server_clock: ServerClock,
    metrics: Metrics,
    seen: Seen,
    /// The Lease's last observed resource version, or `None` if the Lease does not exist.
    version: Option<String>,
    is_leader: bool,
    leader_lease: LeaderLease,
}

impl Election {
    /// # Errors
    /// Fails if the Lease cannot be read.
    pub(super) async fn enter(
        server: &ApiServer,
        options: &Options,
        clock: Arc<dyn Clock>,
        metrics: Metrics,
    ) -> kube::Result<Election> {
        let now = clock.now();
        let mut election = Election {
            leases: server.api(Some(&options.lease_namespace)),
            name: options.lease_name.clone(),
            identity: options.identity.clone(),
            clock,
            server_clock: server.clock.clone(),
            metrics,
            seen: Seen { record: LeaseSpec::default(), since: now },
            version: None,
            is_leader: false,
            leader_lease: LeaderLease::over(now),
        };
        election.fetch().await?;
        Ok(election)
    }

    /// Returns the deadline until which this replica may act. Each renewal extends it.
    pub(super) fn leader_lease(&self) -> LeaderLease {
        self.leader_lease.clone()
    }

    /// Returns once this replica holds the Lease.
    pub(super) async fn won(&mut self) {
        while let Some(wait) = self.poll().await
            && !self.is_leader
        {
            self.pause(wait).await;
        }
    }

    /// Keeps renewing the Lease, and returns once another replica may hold it.
    pub(super) async fn lost(&mut self) {
        // The Lease has just been acquired, so no renewal is due yet.
        let mut wait = Some(RENEW_EVERY);
        while let Some(delay) = wait {
            self.pause(delay).await;
            wait = self.poll().await;
        }
    }

    /// Releases the Lease, so that the next replica need not wait for it to expire.
    pub(super) async fn resign(mut self) {
        if let Err(error) = self.release().await {
            tracing::warn!(error = chain(&error), "failed to release leader lease");
        }
    }

    /// Reads the Lease, and acquires or renews it if possible. Returns the delay until the next poll, or `None` if the
    /// Lease is lost.
    async fn poll(&mut self) -> Option<Duration> {
        let next = self.fetch_and_claim().await.unwrap_or_else(|error| {
            // A conflict is expected if two replicas write the Lease at the same time.
            if !matches!(&error, kube::Error::Api(status) if status.code == 409) {
                tracing::warn!(
                    lease = self.name,
                    error = chain(&error),
                    "failed to acquire or renew leader lease"
                );
            }
            Some(LOOK_EVERY)
        });
        self.metrics.set_leader(&self.name, self.leader_lease.holds_at(self.clock.now()));
        next
    }

    async fn fetch_and_claim(&mut self) -> kube::Result<Option<Duration>> {
        self.fetch().await?;
        let started = self.clock.now();
        match self.seen.next(&self.identity, self.is_leader, started) {
            Move::Lost => Ok(None),
            Move::Wait(wait) => Ok(Some(wait)),
            Move::Claim => {
                self.write(self.seen.claimed(&self.identity, self.server_clock.now())).await?;
                self.is_leader = true;
                self.leader_lease.extend(started + ACTS_FOR);
                Ok(Some(RENEW_EVERY))
            }
        }
    }

    async fn release(&mut self) -> kube::Result<()> {
        self.fetch().await?;
        if self.seen.is_held_by(&self.identity) {
            self.write(self.seen.given_back(self.server_clock.now())).await?;
        }
        Ok(())
    }

    async fn fetch(&mut self) -> kube::Result<()> {
        let lease = in_time(self.leases.get_opt(&self.name)).await?;
        self.observe(lease.unwrap_or_default());
        Ok(())
    }

    /// Fails with a conflict if the Lease has changed since it was read.
    async fn write(&mut self, record: LeaseSpec) -> kube::Result<()> {
        let field_manager = Some(FIELD_MANAGER.to_owned());
        let written = match &self.version {
            Some(version) => {
                let changes = json!({ "metadata": { "resourceVersion": version }, "spec": record });
                let params = PatchParams { field_manager, ..PatchParams::default() };
                in_time(self.leases.patch(&self.name, &params, &Patch::Merge(changes))).await?
            }
            None => {
                let metadata = ObjectMeta { name: Some(self.name.clone()), ..ObjectMeta::default() };
                let params = PostParams { field_manager, ..PostParams::default() };
                in_time(self.leases.create(&params, &Lease { metadata, spec: Some(record) })).await?
            }
        };
        self.observe(written);
        Ok(())
    }

    fn observe(&mut self, lease: Lease) {
        self.version = lease.metadata.resource_version;
        self.seen.update(lease.spec.unwrap_or_default(), self.clock.now());
        self.metrics.lease_changed(&self.name, self.seen.since);
    }

    /// Sleeps with jitter, so that the replicas do not poll at the same time.
    async fn pause(&self, wait: Duration) {
        let wait = wait.mul_f64(rand::rng().random_range(1.0..1.2));
        self.clock.sleep(wait).await;
    }
}

pub(super) async fn in_time<T>(call: impl Future<Output = kube::Result<T>>) -> kube::Result<T> {
    timeout(REQUEST_TIMEOUT, call).await.unwrap_or_else(|elapsed| Err(kube::Error::Service(elapsed.into())))
}

#[cfg(test)]
mod tests;
