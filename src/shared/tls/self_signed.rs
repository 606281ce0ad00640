//! Self-signed certificates for `--auto-tls` and `--peer-auto-tls`.

use std::fs::{self, DirBuilder, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::Path;
use std::time::{Duration, SystemTime};

use rcgen::ExtendedKeyUsagePurpose::{ClientAuth, ServerAuth};
use rcgen::{CertificateParams, DistinguishedName, DnType, KeyPair};
use rustls::pki_types::UnixTime;

use crate::{Error, KeyPairFiles};

const YEAR_SECONDS: u64 = 365 * 24 * 3600;
/// X.509 dates end with the year 9999.
const YEARS_MAX: u64 = 5000;

/// Returns `cert.pem` and `key.pem` in `directory`. Generates them for `hosts` if they are missing, unusable or
/// expired.
pub fn ensure_self_signed(directory: &Path, hosts: Vec<String>, years: u64) -> Result<KeyPairFiles, Error> {
    let files = KeyPairFiles { certificate: directory.join("cert.pem"), key: directory.join("key.pem") };
    if files.load().is_ok_and(|pair| pair.get().not_after > UnixTime::now().as_secs().cast_signed()) {
        return Ok(files);
    }
    let create = || {
        let (certificate, key) = generate(hosts, years).map_err(io::Error::other)?;
        DirBuilder::new().recursive(true).mode(0o700).create(directory)?;
        // A crash leaves an unusable pair, which the next start replaces.
        let mut key_file =
            OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(&files.key)?;
        key_file.write_all(key.as_bytes())?;
        fs::write(&files.certificate, certificate)
    };
    create().map_err(|error| {
        Error(format!("cannot create a self-signed certificate in {}: {error}", directory.display()))
    })?;
    tracing::info!(path = %files.certificate.display(), years, "created cert file");
    Ok(files)
}

/// Returns the certificate and its ECDSA P-256 key as PEM.
fn generate(hosts: Vec<String>, years: u64) -> Result<(String, String), rcgen::Error> {
    let mut params = CertificateParams::new(hosts)?;
    // A common name would be taken for a user name.
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::OrganizationName, "etcd");
    params.extended_key_usages = vec![ServerAuth, ClientAuth];
    params.not_before = SystemTime::now().into();
    params.not_after = params.not_before + Duration::from_secs(years.min(YEARS_MAX) * YEAR_SECONDS);
    let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?;
    Ok((params.self_signed(&key)?.pem(), key.serialize_pem()))
}
