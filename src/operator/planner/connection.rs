//! Decides what each connection Secret contains, and computes `status.binding` and the ConnectionSecretsReady condition.
//!
//! A connection Secret copies values from the operator's own Secrets, which are already rotated in a safe order.
//! Only the names of those values enter this crate.

use std::collections::BTreeMap;

use kvorum_api::ConditionReason::{
    ConnectionSecretFailed, ConnectionSecretPending, ConnectionSecretsCurrent, ConsentMissing,
};
use kvorum_api::{
    AuthMethod, AuthUser, ConditionStatus, ConnectionKeys, ConnectionSecret, ConnectionSecretStatus,
    DefaultTls, KvorumClusterSpec, PasswordSecretRef, ServiceBinding,
};

use crate::assess::assess;
use crate::auth::{ROOT, declared_users, is_managed, user_secret_name};
use crate::condition::Verdict;
use crate::observed::Observed;
pub use crate::observed::connection::{ConnectionView, Problem};
use crate::tls::{client_secret_name, gateway_secret_name, is_in_use};

/// The annotation with which a Secret in another namespace consents. Its value is `NAMESPACE/CLUSTER`.
pub const ACCEPT_FROM: &str = "kvorum.dev/accept-from";

/// The keys of the tenant CA that all members trust.
pub const SIGNER_CERTIFICATE: &str = "signer.crt";
pub const SIGNER_KEY: &str = "signer.key";

/// The names of the operator's own Secrets, after `CLUSTER-`.
const RESERVED_SUFFIXES: &[&str] = &[
    "ca",
    "tenant-ca",
    "credentials",
    "digest-key",
    "root",
    "member-tls",
    "client-tls",
    "gateway-tls",
    "peer-cert",
    "server-cert",
    "client-cert",
    "gateway-cert",
];

/// A part of a value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Part {
    Text(String),
    /// A key of one of the operator's Secrets.
    Key {
        secret: String,
        key: &'static str,
    },
    Password {
        user: String,
    },
}

/// The parts to concatenate for each key of a Secret.
pub type Layout = BTreeMap<String, Vec<Part>>;

pub fn tenant_ca_secret_name(cluster: &str) -> String {
    format!("{cluster}-tenant-ca")
}

/// Returns whether a connection Secret publishes the tenant CA.
pub fn needs_tenant_ca(spec: &KvorumClusterSpec) -> bool {
    let mut keys = spec.connection_secrets.iter().filter_map(|entry| entry.keys.as_ref());
    keys.any(|keys| keys.signing_certificate.is_some() || keys.signing_key.is_some())
}

/// Returns whether the operator uses this name for one of its own Secrets.
pub fn is_reserved(cluster: &str, secret: &str) -> bool {
    let suffix = secret.strip_prefix(cluster).and_then(|rest| rest.strip_prefix('-'));
    suffix.is_some_and(|suffix| RESERVED_SUFFIXES.contains(&suffix) || suffix.starts_with("user-"))
}

