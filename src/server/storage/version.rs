//! The error for data that a later release wrote.
//!
//! Such data is intact, so it must never be salvaged, truncated or replaced. A valid checksum distinguishes it
//! from corruption. Later formats must therefore keep the position of the version and of the checksum.

use std::io;

/// Data in a format that this release cannot read. The text names the file or entry and what is unknown in it.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "data was written by a newer Kvorum release ({0}); start this member with that release or a later one"
)]
pub struct UnsupportedVersion(pub String);

impl UnsupportedVersion {
    /// Returns the `UnsupportedVersion` that `error` was converted from, if any.
    pub fn find(error: &io::Error) -> Option<&Self> {
        error.get_ref()?.downcast_ref()
    }
}

impl From<UnsupportedVersion> for io::Error {
    fn from(error: UnsupportedVersion) -> Self {
        io::Error::new(io::ErrorKind::Unsupported, error)
    }
}

/// Returns the version in the last byte of the magic number `found`, if it is newer than that of `known`.
pub(crate) fn newer_version(found: &[u8], known: &[u8; 8]) -> Option<u8> {
    let version = *found.strip_prefix(&known[..7])?.first()?;
    (version > known[7]).then_some(version)
}
