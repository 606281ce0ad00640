//! Keeps a cluster's credentials, users and roles in line with `spec.auth`.
//!
//! In steady state, a reconcile makes one AuthStatus call. Users and roles are read again only if the auth revision,
//! the spec or a password has changed. That costs a bcrypt hash per user, so it runs only between repair steps.

mod secrets;
mod store;

use std::time::Duration;

use kvorum_api::AuthSpec;
use kvorum_client::Client;
use kvorum_core::recovery::Epoch;
use kvorum_core::types::ClusterId;
use kvorum_planner::auth::{self, Store};
use kvorum_proto::etcdserverpb as pb;
use parking_lot::Mutex;

use self::secrets::Passwords;
use crate::members::Members;
use crate::observed::Observed;
use crate::platform::{Platform, PlatformError};
use crate::reconcile::chain;
use crate::tenure::Tenure;

/// Allows for a bcrypt hash on a member with little CPU.
const CALL_TIMEOUT: Duration = Duration::from_secs(10);

/// The pause between consecutive syncs, in case they fail or another client keeps changing the auth store.
const RESYNC_DELAY: Duration = Duration::from_secs(1);

const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Everything that a reading of the auth store depends on. It is not `Debug` because it holds passwords.
#[derive(PartialEq)]
struct Version {
    cluster: Option<ClusterId>,
    /// A quorum-loss recovery can rewind the auth revision.
    epoch: Epoch,
    revision: u64,
    enabled: bool,
    spec: Option<AuthSpec>,
    passwords: Passwords,
}

/// What is kept between reconciles. Losing it costs one more reading of the auth store.
#[derive(Default)]
pub(crate) struct AuthCache {
    passwords: Passwords,
    store: Option<(Version, Store)>,
    error: Option<String>,
    has_just_synced: bool,
}

pub(crate) struct AuthSync<'a, P> {
    pub(crate) platform: &'a P,
    pub(crate) tenure: &'a Tenure,
    pub(crate) members: &'a Members,
    pub(crate) cache: &'a Mutex<AuthCache>,
}

impl<P: Platform> AuthSync<'_, P> {
    /// Gives the member clients the operator's credential. After an error, they keep the previous one.
    pub(crate) async fn load_credential(&self, observed: &mut Observed) {
        if !auth::uses_credentials(observed) {
            return self.members.set_credential(None);
        }
        match self.ensure_credential(observed).await {
            Ok(credential) => self.members.set_credential(Some(credential)),
            Err(_) if observed.deleting => {}
            Err(error) => observed.auth.credential_error = Some(error),
        }
    }

    /// Creates missing passwords, and records the state of the auth store in `observed`. The spec must be valid.
    pub(crate) async fn observe(&self, observed: &mut Observed) {
        if !auth::is_managed(observed) || observed.deleting {
            *self.cache.lock() = AuthCache::default();
            return;
        }
        let (passwords, errors) = self.ensure_passwords(observed).await;
        observed.auth.password_errors = errors;
        self.cache.lock().passwords = passwords;
        let Ok(leader) = self.members.leader(observed) else { return };
        let Ok(version) = self.read_version(&leader, observed).await else { return };
        let cache = self.cache.lock();
        let current = cache.store.as_ref().filter(|(cached, _)| *cached == version);
        observed.auth.enabled = Some(version.enabled);
        observed.auth.store = current.map(|(_, store)| store.clone());
        observed.auth.sync_error.clone_from(&cache.error);
    }

    /// Updates the auth store if it may differ from the spec, and then returns when to reconcile again.
    /// The status for `observed` must be published first, because it records which users are managed.
    pub(crate) async fn sync(&self, observed: &Observed) -> Option<Duration> {
        let is_current =
            observed.auth.store.as_ref().is_some_and(|store| changes(observed, store).is_empty());
        let is_due = auth::may_sync(observed) && !is_current;
        let is_repeat = std::mem::replace(&mut self.cache.lock().has_just_synced, is_due);
        if !is_due && auth::needs_polling(observed) {
            return Some(POLL_INTERVAL);
        }
        if !is_due {
            // Auth is off and `status.auth` is gone, so the next reconcile can take the credential from the members.
            return (is_current && observed.spec.auth.is_none()).then_some(Duration::ZERO);
        }
        let result = self.converge(observed).await;
        let mut cache = self.cache.lock();
        cache.error = result.as_ref().err().map(|error| format!("failed to {}", chain(error)));
        cache.store = result.ok();
        Some(if is_repeat { RESYNC_DELAY } else { Duration::ZERO })
    }

    async fn converge(&self, observed: &Observed) -> Result<(Version, Store), PlatformError> {
        let leader =
            self.members.leader(observed).map_err(|error| PlatformError::new("find the leader", error))?;
        let leader = leader.with_call_timeout(CALL_TIMEOUT);
        let (version, stored) = self.read(&leader, observed).await?;
        let changes = changes(observed, &stored);
        for change in &changes {
            self.tenure.require(change.to_string())?;
            let applied = store::apply(&leader, change.clone(), &version.passwords).await;
            applied.map_err(|error| PlatformError::new(change.to_string(), error))?;
            let (namespace, cluster) = (&observed.cluster.namespace, &observed.cluster.name);
            tracing::info!(namespace, cluster, %change, "updated the auth store");
        }
        self.delete_obsolete_secrets(observed).await?;
        if changes.is_empty() { Ok((version, stored)) } else { self.read(&leader, observed).await }
    }

    /// Reads the version first, so that a concurrent change invalidates the result.
    async fn read(&self, leader: &Client, observed: &Observed) -> Result<(Version, Store), PlatformError> {
        let version = self.read_version(leader, observed).await?;
        let stored = store::read(leader, &version).await;
        Ok((version, stored.map_err(|error| PlatformError::new("read users and roles", error))?))
    }

    async fn read_version(&self, leader: &Client, observed: &Observed) -> Result<Version, PlatformError> {
        let status = leader.call(&pb::AuthStatusRequest {}).await;
        let status = status.map_err(|error| PlatformError::new("read the auth status", error))?;
        Ok(Version {
            cluster: observed.cluster_id(),
            epoch: observed.epoch(),
            revision: status.auth_revision,
            enabled: status.enabled,
            spec: observed.spec.auth.clone(),
            passwords: self.cache.lock().passwords.clone(),
        })
    }
}

fn changes(observed: &Observed, store: &Store) -> Vec<auth::Change> {
    auth::diff(observed.spec.auth.as_ref(), observed.status.auth.as_ref(), store)
}