/// Returns the entries with the cluster's address and protocol, under the names of the Service Binding specification.
/// `endpoints` are the cluster's client URLs, and `host` and `port` describe the first.
pub fn service_entries(endpoints: &[String]) -> [(&'static str, String); 5] {
    let (host, port) = endpoints.first().and_then(|url| address(url).rsplit_once(':')).unwrap_or_default();
    [
        ("type", "etcd".to_owned()),
        ("provider", "kvorum".to_owned()),
        ("endpoints", endpoints.join(",")),
        ("host", host.to_owned()),
        ("port", port.to_owned()),
    ]
}

fn address(url: &str) -> &str {
    url.split_once("://").map_or(url, |(_, address)| address)
}

/// Returns the Secret that has all that an application needs, if there is one.
///
/// With auth, the shared certificate gives no access to keys, so this is the first connection Secret in the cluster's
/// namespace. Those with full access or a signing key are skipped, because every bound workload would get them.
pub fn binding(observed: &Observed) -> Option<ServiceBinding> {
    if is_in_use(observed) && !is_managed(observed) {
        return Some(ServiceBinding { name: client_secret_name(&observed.cluster.name) });
    }
    let is_root = |name: &str| {
        let mut users = observed.spec.auth.iter().flat_map(|auth| &auth.users);
        name == ROOT || users.any(|user| user.name == name && user.roles.iter().any(|role| role == ROOT))
    };
    let is_safe = |entry: &&ConnectionSecret| {
        entry.keys.as_ref().is_none_or(|keys| keys.signing_key.is_none())
            && !entry.user.as_deref().is_some_and(is_root)
    };
    let entries = observed.spec.connection_secrets.iter().filter(is_safe);
    let first = entries.map(|entry| target(observed, entry)).find(|target| target.namespace.is_none())?;
    // A name that the operator could not fill may belong to any other Secret.
    observed.connection_secrets.filled.contains(&first).then_some(ServiceBinding { name: first.name })
}

/// Returns where an entry is published.
pub fn target(observed: &Observed, entry: &ConnectionSecret) -> ConnectionSecretStatus {
    let namespace = entry.namespace.clone().filter(|namespace| *namespace != observed.cluster.namespace);
    ConnectionSecretStatus { namespace, name: entry.name.clone() }
}

/// Returns where an entry with `importPassword` may already hold the password of `user`.
pub fn import_source(observed: &Observed, user: &str) -> Option<PasswordSecretRef> {
    let entries = observed.spec.connection_secrets.iter();
    let mut importing = entries.filter(|entry| entry.import_password && entry.user.as_deref() == Some(user));
    importing.find_map(|entry| {
        check_target(observed, entry).ok()?;
        Some(PasswordSecretRef { name: entry.name.clone(), key: password_key(entry)? })
    })
}

fn password_key(entry: &ConnectionSecret) -> Option<String> {
    entry.keys.as_ref().map_or_else(|| Some("password".to_owned()), |keys| keys.password.clone())
}

/// Returns the contents of an entry's Secret. `endpoints` are the cluster's client URLs.
///
/// # Errors
/// Says what is wrong with the entry, and how to fix it.
pub fn layout(observed: &Observed, entry: &ConnectionSecret, endpoints: &[String]) -> Result<Layout, String> {
    check_target(observed, entry)?;
    let user = entry.user.as_ref().map(|name| find_user(&observed.spec, name)).transpose()?;
    let items = Items { observed, entry, user };
    let keys = entry.keys.clone().unwrap_or_else(|| items.default_keys());
    let addresses = endpoints.iter().map(|url| address(url));
    let text = |text: String| Ok(vec![Part::Text(text)]);
    let signing_chain =
        items.signer(SIGNER_CERTIFICATE).and_then(|ca| Ok([ca, items.server_cas()?].concat()));
    let mut layout = Layout::new();
    for (item, key, value) in [
        ("endpoints", keys.endpoints, text(endpoints.join(","))),
        ("addresses", keys.addresses, text(addresses.collect::<Vec<_>>().join(","))),
        ("caCertificate", keys.ca_certificate, items.server_cas()),
        ("certificate", keys.certificate, items.key_pair("tls.crt")),
        ("privateKey", keys.private_key, items.key_pair("tls.key")),
        ("username", keys.username, entry.user.clone().map_or(Err("needs user to be set"), text)),
        ("password", keys.password, items.password()),
        ("signingCertificate", keys.signing_certificate, signing_chain),
        ("signingKey", keys.signing_key, items.signer(SIGNER_KEY)),
    ] {
        let Some(key) = key else { continue };
        if !is_valid_key(&key) {
            return Err(format!("keys.{item} is {key:?}; use letters, digits, dashes, underscores and dots"));
        }
        let value = value.map_err(|problem| format!("keys.{item} {problem}"))?;
        if layout.insert(key.clone(), value).is_some() {
            return Err(format!("keys.{item} is {key:?}, like another item; give each item its own key"));
        }
    }
    // The operator does not write a Secret that supplies a password, so it cannot expect more keys there.
    if entry.keys.is_none() && !entry.import_password {
        layout
            .extend(service_entries(endpoints).map(|(key, value)| (key.to_owned(), vec![Part::Text(value)])));
    }
    if layout.is_empty() { Err("keys is empty; list an item, or remove keys".to_owned()) } else { Ok(layout) }
}

fn check_target(observed: &Observed, entry: &ConnectionSecret) -> Result<(), String> {
    let place = target(observed, entry);
    if place.namespace.is_none() && is_reserved(&observed.cluster.name, &entry.name) {
        return Err("the operator uses this name for one of its own Secrets; use another".to_owned());
    }
    if entry.import_password
        && (place.namespace.is_some() || entry.user.is_none() || password_key(entry).is_none())
    {
        return Err(
            "importPassword needs user, keys.password and the cluster's own namespace; correct or remove it"
                .to_owned(),
        );
    }
    match observed.spec.connection_secrets.iter().filter(|other| target(observed, other) == place).count() {
        0 | 1 => Ok(()),
        _ => Err("it is listed more than once; merge the entries".to_owned()),
    }
}

fn find_user(spec: &KvorumClusterSpec, name: &str) -> Result<AuthUser, String> {
    let user = spec.auth.iter().flat_map(declared_users).find(|user| user.name == name);
    user.ok_or_else(|| format!("user is {name:?}, which spec.auth does not declare; add it there"))
}

/// Kubernetes' rule, which also keeps a key from leaving its directory on the local platform.
fn is_valid_key(key: &str) -> bool {
    key.chars().all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c))
        && key != "."
        && !key.starts_with("..")
}

