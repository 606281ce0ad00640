//! The contents of the member Secret, from which the client Secrets are derived.

use std::collections::{BTreeMap, BTreeSet};

use kvorum_tls::{Bundle, decode_pem};
use serde::{Deserialize, Serialize};

use super::profile::Role;
use super::rotation::{Deployed, Phase};
use crate::platform::{Secret, SecretData};

const STATE: &str = "state.json";

/// The keys of a `kubernetes.io/tls` Secret.
pub(super) const TLS_KEYS: [&str; 3] = ["tls.crt", "tls.key", "ca.crt"];

/// All deployed certificates. They share a Secret with their rotation state, so that every step is atomic.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct Deployment {
    /// Has an entry for every role.
    pub(super) roles: BTreeMap<Role, Deployed>,
    /// The users that may have a certificate Secret.
    pub(super) users: BTreeSet<String>,
    pub(super) extras: Extras,
}

/// The optional Secrets that exist. Recording them saves every other cluster a read.
#[derive(Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct Extras {
    /// It stays set after `spec.auth` is removed, because applications may still mount that Secret.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(super) gateway: bool,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(super) tenant_ca: bool,
}

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct State {
    phases: BTreeMap<Role, Phase>,
    users: BTreeSet<String>,
    #[serde(flatten)]
    extras: Extras,
}

impl Deployment {
    /// Returns `None` if the Secret is incomplete or is not the operator's.
    pub(super) fn parse(secret: &Secret) -> Option<Deployment> {
        let state: State = serde_json::from_str(secret.text(STATE).filter(|_| secret.managed)?).ok()?;
        let roles = Role::ALL.into_iter().map(|role| {
            let bundle = read_bundle(secret, keys(role)).ok()?;
            Some((role, Deployed { bundle, phase: *state.phases.get(&role)? }))
        });
        Some(Deployment { roles: roles.collect::<Option<_>>()?, users: state.users, extras: state.extras })
    }

    pub(super) fn to_data(&self) -> SecretData {
        let phases = self.roles.iter().map(|(role, deployed)| (*role, deployed.phase)).collect();
        let state = serde_json::to_vec(&State { phases, users: self.users.clone(), extras: self.extras })
            .unwrap_or_default();
        let files = self.roles.iter().flat_map(|(role, deployed)| bundle_data(&deployed.bundle, keys(*role)));
        files.chain([(STATE.to_owned(), state)]).collect()
    }

    pub(super) fn bundle(&self, role: Role) -> &Bundle {
        &self.roles[&role].bundle
    }

    /// Returns what a client needs: the client key pair and the server's CAs.
    pub(super) fn for_clients(&self) -> Bundle {
        self.bundle(Role::Client).with_ca(&self.bundle(Role::Server).ca)
    }

    pub(super) fn is_rotating(&self) -> bool {
        self.roles.values().any(|deployed| deployed.phase != Phase::Stable)
    }

    /// Returns whether a member's `/kvorum/tls` response matches this deployment.
    pub(super) fn is_loaded(&self, digests: &BTreeMap<String, String>) -> bool {
        let data = self.to_data();
        let checks = digests.iter().filter_map(|(path, digest)| {
            Some(kvorum_tls::digest(data.get(path.rsplit('/').next()?)?) == *digest)
        });
        checks.min().unwrap_or(false)
    }
}

fn keys(role: Role) -> [String; 3] {
    [".crt", ".key", "-ca.crt"].map(|suffix| format!("{}{suffix}", role.name()))
}

/// Reads the certificate, key and CAs under `keys`, or returns the problem of the first unusable one.
///
/// The bundle is plain UTF-8, so the Secrets that are derived from it also work for clients that read nothing else.
pub(super) fn read_bundle<K: AsRef<str>>(secret: &Secret, keys: [K; 3]) -> Result<Bundle, String> {
    let [certificate, key, ca] = keys.map(|key| {
        let key = key.as_ref();
        match secret.data.get(key) {
            Some(pem) if !pem.is_empty() => decode_pem(pem).map_err(|problem| format!("key {key} {problem}")),
            _ => Err(format!("key {key} is missing or is not PEM; add it")),
        }
    });
    Ok(Bundle { certificate: certificate?, key: key?, ca: ca? })
}

pub(super) fn bundle_data(bundle: &Bundle, keys: [impl Into<String>; 3]) -> SecretData {
    let values = [&bundle.certificate, &bundle.key, &bundle.ca].map(|pem| pem.clone().into_bytes());
    keys.map(Into::into).into_iter().zip(values).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_secret_from_windows_gives_plain_text() {
        let marked = "\u{feff}first\r\n\u{feff}second\r\n";
        let utf_16 = Vec::from_iter(marked.encode_utf16().flat_map(u16::to_le_bytes));
        for value in [marked.as_bytes(), &utf_16] {
            let data = TLS_KEYS.map(|key| (key.to_owned(), value.to_vec())).into();
            let bundle = read_bundle(&Secret { data, ..Secret::default() }, TLS_KEYS).unwrap();
            assert_eq!([bundle.certificate, bundle.key, bundle.ca], ["first\r\nsecond\r\n"; 3]);
        }
    }
}
