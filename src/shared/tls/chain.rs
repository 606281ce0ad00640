//! Certificate path validation.
//!
//! webpki validates ordinary certificates. It rejects three kinds that Go accepts and that etcd deployments use:
//!
//! - a certificate that is itself in the CA file (`openssl req -x509`);
//! - an X.509 v1 certificate (`openssl x509 -req` without extensions);
//! - a CA certificate that is used as a leaf.
//!
//! [`verify_unusual_leaf`] handles the last two. It does not evaluate name constraints, so it rejects every path
//! that has them.

use std::ops::RangeInclusive;
use std::sync::{Arc, LazyLock};

use rustls::crypto::WebPkiSupportedAlgorithms;
use rustls::pki_types::{CertificateDer, SignatureVerificationAlgorithm, SubjectPublicKeyInfoDer, UnixTime};
use rustls::{CertificateError, OtherError};
use webpki::{EndEntityCert, ExtendedKeyUsageValidator, KeyPurposeIdIter, RawPublicKeyEntity, VerifiedPath};
use x509_parser::prelude::{ParsedExtension, X509Certificate, X509Version};

use crate::trust::{Root, Roots};

/// Bounds the signature checks that one handshake can cause.
const INTERMEDIATES_MAX: usize = 8;

pub(crate) static ALGORITHMS: LazyLock<WebPkiSupportedAlgorithms> =
    LazyLock::new(|| rustls::crypto::ring::default_provider().signature_verification_algorithms);

/// The extended key usage that a certificate must allow.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Usage {
    Server,
    Client,
}

pub(crate) fn parse(der: &[u8]) -> Result<X509Certificate<'_>, CertificateError> {
    match x509_parser::parse_x509_certificate(der) {
        Ok(([], certificate)) => Ok(certificate),
        _ => Err(CertificateError::BadEncoding),
    }
}

/// Checks that `leaf` is valid for `usage` and chains to a root.
pub(crate) fn verify(
    leaf: &X509Certificate<'_>,
    intermediates: &[CertificateDer<'_>],
    roots: &Roots,
    usage: Usage,
    time: UnixTime,
) -> Result<(), CertificateError> {
    let now = time.as_secs().cast_signed();
    check_certificate(leaf, usage, now)?;
    if roots.certificates.iter().any(|root| root.der.as_ref() == leaf.as_raw()) {
        return Ok(());
    }
    let roots = roots.certificates.iter().filter(|root| root.validity.contains(&now));
    if leaf.is_ca() || leaf.version() == X509Version::V1 {
        return verify_unusual_leaf(leaf, intermediates, roots, usage, now);
    }
    let anchors: Vec<_> = roots.filter_map(|root| root.anchor.clone()).collect();
    let check_path = |path: &VerifiedPath<'_>| {
        let is_usable =
            |der: &[u8]| parse(der).is_ok_and(|issuer| may_issue(&issuer) && allows(&issuer, usage));
        let is_valid = path.intermediate_certificates().all(|issuer| is_usable(&issuer.der()));
        is_valid.then_some(()).ok_or(webpki::Error::UnknownIssuer)
    };
    let der = CertificateDer::from(leaf.as_raw());
    let verified = EndEntityCert::try_from(&der).and_then(|leaf| {
        leaf.verify_for_usage(
            ALGORITHMS.all,
            &anchors,
            intermediates,
            time,
            AnyUsage,
            None,
            Some(&check_path),
        )
        .map(drop)
    });
    verified.map_err(|error| match error {
        webpki::Error::UnknownIssuer | webpki::Error::InvalidSignatureForPublicKey => {
            CertificateError::UnknownIssuer
        }
        webpki::Error::CertExpired { .. } => CertificateError::Expired,
        webpki::Error::CertNotValidYet { .. } => CertificateError::NotValidYet,
        other => CertificateError::Other(OtherError(Arc::new(other))),
    })
}

/// Leaves the usage to [`allows`], because webpki does not honor anyExtendedKeyUsage.
struct AnyUsage;

impl ExtendedKeyUsageValidator for AnyUsage {
    fn validate(&self, _: KeyPurposeIdIter<'_, '_>) -> Result<(), webpki::Error> {
        Ok(())
    }
}

