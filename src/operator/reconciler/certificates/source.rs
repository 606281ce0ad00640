//! Obtains the desired certificates from the operator's CAs, cert-manager or the user's Secrets.

use kvorum_api::{CertManager, ConditionReason, KeyAlgorithm, TlsSecrets, TlsSpec};
use kvorum_planner::tls::{TlsFault, member_secret_name};
use kvorum_tls::{Bundle, Usage};
use serde_json::{Value, json};

use super::authority::Authorities;
use super::deployment::{TLS_KEYS, read_bundle};
use super::profile::{DAY, ORGANIZATION, Profile, Role, fault};
use super::renewal::{go_duration, renew_before};
use super::sync::{Context, unavailable};
use super::verified::verify_cached;
use crate::platform::{Platform, PlatformError};

pub(super) enum Source<'a> {
    Operator(Box<Authorities>),
    CertManager(&'a CertManager),
    Secrets(&'a TlsSecrets),
}

impl<P: Platform> Context<'_, P> {
    /// Returns the source in the spec. Creates or rotates the operator's CAs if they are the source.
    pub(super) async fn source(&self) -> Result<Source<'_>, TlsFault> {
        let cert_manager = self.spec.cert_manager.as_ref().map(Source::CertManager);
        if let Some(source) = cert_manager.or(self.spec.secrets.as_ref().map(Source::Secrets)) {
            return Ok(source);
        }
        let name = format!("{}-ca", self.cluster());
        let stored = self.read(&name).await?;
        let authorities = Authorities::renew(stored.as_ref(), self.cluster(), &self.spec, self.now)
            .map_err(|error| unavailable(PlatformError::new("create a CA", error)))?;
        self.write(&name, authorities.to_data(), stored.as_ref()).await?;
        Ok(Source::Operator(Box::new(authorities)))
    }

    /// Returns a valid certificate for `profile`. The operator's CA reuses `current` if it can.
    pub(super) async fn obtain(
        &self,
        source: &Source<'_>,
        profile: &Profile,
        current: Option<&Bundle>,
    ) -> Result<Bundle, TlsFault> {
        let name = self.origin(profile);
        match source {
            Source::Operator(authorities) => {
                authorities.issue(profile, current, &self.spec, self.now).map_err(|error| {
                    unavailable(PlatformError::new(format!("issue certificate {}", profile.name), error))
                })
            }
            Source::Secrets(secrets) => self.import(profile, secret_name(secrets, profile.role)).await,
            Source::CertManager(issuers) => {
                let mut spec = certificate_spec(&name, profile, issuers, &self.spec);
                let issued = self.read(&name).await?.and_then(|secret| read_bundle(&secret, TLS_KEYS).ok());
                // Without a valid certificate, the Certificate keeps the value that it has.
                if let Some(Ok(issued)) =
                    issued.map(|bundle| verify_cached(&bundle, profile.role.usages(), self.now))
                {
                    spec["renewBefore"] = json!(renew_before(&issued, duration(&self.spec)).map(go_duration));
                }
                self.leader_lease.require("apply a Certificate").map_err(unavailable)?;
                let pending = self.platform.request_certificate(&self.observed.cluster, &name, spec).await;
                match pending.map_err(unavailable)? {
                    None => self.import(profile, &name).await,
                    Some(cause) => Err(TlsFault {
                        reason: ConditionReason::CertificatePending,
                        message: format!(
                            "Certificate {name} is not ready: {cause}; if this lasts, check its issuer"
                        ),
                    }),
                }
            }
        }
    }

    /// Returns the name of the Secret in which a certificate is renewed.
    pub(super) fn origin(&self, profile: &Profile) -> String {
        match (&self.spec.cert_manager, &self.spec.secrets) {
            (Some(_), _) => format!("{}-cert", profile.name),
            (None, Some(secrets)) => secret_name(secrets, profile.role).to_owned(),
            (None, None) => member_secret_name(self.cluster()),
        }
    }

    async fn import(&self, profile: &Profile, name: &str) -> Result<Bundle, TlsFault> {
        let missing = |problem: &str| fault(ConditionReason::CertificateMissing, profile.role, name, problem);
        let secret = self.read(name).await?;
        let secret = secret.ok_or_else(|| {
            missing("the Secret does not exist; create it with tls.crt, tls.key and ca.crt")
        })?;
        let bundle = read_bundle(&secret, TLS_KEYS).map_err(|problem| missing(&problem))?;
        profile.check(name, &bundle, self.now).map(|()| bundle).map_err(|fault| self.advise(profile, fault))
    }

    /// Adds how to renew a certificate from cert-manager, which does not react to the expiry of a CA.
    pub(super) fn advise(&self, profile: &Profile, mut fault: TlsFault) -> TlsFault {
        use ConditionReason::{CertificateExpired, CertificateExpiring};
        if self.spec.cert_manager.is_some()
            && matches!(fault.reason, CertificateExpired | CertificateExpiring)
        {
            let name = self.origin(profile);
            fault.message += &format!(" with `cmctl renew {name}`, once the issuer has a current CA");
        }
        fault
    }
}

fn secret_name(secrets: &TlsSecrets, role: Role) -> &str {
    match role {
        Role::Peer => &secrets.peer_secret_name,
        Role::Server => &secrets.server_secret_name,
        Role::Client => &secrets.client_secret_name,
    }
}

fn certificate_spec(secret: &str, profile: &Profile, issuers: &CertManager, spec: &TlsSpec) -> Value {
    let issuer = match &issuers.peer_issuer_ref {
        Some(peer_issuer) if profile.role == Role::Peer => peer_issuer,
        _ => &issuers.issuer_ref,
    };
    let usages = profile.role.usages().iter().map(|usage| match usage {
        Usage::Server => "server auth",
        Usage::Client => "client auth",
    });
    let key = issuers.private_key.unwrap_or_default();
    let encipherment = (key.algorithm == KeyAlgorithm::Rsa).then_some("key encipherment");
    let mut certificate = json!({
        "secretName": secret,
        "dnsNames": profile.names.dns_names,
        "ipAddresses": profile.names.ip_addresses,
        "usages": usages.chain(["digital signature"]).chain(encipherment).collect::<Vec<_>>(),
        "duration": go_duration(duration(spec)),
        "privateKey": { "algorithm": key.algorithm, "encoding": "PKCS8", "rotationPolicy": "Always" },
        "issuerRef": {
            "name": issuer.name,
            "kind": issuer.kind.as_deref().unwrap_or("Issuer"),
            "group": issuer.group.as_deref().unwrap_or("cert-manager.io"),
        },
    });
    if let Some(size) = key.size {
        certificate["privateKey"]["size"] = json!(size);
    }
    match profile.names.common_name.as_str() {
        "" => certificate["subject"] = json!({ "organizations": [ORGANIZATION] }),
        name => certificate["commonName"] = json!(name),
    }
    certificate
}

fn duration(spec: &TlsSpec) -> i64 {
    i64::from(spec.certificate_validity_days) * DAY
}
