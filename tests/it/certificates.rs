//! A CA of one's own, and what it signs.

use std::fs;
use std::path::{Path, PathBuf};

use rcgen::{
    BasicConstraints, CertificateParams, CertificateRevocationListParams, CertifiedIssuer, DnType, IsCa,
    KeyIdMethod, KeyPair, RevokedCertParams,
};

/// Its own certificate lies in `file`.
pub(crate) struct Authority {
    pub(crate) file: PathBuf,
    folder: PathBuf,
    issuer: CertifiedIssuer<'static, KeyPair>,
}

/// A certificate and its key, as files.
pub(crate) struct Papers {
    pub(crate) certificate: PathBuf,
    pub(crate) key: PathBuf,
}

impl Authority {
    pub(crate) fn new(folder: &Path, name: &str) -> Authority {
        let mut params = CertificateParams::new(Vec::new()).expect("no names are right");
        params.distinguished_name.push(DnType::CommonName, name);
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let issuer = CertifiedIssuer::self_signed(params, new_key()).expect("it signs itself");
        let file = folder.join(format!("{name}.pem"));
        fs::write(&file, issuer.pem()).expect("it is written");
        Authority { file, folder: folder.to_owned(), issuer }
    }

    /// For whoever is called so: names and addresses.
    pub(crate) fn sign(&self, names: &[&str]) -> Papers {
        let names: Vec<_> = names.iter().map(|name| (*name).to_owned()).collect();
        let (file, key) = (self.folder.join(names.concat()), new_key());
        let params = CertificateParams::new(names).expect("the names are right");
        let certificate = params.signed_by(&key, &self.issuer).expect("it is signed");
        Papers::write(&file, &certificate.pem(), &key)
    }

    /// Writes `NAME.pem` and `NAME.key`. The name is also the common name and the serial number.
    pub(crate) fn issue(&self, name: &str, sans: &[&str]) -> Papers {
        let sans: Vec<_> = sans.iter().map(|san| (*san).to_owned()).collect();
        let (mut params, key) = (CertificateParams::new(sans).unwrap(), new_key());
        params.distinguished_name.push(DnType::CommonName, name);
        params.serial_number = Some(name.as_bytes().to_vec().into());
        Papers::write(&self.folder.join(name), &params.signed_by(&key, &self.issuer).unwrap().pem(), &key)
    }

    /// Returns an expired DER CRL that revokes the certificates that were issued under these names.
    pub(crate) fn revocation_list(&self, names: &[&str]) -> Vec<u8> {
        let revoked = |name: &&str| RevokedCertParams {
            serial_number: name.as_bytes().to_vec().into(),
            revocation_time: rcgen::date_time_ymd(2020, 1, 1),
            reason_code: None,
            invalidity_date: None,
        };
        let params = CertificateRevocationListParams {
            this_update: rcgen::date_time_ymd(2020, 1, 1),
            next_update: rcgen::date_time_ymd(2020, 1, 2),
            crl_number: 1.into(),
            issuing_distribution_point: None,
            revoked_certs: names.iter().map(revoked).collect(),
            key_identifier_method: KeyIdMethod::Sha256,
        };
        params.signed_by(&self.issuer).unwrap().der().to_vec()
    }

    /// Its own, as if it were a server itself.
    pub(crate) fn papers(&self) -> Papers {
        Papers::write(&self.folder.join("own"), &self.issuer.pem(), self.issuer.key())
    }
}

impl Papers {
    fn write(file: &Path, certificate: &str, key: &KeyPair) -> Papers {
        let papers =
            Papers { certificate: file.with_added_extension("pem"), key: file.with_added_extension("key") };
        fs::write(&papers.certificate, certificate).expect("it is written");
        fs::write(&papers.key, key.serialize_pem()).expect("it is written");
        papers
    }
}

fn new_key() -> KeyPair {
    KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).expect("a key")
}
