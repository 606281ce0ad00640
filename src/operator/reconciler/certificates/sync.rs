//! Brings the member Secret and the client Secrets one step closer to the desired certificates.
//!
//! A problem with one certificate is recorded, and does not keep the others from being renewed.

use std::collections::BTreeMap;

use kvorum_api::{ConditionReason, TlsSpec};
use kvorum_planner::auth::{self, certificate_users, user_secret_name};
use kvorum_planner::connection::{needs_tenant_ca, service_entries, tenant_ca_secret_name};
use kvorum_planner::observed::Observed;
use kvorum_planner::tls::{TlsFault, client_secret_name, gateway_secret_name, member_secret_name};
use kvorum_tls::Bundle;

use super::deployment::{Deployment, Extras, TLS_KEYS, bundle_data, read_bundle};
use super::profile::{Profile, Role, fault};
use super::rotation::{Phase, Progress, advance};
use super::source::Source;
use super::verified::verify_cached;
use crate::leader_lease::LeaderLease;
use crate::platform::{Platform, PlatformError, Secret, SecretData, chain};

/// The inputs of one reconcile.
pub(super) struct Context<'a, P> {
    pub(super) platform: &'a P,
    pub(super) leader_lease: &'a LeaderLease,
    pub(super) observed: &'a Observed,
    /// The default while TLS is being turned off.
    pub(super) spec: TlsSpec,
    /// In Unix seconds.
    pub(super) now: i64,
}

/// The problems of one reconcile, in the order in which they occurred.
#[derive(Default)]
pub(super) struct Faults {
    pub(super) all: Vec<TlsFault>,
    /// Kept apart, because an issuer may refuse a certificate without a common name to a cluster that needs none.
    pub(super) gateway: Option<TlsFault>,
}

impl Faults {
    pub(super) fn record<T>(&mut self, result: Result<T, TlsFault>) -> Option<T> {
        result.map_err(|fault| self.all.push(fault)).ok()
    }
}

/// The certificates that the source could provide.
#[derive(Default)]
struct Desired {
    roles: BTreeMap<Role, Bundle>,
    /// `None` if the user's certificate is unavailable.
    users: BTreeMap<String, Option<Bundle>>,
    gateway: Option<Bundle>,
    tenant_ca: Option<Bundle>,
    extras: Extras,
}

