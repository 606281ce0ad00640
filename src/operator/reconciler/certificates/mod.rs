//! Issues, validates and rotates a cluster's certificates.
//!
//! ```text
//! own CAs, cert-manager or user Secrets  -->  NAME-member-tls  -->  NAME-client-tls
//! ```
//!
//! Members mount only the operator's copy. An invalid certificate therefore never reaches them, and a new CA from
//! any source is rolled out in the safe order of [`rotation`].

mod authority;
mod deployment;
mod profile;
mod renewal;
mod rotation;
mod source;
mod sync;
mod tenant;
#[cfg(test)]
mod tests;
mod verified;

use std::collections::BTreeMap;

use futures::future::join_all;
use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kvorum_api::{CertificateStatus, ConditionReason};
use kvorum_planner::assess::assess;
use kvorum_planner::names::MemberName;
use kvorum_planner::observed::Observed;
use kvorum_planner::tls::{TlsFault, TlsView, is_in_use, member_secret_name};
use kvorum_tls::{Bundle, Connector, Verified};
use parking_lot::Mutex;

use self::deployment::Deployment;
use self::profile::{Profile, Role, fault, is_expiring, verify};
use self::sync::{Context, Faults};
use crate::leader_lease::LeaderLease;
use crate::members::Members;
use crate::platform::Platform;

/// The operator's clock follows the API server's Date header, so it can trail a certificate that was just issued.
const CLOCK_LAG_SECONDS: i64 = 2;

/// Whether each member with TLS has loaded the deployed certificates. `None` if that is unknown.
type Delivery = BTreeMap<MemberName, Option<bool>>;

/// The certificates of one cluster.
#[derive(Default)]
pub(crate) struct Certificates {
    /// Kept while the certificates are unchanged, so that connections are reused.
    connector: Mutex<Option<(Bundle, Connector)>>,
}

impl Certificates {
    /// Returns the connector for members with TLS. It writes nothing.
    pub(crate) async fn connector(&self, platform: &impl Platform, observed: &Observed) -> Option<Connector> {
        if !is_in_use(observed) {
            return None;
        }
        // After an error the last connector stays in use, and `sync` reports the cause.
        let secret = platform.read_secret(&member_secret_name(&observed.cluster.name)).await.ok().flatten();
        let mut cached = self.connector.lock();
        if let Some(bundle) =
            secret.as_ref().and_then(Deployment::parse).map(|deployed| deployed.for_clients())
            && cached.as_ref().is_none_or(|(known, _)| *known != bundle)
            && let Ok(connector) =
                Connector::from_bundle(&bundle, observed.addressing.host(&observed.member_name(0)))
        {
            *cached = Some((bundle, connector));
        }
        cached.as_ref().map(|(_, connector)| connector.clone())
    }

    /// Renews and rotates the certificates, and returns their state.
    pub(crate) async fn sync(
        &self,
        platform: &impl Platform,
        leader_lease: &LeaderLease,
        members: &Members,
        observed: &Observed,
    ) -> TlsView {
        if !is_in_use(observed) {
            return TlsView::default();
        }
        let spec = assess(observed).protections().tls().unwrap_or_default().into_owned();
        let now = observed.now.as_second();
        let context = Context { platform, leader_lease, observed, spec, now: now + CLOCK_LAG_SECONDS };
        let mut faults = Faults::default();
        let Some(stored) = faults.record(context.read(&member_secret_name(context.cluster())).await) else {
            return context.view(None, &Delivery::new(), faults);
        };
        let mut deployment = stored.as_ref().and_then(Deployment::parse);
        let mut delivery = Self::probe_members(members, observed, deployment.as_ref()).await;
        // While TLS is being turned off the source is unknown, so valid certificates are left alone.
        let is_valid = |deployment: &Deployment| {
            Role::ALL.iter().all(|role| deployment.bundle(*role).verify(role.usages(), context.now).is_ok())
        };
        let is_read_only = assess(observed).is_paused() || observed.deleting;
        let is_frozen = is_read_only
            || (!assess(observed).protections().has_tls() && deployment.as_ref().is_some_and(is_valid));
        // The endpoints in the client Secret change their scheme while TLS is being turned off.
        if is_frozen
            && !is_read_only
            && let Some(deployment) = &deployment
        {
            faults.record(context.publish_shared(deployment).await);
        }
        let is_loaded = delivery.values().all(|is_loaded| *is_loaded == Some(true));
        if !is_frozen
            && let Some(next) = context.sync(stored.as_ref(), is_loaded, &mut faults).await
            && deployment.as_ref() != Some(&next)
        {
            deployment = Some(next);
            for (member, is_loaded) in &mut delivery {
                *is_loaded = observed.member(member).running().map(|_| false);
            }
        }
        context.view(deployment.as_ref(), &delivery, faults)
    }

