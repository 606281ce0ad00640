//! A hash of the Secret values that a helper Pod reads, which changes when they are rotated.
//!
//! It is published on the Pod, and more users can read Pods than Secrets. So each value goes through an HMAC whose key
//! is the random UID of its Secret. Guessing a password from the hash then requires access to that Secret.

use aws_lc_rs::{digest, hmac};
use k8s_openapi::api::core::v1::{Pod, Secret};
use kube::ResourceExt;

/// A Pod's reference to a Secret.
pub(crate) struct SecretUse<'a> {
    pub(crate) name: &'a str,
    /// Empty for all keys.
    keys: Vec<&'a str>,
    pub(crate) is_optional: bool,
}

/// Returns the Secrets in a helper's environment and volumes.
pub(crate) fn secret_uses(pod: &Pod) -> Vec<SecretUse<'_>> {
    let Some(spec) = &pod.spec else { return Vec::new() };
    let container = &spec.containers[0];
    let whole = container.env_from.iter().flatten().filter_map(|source| {
        let secret = source.secret_ref.as_ref()?;
        Some((secret.name.as_str(), Vec::new(), secret.optional))
    });
    let variables = container.env.iter().flatten().filter_map(|variable| {
        let secret = variable.value_from.as_ref()?.secret_key_ref.as_ref()?;
        Some((secret.name.as_str(), vec![secret.key.as_str()], secret.optional))
    });
    let volumes = spec.volumes.iter().flatten().filter_map(|volume| {
        let secret = volume.secret.as_ref()?;
        let keys = match volume.name.as_str() {
            // The cluster's client Secret also has entries for applications, which no helper reads.
            "client-tls" => vec!["ca.crt", "tls.crt", "tls.key"],
            _ => secret.items.iter().flatten().map(|item| item.key.as_str()).collect(),
        };
        Some((secret.secret_name.as_deref()?, keys, secret.optional))
    });
    let all = whole.chain(variables).chain(volumes);
    all.map(|(name, keys, optional)| SecretUse { name, keys, is_optional: optional == Some(true) }).collect()
}

/// Hashes the values that are used. Other keys and the Secrets' labels and annotations do not count.
pub(crate) fn secrets_hash(secrets: &[(SecretUse<'_>, Secret)]) -> String {
    let mut all = digest::Context::new(&digest::SHA256);
    for (used, secret) in secrets {
        let key = hmac::Key::new(hmac::HMAC_SHA256, secret.uid().unwrap_or_default().as_bytes());
        for (name, value) in secret.data.iter().flatten() {
            if used.keys.is_empty() || used.keys.contains(&name.as_str()) {
                all.update(hmac::sign(&key, &[name.as_bytes(), b"=", &value.0].concat()).as_ref());
            }
        }
    }
    hex::encode(&all.finish().as_ref()[..8])
}
