//! Records in the status that the logins were checked, because each check costs a member one bcrypt hash.
//!
//! The digest covers everything that a login depends on. The operator's token keys it, so a reader of the status cannot
//! confirm a guessed password.

use aws_lc_rs::hmac;
use kvorum_api::{AuthMethod, AuthUser};
use kvorum_planner::auth::{Login, Store, declared_users};
use serde_json::json;

use super::Version;

pub(super) fn declared(user: &AuthUser) -> Login {
    match user.authentication {
        AuthMethod::Password => Login::Succeeded,
        AuthMethod::Certificate => Login::Passwordless,
    }
}

pub(super) fn are_as_declared(version: &Version, store: &Store) -> bool {
    let mut users = version.spec.iter().flat_map(declared_users);
    users.all(|user| store.users.get(&user.name).is_some_and(|stored| stored.login == declared(&user)))
}

/// Returns `None` without a token.
pub(super) fn digest(version: &Version, token: &str) -> Option<String> {
    let Version { cluster, epoch, revision, enabled, spec, passwords } = version;
    let cluster = cluster.filter(|_| !token.is_empty())?.to_string();
    let text = json!([cluster, epoch.to_string(), revision, enabled, spec, passwords]).to_string();
    let tag = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, token.as_bytes()), text.as_bytes());
    Some(hex::encode(&tag.as_ref()[..16]))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use kvorum_core::types::ClusterId;

    use super::*;

    #[test]
    fn the_digest_changes_with_the_cluster_the_revision_a_password_and_the_token() {
        let version = |cluster, revision, password: &str| Version {
            cluster: Some(ClusterId(cluster)),
            epoch: Default::default(),
            revision,
            enabled: true,
            spec: Some(serde_json::from_value(json!({})).unwrap()),
            passwords: [("root".to_owned(), password.to_owned())].into(),
        };
        let cases =
            [(1, 1, "a", "t"), (2, 1, "a", "t"), (1, 2, "a", "t"), (1, 1, "b", "t"), (1, 1, "a", "u")];
        let digests =
            cases.map(|(id, revision, password, token)| digest(&version(id, revision, password), token));
        assert_eq!(digests.iter().flatten().collect::<BTreeSet<_>>().len(), cases.len());
        assert_eq!(digest(&version(1, 1, "a"), "t"), digests[0]);
        assert_eq!(digest(&version(1, 1, "a"), ""), None);
        assert!(!are_as_declared(&version(1, 1, "a"), &Store::default()));
    }
}
