//! Refuses the users that a restore has brought back, until the operator has deleted them.
//!
//! The auth store marks the users that the operator created, and the service credentials file lists those that the spec
//! still declares. That list is local state, so applying never reads it.

use kvorum_client::CredentialHashes;
use kvorum_core::types::{MANAGED_ROLE, MANAGED_USER_PREFIX};
use kvorum_state::auth::AuthStore;

pub(super) fn is_removed(file: Option<&CredentialHashes>, store: &AuthStore, user: &str) -> bool {
    file.is_some_and(|file| file.omits_user(user))
        && store.permissions_of(MANAGED_ROLE).is_ok_and(|marks| {
            marks
                .iter()
                .any(|mark| mark.key.strip_prefix(MANAGED_USER_PREFIX.as_bytes()) == Some(user.as_bytes()))
        })
}
