//! The certificates that a cluster needs, and the checks that each must pass.

use kvorum_api::{ConditionReason, ServiceAlias, TlsSpec};
use kvorum_planner::names::Addressing;
use kvorum_planner::observed::Observed;
use kvorum_planner::tls::TlsFault;
use kvorum_tls::{Bundle, BundleError, CertificateNames, Usage, Verified};
use serde::{Deserialize, Serialize};

use super::verified::verify_cached;
use crate::objects::client_name;
use crate::platform::kubernetes::dns::CLUSTER_DOMAIN;

/// The schema's limit on `spec.replicas`.
const REPLICAS_MAX: usize = 9;

pub(super) const DAY: i64 = 86_400;

/// The subject of a certificate without a common name. Some TLS libraries reject an empty subject.
pub(super) const ORGANIZATION: &str = "Kvorum";

/// The purpose of a certificate. Each role has its own trusted CAs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Role {
    Peer,
    Server,
    Client,
}

impl Role {
    pub(super) const ALL: [Role; 3] = [Role::Peer, Role::Server, Role::Client];

    pub(super) fn name(self) -> &'static str {
        match self {
            Role::Peer => "peer",
            Role::Server => "server",
            Role::Client => "client",
        }
    }

    pub(super) fn usages(self) -> &'static [Usage] {
        match self {
            Role::Peer => &[Usage::Server, Usage::Client],
            Role::Server => &[Usage::Server],
            Role::Client => &[Usage::Client],
        }
    }
}

/// A description of one certificate.
pub(super) struct Profile {
    pub(super) role: Role,
    /// The prefix of its resource names, such as `db-peer`.
    pub(super) name: String,
    /// The names to request.
    pub(super) names: CertificateNames,
    /// The hosts that a certificate from any source must be valid for.
    required: Vec<String>,
}

impl Profile {
    pub(super) fn of(role: Role, observed: &Observed, spec: &TlsSpec) -> Profile {
        let name = format!("{}-{}", observed.cluster.name, role.name());
        let (required, optional) = match role {
            Role::Peer => peer_hosts(observed, spec),
            Role::Server => server_hosts(observed, spec),
            Role::Client => Default::default(),
        };
        let mut hosts = [required.clone(), optional].concat();
        hosts.sort();
        hosts.dedup();
        let mut names = CertificateNames { common_name: name.clone(), ..CertificateNames::default() };
        for host in hosts {
            match host.parse::<std::net::IpAddr>() {
                Ok(address) => names.ip_addresses.push(address.to_canonical()),
                Err(_) => names.dns_names.push(host),
            }
        }
        Profile { role, name, names, required }
    }

    /// Describes the client certificate of a user in `spec.auth`.
    pub(super) fn of_user(cluster: &str, user: &str) -> Profile {
        Profile {
            role: Role::Client,
            name: kvorum_planner::auth::user_secret_name(cluster, user),
            names: CertificateNames { common_name: user.to_owned(), ..CertificateNames::default() },
            required: Vec::new(),
        }
    }

    /// Describes the client certificate without a common name. cert-manager needs some other name.
    pub(super) fn of_gateway(cluster: &str) -> Profile {
        let name = format!("{cluster}-gateway");
        let names = CertificateNames { dns_names: vec![name.clone()], ..CertificateNames::default() };
        Profile { role: Role::Client, name, names, required: Vec::new() }
    }

    /// Checks a certificate that was read from `secret`.
    pub(super) fn check(&self, secret: &str, bundle: &Bundle, now: i64) -> Result<(), TlsFault> {
        let names = verify(self.role, secret, bundle, now)?.names;
        let problem = match self.required.iter().find(|host| !names.is_valid_for(host)) {
            Some(host) => format!("tls.crt is not valid for {host}; add that subject alternative name"),
            None if self.role == Role::Client && names.common_name == "root" => {
                "its common name is root, which would give every application full access; use another name"
                    .to_owned()
            }
            None if self.names.common_name.is_empty() && !names.common_name.is_empty() => {
                "the issuer added a common name, which the JSON gateway rejects".to_owned()
            }
            None => return Ok(()),
        };
        Err(fault(ConditionReason::CertificateInvalid, self.role, secret, &problem))
    }
}

/// Returns the required and the optional hosts.
fn peer_hosts(observed: &Observed, spec: &TlsSpec) -> (Vec<String>, Vec<String>) {
    let mut required = spec.peer_dns_names.clone();
    let mut optional = Vec::new();
    let members = member_hosts(observed);
    let srv = observed.spec.bootstrap.srv.as_ref();
    let domain = srv.and_then(|srv| srv.domain.as_ref());
    optional.extend(domain.map(|domain| format!("*.{}", domain.trim_end_matches('.').to_lowercase())));
    if matches!(observed.addressing, Addressing::Service { .. }) {
        // The SRV records of the headless Service have fully qualified targets.
        let list = if srv.is_some() && domain.is_none() { &mut required } else { &mut optional };
        list.push(format!("{members}.{}", *CLUSTER_DOMAIN));
    }
    required.push(members);
    (required, optional)
}

