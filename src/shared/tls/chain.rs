//! Certificate path validation (RFC 5280, section 6), with the choices of Go's `crypto/x509`.
//!
//! A depth-first search leads from the leaf through the intermediates, in any order, to a trusted CA. Each step checks
//! a signature and the issuer. A complete path must then satisfy the name and policy constraints of its CAs.
//!
//! webpki checks only the signatures, because its own search rejects much that etcd accepts (docs/decisions/0021).

use std::ops::RangeInclusive;

use rustls::CertificateError;
use rustls::pki_types::{CertificateDer, SignatureVerificationAlgorithm, SubjectPublicKeyInfoDer, UnixTime};
use webpki::RawPublicKeyEntity;
use x509_parser::oid_registry::OID_X509_EXT_EXTENDED_KEY_USAGE;
use x509_parser::prelude::{X509Certificate, X509Version};

use crate::support::{self, Problem};
use crate::trust::Roots;
use crate::{der, name_constraints, policies, syntax};

/// These two bound the work that one handshake can cause. The first also bounds the length of a path.
const SIGNATURE_CHECKS_MAX: usize = 100;
const NAME_COMPARISONS_MAX: usize = 250_000;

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

/// Checks that `leaf` is valid for `usage`, and that it chains to a root or is one.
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
    let intermediates: Vec<_> = intermediates.iter().map(|der| parse(der)).collect::<Result<_, _>>()?;
    // A system has hundreds of roots, so only those that are named as an issuer are parsed.
    let is_named =
        |name: &[u8]| intermediates.iter().chain([leaf]).any(|child| child.issuer().as_raw() == name);
    let roots: Vec<_> = (roots.certificates.iter())
        .filter(|root| root.is_ca && root.validity.contains(&now) && is_named(root.subject.as_ref()))
        .flat_map(|root| parse(&root.der))
        .collect();
    let mut search = Search {
        roots: &roots,
        intermediates: &intermediates,
        usage,
        now,
        signature_checks_left: SIGNATURE_CHECKS_MAX,
        name_comparisons_left: NAME_COMPARISONS_MAX,
    };
    search.complete(&[leaf])
}

/// In a path, the leaf comes first and each certificate is followed by its issuer.
struct Search<'a> {
    roots: &'a [X509Certificate<'a>],
    intermediates: &'a [X509Certificate<'a>],
    usage: Usage,
    now: i64,
    signature_checks_left: usize,
    name_comparisons_left: usize,
}

impl<'a> Search<'a> {
    /// Succeeds if any continuation of `path` is valid. Otherwise returns the first specific error.
    fn complete(&mut self, path: &[&'a X509Certificate<'a>]) -> Result<(), CertificateError> {
        let child = path[path.len() - 1];
        let roots = self.roots.iter().map(|root| (root, true));
        let mut error = CertificateError::UnknownIssuer;
        for (issuer, is_root) in roots.chain(self.intermediates.iter().map(|issuer| (issuer, false))) {
            let is_candidate = issuer.subject().as_raw() == child.issuer().as_raw()
                && (is_root || may_issue(issuer))
                && path.iter().all(|earlier| earlier.as_raw() != issuer.as_raw());
            if !is_candidate {
                continue;
            }
            match self.try_issuer(path, issuer, is_root) {
                Ok(()) => return Ok(()),
                Err(cause) if matches!(error, CertificateError::UnknownIssuer) => error = cause,
                Err(_) => {}
            }
        }
        Err(error)
    }

    fn try_issuer(
        &mut self,
        below: &[&'a X509Certificate<'a>],
        issuer: &'a X509Certificate<'a>,
        is_root: bool,
    ) -> Result<(), CertificateError> {
        let (leaf, child) = (below[0], below[below.len() - 1]);
        self.signature_checks_left = (self.signature_checks_left.checked_sub(1))
            .ok_or_else(|| Problem::new(leaf, "has too many possible issuers; send only its own chain"))?;
        let algorithms = support::signature_algorithms(child)?;
        support::check_key(issuer)?;
        if !has_signed(issuer, &algorithms, child.tbs_certificate.as_ref(), &child.signature_value.data) {
            return Err(CertificateError::UnknownIssuer);
        }
        let basic = issuer.basic_constraints().ok().flatten();
        if let Some(max) = basic.and_then(|basic| basic.value.path_len_constraint)
            && below.len() - 1 > max as usize
        {
            let problem = format!("allows at most {max} intermediate CAs below it; use a shorter chain");
            return Err(Problem::new(issuer, problem).into());
        }
        let path = [below, &[issuer]].concat();
        check_certificate(issuer, self.usage, self.now)?;
        if !is_root {
            return self.complete(&path);
        }
        name_constraints::check(&path, &mut self.name_comparisons_left)?;
        Ok(policies::check(below)?)
    }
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
    support::check_key(certificate)?;
    syntax::check(certificate)?;
    let validity = validity(certificate);
    if now < *validity.start() {
        Err(CertificateError::NotValidYet)
    } else if now > *validity.end() {
        Err(CertificateError::Expired)
    } else if !allows(certificate, usage) {
        Err(CertificateError::InvalidPurpose)
    } else {
        Ok(())
    }
}

fn allows(certificate: &X509Certificate<'_>, usage: Usage) -> bool {
    // As in Go, an empty list is no restriction.
    let listed = der::extension(certificate, &OID_X509_EXT_EXTENDED_KEY_USAGE).and_then(der::sequence);
    match (certificate.extended_key_usage(), usage) {
        _ if listed.is_some_and(|listed| listed.is_empty()) => true,
        (Ok(Some(listed)), Usage::Server) => listed.value.any || listed.value.server_auth,
        (Ok(Some(listed)), Usage::Client) => listed.value.any || listed.value.client_auth,
        (Ok(None), _) => true,
        (Err(_), _) => false,
    }
}

/// Extensions count only in version 3. As in Go, a key usage without any bit is no restriction.
pub(crate) fn may_issue(certificate: &X509Certificate<'_>) -> bool {
    certificate.version() == X509Version::V3
        && certificate.is_ca()
        && (certificate.key_usage()).is_ok_and(|usage| {
            usage.is_none_or(|usage| usage.value.flags == 0 || usage.value.key_cert_sign())
        })
}

/// In Unix seconds.
pub(crate) fn validity(certificate: &X509Certificate<'_>) -> RangeInclusive<i64> {
    certificate.validity().not_before.timestamp()..=certificate.validity().not_after.timestamp()
}
