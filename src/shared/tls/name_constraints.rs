//! Name constraints (RFC 5280, section 4.2.1.10).
//!
//! A CA's constraints apply to the subject and the SANs of every certificate below it. A name must be in no excluded
//! subtree, and in a permitted one if there are any of its kind. A comparison that cannot be decided counts against
//! the name, so a malformed or unsupported constraint is never ignored, even if it is not critical.

use std::net::{IpAddr, Ipv6Addr};

use x509_parser::asn1_rs::{Any, Class, FromDer, Oid, Tag};
use x509_parser::oid_registry::{OID_X509_EXT_NAME_CONSTRAINTS, OID_X509_EXT_SUBJECT_ALT_NAME};
use x509_parser::prelude::{AttributeTypeAndValue, RelativeDistinguishedName, X509Certificate, X509Name};

use crate::support::{Problem, label};
use crate::{der, names};

// The tags of a GeneralName.
pub(crate) const EMAIL: u32 = 1;
pub(crate) const DNS: u32 = 2;
const DIRECTORY: u32 = 4;
pub(crate) const URI: u32 = 6;
pub(crate) const IP: u32 = 7;

/// A name in a certificate, or the base of a subtree in a constraint.
#[derive(Clone, Copy)]
struct Name<'a> {
    kind: u32,
    bytes: &'a [u8],
}

#[derive(Default)]
struct Constraints<'a> {
    permitted: Vec<Name<'a>>,
    excluded: Vec<Name<'a>>,
}

/// Checks a path from the leaf to the root, and deducts the work from `comparisons_left`.
pub(crate) fn check(path: &[&X509Certificate<'_>], comparisons_left: &mut usize) -> Result<(), Problem> {
    for (index, ca) in path.iter().enumerate().skip(1) {
        let Some(constraints) = constraints(ca)? else { continue };
        for certificate in &path[..index] {
            let names = names_of(certificate)
                .ok_or_else(|| Problem::new(certificate, "has malformed alternative names; reissue it"))?;
            let comparisons = names.len() * (constraints.permitted.len() + constraints.excluded.len());
            *comparisons_left = (comparisons_left.checked_sub(comparisons))
                .ok_or_else(|| Problem::new(ca, "has too many name constraints to check; use fewer"))?;
            if let Some(name) = names.iter().find(|name| !constraints.allow(**name)) {
                let problem = format!(
                    "has {}, which the name constraints of {} do not permit; reissue it without that name",
                    name.describe(),
                    label(ca)
                );
                return Err(Problem::new(certificate, problem));
            }
        }
    }
    Ok(())
}

/// Checks that the name constraints of `ca` can be read, if it has any.
pub(crate) fn check_syntax(ca: &X509Certificate<'_>) -> Result<(), Problem> {
    constraints(ca).map(drop)
}

fn constraints<'a>(ca: &X509Certificate<'a>) -> Result<Option<Constraints<'a>>, Problem> {
    let malformed = || Problem::new(ca, "has malformed name constraints; reissue it");
    let value = extension(ca, &OID_X509_EXT_NAME_CONSTRAINTS).ok_or_else(malformed)?;
    value.map(|value| Constraints::parse(value).ok_or_else(malformed)).transpose()
}

/// Returns the extension's value if there is one. Returns None if there are several.
fn extension<'a>(certificate: &X509Certificate<'a>, oid: &Oid<'_>) -> Option<Option<&'a [u8]>> {
    Some(certificate.get_extension_unique(oid).ok()?.map(|extension| extension.value))
}

fn names_of<'a>(certificate: &'a X509Certificate<'a>) -> Option<Vec<Name<'a>>> {
    let mut names = Vec::new();
    if certificate.subject().iter().next().is_some() {
        names.push(Name { kind: DIRECTORY, bytes: certificate.subject().as_raw() });
    }
    if let Some(value) = extension(certificate, &OID_X509_EXT_SUBJECT_ALT_NAME)? {
        for field in der::sequence(value)? {
            let name = Name::parse(&field)?;
            names.push(name);
            // An IPv4-mapped address is also valid for its IPv4 address.
            if name.ip().is_some_and(|ip| ip != ip.to_canonical()) {
                names.push(Name { kind: IP, bytes: &name.bytes[12..] });
            }
        }
    }
    Some(names)
}

