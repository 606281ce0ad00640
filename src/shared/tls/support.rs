//! The keys and signatures that Kvorum accepts in a certificate.
//!
//! The same checks run on a file when it is loaded, and on the other side's certificates in a handshake.

use std::ops::RangeInclusive;
use std::sync::{Arc, LazyLock};

use rustls::crypto::WebPkiSupportedAlgorithms;
use rustls::pki_types::{SignatureVerificationAlgorithm, alg_id};
use rustls::{CertificateError, OtherError};
use x509_parser::asn1_rs::{Class, Oid, Tag};
use x509_parser::num_bigint::BigUint;
use x509_parser::objects::{oid_registry, oid2sn};
use x509_parser::oid_registry::OID_SIG_ED25519;
use x509_parser::prelude::X509Certificate;
use x509_parser::public_key::PublicKey;

use crate::{CertificateNames, der};

pub(crate) static ALGORITHMS: LazyLock<WebPkiSupportedAlgorithms> =
    LazyLock::new(|| rustls::crypto::aws_lc_rs::default_provider().signature_verification_algorithms);

const RSA_BITS: RangeInclusive<u64> = 2048..=8192;

pub(crate) const KEY_TYPES: &str = "RSA with 2048 to 8192 bits, ECDSA with P-256, P-384 or P-521, or Ed25519";

/// Why a certificate is rejected, in words, if rustls has no error for it.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(crate) struct Problem(String);

impl Problem {
    /// `problem` continues a sentence whose subject is the certificate.
    pub(crate) fn new(certificate: &X509Certificate<'_>, problem: impl std::fmt::Display) -> Problem {
        Problem(format!("certificate {} {problem}", label(certificate)))
    }

    /// Returns the problem that `error` carries. rustls would print it as a debug dump.
    pub(crate) fn of(error: &CertificateError) -> Option<&Problem> {
        match error {
            CertificateError::Other(OtherError(cause)) => cause.downcast_ref(),
            _ => None,
        }
    }
}

impl From<Problem> for CertificateError {
    fn from(problem: Problem) -> CertificateError {
        CertificateError::Other(OtherError(Arc::new(problem)))
    }
}

/// Names a certificate in a message. It may be untrusted, so it must not decide the length of a log line.
pub(crate) fn label(certificate: &X509Certificate<'_>) -> String {
    format!("CN={:.64}", CertificateNames::of(certificate).common_name.escape_debug().to_string())
}

pub(crate) fn name_of(oid: &Oid<'_>) -> String {
    oid2sn(oid, oid_registry()).map_or_else(|_| format!("{:.64}", oid.to_id_string()), str::to_owned)
}

/// Checks the type and size of the certificate's public key.
pub(crate) fn check_key(certificate: &X509Certificate<'_>) -> Result<(), Problem> {
    let key = certificate.public_key();
    let id = der::sequence(key.raw).and_then(|fields| Some(fields.first()?.data));
    let found = if let Ok(PublicKey::RSA(rsa)) = key.parsed()
        && let bits = BigUint::from_bytes_be(rsa.modulus).bits()
        && !RSA_BITS.contains(&bits)
    {
        format!("an RSA key of {bits} bits")
    } else if ALGORITHMS.all.iter().any(|algorithm| Some(algorithm.public_key_alg_id().as_ref()) == id) {
        return Ok(());
    } else {
        match key.algorithm.parameters().and_then(|parameters| parameters.as_oid().ok()) {
            Some(curve) => format!("a key on the unsupported curve {}", name_of(&curve)),
            None => format!("a key of the unsupported type {}", name_of(&key.algorithm.algorithm)),
        }
    };
    Err(Problem::new(certificate, format!("has {found}; use {KEY_TYPES}")))
}

/// Returns the algorithms that can verify the certificate's signature: one for each type of issuer key.
pub(crate) fn signature_algorithms(
    certificate: &X509Certificate<'_>,
) -> Result<Vec<&'static dyn SignatureVerificationAlgorithm>, Problem> {
    let (declared, signature) = (&certificate.signature_algorithm, &certificate.signature_value);
    if *declared != certificate.tbs_certificate.signature || signature.unused_bits != 0 {
        return Err(Problem::new(certificate, "has a malformed signature; reissue it"));
    }
    let id = der::sequence(certificate.as_raw()).and_then(|fields| Some(fields.get(1)?.data));
    let select = |matches: &dyn Fn(&[u8]) -> bool| -> Vec<_> {
        ALGORITHMS.all.iter().copied().filter(|known| matches(known.signature_alg_id().as_ref())).collect()
    };
    let mut algorithms = select(&|known| Some(known) == id);
    // Tools disagree on whether to write absent parameters as NULL. Only Ed25519 forbids that in Go.
    if algorithms.is_empty()
        && declared.algorithm != OID_SIG_ED25519
        && let Some(id) = id.and_then(|id| without_nulls(id, 0))
    {
        algorithms = select(&|known| without_nulls(known, 0).as_ref() == Some(&id));
    }
    // An RSA signature is as long as the issuer's key.
    let bits = 8 * signature.data.len() as u64;
    let problem = match algorithms.first() {
        None => format!(
            "is signed with the unsupported algorithm or parameters of {}; reissue it with SHA-256, SHA-384 or \
             SHA-512",
            name_of(&declared.algorithm)
        ),
        Some(first) if first.public_key_alg_id() == alg_id::RSA_ENCRYPTION && !RSA_BITS.contains(&bits) => {
            format!("is signed by an RSA key of {bits} bits; use a CA whose key is {KEY_TYPES}")
        }
        Some(_) => return Ok(algorithms),
    };
    Err(Problem::new(certificate, problem))
}

/// A value of an algorithm identifier: its depth, its tag, and its contents unless it is constructed.
type Token<'a> = (usize, Class, Tag, &'a [u8]);

/// Flattens the fields of an algorithm identifier, and drops those that are NULL.
fn without_nulls(fields: &[u8], depth: usize) -> Option<Vec<Token<'_>>> {
    // The hash of RSA-PSS's mask function is this deep.
    const DEPTH_MAX: usize = 4;
    let mut tokens = Vec::new();
    for field in der::values(fields).filter(|_| depth <= DEPTH_MAX)? {
        let (class, tag) = (field.class(), field.tag());
        if field.header.is_constructed() {
            tokens.push((depth, class, tag, &[][..]));
            tokens.extend(without_nulls(field.data, depth + 1)?);
        } else if (class, tag) != (Class::Universal, Tag::Null) || !field.data.is_empty() {
            tokens.push((depth, class, tag, field.data));
        }
    }
    Some(tokens)
}
