//! A certificate chain and its private key.

use std::path::PathBuf;
use std::sync::Arc;

use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::sign::{CertifiedKey, SigningKey, SingleCertAndKey};
use x509_parser::prelude::X509Certificate;

use crate::chain::{self, Usage};
use crate::reload::{Contents, FromFiles, Reloading};
use crate::support::{self, KEY_TYPES, Problem};
use crate::trust::Trust;
use crate::{Error, name_constraints, parse_private_key, syntax};

/// Two PEM files, which may be the same file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyPairFiles {
    /// The certificate, followed by any intermediate CAs.
    pub certificate: PathBuf,
    /// An unencrypted key in PKCS #1, SEC 1 or PKCS #8 form.
    pub key: PathBuf,
}

impl KeyPairFiles {
    pub(crate) fn load(&self) -> Result<Reloading<KeyPair, 2>, Error> {
        Reloading::load([self.certificate.clone(), self.key.clone()])
    }

    /// Also refuses a certificate that breaks a constraint of its CA, if that CA is in the CA file of `trust`.
    /// It may be missing there, because the two sides of a connection can have different CAs.
    pub(crate) fn load_checked(&self, trust: &Trust, usage: Usage) -> Result<Reloading<KeyPair, 2>, Error> {
        let Some(roots) = trust.ca_file() else { return self.load() };
        let path = self.certificate.clone();
        self.load()?.with_check(move |pair| {
            let verified = chain::parse(&pair.chain[0]).and_then(|leaf| {
                chain::verify(&leaf, &pair.chain[1..], &roots.get(), usage, UnixTime::now())
            });
            match verified.as_ref().err().and_then(Problem::of) {
                Some(problem) => Err(Error(format!("{} is unusable: {problem}", path.display()))),
                None => Ok(()),
            }
        })
    }
}

pub(crate) struct KeyPair {
    pub(crate) resolver: Arc<SingleCertAndKey>,
    pub(crate) not_after: i64,
    chain: Vec<CertificateDer<'static>>,
}

impl FromFiles<2> for KeyPair {
    fn parse([certificate_file, key_file]: [&Contents; 2]) -> Result<KeyPair, Error> {
        let chain = certificate_file.certificates()?;
        let parsed = chain.iter().map(|der| chain::parse(der)).collect::<Result<Vec<_>, _>>();
        let parsed = parsed.map_err(|_| certificate_file.error("contains an invalid certificate"))?;
        check_chain(&parsed).map_err(|problem| certificate_file.error(format!("is unusable: {problem}")))?;
        let (leaf, key) = (&parsed[0], signing_key(key_file)?);
        // rustls's own comparison rejects X.509 v1 certificates.
        if key.public_key().is_none_or(|public| public.as_ref() != leaf.public_key().raw) {
            let (key, certificate) = (key_file.path.display(), certificate_file.path.display());
            return Err(Error(format!("private key {key} does not match the certificate in {certificate}")));
        }
        let not_after = leaf.validity().not_after.timestamp();
        Ok(KeyPair { resolver: Arc::new(CertifiedKey::new(chain.clone(), key).into()), not_after, chain })
    }

    fn not_after(&self) -> Option<i64> {
        Some(self.not_after)
    }
}

/// Checks what a verifier would reject under any CA: in the leaf, and in its issuers as far as the file has them.
fn check_chain(certificates: &[X509Certificate<'_>]) -> Result<(), Problem> {
    let leaf = &certificates[0];
    let is_root = |certificate: &X509Certificate<'_>| certificate.subject() == certificate.issuer();
    let issuers = std::iter::successors(Some(leaf), |child| {
        certificates.iter().find(|issuer| !is_root(child) && issuer.subject() == child.issuer())
    });
    syntax::check(leaf)?;
    for certificate in issuers.take(certificates.len()) {
        support::check_key(certificate)?;
        name_constraints::check_syntax(certificate)?;
        // A root is trusted as it is, and many old ones are signed with SHA-1.
        if !is_root(certificate) {
            support::signature_algorithms(certificate)?;
            syntax::check(certificate)?;
        }
    }
    Ok(())
}

fn signing_key(file: &Contents) -> Result<Arc<dyn SigningKey>, Error> {
    let key = parse_private_key(&file.bytes).map_err(|problem| file.error(problem))?;
    rustls::crypto::aws_lc_rs::sign::any_supported_type(&key).map_err(|_| {
        file.error(format!(
            "contains a damaged or unsupported private key, such as RSA with more than two primes; use {KEY_TYPES}"
        ))
    })
}
