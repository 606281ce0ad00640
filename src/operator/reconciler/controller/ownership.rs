//! Gives each cluster one operator at a time, even if several watch its namespace.
//!
//! The annotation [`OPERATOR_NAME`] says which operators may manage a cluster. One of them then claims it, by writing its
//! leader election Lease into [`MANAGED_BY`] with a compare-and-swap. It removes the claim between two reconciles if the
//! cluster is assigned elsewhere. Another operator replaces the claim only after that Lease has expired, and an operator
//! whose Lease expires exits. Like leader election, this compares no clocks.

use std::collections::{BTreeMap, HashMap};
use std::fmt::Debug;
use std::sync::Arc;
use std::time::Duration;

use k8s_openapi::NamespaceResourceScope;
use k8s_openapi::api::coordination::v1::Lease;
use kube::api::{Patch, PatchParams};
use kube::runtime::events::Recorder;
use kube::{Resource, ResourceExt};
use kvorum_core::clock::Clock;
use kvorum_planner::reported::EventReason;
use kvorum_planner::rewrites;
use parking_lot::Mutex;
use serde::de::DeserializeOwned;
use serde_json::json;
use tokio::time::Instant;

use super::Options;
use super::election::{LEASE_DURATION, in_time};
use crate::leader_lease::LeaderLease;
use crate::objects::FIELD_MANAGER;
use crate::platform::kubernetes::{ApiServer, MANAGED_BY, kube_event};
use crate::platform::{Event, chain};

/// The annotation that assigns a cluster to the operators with this `--operator-name`.
const OPERATOR_NAME: &str = "kvorum.dev/operator-name";

/// How often to check an object that another operator manages.
const POLL_INTERVAL: Duration = Duration::from_secs(5);
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// Many clusters can wait for one Lease, so they share a read for this long.
const LEASE_READ_INTERVAL: Duration = Duration::from_secs(2);

/// A handover takes less time and needs no warning.
const FIRST_WARNING_AFTER: Duration = Duration::from_secs(30);
const WARNING_INTERVAL: Duration = Duration::from_secs(300);

/// This operator's name and Lease.
#[derive(Clone, Debug)]
pub(super) struct Identity {
    /// Empty for the default operator.
    pub(super) name: String,
    /// `NAMESPACE/NAME` of its Lease.
    pub(super) lease: String,
    /// Without leader election, nothing would keep a claim alive.
    pub(super) holds_lease: bool,
}

/// What to do about an object.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Decision<'a> {
    Manage,
    Ignore,
    Claim,
    Release,
    /// It is assigned to this operator, but the one with this Lease still has it.
    Wait(&'a str),
}

impl Identity {
    pub(super) fn of(options: &Options) -> Self {
        Self {
            name: options.operator_name.clone(),
            lease: format!("{}/{}", options.lease_namespace, options.lease_name),
            holds_lease: options.leader_elect,
        }
    }

    /// Returns the value of [`MANAGED_BY`] that this operator writes.
    pub(super) fn claim(&self) -> Option<&str> {
        self.holds_lease.then_some(&self.lease)
    }

    pub(super) fn decide_cluster<'a>(&self, annotations: &'a BTreeMap<String, String>) -> Decision<'a> {
        self.decide(annotations, annotations.get(OPERATOR_NAME).map_or("", String::as_str) == self.name)
    }

    pub(super) fn decide<'a>(
        &self,
        annotations: &'a BTreeMap<String, String>,
        is_assigned: bool,
    ) -> Decision<'a> {
        match (annotations.get(MANAGED_BY), is_assigned) {
            (Some(holder), true) if *holder == self.lease => Decision::Manage,
            (Some(holder), false) if *holder == self.lease => Decision::Release,
            (_, false) => Decision::Ignore,
            (Some(holder), true) => Decision::Wait(holder),
            (None, true) if self.holds_lease => Decision::Claim,
            (None, true) => Decision::Manage,
        }
    }
}

/// Another operator's Lease, as last read.
struct Sighting {
    /// `None` if the Lease does not exist.
    version: Option<String>,
    unchanged_since: Instant,
    read_at: Instant,
}

/// Writes and removes claims.
pub(super) struct Ownership {
    pub(super) identity: Identity,
    server: ApiServer,
    recorder: Recorder,
    leader_lease: LeaderLease,
    clock: Arc<dyn Clock>,
    leases: Mutex<HashMap<String, Sighting>>,
    /// When to warn next, by the object's UID.
    warnings: Mutex<HashMap<String, Instant>>,
}

pub(super) trait Claimable:
    Resource<Scope = NamespaceResourceScope, DynamicType = ()> + Clone + Debug + DeserializeOwned + Sync
{
}

impl<K> Claimable for K where
    K: Resource<Scope = NamespaceResourceScope, DynamicType = ()> + Clone + Debug + DeserializeOwned + Sync
{
}

impl Ownership {
    pub(super) fn new(
        identity: Identity,
        server: ApiServer,
        recorder: Recorder,
        leader_lease: LeaderLease,
        clock: Arc<dyn Clock>,
    ) -> Self {
        Self {
            identity,
            server,
            recorder,
            leader_lease,
            clock,
            leases: Mutex::default(),
            warnings: Mutex::default(),
        }
    }

    /// Carries out a decision. Returns when to decide again, or `None` if only a change of the object matters.
    pub(super) async fn apply(&self, object: &impl Claimable, decision: Decision<'_>) -> Option<Duration> {
        let result = match decision {
            Decision::Manage | Decision::Ignore => return None,
            Decision::Claim => self.write(object, self.identity.claim()).await,
            Decision::Release => self.write(object, None).await,
            Decision::Wait(holder) => self.take_over(object, holder).await,
        };
        match result {
            Ok(()) => Some(RETRY_DELAY),
            Err(warning) => {
                self.warn(object, warning).await;
                Some(POLL_INTERVAL)
            }
        }
    }

