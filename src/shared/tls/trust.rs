//! Trusted CAs and certificate revocation lists.

use std::collections::HashSet;
use std::env;
use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};

use rustls::DistinguishedName;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, CertificateRevocationListDer};
use x509_parser::prelude::{X509Certificate, X509Version};

use crate::reload::{Contents, FromFiles, Reloading};
use crate::support::{self, Problem};
use crate::verifier::Verifier;
use crate::{AllowedNames, Error, FileStatus, chain, name_constraints};

/// The names of more CAs than this might not fit in a handshake message.
const HINTS_MAX: usize = 64;

/// The requirements for the other side's certificate.
#[derive(Debug, Default)]
pub(crate) struct Trust {
    /// None selects the system's CAs.
    roots: Option<Arc<Reloading<Roots>>>,
    revoked: Option<Reloading<RevokedSerials>>,
    allowed: AllowedNames,
}

impl Trust {
    pub(crate) fn load(
        ca: Option<PathBuf>,
        crl: Option<PathBuf>,
        allowed: AllowedNames,
    ) -> Result<Trust, Error> {
        Ok(Trust {
            roots: ca.map(|path| Reloading::load([path]).map(Arc::new)).transpose()?,
            revoked: crl.map(|path| Reloading::load([path])).transpose()?,
            allowed,
        })
    }

    pub(crate) fn fixed(ca: Contents) -> Result<Trust, Error> {
        Ok(Trust { roots: Some(Arc::new(Reloading::fixed([ca])?)), ..Trust::default() })
    }

    pub(crate) fn ca_file(&self) -> Option<Arc<Reloading<Roots>>> {
        self.roots.clone()
    }

    /// Returns a verifier for one handshake.
    pub(crate) fn verifier(&self) -> Result<Arc<Verifier>, Error> {
        Ok(Arc::new(Verifier {
            roots: self.roots.as_ref().map_or_else(Roots::system, |roots| Ok(roots.get()))?,
            revoked: self.revoked.as_ref().map(Reloading::get).unwrap_or_default(),
            allowed: self.allowed.clone(),
            presented: OnceLock::new(),
        }))
    }

    pub(crate) fn status(&self) -> impl Iterator<Item = FileStatus> {
        self.roots.iter().map(|roots| roots.status()).chain(self.revoked.iter().map(Reloading::status))
    }
}

#[derive(Debug)]
pub(crate) struct Roots {
    pub(crate) certificates: Vec<Root>,
    /// The subjects that a server sends to help the client choose a certificate.
    pub(crate) hints: Vec<DistinguishedName>,
}

#[derive(Debug)]
pub(crate) struct Root {
    pub(crate) der: CertificateDer<'static>,
    /// Otherwise the certificate vouches only for itself.
    pub(crate) is_ca: bool,
    /// In Unix seconds.
    pub(crate) validity: RangeInclusive<i64>,
    pub(crate) subject: DistinguishedName,
    /// Why no certificate can be verified with this one.
    problem: Option<Problem>,
}

impl Root {
    pub(crate) fn parse(der: &CertificateDer<'static>) -> Result<Root, String> {
        let (_, parsed) = x509_parser::parse_x509_certificate(der).map_err(|error| error.to_string())?;
        Ok(Root {
            der: der.clone(),
            is_ca: chain::may_issue(&parsed) || matches!(parsed.version(), X509Version::V1 | X509Version::V2),
            validity: chain::validity(&parsed),
            subject: parsed.subject().as_raw().to_vec().into(),
            problem: support::check_key(&parsed).and_then(|()| name_constraints::check_syntax(&parsed)).err(),
        })
    }
}