fn server_hosts(observed: &Observed, spec: &TlsSpec) -> (Vec<String>, Vec<String>) {
    let mut required = vec![member_hosts(observed)];
    let mut optional = vec!["localhost".to_owned(), "127.0.0.1".to_owned()];
    if let Addressing::Service { namespace, .. } = &observed.addressing {
        let aliases = observed.spec.service.iter().flat_map(|settings| &settings.aliases);
        optional.extend(aliases.clone().flat_map(|alias| member_alias_hosts(alias, namespace)));
        let plain = aliases.filter(|alias| alias.member_prefix.is_none());
        for service in plain.map(|alias| alias.name.clone()).chain([client_name(&observed.cluster.name)]) {
            required.push(format!("{service}.{namespace}.svc"));
            optional.extend([format!("{service}.{namespace}"), service]);
        }
        optional.extend(required.iter().map(|host| format!("{host}.{}", *CLUSTER_DOMAIN)));
    }
    required.extend(spec.dns_names.iter().chain(&spec.ip_addresses).cloned());
    (required, optional)
}

/// Returns the names of an alias with a `memberPrefix`, for any number of replicas.
///
/// They are optional, because the chart kvorum-etcd adds such an alias to running clusters. A certificate that the user
/// provides must stay acceptable.
fn member_alias_hosts(alias: &ServiceAlias, namespace: &str) -> Vec<String> {
    let ServiceAlias { name, member_prefix: Some(prefix), .. } = alias else { return Vec::new() };
    let qualified =
        ["", ".svc", &format!(".svc.{}", *CLUSTER_DOMAIN)].map(|end| format!("{name}.{namespace}{end}"));
    let wildcards = qualified.clone().map(|host| format!("*.{host}"));
    // OpenSSL and webpki ignore a wildcard that has only one label after it.
    let short = (0..REPLICAS_MAX).map(|index| format!("{prefix}-{index}.{name}"));
    short.chain([name.clone()]).chain(qualified).chain(wildcards).collect()
}

/// Returns a name that covers all present and future members.
fn member_hosts(observed: &Observed) -> String {
    match &observed.addressing {
        Addressing::Service { service, namespace } => format!("*.{service}.{namespace}.svc"),
        loopback @ Addressing::Loopback { .. } => loopback.host(&observed.member_name(0)),
    }
}

pub(super) fn verify(role: Role, secret: &str, bundle: &Bundle, now: i64) -> Result<Verified, TlsFault> {
    verify_cached(bundle, role.usages(), now).map_err(|error| match error {
        BundleError::Expired(_) => {
            fault(ConditionReason::CertificateExpired, role, secret, &format!("{error}; renew it"))
        }
        BundleError::Invalid(_) => {
            fault(ConditionReason::CertificateInvalid, role, secret, &error.to_string())
        }
    })
}

/// Returns whether the certificate or its CA expires soon. The margin is a fifth of the certificate's lifetime, and at
/// most 30 days. The CA's margin is also at most a fifth of the CA's lifetime. Automatic renewal happens earlier.
pub(super) fn is_expiring(certificate: &Verified, now: i64) -> bool {
    let margin = ((certificate.leaf_not_after - certificate.not_before) / 5).min(30 * DAY);
    let (ca_start, ca_end) = certificate.issuer_validity.clone().into_inner();
    certificate.leaf_not_after - now < margin || ca_end - now < margin.min((ca_end - ca_start) / 5)
}

pub(super) fn fault(reason: ConditionReason, role: Role, secret: &str, problem: &str) -> TlsFault {
    TlsFault { reason, message: format!("{} certificate in Secret {secret}: {problem}", role.name()) }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::objects::addressing;

    #[test]
    fn member_names_are_requested_but_not_required() {
        let spec = json!({ "service": { "aliases": [{ "name": "etcd-headless", "memberPrefix": "etcd" }] } });
        let plain = Observed { addressing: addressing("db", "prod"), ..Observed::empty() };
        let aliased = Observed { spec: serde_json::from_value(spec).unwrap(), ..plain.clone() };
        let [plain, aliased] =
            [plain, aliased].map(|observed| Profile::of(Role::Server, &observed, &TlsSpec::default()));
        for end in ["", ".prod", ".prod.svc", &format!(".prod.svc.{}", *CLUSTER_DOMAIN)] {
            for start in ["", "etcd-0.", "etcd-8."] {
                let host = format!("{start}etcd-headless{end}");
                assert!(aliased.names.is_valid_for(&host) && !plain.names.is_valid_for(&host), "{host}");
            }
        }
        assert_eq!(aliased.required, plain.required);
    }
}
