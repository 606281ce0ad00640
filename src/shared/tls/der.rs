//! Strict access to the DER fields that x509-parser decodes too leniently, or does not keep in their raw form.

use x509_parser::asn1_rs::{Any, FromDer, Oid, Tag};
use x509_parser::prelude::X509Certificate;

/// Splits `der` into its values. Returns None if any byte is left over.
pub(crate) fn values(mut der: &[u8]) -> Option<Vec<Any<'_>>> {
    let mut values = Vec::new();
    while !der.is_empty() {
        let (rest, value) = Any::from_der(der).ok()?;
        values.push(value);
        der = rest;
    }
    Some(values)
}

/// Returns the fields of `der`, which must be exactly one SEQUENCE.
pub(crate) fn sequence(der: &[u8]) -> Option<Vec<Any<'_>>> {
    match values(der)?.as_slice() {
        [only] if only.tag() == Tag::Sequence => values(only.data),
        _ => None,
    }
}

/// Returns the raw value of the first extension with this ID.
pub(crate) fn extension<'a>(certificate: &X509Certificate<'a>, oid: &Oid<'_>) -> Option<&'a [u8]> {
    certificate.extensions().iter().find(|extension| extension.oid == *oid).map(|extension| extension.value)
}