impl Roots {
    /// Loads the system's CAs once per process, as Go does.
    fn system() -> Result<Arc<Roots>, Error> {
        static SYSTEM: OnceLock<Arc<Roots>> = OnceLock::new();
        if let Some(roots) = SYSTEM.get() {
            return Ok(Arc::clone(roots));
        }
        let (found, error) = read_system_certificates();
        let certificates: Vec<_> = found.iter().flat_map(Root::parse).collect();
        if certificates.is_empty() {
            let cause = error.map(|error| format!(" ({error})")).unwrap_or_default();
            return Err(Error(format!(
                "this system has no CA certificates{cause}; set SSL_CERT_FILE to a PEM file that contains the \
                 server's CA"
            )));
        }
        Ok(Arc::clone(SYSTEM.get_or_init(|| Arc::new(Roots { certificates, hints: Vec::new() }))))
    }
}

/// Returns the system's CAs and the first error. The library would read `SSL_CERT_FILE` too, but only as plain UTF-8.
fn read_system_certificates() -> (Vec<CertificateDer<'static>>, Option<String>) {
    let Some(path) = env::var_os("SSL_CERT_FILE") else {
        let found = rustls_native_certs::load_native_certs();
        return (found.certs, found.errors.first().map(ToString::to_string));
    };
    let file = Contents::read(path.as_ref()).and_then(|file| file.text());
    let text = file.as_deref().unwrap_or_default();
    let mut certificates = Vec::from_iter(CertificateDer::pem_slice_iter(text.as_bytes()).flatten());
    for directory in env::split_paths(&env::var_os("SSL_CERT_DIR").unwrap_or_default()) {
        certificates.extend(rustls_native_certs::load_certs_from_paths(None, Some(&directory)).certs);
    }
    certificates.sort_unstable_by(|a, b| a[..].cmp(&b[..]));
    certificates.dedup();
    (certificates, file.err().map(|error| error.to_string()))
}

impl FromFiles<1> for Roots {
    fn parse([file]: [&Contents; 1]) -> Result<Roots, Error> {
        let certificates: Result<Vec<_>, _> = file.ca_certificates()?.iter().map(Root::parse).collect();
        let certificates = certificates
            .map_err(|error| file.error(format!("contains an invalid CA certificate: {error}")))?;
        // A bundle may keep a retired CA beside those in use.
        let problems: Option<Vec<_>> = certificates.iter().map(|root| root.problem.as_ref()).collect();
        if let Some([problem, ..]) = problems.as_deref() {
            return Err(file.error(format!("contains no usable CA: {problem}")));
        }
        let hinted = if certificates.len() <= HINTS_MAX { certificates.as_slice() } else { &[] };
        Ok(Roots { hints: hinted.iter().map(|root| root.subject.clone()).collect(), certificates })
    }

    fn not_after(&self) -> Option<i64> {
        self.certificates.iter().map(|root| *root.validity.end()).min()
    }
}

/// The serial numbers in a CRL file. As in etcd, the list's issuer, signature and expiry are not checked.
#[derive(Debug, Default)]
pub(crate) struct RevokedSerials(HashSet<Vec<u8>>);

impl RevokedSerials {
    pub(crate) fn contains(&self, certificate: &X509Certificate<'_>) -> bool {
        self.0.contains(&certificate.serial.to_bytes_be())
    }
}

impl FromFiles<1> for RevokedSerials {
    fn parse([file]: [&Contents; 1]) -> Result<RevokedSerials, Error> {
        let invalid = || file.error("is not a certificate revocation list in DER or PEM form");
        let lists: Result<Vec<_>, _> =
            CertificateRevocationListDer::pem_slice_iter(file.text()?.as_bytes()).collect();
        let lists = match lists {
            Ok(lists) if !lists.is_empty() => lists,
            _ => vec![file.bytes.clone().into()],
        };
        let mut serials = HashSet::new();
        for der in &lists {
            // `cat` may have joined several DER lists.
            let mut unread: &[u8] = der;
            loop {
                let (rest, list) = x509_parser::parse_x509_crl(unread).map_err(|_| invalid())?;
                serials.extend(list.iter_revoked_certificates().map(|entry| entry.serial().to_bytes_be()));
                unread = rest.trim_ascii_start();
                if unread.is_empty() {
                    break;
                }
            }
        }
        Ok(RevokedSerials(serials))
    }

    fn not_after(&self) -> Option<i64> {
        None
    }
}
