//! Finds the private key in a PEM file.
//!
//! As in etcd, the contents of a block decide its form, because tools label keys in many ways.

use rustls::pki_types::PrivateKeyDer;

use crate::der;

/// Returns the first unencrypted key in PKCS #1, SEC 1 or PKCS #8 form. An error continues a sentence whose subject
/// is the file.
pub fn parse_private_key(pem: &[u8]) -> Result<PrivateKeyDer<'static>, &'static str> {
    let text = crate::decode_pem(pem)?;
    // Explicit curve parameters begin like a PKCS #8 key.
    let mut blocks = crate::pem::blocks(&text).filter(|(label, _)| !label.ends_with("PARAMETERS"));
    let key = blocks.find_map(|(_, der)| PrivateKeyDer::try_from(strip_ed25519(&der).unwrap_or(der)).ok());
    key.ok_or_else(|| {
        if text.contains("ENCRYPTED") {
            "contains an encrypted private key; decrypt it with `openssl pkey`"
        } else if text.contains("PRIVATE KEY") {
            "contains a truncated or malformed private key; use the PKCS #1, SEC 1 or PKCS #8 form"
        } else {
            "contains no PEM private key; if the key is in DER form, convert it with `openssl pkey -inform DER`"
        }
    })
}

/// Returns an Ed25519 key without its optional fields. Older releases of ring wrote the public key with a wrong tag,
/// which Go ignores and AWS-LC rejects.
fn strip_ed25519(pkcs8: &[u8]) -> Option<Vec<u8>> {
    const ALGORITHM: &[u8] = b"\x06\x03\x2b\x65\x70";
    match der::sequence(pkcs8)?.as_slice() {
        [_, algorithm, key, ..] if algorithm.data == ALGORITHM && key.data.len() == 34 => {
            Some([b"\x30\x2e\x02\x01\x00\x30\x05", ALGORITHM, b"\x04\x22", key.data].concat())
        }
        _ => None,
    }
}
