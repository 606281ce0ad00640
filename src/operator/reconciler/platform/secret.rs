//! Secrets, as both platforms store them.

use std::collections::BTreeMap;

use super::PlatformError;

/// The values of a Secret by key.
pub type SecretData = BTreeMap<String, Vec<u8>>;

/// A Secret as it was read. Its `Debug` form omits the values.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Secret {
    pub data: SecretData,
    /// The precondition for an update.
    pub version: String,
    /// The operator created it for a cluster of this name, or another namespace lets it write it.
    pub managed: bool,
}

impl Secret {
    /// Returns the value of `key` if it exists and is UTF-8.
    pub fn text(&self, key: &str) -> Option<&str> {
        str::from_utf8(self.data.get(key)?).ok()
    }

    /// Fails unless the operator may change this Secret.
    pub(crate) fn require_managed(&self, name: &str) -> Result<(), PlatformError> {
        if self.managed { Ok(()) } else { Err(name_conflict("Secret", name)) }
    }
}

impl std::fmt::Debug for Secret {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_set().entries(self.data.keys()).finish()
    }
}

pub(super) fn name_conflict(kind: &str, name: &str) -> PlatformError {
    let cause = "it already exists and does not belong to this cluster; choose another name, or remove it if \
                 nothing uses it";
    PlatformError::new(format!("write {kind} {name}"), cause)
}

pub(super) fn unsupported(name: &str) -> PlatformError {
    PlatformError::new(format!("access Secret {name}"), "this platform has no Secrets")
}

pub(super) fn no_namespaces(namespace: &str, name: &str) -> PlatformError {
    PlatformError::new(
        format!("access Secret {namespace}/{name}"),
        "this platform has no namespaces; remove the field",
    )
}

/// Rejects a name that would be more than one segment of a URL or file path.
pub(super) fn check_name(name: &str) -> Result<(), PlatformError> {
    let is_alphanumeric = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit();
    match name.starts_with(is_alphanumeric)
        && name.chars().all(|c| is_alphanumeric(c) || c == '-' || c == '.')
    {
        true => Ok(()),
        false => Err(PlatformError::new(
            format!("read Secret {name:?}"),
            "the name must consist of lowercase letters, digits, dashes and dots",
        )),
    }
}