impl<'a> Constraints<'a> {
    fn parse(value: &'a [u8]) -> Option<Constraints<'a>> {
        let mut constraints = Constraints::default();
        for field in der::sequence(value)? {
            let list = match field.tag() {
                Tag(0) => &mut constraints.permitted,
                Tag(1) => &mut constraints.excluded,
                _ => return None,
            };
            for subtree in der::values(field.data)? {
                // The RFC forbids the field `maximum`, and any `minimum` but its default of 0.
                let base = match der::values(subtree.data)?.as_slice() {
                    [base] => Name::parse(base)?,
                    [base, minimum] if minimum.tag() == Tag(0) && minimum.data == [0] => Name::parse(base)?,
                    _ => return None,
                };
                list.push(Some(base).filter(|base| base.is_valid_base())?);
            }
        }
        (constraints.permitted.len() + constraints.excluded.len() > 0).then_some(constraints)
    }

    fn allow(&self, name: Name<'_>) -> bool {
        let mut permitted = self.permitted.iter().filter(|base| base.kind == name.kind).peekable();
        let mut excluded = self.excluded.iter().filter(|base| base.kind == name.kind);
        (permitted.peek().is_none() || permitted.any(|base| name.is_within(base.bytes) == Some(true)))
            && excluded.all(|base| name.is_within(base.bytes) == Some(false))
    }
}

impl<'a> Name<'a> {
    fn parse(field: &Any<'a>) -> Option<Name<'a>> {
        (field.class() == Class::ContextSpecific).then_some(Name { kind: field.tag().0, bytes: field.data })
    }

    fn ip(self) -> Option<IpAddr> {
        let v6 = |_| <[u8; 16]>::try_from(self.bytes).map(|octets| Ipv6Addr::from(octets).into());
        <[u8; 4]>::try_from(self.bytes).map(IpAddr::from).or_else(v6).ok().filter(|_| self.kind == IP)
    }

    fn is_valid_base(self) -> bool {
        match self.kind {
            DNS | EMAIL | URI => str::from_utf8(self.bytes).is_ok_and(is_domain_base),
            IP => is_ip_within(&[0; 4], self.bytes).is_some(),
            _ => true,
        }
    }

    /// Returns whether the name is in the subtree at `base`, or None if that cannot be decided.
    fn is_within(self, base: &[u8]) -> Option<bool> {
        let texts = str::from_utf8(self.bytes).ok().zip(str::from_utf8(base).ok());
        match self.kind {
            DNS => texts.and_then(|(name, base)| is_dns_name_within(name, base)),
            EMAIL => texts.and_then(|(name, base)| is_email_within(name, base)),
            URI => texts.and_then(|(name, base)| is_host_within(uri_host(name)?, base)),
            IP => is_ip_within(self.bytes, base),
            DIRECTORY => is_directory_name_within(self.bytes, base),
            _ => None,
        }
    }

    fn describe(self) -> String {
        let text = String::from_utf8_lossy(self.bytes).into_owned();
        let (kind, text) = match self.kind {
            DNS => ("DNS name", text),
            EMAIL => ("email address", text),
            URI => ("URI", text),
            IP => ("IP address", self.ip().map(|ip| ip.to_string()).unwrap_or_default()),
            DIRECTORY => {
                let name = X509Name::from_der(self.bytes).map(|(_, name)| name.to_string());
                ("distinguished name", name.unwrap_or_default())
            }
            _ => return "a name of a kind that Kvorum cannot compare, such as otherName".to_owned(),
        };
        format!("the {kind} \"{:.128}\"", text.escape_debug().to_string())
    }
}

fn is_host(text: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_".contains(&byte);
    text.split('.').all(|label| !label.is_empty() && label.bytes().all(is_allowed))
}

/// As in Go, a DNS name may have any printable character, as `etcd-*.example.com` and `system:node:a` do.
fn is_domain(text: &str) -> bool {
    text.is_empty()
        || text.split('.').all(|label| !label.is_empty() && label.bytes().all(|byte| byte.is_ascii_graphic()))
}

fn is_domain_base(base: &str) -> bool {
    is_domain(base.strip_prefix('.').unwrap_or(base))
}

/// `example.com` holds itself and its subdomains, `.example.com` only the subdomains, and an empty base every name.
fn is_domain_within(name: &str, base: &str) -> Option<bool> {
    let domain = base.strip_prefix('.').unwrap_or(base);
    let mut parents = name.match_indices('.').map(|(dot, _)| &name[dot + 1..]);
    (is_domain(name) && is_domain_base(base)).then(|| {
        base.is_empty()
            || name.eq_ignore_ascii_case(base)
            || parents.any(|parent| parent.eq_ignore_ascii_case(domain))
    })
}

/// The host of a URI or an email address is held to a stricter form, because parsers differ on where it ends.
fn is_host_within(host: &str, base: &str) -> Option<bool> {
    is_domain_within(host, base).filter(|_| is_host(host))
}

fn is_dns_name_within(name: &str, base: &str) -> Option<bool> {
    let is_within = is_domain_within(name, base)?;
    // `*.example.com` is partly in `a.example.com`.
    let parents = name.split_once('.').zip(base.split_once('.'));
    let overlaps =
        name.starts_with('*') && parents.is_some_and(|(name, base)| name.1.eq_ignore_ascii_case(base.1));
    (is_within || !overlaps).then_some(is_within)
}

/// A base is one mailbox or a domain. As in Go, a domain includes its subdomains.
fn is_email_within(address: &str, base: &str) -> Option<bool> {
    // A quoted or escaped local part has several spellings.
    let is_plain = |(local, host): &(&str, &str)| !local.contains(['"', '\\']) && is_host(host);
    let (local, host) = address.split_once('@').filter(is_plain)?;
    match base.split_once('@') {
        Some(mailbox) => {
            is_plain(&mailbox).then(|| local == mailbox.0 && host.eq_ignore_ascii_case(mailbox.1))
        }
        None => is_host_within(host, base),
    }
}

/// Returns None if the URI has no host name, such as a URN or a URI with an IP address.
fn uri_host(uri: &str) -> Option<&str> {
    let authority = uri.split_once(':')?.1.strip_prefix("//")?.split(['/', '?', '#']).next()?;
    let host = authority.rsplit('@').next()?.split(':').next()?;
    (host.parse::<IpAddr>().is_err() && !authority.contains('\\')).then_some(host)
}

/// A base is an address followed by a prefix mask.
fn is_ip_within(address: &[u8], base: &[u8]) -> Option<bool> {
    if !matches!((address.len(), base.len()), (4 | 16, 8 | 32)) {
        return None;
    }
    let number = |bytes: &[u8]| {
        let mut padded = [0; 16];
        padded[..bytes.len()].copy_from_slice(bytes);
        u128::from_be_bytes(padded)
    };
    let (network, mask) = base.split_at(base.len() / 2);
    let mask = number(mask);
    (mask.leading_ones() == mask.count_ones())
        .then(|| address.len() == network.len() && (number(address) ^ number(network)) & mask == 0)
}

/// A name is within a base if it begins with the base's components.
fn is_directory_name_within(name: &[u8], base: &[u8]) -> Option<bool> {
    let (Ok(([], name)), Ok(([], base))) = (X509Name::from_der(name), X509Name::from_der(base)) else {
        return None;
    };
    let mut components = name.iter();
    all(base.iter().map(|base| components.next().map_or(Some(false), |own| is_same_component(own, base))))
}

fn is_same_component(a: &RelativeDistinguishedName<'_>, b: &RelativeDistinguishedName<'_>) -> Option<bool> {
    match (a.iter().count(), b.iter().count()) {
        (1, 1) => is_same_attribute(a.iter().next()?, b.iter().next()?),
        (left, right) if left != right => Some(false),
        _ => (a == b).then_some(true),
    }
}

/// Ignores the string type, case and repeated spaces. Text outside ASCII would need Unicode normalization, so it
/// compares only as identical.
fn is_same_attribute(a: &AttributeTypeAndValue<'_>, b: &AttributeTypeAndValue<'_>) -> Option<bool> {
    if a.attr_type() != b.attr_type() {
        return Some(false);
    }
    let (a, b) = (names::decode(a)?, names::decode(b)?);
    let fold = |text: &str| {
        let is_printable = text.bytes().all(|byte| (b' '..=b'~').contains(&byte));
        is_printable.then(|| text.split_whitespace().collect::<Vec<_>>().join(" ").to_ascii_lowercase())
    };
    Some(a == b || fold(&a)? == fold(&b)?)
}

/// One false makes the result false, even if others are undecided.
fn all(results: impl Iterator<Item = Option<bool>>) -> Option<bool> {
    let results: Vec<_> = results.collect();
    if results.contains(&Some(false)) { Some(false) } else { (!results.contains(&None)).then_some(true) }
}

#[cfg(test)]
mod tests {
    use super::*;