impl<P: Platform> Context<'_, P> {
    /// Updates the Secrets, and returns the new deployment if it was stored. `is_loaded` says whether all members
    /// have loaded `stored`.
    pub(super) async fn sync(
        &self,
        stored: Option<&Secret>,
        is_loaded: bool,
        faults: &mut Faults,
    ) -> Option<Deployment> {
        let current = stored.and_then(Deployment::parse);
        let source = faults.record(self.source().await)?;
        let desired = self.desired(&source, current.as_ref(), faults).await;
        let is_published = match &current {
            Some(current) => self.publish(current, &desired, faults).await,
            None => true,
        };
        let grace = self.spec.rotation_grace_seconds.into();
        let progress = Progress { is_delivered: is_loaded && is_published, now: self.now, grace };
        let mut next = next_deployment(current.as_ref(), &desired, progress)?;
        if !is_published && let Some(current) = &current {
            next.users.extend(current.users.clone());
            next.extras.tenant_ca |= current.extras.tenant_ca;
        }
        faults.record(self.write(&member_secret_name(self.cluster()), next.to_data(), stored).await)?;
        if current.as_ref() != Some(&next) {
            self.publish(&next, &desired, faults).await;
        }
        Some(next)
    }

    async fn desired(
        &self,
        source: &Source<'_>,
        current: Option<&Deployment>,
        faults: &mut Faults,
    ) -> Desired {
        let mut desired = Desired::default();
        for role in Role::ALL {
            let profile = Profile::of(role, self.observed, &self.spec);
            let bundle = self.obtain(source, &profile, current.map(|current| current.bundle(role))).await;
            desired.roles.extend(faults.record(bundle).map(|bundle| (role, bundle)));
        }
        if faults.record(self.check_separation(&desired, current)).is_none() {
            desired.roles.retain(|role, _| *role == Role::Server);
        }
        let can_issue = !matches!(source, Source::Secrets(_));
        let users: Vec<_> = match current {
            _ if !can_issue => Vec::new(),
            Some(current) if auth::is_omitted(self.observed) => {
                current.users.iter().map(String::as_str).collect()
            }
            _ => certificate_users(&self.observed.spec).collect(),
        };
        for user in users {
            let bundle = self.obtain_for_client(source, &Profile::of_user(self.cluster(), user)).await;
            desired.users.insert(user.to_owned(), faults.record(bundle));
        }
        let spec = &self.observed.spec;
        let had_gateway = current.is_some_and(|current| current.extras.gateway);
        let needs_gateway = spec.auth.is_some() || spec.connection_secrets.iter().any(|entry| entry.gateway);
        if can_issue && (had_gateway || needs_gateway) {
            match self.obtain_for_client(source, &Profile::of_gateway(self.cluster())).await {
                Ok(bundle) => desired.gateway = Some(bundle),
                Err(fault) if had_gateway => faults.all.push(fault),
                Err(fault) => faults.gateway = Some(fault),
            }
        }
        let had_tenant_ca = current.is_some_and(|current| current.extras.tenant_ca);
        desired.extras = Extras {
            gateway: can_issue && (had_gateway || desired.gateway.is_some()),
            tenant_ca: needs_tenant_ca(spec) || (had_tenant_ca && auth::is_omitted(self.observed)),
        };
        if desired.extras.tenant_ca {
            desired.tenant_ca = faults.record(self.renew_tenant_ca().await);
            if desired.tenant_ca.is_none() {
                // Deploying the client CAs without the tenant CA would retire the deployed tenant CA.
                desired.roles.remove(&Role::Client);
            }
        }
        // cert-manager renews each certificate on its own schedule, so their CAs can differ for a while.
        if let Some(client) = desired.roles.get_mut(&Role::Client) {
            for other in desired.users.values().chain([&desired.gateway, &desired.tenant_ca]).flatten() {
                client.ca = format!("{}\n{}", client.ca, other.ca);
            }
        }
        desired
    }

    async fn obtain_for_client(&self, source: &Source<'_>, profile: &Profile) -> Result<Bundle, TlsFault> {
        let stored = self.read(&format!("{}-tls", profile.name)).await?;
        let current = stored.and_then(|secret| read_bundle(&secret, TLS_KEYS).ok());
        self.obtain(source, profile, current.as_ref()).await
    }

    /// Rejects a client certificate that the peer port would accept.
    fn check_separation(&self, desired: &Desired, current: Option<&Deployment>) -> Result<(), TlsFault> {
        let bundle = |role| desired.roles.get(&role).or(current.map(|current| current.bundle(role)));
        let Some((client, peer)) = bundle(Role::Client).zip(bundle(Role::Peer)) else { return Ok(()) };
        let observed = self.observed;
        let members = observed.volumes().map(|(name, _)| name.clone());
        let members = members.chain([observed.member_name(observed.next_ordinal())]);
        let mut hosts = members.map(|member| observed.addressing.host(&member));
        // The check against the peer CA usually fails, and failures are not cached. Harmless names make it unnecessary.
        let own = verify_cached(client, Role::Client.usages(), self.now);
        if own.is_ok_and(|own| !hosts.clone().any(|host| own.names.is_valid_for(&host))) {
            return Ok(());
        }
        let Ok(client) = client.with_ca(&peer.ca).verify(Role::Client.usages(), self.now) else {
            return Ok(());
        };
        hosts.find(|host| client.names.is_valid_for(host)).map_or(Ok(()), |host| {
            let secret = self.origin(&Profile::of(Role::Client, observed, &self.spec));
            let problem = format!(
                "applications could act as members, because the peer CA signed it for {host}; remove that name or \
                 use another CA"
            );
            Err(fault(ConditionReason::CertificateInvalid, Role::Client, &secret, &problem))
        })
    }

    /// Writes the client Secrets that correspond to `deployment`, and deletes those that are no longer wanted. Returns
    /// whether all of that succeeded.
    async fn publish(&self, deployment: &Deployment, desired: &Desired, faults: &mut Faults) -> bool {
        let shared = deployment.for_clients();
        let client = &deployment.roles[&Role::Client];
        let is_accepted = |bundle: &&Bundle, usages| {
            !matches!(client.phase, Phase::Trusting { .. })
                && verify_cached(&bundle.with_ca(&client.bundle.ca), usages, self.now).is_ok()
        };
        let mut results = vec![self.publish_shared(deployment).await];
        let users = desired.users.iter().map(|(user, bundle)| (self.user_secret(user), bundle));
        let gateway = desired.extras.gateway.then(|| (gateway_secret_name(self.cluster()), &desired.gateway));
        let others: Vec<_> = users.chain(gateway).collect();
        for (name, bundle) in others {
            let accepted = bundle.as_ref().filter(|bundle| is_accepted(bundle, Role::Client.usages()));
            results.push(self.publish_one(&name, accepted, &shared.ca).await);
        }
        // A verification without usages builds no chain, so it would accept any CA.
        let is_trusted =
            |ca: &&Bundle| is_accepted(ca, &[]) && client.bundle.ca.contains(ca.certificate.trim());
        if let Some(ca) = desired.tenant_ca.as_ref().filter(is_trusted) {
            results.push(self.activate_tenant_ca(ca).await);
        }
        let users = deployment.users.iter().filter(|user| !desired.users.contains_key(*user));
        let mut obsolete: Vec<_> = users.map(|user| self.user_secret(user)).collect();
        if deployment.extras.tenant_ca && !desired.extras.tenant_ca {
            obsolete.push(tenant_ca_secret_name(self.cluster()));
        }
        for name in obsolete {
            results.push(self.delete(&name).await);
        }
        let count = faults.all.len();
        faults.all.extend(results.into_iter().filter_map(Result::err));
        faults.all.len() == count
    }

    async fn delete(&self, name: &str) -> Result<(), TlsFault> {
        let Some(secret) = self.read(name).await?.filter(|secret| secret.managed) else { return Ok(()) };
        self.leader_lease.require(format!("delete Secret {name}")).map_err(unavailable)?;
        self.platform.delete_secret(name, &secret).await.map_err(unavailable)
    }

    /// Writes the Secret that applications mount: the shared certificate, and where to connect.
    pub(super) async fn publish_shared(&self, deployment: &Deployment) -> Result<(), TlsFault> {
        let name = client_secret_name(self.cluster());
        let stored = self.read(&name).await?;
        let mut data = bundle_data(&deployment.for_clients(), TLS_KEYS);
        for (key, value) in service_entries(&kvorum_planner::report::endpoints(self.observed)) {
            // The local platform has no endpoints while its voters are unknown.
            let previous = || stored.as_ref()?.data.get(key).cloned();
            let value = if value.is_empty() { previous() } else { Some(value.into_bytes()) };
            data.extend(value.map(|value| (key.to_owned(), value)));
        }
        self.write(&name, data, stored.as_ref()).await
    }

    /// Writes another client Secret. Without `key_pair`, it updates only the CAs of an existing one.
    async fn publish_one(
        &self,
        name: &str,
        key_pair: Option<&Bundle>,
        server_ca: &str,
    ) -> Result<(), TlsFault> {
        let stored = self.read(name).await?;
        match key_pair.cloned().or_else(|| read_bundle(stored.as_ref()?, TLS_KEYS).ok()) {
            Some(key_pair) => {
                self.write(name, bundle_data(&key_pair.with_ca(server_ca), TLS_KEYS), stored.as_ref()).await
            }
            None => Ok(()),
        }
    }

    fn user_secret(&self, user: &str) -> String {
        format!("{}-tls", user_secret_name(self.cluster(), user))
    }

    pub(super) fn cluster(&self) -> &str {
        &self.observed.cluster.name
    }

    pub(super) async fn read(&self, name: &str) -> Result<Option<Secret>, TlsFault> {
        self.platform.read_secret(name).await.map_err(unavailable)
    }

    pub(super) async fn write(
        &self,
        name: &str,
        data: SecretData,
        previous: Option<&Secret>,
    ) -> Result<(), TlsFault> {
        self.leader_lease.require(format!("write Secret {name}")).map_err(unavailable)?;
        self.platform.write_secret(&self.observed.cluster, name, data, previous).await.map_err(unavailable)
    }
}

/// Returns `None` if a role has neither a desired nor a deployed certificate.
fn next_deployment(
    current: Option<&Deployment>,
    desired: &Desired,
    progress: Progress,
) -> Option<Deployment> {
    let roles = Role::ALL.into_iter().map(|role| {
        let deployed = current.map(|current| &current.roles[&role]);
        // A user whose certificate cannot be renewed still depends on the old CA.
        let is_in_use = role == Role::Client
            && deployed.is_some_and(|deployed| matches!(deployed.phase, Phase::Retiring { .. }))
            && (desired.users.values().any(Option::is_none)
                || desired.extras.gateway && desired.gateway.is_none());
        let progress = Progress { is_delivered: progress.is_delivered && !is_in_use, ..progress };
        let next = desired.roles.get(&role).map(|desired| advance(role, deployed, desired, progress));
        Some((role, next.or_else(|| deployed.cloned())?))
    });
    Some(Deployment {
        roles: roles.collect::<Option<_>>()?,
        users: desired.users.keys().cloned().collect(),
        extras: desired.extras,
    })
}

pub(super) fn unavailable(error: PlatformError) -> TlsFault {
    TlsFault { reason: ConditionReason::CertificateMissing, message: format!("cannot {}", chain(&error)) }
}