/// Follows the intermediates in the order in which they were sent.
fn verify_unusual_leaf<'a>(
    leaf: &X509Certificate<'_>,
    intermediates: &[CertificateDer<'_>],
    roots: impl Iterator<Item = &'a Root>,
    usage: Usage,
    now: i64,
) -> Result<(), CertificateError> {
    let roots: Vec<_> =
        roots.filter(|root| root.anchor.is_some()).flat_map(|root| parse(&root.der)).collect();
    let intermediates: Vec<_> =
        intermediates.iter().take(INTERMEDIATES_MAX).map(|der| parse(der)).collect::<Result<_, _>>()?;
    let (mut child, mut depth) = (leaf, 0);
    while !roots.iter().any(|root| has_issued(root, child, depth)) {
        let issuer =
            intermediates.get(depth).filter(|issuer| may_issue(issuer) && has_issued(issuer, child, depth));
        child = issuer.ok_or(CertificateError::UnknownIssuer)?;
        check_certificate(child, usage, now)?;
        depth += 1;
    }
    Ok(())
}

/// `depth` is the number of intermediates below `issuer`.
fn has_issued(issuer: &X509Certificate<'_>, child: &X509Certificate<'_>, depth: usize) -> bool {
    let depth_max =
        issuer.basic_constraints().ok().flatten().and_then(|basic| basic.value.path_len_constraint);
    issuer.subject().as_raw() == child.issuer().as_raw()
        && depth_max.is_none_or(|max| depth <= max as usize)
        && matches!(issuer.name_constraints(), Ok(None))
        && has_signed(issuer, ALGORITHMS.all, child.tbs_certificate.as_ref(), &child.signature_value.data)
}

/// Returns whether `signature` is valid for the signer's key under one of the algorithms.
pub(crate) fn has_signed(
    signer: &X509Certificate<'_>,
    algorithms: &[&dyn SignatureVerificationAlgorithm],
    message: &[u8],
    signature: &[u8],
) -> bool {
    let key = SubjectPublicKeyInfoDer::from(signer.public_key().raw);
    RawPublicKeyEntity::try_from(&key).is_ok_and(|key| {
        algorithms.iter().any(|algorithm| key.verify_signature(*algorithm, message, signature).is_ok())
    })
}

/// Checks the properties that do not depend on the issuer.
fn check_certificate(
    certificate: &X509Certificate<'_>,
    usage: Usage,
    now: i64,
) -> Result<(), CertificateError> {
    use ParsedExtension::{BasicConstraints, CertificatePolicies, ExtendedKeyUsage, KeyUsage};
    use ParsedExtension::{NameConstraints, SubjectAlternativeName};
    let is_understood = certificate.iter_extensions().all(|extension| match extension.parsed_extension() {
        BasicConstraints(_)
        | CertificatePolicies(_)
        | ExtendedKeyUsage(_)
        | KeyUsage(_)
        | NameConstraints(_)
        | SubjectAlternativeName(_) => true,
        _ => !extension.critical,
    });
    let validity = validity(certificate);
    if now < *validity.start() {
        Err(CertificateError::NotValidYet)
    } else if now > *validity.end() {
        Err(CertificateError::Expired)
    } else if !allows(certificate, usage) {
        Err(CertificateError::InvalidPurpose)
    } else if !is_understood {
        Err(CertificateError::UnhandledCriticalExtension)
    } else {
        Ok(())
    }
}

fn allows(certificate: &X509Certificate<'_>, usage: Usage) -> bool {
    match (certificate.extended_key_usage(), usage) {
        (Ok(Some(listed)), Usage::Server) => listed.value.any || listed.value.server_auth,
        (Ok(Some(listed)), Usage::Client) => listed.value.any || listed.value.client_auth,
        (Ok(None), _) => true,
        (Err(_), _) => false,
    }
}

pub(crate) fn may_issue(certificate: &X509Certificate<'_>) -> bool {
    certificate.is_ca()
        && certificate.key_usage().is_ok_and(|usage| usage.is_none_or(|usage| usage.value.key_cert_sign()))
}

/// In Unix seconds.
pub(crate) fn validity(certificate: &X509Certificate<'_>) -> RangeInclusive<i64> {
    certificate.validity().not_before.timestamp()..=certificate.validity().not_after.timestamp()
}
