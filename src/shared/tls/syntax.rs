//! Checks that the fields which decide a certificate's identity and authority can be read.

use std::collections::HashSet;

use x509_parser::asn1_rs::{Any, Tag};
use x509_parser::oid_registry::{
    OID_X509_EXT_BASIC_CONSTRAINTS, OID_X509_EXT_KEY_USAGE, OID_X509_EXT_SUBJECT_ALT_NAME,
};
use x509_parser::prelude::{ParsedExtension, X509Certificate, X509Extension, X509Version};

use crate::name_constraints::{self, DNS, EMAIL, IP, URI};
use crate::support::{Problem, name_of};
use crate::{der, policies};

/// Checks the version, the subject and the extensions.
pub(crate) fn check(certificate: &X509Certificate<'_>) -> Result<(), Problem> {
    if certificate.version().0 > X509Version::V3.0 {
        return Err(Problem::new(certificate, "has an unknown X.509 version; reissue it"));
    }
    let mut values = certificate.subject().iter_attributes().map(|attribute| attribute.attr_value());
    if values.any(|value| value.tag() == Tag::Utf8String && str::from_utf8(value.data).is_err()) {
        return Err(Problem::new(certificate, "has a subject that is not valid UTF-8; reissue it"));
    }
    check_extensions(certificate)?;
    name_constraints::check_syntax(certificate)?;
    policies::check_syntax(certificate)
}

/// Returns whether the extension decides what the certificate may do, and cannot be read.
fn is_malformed(extension: &X509Extension<'_>) -> bool {
    if extension.oid == OID_X509_EXT_SUBJECT_ALT_NAME {
        let is_valid = |name: &Any<'_>| match name.tag().0 {
            EMAIL | DNS | URI => name.data.is_ascii(),
            IP => matches!(name.data.len(), 4 | 16),
            _ => true,
        };
        return der::sequence(extension.value).is_none_or(|names| !names.iter().all(is_valid));
    }
    [OID_X509_EXT_BASIC_CONSTRAINTS, OID_X509_EXT_KEY_USAGE].contains(&extension.oid)
        && extension.parsed_extension().error().is_some()
}

/// Checks that no extension is repeated or malformed, and that path validation knows every critical one.
fn check_extensions(certificate: &X509Certificate<'_>) -> Result<(), Problem> {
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
        } else if is_malformed(extension) {
            "has the malformed extension"
        } else {
            continue;
        };
        return Err(Problem::new(certificate, format!("{problem} {}; reissue it", name_of(&extension.oid))));
    }
    Ok(())
}
