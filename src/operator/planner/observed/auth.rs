//! The state of the service credentials and the auth store.

use std::collections::{BTreeMap, BTreeSet};

use kvorum_api::KeyAccess;

/// What a reconcile observed about credentials and the auth store.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AuthView {
    /// Why the credentials Secret cannot be read or written.
    pub credential_error: Option<String>,
    /// One message for each password that cannot be used.
    pub password_errors: Vec<String>,
    /// Whether auth is enabled, if the leader responded.
    pub enabled: Option<bool>,
    /// Whether a restore has enabled auth again, after `spec.auth` was removed, if the leader was asked.
    pub is_back_on: Option<bool>,
    /// The auth store, unless it or the spec has changed since it was last read.
    pub store: Option<Store>,
    /// The value for `status.auth.loginDigest`, if every login in `store` gave the declared result.
    pub login_digest: Option<String>,
    /// Why the last attempt to update the auth store failed.
    pub sync_error: Option<String>,
}

/// All users and roles of a cluster. The details of undeclared ones are not read.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Store {
    pub enabled: bool,
    pub users: BTreeMap<String, StoredUser>,
    pub roles: BTreeMap<String, Vec<(KeyRange, KeyAccess)>>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StoredUser {
    pub roles: BTreeSet<String>,
    pub login: Login,
}

/// The result of logging in with the declared password. The API has no other way to check a password.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Login {
    /// There is no password to try.
    #[default]
    Skipped,
    /// Logins fail while auth is disabled.
    Disabled,
    Succeeded,
    WrongPassword,
    /// The user was created without a password, which cannot be changed.
    Passwordless,
}

/// A key range in etcd's encoding: an empty `end` means one key, and `\0` means no upper bound.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct KeyRange {
    pub key: Vec<u8>,
    pub end: Vec<u8>,
}
