//! Keeps a cluster's credentials, users and roles in line with `spec.auth`.
//!
//! In steady state, a reconcile makes one AuthStatus call. Users and roles are read again only if the auth revision,
//! the spec or a password has changed. That costs a bcrypt hash per user, so it runs only between repair steps.
//! `logins` lets a restarted operator skip those hashes.

mod logins;
mod secrets;
mod store;

use std::time::Duration;

use kvorum_api::{AuthSpec, AuthStatus, PasswordSecretRef, Protection};
use kvorum_client::{Client, Credential};
use kvorum_core::recovery::Epoch;
use kvorum_core::types::ClusterId;
use kvorum_planner::assess::assess;
use kvorum_planner::auth::{self, AuthView, Store};
use kvorum_planner::observed::Observed;
use kvorum_proto::etcdserverpb as pb;
use parking_lot::Mutex;

pub(crate) use self::secrets::{Passwords, generate};
use crate::leader_lease::LeaderLease;
use crate::members::Members;
use crate::platform::{Platform, PlatformError, chain};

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

/// The state that is kept between reconciles. Losing it costs one more read of the auth store.
#[derive(Default)]
pub(crate) struct AuthCache {
    /// The operator's token, which keys the digest of the logins.
    token: String,
    passwords: Passwords,
    store: Option<(Version, Store)>,
    error: Option<String>,
    has_just_synced: bool,
}

pub(crate) struct AuthSync<'a, P> {
    pub(crate) platform: &'a P,
    pub(crate) leader_lease: &'a LeaderLease,
    pub(crate) members: &'a Members,
    pub(crate) cache: &'a Mutex<AuthCache>,
}

impl<P: Platform> AuthSync<'_, P> {
    /// Gives the member clients the stored credential. If it cannot be read, they keep the previous one.
    pub(crate) async fn load_credential(&self, observed: &Observed) {
        if !auth::uses_credentials(observed) {
            self.members.set_credential(None);
        } else if let Some(token) = self.read_token(observed).await
            && let Ok(credential) = Credential::new(&token)
        {
            self.cache.lock().token = token;
            self.members.set_credential(Some(credential));
        }
    }

    /// Returns the leader's auth status if the operator manages auth, or reports it as turned off.
    pub(crate) async fn read_status(&self, observed: &Observed) -> Option<pb::AuthStatusResponse> {
        if !(auth::is_managed(observed) || auth::may_be_back_on(observed)) || observed.deleting {
            return None;
        }
        self.members.leader(observed).ok()?.call(&pb::AuthStatusRequest {}).await.ok()
    }

    /// Creates or repairs the credentials Secret.
    pub(crate) async fn sync_credential(
        &self,
        observed: &Observed,
        status: Option<&pb::AuthStatusResponse>,
    ) -> Result<(), String> {
        let store = status.and_then(|status| self.view(status, observed).store);
        let is_synced = store.is_some_and(|store| changes(observed, &store).is_empty());
        match auth::uses_credentials(observed) && !observed.deleting {
            true => self.ensure_credential(observed, is_synced).await,
            false => Ok(()),
        }
    }

    /// Creates missing passwords, and returns a message for each one that cannot be used. The spec must be valid.
    pub(crate) async fn sync_passwords(&self, observed: &Observed) -> Vec<String> {
        if !auth::is_managed(observed) || observed.deleting {
            *self.cache.lock() = AuthCache::default();
            return Vec::new();
        }
        let (passwords, errors) = self.ensure_passwords(observed).await;
        self.cache.lock().passwords = passwords;
        errors
    }

    /// Returns the passwords that were usable when they were last synced.
    pub(crate) fn passwords(&self) -> Passwords {
        self.cache.lock().passwords.clone()
    }

    /// Returns what is known of the auth store that has this status.
    pub(crate) fn view(&self, status: &pb::AuthStatusResponse, observed: &Observed) -> AuthView {
        if !auth::is_managed(observed) {
            return AuthView { is_back_on: Some(status.enabled), ..AuthView::default() };
        }
        let version = self.version(status, observed);
        let cache = self.cache.lock();
        let current = cache.store.as_ref().filter(|(cached, _)| *cached == version);
        AuthView {
            enabled: Some(status.enabled),
            store: current.map(|(_, store)| store.clone()),
            login_digest: current
                .filter(|(version, store)| logins::are_as_declared(version, store))
                .and_then(|(version, _)| logins::digest(version, &cache.token)),
            sync_error: cache.error.clone(),
            ..AuthView::default()
        }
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
            self.leader_lease.require(change.to_string())?;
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
        let status = leader.call(&pb::AuthStatusRequest {}).await;
        let status = status.map_err(|error| PlatformError::new("read the auth status", error))?;
        let version = self.version(&status, observed);
        let published = observed.memory().auth.and_then(|status| status.login_digest.clone());
        let is_checked =
            published.is_some() && published == logins::digest(&version, &self.cache.lock().token);
        let stored = store::read(leader, &version, is_checked).await;
        Ok((version, stored.map_err(|error| PlatformError::new("read users and roles", error))?))
    }

    fn version(&self, status: &pb::AuthStatusResponse, observed: &Observed) -> Version {
        Version {
            cluster: observed.cluster_id(),
            epoch: observed.epoch(),
            revision: status.auth_revision,
            enabled: status.enabled,
            spec: observed.spec.auth.clone(),
            passwords: self.passwords(),
        }
    }
}

fn changes(observed: &Observed, store: &Store) -> Vec<auth::Change> {
    // A resource that was recreated with auth disabled never gets `status.auth`. The store marks what to remove.
    let adopted = assess(observed).protections().disabled.contains(&Protection::Auth).then(|| AuthStatus {
        enabled: store.enabled,
        root_password_secret_ref: PasswordSecretRef::new(auth::root_secret_name(&observed.cluster.name)),
        users: Vec::new(),
        roles: Vec::new(),
        login_digest: None,
    });
    auth::diff(observed.spec.auth.as_ref(), observed.memory().auth.or(adopted.as_ref()), store)
}
