//! The key that admits `kvorumctl migrate` to a sealed standby, which has no users yet to check it against.
//!
//! It is derived from the source's credentials, so every command computes the same key without any shared file.

use std::num::NonZeroU32;

use aws_lc_rs::digest::{SHA256, SHA256_OUTPUT_LEN, digest};
use aws_lc_rs::pbkdf2;
use http::{HeaderMap, HeaderName, HeaderValue};

use super::Client;

static HEADER: HeaderName = HeaderName::from_static("kvorum-import-key");

/// The secret may be a password, and the standby may have no TLS.
const ITERATIONS: NonZeroU32 = NonZeroU32::new(100_000).unwrap();

pub type KeyHash = [u8; SHA256_OUTPUT_LEN];

#[derive(Clone, Debug)]
pub struct ImportKey(HeaderValue);

impl ImportKey {
    pub fn derive(user: &str, secret: &[u8]) -> ImportKey {
        let (mut key, salt) = ([0; SHA256_OUTPUT_LEN], format!("{HEADER} {user}"));
        pbkdf2::derive(pbkdf2::PBKDF2_HMAC_SHA256, ITERATIONS, salt.as_bytes(), secret, &mut key);
        let text = hex::encode(key);
        let mut value = HeaderValue::from_str(&text).expect("hexadecimal digits are valid in a header");
        value.set_sensitive(true);
        ImportKey(value)
    }

    /// Returns the hash of the key that a request carries.
    pub fn hash_in(headers: &HeaderMap) -> Option<KeyHash> {
        headers.get(&HEADER).and_then(hash)
    }

    pub(super) fn add_to(&self, headers: &mut HeaderMap) {
        headers.insert(&HEADER, self.0.clone());
    }
}

fn hash(key: &HeaderValue) -> Option<KeyHash> {
    digest(&SHA256, key.as_bytes()).as_ref().try_into().ok()
}

#[doc(hidden)]
impl Client {
    /// Sends the key with every request.
    pub fn with_import_key(mut self, key: ImportKey) -> Client {
        self.import_key = Some(key);
        self
    }

    pub fn import_key_hash(&self) -> Option<KeyHash> {
        hash(&self.import_key.as_ref()?.0)
    }
}