/// The parts of an item, or what it needs.
type Item = Result<Vec<Part>, &'static str>;

struct Items<'a> {
    observed: &'a Observed,
    entry: &'a ConnectionSecret,
    user: Option<AuthUser>,
}

impl Items<'_> {
    fn default_keys(&self) -> ConnectionKeys {
        let key = |name: &str, applies: bool| applies.then(|| name.to_owned());
        let has_tls = is_in_use(self.observed)
            && assess(self.observed).protections().default_tls != Some(DefaultTls::Peers);
        ConnectionKeys {
            endpoints: key("endpoints", true),
            ca_certificate: key("ca.crt", has_tls),
            certificate: key("tls.crt", has_tls),
            private_key: key("tls.key", has_tls),
            username: key("username", self.user.is_some()),
            password: key("password", self.password().is_ok()),
            ..ConnectionKeys::default()
        }
    }

    fn tls_key(&self, secret: String, key: &'static str) -> Item {
        if is_in_use(self.observed) { Ok(vec![Part::Key { secret, key }]) } else { Err("needs spec.tls") }
    }

    fn server_cas(&self) -> Item {
        self.tls_key(client_secret_name(&self.observed.cluster.name), "ca.crt")
    }

    fn key_pair(&self, key: &'static str) -> Item {
        let cluster = &self.observed.cluster.name;
        let user = self.user.as_ref().filter(|user| user.authentication == AuthMethod::Certificate);
        let can_issue = assess(self.observed).protections().tls().is_none_or(|tls| tls.secrets.is_none());
        let secret = match (user, self.entry.gateway) {
            (None, false) => client_secret_name(cluster),
            (Some(_), true) => {
                return Err("cannot identify a Certificate user to the gateway; use a password");
            }
            _ if !can_issue => return Err("is not issued with spec.tls.secrets; issue it yourself"),
            (Some(user), false) => format!("{}-tls", user_secret_name(cluster, &user.name)),
            (None, true) => gateway_secret_name(cluster),
        };
        self.tls_key(secret, key)
    }

    fn password(&self) -> Item {
        let user = self.user.as_ref().filter(|user| user.authentication == AuthMethod::Password);
        user.map(|user| vec![Part::Password { user: user.name.clone() }])
            .ok_or("needs a user with a password")
    }

    fn signer(&self, key: &'static str) -> Item {
        match assess(self.observed).protections().tls().is_some_and(|tls| tls.require_client_certificate) {
            true => self.tls_key(tenant_ca_secret_name(&self.observed.cluster.name), key),
            false => Err("needs spec.tls, with requireClientCertificate true"),
        }
    }
}