    /// Asks members what they have loaded: all of them during a rotation, and otherwise the unhealthy ones.
    /// A member without a Pod is left out, because its next Pod mounts the current Secret.
    async fn probe_members(
        members: &Members,
        observed: &Observed,
        deployment: Option<&Deployment>,
    ) -> Delivery {
        let mut probes = Vec::new();
        for (member, pod) in observed.member_pods() {
            if pod.settings.tls().mode.is_off() {
                continue;
            }
            let probe = async move {
                let is_healthy = observed.member(member).running()?.healthy;
                let deployment = deployment.filter(|deployment| deployment.is_rotating() || !is_healthy)?;
                // With auth on, this route needs the operator's credential.
                let client = members.client(pod.client_url.as_ref()?).ok()?;
                let response = client.http_get(kvorum_tls::DIGESTS_PATH).await.ok()?;
                if !response.is_success() {
                    tracing::warn!(%member, code = response.code, "member did not report its certificates");
                }
                Some(deployment.is_loaded(&serde_json::from_slice(&response.body).ok()?))
            };
            // The Pod of a removed member can stay Terminating for as long as its node is down.
            let is_removed = observed.list().is_some_and(|list| {
                list.members.iter().all(|listed| observed.name_of(listed).as_ref() != Some(member))
            });
            if !is_removed {
                probes.push(async move { (member.clone(), probe.await) });
            }
        }
        join_all(probes).await.into_iter().collect()
    }
}

impl<P: Platform> Context<'_, P> {
    fn view(&self, deployment: Option<&Deployment>, delivery: &Delivery, mut faults: Faults) -> TlsView {
        let Some(deployment) = deployment else {
            let fault = faults.all.into_iter().next().unwrap_or_else(|| TlsFault {
                reason: ConditionReason::CertificatePending,
                message: "certificates are not issued while the cluster is paused or being deleted"
                    .to_owned(),
            });
            return TlsView { fault: Some(fault), is_unusable: true, ..TlsView::default() };
        };
        let verified = Role::ALL.map(|role| (role, self.inspect(role, deployment, &mut faults)));
        let client = verified
            .iter()
            .find(|(role, _)| *role == Role::Client)
            .and_then(|(_, verified)| verified.as_ref());
        let rank = |fault: &TlsFault| match fault.reason {
            ConditionReason::CertificatePending => 2,
            ConditionReason::CertificateExpiring => 1,
            _ => 0,
        };
        let outdated = delivery.iter().filter(|(_, is_loaded)| **is_loaded == Some(false));
        TlsView {
            is_unusable: verified.iter().any(|(_, verified)| verified.is_none()),
            is_deployed: true,
            certificates: verified
                .iter()
                .filter_map(|(role, verified)| self.status(*role, verified.as_ref()))
                .collect(),
            client_common_name: client.map(|client| client.names.common_name.clone()),
            has_gateway_secret: deployment.extras.gateway,
            gateway_problem: faults.gateway.map(|fault| fault.message),
            fault: faults.all.into_iter().min_by_key(rank),
            outdated: outdated.map(|(member, _)| member.clone()).collect(),
            rotation: deployment.is_rotating().then(|| self.describe_rotation(deployment, delivery)),
        }
    }

    /// Verifies a deployed certificate, and records if it is invalid or expires soon.
    fn inspect(&self, role: Role, deployment: &Deployment, faults: &mut Faults) -> Option<Verified> {
        let profile = Profile::of(role, self.observed, &self.spec);
        let secret = self.origin(&profile);
        let verified = verify(role, &secret, deployment.bundle(role), self.now);
        let verified = faults.record(verified.map_err(|fault| self.advise(&profile, fault)))?;
        if is_expiring(&verified, self.now) {
            let end = verified.not_after.min(verified.ca_not_after);
            let problem = match end < verified.leaf_not_after {
                true => format!("its CA expires at {}; reissue the certificate", timestamp(end)),
                false => format!("it expires at {}; renew it", timestamp(end)),
            };
            let fault = fault(ConditionReason::CertificateExpiring, role, &secret, &problem);
            faults.all.push(self.advise(&profile, fault));
        }
        Some(verified)
    }

    /// Returns a certificate's status. An expired one keeps its last status, which says when it expired.
    fn status(&self, role: Role, verified: Option<&Verified>) -> Option<CertificateStatus> {
        let Some(verified) = verified else {
            let mut last = self.observed.last_status.tls.iter().flat_map(|tls| &tls.certificates);
            let has_expired =
                |last: &CertificateStatus| last.not_after.0.min(last.ca_not_after.0) <= timestamp(self.now);
            return last.find(|last| last.name == role.name() && has_expired(last)).cloned();
        };
        Some(CertificateStatus {
            name: role.name().to_owned(),
            not_after: Time(timestamp(verified.not_after)),
            ca_not_after: Time(timestamp(verified.ca_not_after)),
        })
    }

    fn describe_rotation(&self, deployment: &Deployment, delivery: &Delivery) -> String {
        let behind = delivery.iter().filter(|(_, is_loaded)| **is_loaded != Some(true));
        let behind: Vec<_> = behind.map(|(member, _)| member.to_string()).collect();
        let grace = self.spec.rotation_grace_seconds.into();
        let ends =
            deployment.roles.iter().filter_map(|(role, deployed)| deployed.phase.grace_end(*role, grace));
        match ends.filter(|end| *end > self.now).min() {
            _ if !behind.is_empty() => {
                format!("rotating CAs: waiting for {} to load the new files", behind.join(", "))
            }
            Some(end) => {
                format!("rotating CAs: applications must reload their client Secret by {}", timestamp(end))
            }
            None => "rotating CAs".to_owned(),
        }
    }
}

fn timestamp(seconds: i64) -> Timestamp {
    Timestamp::from_second(seconds).unwrap_or(Timestamp::MAX)
}
