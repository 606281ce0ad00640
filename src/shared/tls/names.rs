//! The names in a certificate, and the rules for matching them.

use std::net::IpAddr;

use x509_parser::asn1_rs::{BmpString, Tag};
use x509_parser::prelude::{AttributeTypeAndValue, GeneralName, X509Certificate, X509Version};

/// A certificate's common name and subject alternative names (SANs).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CertificateNames {
    /// Empty if the subject has none. If it has several, this is the last, as in Go.
    pub common_name: String,
    pub dns_names: Vec<String>,
    pub ip_addresses: Vec<IpAddr>,
}

impl CertificateNames {
    pub(crate) fn of(certificate: &X509Certificate<'_>) -> CertificateNames {
        let common_name =
            certificate.subject().iter_common_name().last().and_then(decode).unwrap_or_default();
        let mut names = CertificateNames { common_name, ..CertificateNames::default() };
        let has_extensions = certificate.version() == X509Version::V3;
        let extension = certificate.subject_alternative_name().ok().flatten().filter(|_| has_extensions);
        for name in extension.iter().flat_map(|extension| &extension.value.general_names) {
            match *name {
                GeneralName::DNSName(name) => names.dns_names.push(name.to_owned()),
                GeneralName::IPAddress(bytes) => {
                    let v6 =
                        |_| <[u8; 16]>::try_from(bytes).map(|octets| IpAddr::from(octets).to_canonical());
                    names.ip_addresses.extend(<[u8; 4]>::try_from(bytes).map(IpAddr::from).or_else(v6));
                }
                _ => {}
            }
        }
        names
    }

    /// Returns whether a SAN matches the host name or IP address. A wildcard matches one label, and the common name
    /// is ignored.
    pub fn is_valid_for(&self, host: &str) -> bool {
        if let Ok(ip) = host.trim_matches(['[', ']']).parse::<IpAddr>() {
            return self.ip_addresses.contains(&ip.to_canonical());
        }
        let host = host.trim_end_matches('.');
        self.dns_names.iter().any(|name| match (name.strip_prefix("*."), host.split_once('.')) {
            (Some(domain), Some((label, parent))) => !label.is_empty() && parent.eq_ignore_ascii_case(domain),
            _ => name.eq_ignore_ascii_case(host),
        })
    }

    /// Returns the DNS names and then the IP addresses.
    pub fn alternative_names(&self) -> Vec<String> {
        self.dns_names.iter().cloned().chain(self.ip_addresses.iter().map(IpAddr::to_string)).collect()
    }
}

/// Older OpenSSL configurations write names such as `kube_apiserver` as T61String or BMPString.
pub(crate) fn decode(attribute: &AttributeTypeAndValue<'_>) -> Option<String> {
    let value = attribute.attr_value();
    match value.tag() {
        Tag::T61String => Some(value.data.iter().copied().map(char::from).collect()),
        Tag::BmpString => BmpString::try_from(value.clone()).ok().map(|text| text.string()),
        _ => attribute.as_str().ok().map(str::to_owned),
    }
}

/// Restricts which of the certificates from a trusted CA are accepted.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum AllowedNames {
    #[default]
    Any,
    CommonNames(Vec<String>),
    /// The certificate must be valid for one of these host names or IP addresses.
    Hosts(Vec<String>),
}

impl AllowedNames {
    pub(crate) fn allows(&self, names: &CertificateNames) -> bool {
        match self {
            AllowedNames::Any => true,
            AllowedNames::CommonNames(allowed) => allowed.contains(&names.common_name),
            AllowedNames::Hosts(allowed) => allowed.iter().any(|host| names.is_valid_for(host)),
        }
    }
}