    async fn take_over(&self, object: &impl Claimable, holder: &str) -> Result<(), Event> {
        let waiting = |advice: String| Event {
            warning: true,
            reason: EventReason::ManagedByAnotherOperator.into(),
            note: format!(
                "Operator {} waits because {holder} manages this resource. {advice}",
                self.identity.lease
            ),
        };
        match self.has_expired(holder, LEASE_READ_INTERVAL).await {
            Ok(true) => {}
            Ok(false) => {
                return Err(waiting("Remove one operator, or watch separate namespaces.".to_owned()));
            }
            Err(error) => {
                let advice = format!("If that operator is gone, remove the annotation {MANAGED_BY}");
                return Err(waiting(format!("{advice}. Cannot read its Lease: {}", chain(&error))));
            }
        }
        let written = self.write(object, self.identity.claim()).await;
        // An operator that acquired the Lease between the read and the write may have seen its old claim.
        if !matches!(self.has_expired(holder, Duration::ZERO).await, Ok(true)) {
            self.clock.sleep(LEASE_DURATION).await;
        }
        written
    }

    /// Returns whether the Lease has been unchanged, or absent, for its duration. Only a fresh read returns true.
    async fn has_expired(&self, holder: &str, max_age: Duration) -> kube::Result<bool> {
        let now = self.clock.now();
        let is_recently_alive = |seen: &Sighting| {
            now.duration_since(seen.read_at) < max_age
                && now.duration_since(seen.unchanged_since) < LEASE_DURATION
        };
        if self.leases.lock().get(holder).is_some_and(is_recently_alive) {
            return Ok(false);
        }
        let version = match parse_lease(holder) {
            Some((namespace, name)) => {
                let leases = self.server.api::<Lease>(Some(namespace));
                in_time(leases.get_opt(name)).await?.and_then(|lease| lease.resource_version())
            }
            None => None,
        };
        let mut leases = self.leases.lock();
        let read_at = self.clock.now();
        // A Lease could have been created and deleted since an older read.
        leases.retain(|_, seen| read_at.duration_since(seen.read_at) < LEASE_DURATION);
        let unchanged = leases.get(holder).filter(|seen| seen.version == version);
        let unchanged_since = unchanged.map_or(read_at, |seen| seen.unchanged_since);
        leases.insert(holder.to_owned(), Sighting { version, unchanged_since, read_at });
        Ok(now.duration_since(unchanged_since) >= LEASE_DURATION)
    }

    /// Does nothing if the object has changed or is gone, because the next decision covers that.
    async fn write<K: Claimable>(&self, object: &K, claim: Option<&str>) -> Result<(), Event> {
        let (namespace, name) = (object.namespace(), object.name_any());
        let failed = |error: &dyn std::error::Error| Event {
            warning: true,
            reason: EventReason::ClaimFailed.into(),
            note: format!("Not reconciled until the operator can update {MANAGED_BY}: {}", chain(error)),
        };
        self.leader_lease.require(format!("annotate {name}")).map_err(|error| failed(&error))?;
        let patch = Patch::Merge(json!({ "metadata": {
            "resourceVersion": object.resource_version(),
            "annotations": { MANAGED_BY: claim },
        } }));
        let params = PatchParams { field_manager: Some(FIELD_MANAGER.to_owned()), ..PatchParams::default() };
        match in_time(self.server.api::<K>(namespace.as_deref()).patch(&name, &params, &patch)).await {
            Ok(stored) if stored.annotations().get(MANAGED_BY).map(String::as_str) != claim => {
                let object = format!("{} {name}", K::kind(&()));
                let field = format!("metadata.annotations[{MANAGED_BY}]");
                return Err(failed(&std::io::Error::other(rewrites::describe(&object, &[field]))));
            }
            Ok(_) => {
                tracing::info!(kind = %K::kind(&()), namespace, name, claim, "updated the managing operator")
            }
            Err(kube::Error::Api(status)) if status.is_conflict() || status.is_not_found() => {}
            Err(error) => return Err(failed(&error)),
        }
        Ok(())
    }

    async fn warn(&self, object: &impl Claimable, warning: Event) {
        if !self.is_warning_due(object.uid().unwrap_or_default()) {
            return;
        }
        let (namespace, name) = (object.namespace(), object.name_any());
        tracing::warn!(
            namespace,
            name,
            reason = warning.reason,
            note = warning.note,
            "not managing resource"
        );
        if let Err(error) = self.recorder.publish(&kube_event(&warning), &object.object_ref(&())).await {
            tracing::warn!(namespace, name, %error, "failed to record event");
        }
    }

    fn is_warning_due(&self, uid: String) -> bool {
        let mut warnings = self.warnings.lock();
        let now = self.clock.now();
        // An entry that is long overdue belongs to an object that no longer waits.
        warnings.retain(|_, due| now < *due + FIRST_WARNING_AFTER);
        let due = warnings.entry(uid).or_insert(now + FIRST_WARNING_AFTER);
        let is_due = *due <= now;
        if is_due {
            *due = now + WARNING_INTERVAL;
        }
        is_due
    }
}

/// Returns the namespace and name. Anyone who can edit a cluster can set the text, and it becomes part of a URL.
fn parse_lease(holder: &str) -> Option<(&str, &str)> {
    let is_name = |text: &str| {
        text.starts_with(|c: char| c.is_ascii_alphanumeric())
            && text.chars().all(|c| c.is_ascii_alphanumeric() || c == '-' || c == '.')
    };
    holder.split_once('/').filter(|(namespace, name)| is_name(namespace) && is_name(name))
}

#[cfg(test)]
mod tests;
