//! Finds the private key in a PEM file.
//!
//! As in etcd, the contents of a block decide its form, because tools label keys in many ways.

use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{PrivateKeyDer, PrivatePkcs8KeyDer};

use crate::der;

/// Returns the first unencrypted key in PKCS #1, SEC 1 or PKCS #8 form. An error continues a sentence whose subject
/// is the file.
pub fn parse_private_key(pem: &[u8]) -> Result<PrivateKeyDer<'static>, &'static str> {
    let text = String::from_utf8_lossy(pem);
    text.split("-----BEGIN ").skip(1).find_map(parse_block).ok_or_else(|| {
        if text.contains("ENCRYPTED") {
            "contains an encrypted private key; decrypt it with `openssl pkey`"
        } else if text.contains("PRIVATE KEY") {
            "contains a truncated or malformed private key; use the PKCS #1, SEC 1 or PKCS #8 form"
        } else {
            "contains no PEM private key"
        }
    })
}

/// `block` starts with its label.
fn parse_block(block: &str) -> Option<PrivateKeyDer<'static>> {
    let (label, rest) = block.split_once("-----")?;
    let (body, _) = rest.split_once("-----END ")?;
    // Explicit curve parameters begin like a PKCS #8 key.
    if label.ends_with("PARAMETERS") {
        return None;
    }
    // rustls decodes keys in constant time, but only under a label that it knows and without headers.
    let base64: String = body.lines().filter(|line| !line.contains(':')).collect();
    let relabeled = format!("-----BEGIN PRIVATE KEY-----\n{base64}\n-----END PRIVATE KEY-----\n");
    let der = PrivatePkcs8KeyDer::from_pem_slice(relabeled.as_bytes()).ok()?;
    let der = der.secret_pkcs8_der();
    PrivateKeyDer::try_from(strip_ed25519(der).unwrap_or_else(|| der.to_vec())).ok()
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
