//! The keys, signatures and extensions that Kvorum accepts in a certificate.
//!
//! The same checks run on a file when it is loaded, and on the other side's certificates in a handshake.

use std::collections::HashSet;
use std::ops::RangeInclusive;
use std::sync::{Arc, LazyLock};

use rustls::crypto::WebPkiSupportedAlgorithms;
use rustls::pki_types::{SignatureVerificationAlgorithm, alg_id};
use rustls::{CertificateError, OtherError};
use x509_parser::asn1_rs::Oid;
use x509_parser::num_bigint::BigUint;
use x509_parser::objects::{oid_registry, oid2sn};
use x509_parser::prelude::{ParsedExtension, X509Certificate};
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

fn name_of(oid: &Oid<'_>) -> String {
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
    let mut algorithms = ALGORITHMS.all.to_vec();
    algorithms.retain(|algorithm| Some(algorithm.signature_alg_id().as_ref()) == id);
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

/// Checks that no extension is repeated, and that path validation knows every critical one.
pub(crate) fn check_extensions(certificate: &X509Certificate<'_>) -> Result<(), Problem> {
    let mut seen = HashSet::new();
    for extension in certificate.iter_extensions() {
        let is_known = matches!(
            extension.parsed_extension(),
            ParsedExtension::BasicConstraints(_)
                | ParsedExtension::CertificatePolicies(_)
                | ParsedExtension::CRLDistributionPoints(_)
                | ParsedExtension::ExtendedKeyUsage(_)
                | ParsedExtension::InhibitAnyPolicy(_)
                | ParsedExtension::KeyUsage(_)
                | ParsedExtension::NameConstraints(_)
                | ParsedExtension::PolicyConstraints(_)
                | ParsedExtension::PolicyMappings(_)
                | ParsedExtension::SubjectAlternativeName(_)
        );
        let problem = if !seen.insert(extension.oid.as_bytes()) {
            "repeats the extension"
        } else if extension.critical && !is_known {
            "has the unsupported or malformed critical extension"
        } else {
            continue;
        };
        return Err(Problem::new(certificate, format!("{problem} {}; reissue it", name_of(&extension.oid))));
    }
    Ok(())
}
