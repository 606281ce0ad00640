//! Certificates that are held in memory, such as the contents of a Kubernetes Secret.

use std::ops::RangeInclusive;
use std::time::Duration;

use rustls::CertificateError;
use rustls::pki_types::UnixTime;

use crate::chain::{self, Usage};
use crate::key_pair::KeyPair;
use crate::reload::{Contents, FromFiles};
use crate::support::Problem;
use crate::trust::Roots;
use crate::{CertificateNames, Error};

/// A certificate, its key and trusted CAs, as PEM. Errors call them `tls.crt`, `tls.key` and `ca.crt`.
/// It is not `Debug` because it holds a private key.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Bundle {
    pub certificate: String,
    pub key: String,
    pub ca: String,
}

/// The properties of a valid certificate. Times are in Unix seconds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Verified {
    pub names: CertificateNames,
    pub not_before: i64,
    /// The earliest expiry of the certificate and its intermediates.
    pub not_after: i64,
    /// The latest expiry of a trusted CA that verifies the certificate.
    pub ca_not_after: i64,
    /// The expiry of the certificate itself.
    pub leaf_not_after: i64,
    /// The validity of that CA, or of an intermediate if one expires sooner.
    pub issuer_validity: RangeInclusive<i64>,
}

/// Why a [`Bundle`] is unusable.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BundleError {
    #[error("{0} has expired")]
    Expired(&'static str),
    #[error(transparent)]
    Invalid(#[from] Error),
}

impl Bundle {
    /// Checks the key, and verifies the certificate against the CAs as a handshake at `now` would.
    pub fn verify(&self, usages: &[Usage], now: i64) -> Result<Verified, BundleError> {
        let [certificate, key, ca] = self.contents();
        KeyPair::parse([&certificate, &key])?;
        let (ders, roots) = (certificate.certificates()?, Roots::parse([&ca])?.certificates);
        let explain = |error| match error {
            CertificateError::Expired | CertificateError::ExpiredContext { .. } => {
                BundleError::Expired("tls.crt")
            }
            error => certificate.error(describe(&error, usages)).into(),
        };
        if roots.iter().all(|root| *root.validity.end() < now) {
            return Err(BundleError::Expired("ca.crt"));
        }
        let leaf = chain::parse(&ders[0]).map_err(explain)?;
        let time = UnixTime::since_unix_epoch(Duration::from_secs(now.max(0).cast_unsigned()));
        let verify = |roots: &Roots| {
            usages.iter().try_for_each(|usage| chain::verify(&leaf, &ders[1..], roots, *usage, time))
        };
        let mut roots = Roots { certificates: roots, hints: Vec::new() };
        verify(&roots).map_err(explain)?;
        // Drops CAs in order of expiry for as long as the certificate still verifies.
        roots.certificates.sort_by_key(|root| std::cmp::Reverse(*root.validity.end()));
        let mut ca_validity = 0..=0;
        while let Some(root) = roots.certificates.pop() {
            ca_validity = root.validity.clone();
            if verify(&roots).is_err() {
                break;
            }
        }
        let (not_before, leaf_not_after) = chain::validity(&leaf).into_inner();
        let intermediates = ders[1..].iter().flat_map(|der| chain::parse(der));
        let validities = intermediates.map(|issuer| chain::validity(&issuer));
        let intermediate =
            validities.filter(|validity| *validity.end() >= now).min_by_key(|validity| *validity.end());
        let ca_not_after = *ca_validity.end();
        Ok(Verified {
            names: CertificateNames::of(&leaf),
            not_before,
            not_after: intermediate
                .as_ref()
                .map_or(leaf_not_after, |validity| leaf_not_after.min(*validity.end())),
            ca_not_after,
            leaf_not_after,
            issuer_validity: intermediate
                .filter(|validity| *validity.end() < ca_not_after)
                .unwrap_or(ca_validity),
        })
    }

    /// Returns the same key pair with other trusted CAs.
    #[must_use]
    pub fn with_ca(&self, ca: &str) -> Bundle {
        Bundle { ca: ca.to_owned(), ..self.clone() }
    }

    pub(crate) fn contents(&self) -> [Contents; 3] {
        [("tls.crt", &self.certificate), ("tls.key", &self.key), ("ca.crt", &self.ca)]
            .map(|(name, pem)| Contents { path: name.into(), bytes: pem.clone().into_bytes() })
    }
}

fn describe(error: &CertificateError, usages: &[Usage]) -> String {
    match (error, usages) {
        (CertificateError::UnknownIssuer | CertificateError::BadSignature, _) => {
            "is not signed by a valid CA in ca.crt".to_owned()
        }
        (CertificateError::NotValidYet, _) => "is not valid yet".to_owned(),
        (CertificateError::InvalidPurpose, [Usage::Server]) => "needs the serverAuth usage".to_owned(),
        (CertificateError::InvalidPurpose, [Usage::Client]) => "needs the clientAuth usage".to_owned(),
        (CertificateError::InvalidPurpose, _) => "needs the serverAuth and clientAuth usages".to_owned(),
        (error, _) => match Problem::of(error) {
            Some(problem) => format!("is unusable: {problem}"),
            None => "is malformed".to_owned(),
        },
    }
}
