//! A certificate chain and its private key.

use std::path::PathBuf;
use std::sync::Arc;

use rustls::pki_types::PrivateKeyDer;
use rustls::pki_types::pem::PemObject;
use rustls::sign::{CertifiedKey, SigningKey, SingleCertAndKey};

use crate::Error;
use crate::reload::{Contents, FromFiles, Reloading};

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
}

pub(crate) struct KeyPair {
    pub(crate) resolver: Arc<SingleCertAndKey>,
    pub(crate) not_after: i64,
}

impl FromFiles<2> for KeyPair {
    fn parse([certificate_file, key_file]: [&Contents; 2]) -> Result<KeyPair, Error> {
        let chain = certificate_file.certificates()?;
        let key = signing_key(key_file)?;
        let (_, leaf) = x509_parser::parse_x509_certificate(&chain[0])
            .map_err(|error| certificate_file.error(format!("contains an invalid certificate: {error}")))?;
        // rustls's own comparison rejects X.509 v1 certificates.
        if key.public_key().is_none_or(|public| public.as_ref() != leaf.public_key().raw) {
            let (key, certificate) = (key_file.path.display(), certificate_file.path.display());
            return Err(Error(format!("private key {key} does not match the certificate in {certificate}")));
        }
        let not_after = leaf.validity().not_after.timestamp();
        Ok(KeyPair { resolver: Arc::new(CertifiedKey::new(chain, key).into()), not_after })
    }

    fn not_after(&self) -> Option<i64> {
        Some(self.not_after)
    }
}

fn signing_key(file: &Contents) -> Result<Arc<dyn SigningKey>, Error> {
    let key = PrivateKeyDer::from_pem_slice(&file.bytes).map_err(|_| {
        match String::from_utf8_lossy(&file.bytes).contains("ENCRYPTED") {
            true => file.error("contains an encrypted private key; decrypt it with `openssl pkey`"),
            false => file.error("contains no PEM private key"),
        }
    })?;
    rustls::crypto::ring::sign::any_supported_type(&key).map_err(|_| {
        file.error(
            "contains an unsupported private key; use RSA with 2048, 3072 or 4096 bits, ECDSA with P-256 or \
             P-384, or Ed25519",
        )
    })
}