/// Returns `None` if the cluster has no connection Secrets. The reason is that of the most serious problem.
pub(crate) fn condition(observed: &Observed) -> Option<Verdict> {
    let problems = &observed.connection_secrets.problems;
    let reasons = [ConnectionSecretFailed, ConnectionSecretPending, ConsentMissing];
    let Some(reason) =
        reasons.into_iter().find(|reason| problems.iter().any(|problem| problem.reason == *reason))
    else {
        let current = Verdict::new(
            ConditionStatus::True,
            ConnectionSecretsCurrent,
            "all connection Secrets are current",
        );
        return (!observed.spec.connection_secrets.is_empty() && !observed.deleting).then_some(current);
    };
    let messages: Vec<_> = problems.iter().map(|problem| problem.message.as_str()).collect();
    Some(Verdict::new(ConditionStatus::False, reason, messages.join("; ")))
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn layout_of(tls: Value, entry: Value) -> Result<Layout, String> {
        let auth = json!({"users": [{"name": "app"}, {"name": "api", "authentication": "Certificate"}]});
        let spec = json!({"tls": tls, "auth": auth, "connectionSecrets": [entry, {"name": "twice"}]});
        let last_status = crate::fixtures::status(json!({"clusterId": "1"}));
        let observed = Observed { spec: crate::fixtures::spec(spec), last_status, ..Observed::empty() };
        layout(&observed, &observed.spec.connection_secrets[0], &["https://a:1".into(), "https://b:1".into()])
    }

    #[test]
    fn the_default_keys_and_the_certificate_depend_on_the_entry() {
        let all = "ca.crt endpoints host password port provider tls.crt tls.key type username";
        for (entry, keys, source) in [
            (
                json!({"name": "s"}),
                "ca.crt endpoints host port provider tls.crt tls.key type",
                "db-client-tls",
            ),
            (
                json!({"name": "s", "user": "app", "importPassword": true}),
                "ca.crt endpoints password tls.crt tls.key username",
                "db-client-tls",
            ),
            (json!({"name": "s", "user": "root"}), all, "db-client-tls"),
            (json!({"name": "s", "user": "app", "gateway": true}), all, "db-gateway-tls"),
            (
                json!({"name": "s", "user": "api"}),
                "ca.crt endpoints host port provider tls.crt tls.key type username",
                "db-user-api-tls",
            ),
        ] {
            let layout = layout_of(json!({}), entry).unwrap();
            assert_eq!(layout.keys().cloned().collect::<Vec<_>>().join(" "), keys);
            assert_eq!(layout["tls.key"], [Part::Key { secret: source.into(), key: "tls.key" }]);
        }
        let layout = layout_of(Value::Null, json!({"name": "s", "keys": {"addresses": "HOSTS"}})).unwrap();
        assert_eq!(layout, [("HOSTS".into(), vec![Part::Text("a:1,b:1".into())])].into());
    }

    #[test]
    fn clients_get_no_certificate_by_default_if_only_peers_use_tls() {
        let spec = json!({"auth": {}, "connectionSecrets": [{"name": "s", "user": "root"}]});
        let last_status = crate::fixtures::status(json!({"defaultTls": "Peers"}));
        let observed = Observed { spec: crate::fixtures::spec(spec), last_status, ..Observed::empty() };
        let layout = layout(&observed, &observed.spec.connection_secrets[0], &["http://a:1".into()]).unwrap();
        let keys: Vec<_> = layout.keys().collect();
        assert_eq!(keys, ["endpoints", "host", "password", "port", "provider", "type", "username"]);
        assert_eq!(layout["host"], [Part::Text("a".into())]);
        assert_eq!(layout["port"], [Part::Text("1".into())]);
    }

    #[test]
    fn the_binding_is_the_client_secret_or_the_first_connection_secret_but_never_roots() {
        let app = json!({"name": "app", "user": "app"});
        let admin = json!({"name": "admin", "user": "root"});
        let foreign = json!({"name": "foreign", "user": "app", "namespace": "other"});
        for (spec, expected) in [
            (json!({}), Some("db-client-tls")),
            (json!({"disable": ["tls"]}), None),
            (json!({"disable": ["tls"], "connectionSecrets": [{"name": "open"}]}), Some("open")),
            (json!({"tls": {}, "connectionSecrets": [{"name": "other"}]}), Some("db-client-tls")),
            (json!({"tls": {}, "auth": {}}), None),
            (json!({"tls": {}, "auth": {}, "connectionSecrets": [admin]}), None),
            (
                json!({"auth": {"users": [{"name": "app", "roles": ["root"]}]}, "connectionSecrets": [app]}),
                None,
            ),
            (
                json!({"auth": {}, "connectionSecrets": [{"name": "ca", "keys": {"signingKey": "ca.key"}}, app]}),
                Some("app"),
            ),
            (json!({"tls": {}, "auth": {}, "connectionSecrets": [{"name": "db-root"}, app]}), None),
            (json!({"auth": {}, "connectionSecrets": [admin, foreign, app, {"name": "last"}]}), Some("app")),
        ] {
            let mut observed = Observed { spec: crate::fixtures::spec(spec.clone()), ..Observed::empty() };
            let valid = observed
                .spec
                .connection_secrets
                .iter()
                .filter(|entry| check_target(&observed, entry).is_ok());
            observed.connection_secrets.filled = valid.map(|entry| target(&observed, entry)).collect();
            assert_eq!(binding(&observed).map(|binding| binding.name).as_deref(), expected, "{spec}");
        }
    }

    #[test]
    fn errors_name_the_field_and_the_fix() {
        let keys = |keys: Value| json!({"name": "s", "keys": keys});
        for (tls, entry, expected) in [
            (json!({}), json!({"name": "db-member-tls"}), "its own Secrets"),
            (json!({}), json!({"name": "db-user-app"}), "its own Secrets"),
            (json!({}), json!({"name": "twice"}), "more than once"),
            (json!({}), json!({"name": "s", "user": "typo"}), "user is \"typo\""),
            (json!({}), json!({"name": "s", "user": "api", "gateway": true}), "use a password"),
            (json!({}), json!({"name": "s", "importPassword": true}), "importPassword needs user"),
            (
                json!({}),
                json!({"name": "s", "user": "app", "namespace": "other", "importPassword": true}),
                "own namespace",
            ),
            (json!({}), keys(json!({})), "keys is empty"),
            (json!({}), keys(json!({"endpoints": "../x"})), "keys.endpoints is \"../x\""),
            (json!({}), keys(json!({"endpoints": "a", "addresses": "a"})), "its own key"),
            (json!({}), keys(json!({"password": "a"})), "keys.password needs a user"),
            (Value::Null, keys(json!({"caCertificate": "a"})), "keys.caCertificate needs spec.tls"),
            (
                json!({"requireClientCertificate": false}),
                keys(json!({"signingKey": "a"})),
                "keys.signingKey needs",
            ),
        ] {
            let error = layout_of(tls, entry).unwrap_err();
            assert!(error.contains(expected), "{error}");
        }
    }
}
