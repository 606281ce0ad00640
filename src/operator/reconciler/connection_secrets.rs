//! Writes the connection Secrets, and deletes or empties those that the spec no longer lists.
//!
//! A problem with one Secret does not keep the others from being written. A value that is unavailable keeps what was
//! last published, so a missing password does not hold back a renewed certificate.

use std::collections::BTreeMap;

use kvorum_api::ConditionReason::{ConnectionSecretFailed, ConnectionSecretPending, ConsentMissing};
use kvorum_api::{ConnectionSecret, ConnectionSecretStatus as Target};
use kvorum_planner::assess::assess;
use kvorum_planner::connection::{self, ACCEPT_FROM, ConnectionView, Layout, Part, Problem};
use kvorum_planner::observed::Observed;

use crate::auth_sync::Passwords;
use crate::leader_lease::LeaderLease;
use crate::platform::{Platform, PlatformError, Secret, SecretData, chain};

/// The schema's limit on `status.connectionSecrets`.
const FILLED_MAX: usize = 256;

pub(crate) struct ConnectionSync<'a, P> {
    pub(crate) platform: &'a P,
    pub(crate) leader_lease: &'a LeaderLease,
    pub(crate) observed: &'a Observed,
    pub(crate) passwords: Passwords,
}

impl<P: Platform> ConnectionSync<'_, P> {
    pub(crate) async fn sync(&self) -> ConnectionView {
        let Observed { spec, last_status: status, deleting, .. } = self.observed;
        let filled = status.connection_secrets.iter().cloned().collect();
        let mut view = ConnectionView { filled, ..ConnectionView::default() };
        if *deleting || spec.connection_secrets.is_empty() && view.filled.is_empty() {
            return view;
        }
        let endpoints = kvorum_planner::report::endpoints(self.observed);
        let mut removed = view.filled.clone();
        for entry in &spec.connection_secrets {
            let target = connection::target(self.observed, entry);
            removed.remove(&target);
            let result = self.publish(entry, &target, &endpoints).await;
            if result.is_ok() && view.filled.len() < FILLED_MAX {
                view.filled.insert(target.clone());
            }
            if let Some(problem) = result.unwrap_or_else(Some) {
                record(&mut view, &target, problem);
            }
        }
        // A manifest without `auth` cannot list the Secrets of its users.
        if kvorum_planner::auth::is_omitted(self.observed) {
            return view;
        }
        for target in removed {
            match self.withdraw(&target).await {
                Ok(()) => drop(view.filled.remove(&target)),
                Err(problem) => record(&mut view, &target, problem),
            }
        }
        view
    }

    /// Fills the Secret. Returns a problem if it had to keep an old value.
    async fn publish(
        &self,
        entry: &ConnectionSecret,
        target: &Target,
        endpoints: &[String],
    ) -> Result<Option<Problem>, Problem> {
        let layout = connection::layout(self.observed, entry, endpoints)
            .map_err(|message| Problem { reason: ConnectionSecretFailed, message })?;
        let stored = self.read(target).await?;
        if stored.is_none() && target.namespace.is_some() {
            let cluster = &self.observed.cluster;
            let message = format!(
                "create it with the annotation {ACCEPT_FROM}: {}/{}",
                cluster.namespace, cluster.name
            );
            return Err(Problem { reason: ConsentMissing, message });
        }
        let sources = self.read_sources(&layout).await?;
        let mut data = SecretData::new();
        let mut outdated = None;
        for (key, parts) in layout {
            let values: Result<Vec<_>, _> = parts.iter().map(|part| self.value(part, &sources)).collect();
            let value = match (values, stored.as_ref().and_then(|secret| secret.data.get(&key))) {
                (Ok(values), _) => values.concat(),
                (Err(problem), None) => return Err(problem),
                (Err(problem), Some(old)) => {
                    outdated = Some(problem);
                    old.clone()
                }
            };
            data.insert(key, value);
        }
        let has_all = |secret: &Secret| data.iter().all(|(key, value)| secret.data.get(key) == Some(value));
        if entry.import_password && stored.as_ref().is_some_and(|secret| !secret.managed && has_all(secret)) {
            return Ok(outdated);
        }
        self.write(target, data, stored.as_ref()).await.map(|()| outdated)
    }

    /// Reads each Secret once, so that a certificate and its key come from the same version.
    async fn read_sources(&self, layout: &Layout) -> Result<BTreeMap<String, Secret>, Problem> {
        let mut sources = BTreeMap::new();
        for part in layout.values().flatten() {
            if let Part::Key { secret: name, .. } = part
                && !sources.contains_key(name)
            {
                let secret = self.platform.read_secret(name).await.map_err(failed)?;
                sources.insert(name.clone(), secret.filter(|secret| secret.managed).unwrap_or_default());
            }
        }
        Ok(sources)
    }

    fn value<'v>(
        &'v self,
        part: &'v Part,
        sources: &'v BTreeMap<String, Secret>,
    ) -> Result<&'v [u8], Problem> {
        let (value, name) = match part {
            Part::Text(text) => (Some(text.as_str()), "the endpoints".to_owned()),
            Part::Key { secret, key } => {
                (sources[secret].text(key), format!("Secret {secret}; see TLSReady"))
            }
            Part::Password { user } => (
                self.passwords.get(user).map(String::as_str),
                format!("the password of {user}; see AuthReady"),
            ),
        };
        value.filter(|value| !value.is_empty()).map(str::as_bytes).ok_or_else(|| pending(&name))
    }

    async fn read(&self, target: &Target) -> Result<Option<Secret>, Problem> {
        match &target.namespace {
            None => self.platform.read_secret(&target.name).await.map_err(failed),
            Some(namespace) => {
                self.platform.read_foreign_secret(namespace, &target.name).await.map_err(failed)
            }
        }
    }

    async fn write(&self, target: &Target, data: SecretData, stored: Option<&Secret>) -> Result<(), Problem> {
        let is_unchanged = stored.is_some_and(|secret| secret.managed && secret.data == data);
        // An unchanged Secret in this namespace may still need a new owner.
        if is_unchanged && (assess(self.observed).is_paused() || target.namespace.is_some()) {
            return Ok(());
        }
        self.require_permission(target)?;
        let written = match target.namespace.as_ref().zip(stored) {
            Some((namespace, stored)) => {
                self.platform.write_foreign_secret(namespace, &target.name, data, stored).await
            }
            None => self.platform.write_secret(&self.observed.cluster, &target.name, data, stored).await,
        };
        written.map_err(failed)
    }

    async fn withdraw(&self, target: &Target) -> Result<(), Problem> {
        let Some(stored) = self.read(target).await?.filter(|secret| secret.managed) else { return Ok(()) };
        if target.namespace.is_some() {
            return self.write(target, SecretData::new(), Some(&stored)).await;
        }
        self.require_permission(target)?;
        self.platform.delete_secret(&target.name, &stored).await.map_err(failed)
    }

    fn require_permission(&self, target: &Target) -> Result<(), Problem> {
        if assess(self.observed).is_paused() {
            return Err(pending("spec.paused to be false"));
        }
        self.leader_lease.require(format!("write Secret {}", target.name)).map_err(failed)
    }
}

fn pending(what: &str) -> Problem {
    Problem { reason: ConnectionSecretPending, message: format!("waiting for {what}") }
}

fn failed(error: PlatformError) -> Problem {
    Problem { reason: ConnectionSecretFailed, message: format!("cannot {}", chain(&error)) }
}

fn record(view: &mut ConnectionView, target: &Target, problem: Problem) {
    let namespace = target.namespace.as_ref().map(|namespace| format!("{namespace}/")).unwrap_or_default();
    let message = format!("connection Secret {namespace}{}: {}", target.name, problem.message);
    view.problems.push(Problem { message, ..problem });
    view.blocks_ready |= target.namespace.is_none();
}