    const INSIDE: Option<bool> = Some(true);
    const OUTSIDE: Option<bool> = Some(false);
    const UNDECIDED: Option<bool> = None;

    fn check(kind: u32, name: &[u8], base: &[u8], expected: Option<bool>) {
        let (name, base) = (Name { kind, bytes: name }, Name { kind, bytes: base });
        let case = format!("{} in {}", name.describe(), base.describe());
        let permitting = Constraints { permitted: vec![base], excluded: Vec::new() };
        let excluding = Constraints { permitted: Vec::new(), excluded: vec![base] };
        assert_eq!(permitting.allow(name), expected == INSIDE, "{case}");
        assert_eq!(excluding.allow(name), expected == OUTSIDE, "{case}");
    }

    #[test]
    fn text_names_pass_only_constraints_that_they_certainly_satisfy() {
        for (kind, name, base, expected) in [
            (DNS, "corp.test", "corp.test", INSIDE),
            (DNS, "a.b.CORP.test", "corp.TEST", INSIDE),
            (DNS, "a.corp.test", ".corp.test", INSIDE),
            (DNS, "anything", "", INSIDE),
            (DNS, "*.corp.test", "corp.test", INSIDE),
            (DNS, "*.corp.test", ".corp.test", INSIDE),
            (DNS, "corp.test", ".corp.test", OUTSIDE),
            (DNS, "notcorp.test", "corp.test", OUTSIDE),
            (DNS, "corp.test.other", "corp.test", OUTSIDE),
            (DNS, "*.corp.test", "a.b.corp.test", OUTSIDE),
            (DNS, "*.corp.test", "a.corp.test", UNDECIDED),
            (DNS, "*.corp.test", "any.corp.test", UNDECIDED),
            (DNS, "corp.test.", "corp.test", UNDECIDED),
            (DNS, "a\0.corp.test", "corp.test", UNDECIDED),
            (DNS, "a.corp.test", "*.corp.test", OUTSIDE),
            (DNS, "etcd-*.corp.test", "corp.test", INSIDE),
            (DNS, "system:node:a", "corp.test", OUTSIDE),
            (EMAIL, "ops@corp.test", "corp.test", INSIDE),
            (EMAIL, "ops@a.corp.test", ".corp.test", INSIDE),
            (EMAIL, "ops@CORP.test", "ops@corp.test", INSIDE),
            (EMAIL, "dev@corp.test", "ops@corp.test", OUTSIDE),
            (EMAIL, "corp.test@other.test", "corp.test", OUTSIDE),
            (EMAIL, "\"ops\"@corp.test", "ops@corp.test", UNDECIDED),
            (EMAIL, "ops@other.test@corp.test", "corp.test", UNDECIDED),
            (URI, "spiffe://corp.test/db", "corp.test", INSIDE),
            (URI, "https://user:secret@a.corp.test:443?x", ".corp.test", INSIDE),
            (URI, "https://corp.test@other.test/corp.test", "corp.test", OUTSIDE),
            (URI, "https://other.test#@corp.test", "corp.test", OUTSIDE),
            (URI, "urn:x://corp.test", "corp.test", UNDECIDED),
            (URI, "https://10.0.0.1", "", UNDECIDED),
            (URI, "https://[::1]", "", UNDECIDED),
            (0, "otherName", "otherName", UNDECIDED),
        ] {
            check(kind, name.as_bytes(), base.as_bytes(), expected);
        }
    }

