//! Only one replica works at a time: the one that holds the Lease. What to do about it is decided in [`lease`].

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
use crate::build::FIELD_MANAGER;
use crate::leader_lease::LeaderLease;
use crate::platform::chain;
use crate::platform::kubernetes::{ApiServer, ServerClock};

/// An API server that needs longer for a Lease is asked anew.
const CALL_WITHIN: Duration = Duration::from_secs(5);

/// A Lease that is unchanged for this long has no holder that may still act.
pub(super) const LEASE_DURATION: Duration = Duration::from_secs(lease::LEASE_SECONDS as u64);

/// A place in the line for the Lease.
pub(super) struct Election {
    leases: Api<Lease>,
    name: String,
    identity: String,
    clock: Arc<dyn Clock>,
    /// For the times in the Lease.
    time_of_day: ServerClock,
    metrics: Metrics,
    seen: Seen,
    /// Of the Lease as it was seen; `None` where there is none yet.
    version: Option<String>,
    leads: bool,
    leader_lease: LeaderLease,
}

impl Election {
    /// # Errors
    /// When the Lease cannot be looked at.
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
            time_of_day: server.clock.clone(),
            metrics,
            seen: Seen { record: LeaseSpec::default(), since: now },
            version: None,
            leads: false,
            leader_lease: LeaderLease::over(now),
        };
        election.look().await?;
        Ok(election)
    }

    /// How long this replica may act; extended while it holds the Lease.
    pub(super) fn leader_lease(&self) -> LeaderLease {
        self.leader_lease.clone()
    }

    /// Returns once this replica holds the Lease.
    pub(super) async fn won(&mut self) {
        while let Some(wait) = self.turn().await
            && !self.leads
        {
            self.pause(wait).await;
        }
    }

    /// Renews the Lease; returns once another replica may hold it.
    pub(super) async fn lost(&mut self) {
        // It has just been won.
        let mut wait = Some(RENEW_EVERY);
        while let Some(some) = wait {
            self.pause(some).await;
            wait = self.turn().await;
        }
    }

    /// Gives the Lease back, so that the next one need not wait for its end.
    pub(super) async fn resign(mut self) {
        if let Err(error) = self.give_back().await {
            tracing::warn!(error = chain(&error), "failed to release leader lease");
        }
    }

    /// Looks at the Lease and does what is due. Returns how long to wait for the next turn; `None` once it is lost.
    async fn turn(&mut self) -> Option<Duration> {
        let next = self.look_and_claim().await.unwrap_or_else(|error| {
            // Two that reach for it at the same time are no failure.
            if !matches!(&error, kube::Error::Api(status) if status.code == 409) {
                tracing::warn!(
                    lease = self.name,
                    error = chain(&error),
                    "failed to acquire or renew leader lease"
                );
            }
            Some(LOOK_EVERY)
        });
        self.metrics.leads(&self.name, self.leader_lease.holds_at(self.clock.now()));
        next
    }

    async fn look_and_claim(&mut self) -> kube::Result<Option<Duration>> {
        self.look().await?;
        let began = self.clock.now();
        match self.seen.next(&self.identity, self.leads, began) {
            Move::Lost => Ok(None),
            Move::Wait(wait) => Ok(Some(wait)),
            Move::Claim => {
                self.write(self.seen.claimed(&self.identity, self.time_of_day.now())).await?;
                self.leads = true;
                self.leader_lease.extend(began + ACTS_FOR);
                Ok(Some(RENEW_EVERY))
            }
        }
    }

    async fn give_back(&mut self) -> kube::Result<()> {
        self.look().await?;
        if self.seen.is_held_by(&self.identity) {
            self.write(self.seen.given_back(self.time_of_day.now())).await?;
        }
        Ok(())
    }

    async fn look(&mut self) -> kube::Result<()> {
        let lease = in_time(self.leases.get_opt(&self.name)).await?;
        self.read(lease.unwrap_or_default());
        Ok(())
    }

    /// Refused if anybody has written to the Lease since it was looked at.
    async fn write(&mut self, record: LeaseSpec) -> kube::Result<()> {
        let ours = Some(FIELD_MANAGER.to_owned());
        let written = match &self.version {
            Some(version) => {
                let changes = json!({ "metadata": { "resourceVersion": version }, "spec": record });
                let by_us = PatchParams { field_manager: ours, ..PatchParams::default() };
                in_time(self.leases.patch(&self.name, &by_us, &Patch::Merge(changes))).await?
            }
            None => {
                let metadata = ObjectMeta { name: Some(self.name.clone()), ..ObjectMeta::default() };
                let by_us = PostParams { field_manager: ours, ..PostParams::default() };
                in_time(self.leases.create(&by_us, &Lease { metadata, spec: Some(record) })).await?
            }
        };
        self.read(written);
        Ok(())
    }

    fn read(&mut self, lease: Lease) {
        self.version = lease.metadata.resource_version;
        self.seen.update(lease.spec.unwrap_or_default(), self.clock.now());
        self.metrics.lease_changed(&self.name, self.seen.since);
    }

    /// Never as long as others do.
    async fn pause(&self, wait: Duration) {
        let wait = wait.mul_f64(rand::rng().random_range(1.0..1.2));
        self.clock.sleep(wait).await;
    }
}

pub(super) async fn in_time<T>(call: impl Future<Output = kube::Result<T>>) -> kube::Result<T> {
    timeout(CALL_WITHIN, call).await.unwrap_or_else(|late| Err(kube::Error::Service(late.into())))
}

#[cfg(test)]
mod tests;
