//! The secret behind the digests that encrypted objects keep outside their ciphertext.
//!
//! Each kind of digest is an HMAC-SHA-256 with its own key, which is the HMAC of the kind's name under the secret.
//! Stored digests depend on these names, so they must not change.

use std::fs::{DirBuilder, File};
use std::io::{self, Write};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use aws_lc_rs::hmac::{HMAC_SHA256, Key, Tag, sign};
use kvorum_core::text;
use kvorum_core::transfer::FailureReason as Reason;

use crate::error::Result;

const SECRET_BYTES_MIN: usize = 32;
const SECRET_BYTES_MAX: u64 = 4096;

#[derive(Clone)]
pub(crate) struct DigestKey(Arc<Derived>);

struct Derived {
    id: String,
    key: Key,
    record: Key,
    revision: Key,
}

impl DigestKey {
    pub(super) fn new(secret: &[u8]) -> Self {
        let secret = Key::new(HMAC_SHA256, secret);
        let derive = |name: &[u8]| Key::new(HMAC_SHA256, sign(&secret, name).as_ref());
        let id = hex::encode(&sign(&secret, b"id").as_ref()[..8]);
        Self(Arc::new(Derived {
            id,
            key: derive(b"key"),
            record: derive(b"record"),
            revision: derive(b"revision"),
        }))
    }

    pub(super) fn temporary() -> Self {
        Self::new(generate_secret().as_bytes())
    }

    pub(super) fn read(path: &Path) -> Result<Self> {
        Self::read_file(path).map_err(|error| {
            Reason::InvalidArgument.error(format!(
                "--digest-key-file={}: {error}; name a file with random text, such as from `openssl rand -hex 32`",
                path.display()
            ))
        })
    }

    /// Surrounding white space is ignored, because copies of a Secret often differ in a final newline. The file is not
    /// decoded, because it may hold random bytes.
    fn read_file(path: &Path) -> io::Result<Self> {
        match text::read_bytes(path, SECRET_BYTES_MAX)?.trim_ascii() {
            secret if secret.len() >= SECRET_BYTES_MIN => Ok(Self::new(secret)),
            _ => Err(io::Error::other(format!("it needs at least {SECRET_BYTES_MIN} bytes"))),
        }
    }

    pub(super) fn read_default() -> Option<Self> {
        Self::read_file(&default_path().ok()?).ok()
    }

    /// Reads the user's key, and first creates it if it is missing.
    pub(super) fn create_default() -> io::Result<Self> {
        let path = default_path()?;
        let key = match Self::read_file(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                // If a concurrent process came first, its key is the one to use.
                let created = create_file(&path);
                Self::read_file(&path).map_err(|error| created.err().unwrap_or(error))
            }
            key => key,
        };
        key.map_err(|error| io::Error::other(format!("cannot use {}: {error}", path.display())))
    }

    /// Shows which digests are comparable.
    pub(crate) fn id(&self) -> &str {
        &self.0.id
    }

    pub(crate) fn of_key(&self, key: &[u8]) -> Tag {
        sign(&self.0.key, key)
    }

    pub(crate) fn of_record(&self, body: &[u8]) -> Tag {
        sign(&self.0.record, body)
    }

    /// Keys the digest of a revision's events. An empty digest means that there is none, and stays empty.
    pub(crate) fn of_revision(&self, digest: &[u8]) -> Vec<u8> {
        if digest.is_empty() { Vec::new() } else { sign(&self.0.revision, digest).as_ref().to_vec() }
    }
}

fn generate_secret() -> String {
    hex::encode(rand::random::<[u8; 32]>())
}

fn default_path() -> io::Result<PathBuf> {
    let state = std::env::var_os("XDG_STATE_HOME").map(PathBuf::from).filter(|path| path.is_absolute());
    let home = || Some(std::env::home_dir().filter(|path| path.is_absolute())?.join(".local/state"));
    let state = state.or_else(home).ok_or_else(|| io::Error::other("the user has no home directory"))?;
    Ok(state.join("kvorum/digest-key"))
}

/// Writes the file atomically and durably, with access only for its owner. It never replaces one.
fn create_file(path: &Path) -> io::Result<()> {
    let directory = path.parent().unwrap_or(path);
    DirBuilder::new().recursive(true).mode(0o700).create(directory)?;
    let mut file = tempfile::NamedTempFile::new_in(directory)?;
    writeln!(file, "{}", generate_secret())?;
    file.as_file().sync_all()?;
    file.persist_noclobber(path)?;
    File::open(directory)?.sync_all()
}