    #[test]
    fn addresses_are_compared_under_a_prefix_mask_of_their_family() {
        let network = [10, 0, 0, 0, 255, 128, 0, 0];
        check(IP, &[10, 127, 0, 1], &network, INSIDE);
        check(IP, &[10, 128, 0, 1], &network, OUTSIDE);
        check(IP, &[10; 16], &network, OUTSIDE);
        check(IP, &[10; 16], &[0; 32], INSIDE);
        check(IP, &[10; 4], &[0; 32], OUTSIDE);
        check(IP, &[10; 4], &[10, 0, 0, 10, 255, 0, 0, 255], UNDECIDED);
        check(IP, &[10; 5], &network, UNDECIDED);
    }

    #[test]
    fn distinguished_names_are_compared_by_prefix() {
        let wrap = |tag: u8, contents: &[u8]| [&[tag, contents.len() as u8], contents].concat();
        // The first value is an organization, and the second a unit.
        let encode = |string_tag: u8, values: &[&str]| {
            let component = |(value, id): (&&str, u8)| {
                let attribute = [wrap(6, &[0x55, 4, id]), wrap(string_tag, value.as_bytes())].concat();
                wrap(0x31, &wrap(0x30, &attribute))
            };
            wrap(0x30, &values.iter().zip(10..).flat_map(component).collect::<Vec<_>>())
        };
        let (utf8, printable) = (12, 19);
        for (name, base, expected) in [
            (encode(utf8, &["Corp", "db"]), encode(utf8, &["Corp"]), INSIDE),
            (encode(utf8, &[" my  CORP"]), encode(printable, &["My Corp"]), INSIDE),
            (encode(utf8, &["Cörp"]), encode(utf8, &["Cörp"]), INSIDE),
            (encode(utf8, &["Corp"]), encode(utf8, &["Corp", "db"]), OUTSIDE),
            (encode(utf8, &["Corporation"]), encode(utf8, &["Corp"]), OUTSIDE),
            (encode(utf8, &["CÖRP", "web"]), encode(utf8, &["Cörp", "db"]), OUTSIDE),
            (encode(utf8, &["CÖRP"]), encode(utf8, &["Cörp"]), UNDECIDED),
        ] {
            check(DIRECTORY, &name, &base, expected);
        }
    }

    #[test]
    fn malformed_constraints_are_not_read_as_empty() {
        assert_eq!(Constraints::parse(b"\x30\x07\xa1\x05\x30\x03\x82\x01a").unwrap().excluded.len(), 1);
        let with_maximum = b"\x30\x0a\xa1\x08\x30\x06\x82\x01a\x81\x01\x01";
        let (truncated, unknown_list) =
            (b"\x30\x07\xa1\x05\x30\x03\x82\x02a", b"\x30\x07\xa2\x05\x30\x03\x82\x01a");
        for value in [&with_maximum[..], truncated, unknown_list, b"\x30\x02\xa0\x00"] {
            assert!(Constraints::parse(value).is_none());
        }
    }
}
