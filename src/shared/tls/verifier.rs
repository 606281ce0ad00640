//! The certificate verifiers that rustls calls during a handshake.

use std::sync::{Arc, OnceLock};

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{CertificateError, DigitallySignedStruct, DistinguishedName, SignatureScheme};

use crate::chain::{self, Usage};
use crate::support::{self, ALGORITHMS};
use crate::trust::{RevokedSerials, Roots};
use crate::{AllowedNames, CertificateNames};

type SignatureResult = Result<HandshakeSignatureValid, rustls::Error>;

/// Verifies the other side of one handshake.
#[derive(Debug)]
pub(crate) struct Verifier {
    pub(crate) roots: Arc<Roots>,
    pub(crate) revoked: Arc<RevokedSerials>,
    pub(crate) allowed: AllowedNames,
    /// Describes the presented certificate, for error messages.
    pub(crate) presented: OnceLock<String>,
}

impl Verifier {
    fn verify(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        usage: Usage,
        now: UnixTime,
    ) -> Result<CertificateNames, CertificateError> {
        let leaf = chain::parse(leaf)?;
        let names = CertificateNames::of(&leaf);
        // The certificate is not trusted yet, so it must not decide the length of a log line.
        self.presented.get_or_init(|| {
            format!("{}, serial {:.40}", support::label(&leaf), leaf.serial.to_str_radix(16))
        });
        chain::verify(&leaf, intermediates, &self.roots, usage, now)?;
        for certificate in intermediates.iter().map(|der| chain::parse(der)).chain([Ok(leaf)]) {
            if self.revoked.contains(&certificate?) {
                return Err(CertificateError::Revoked);
            }
        }
        self.allowed.allows(&names).then_some(names).ok_or(CertificateError::NotValidForName)
    }
}

/// Unlike rustls's function of this name, accepts X.509 v1 certificates.
pub(crate) fn verify_tls12_signature(
    message: &[u8],
    certificate: &[u8],
    signed: &DigitallySignedStruct,
) -> SignatureResult {
    let (_, algorithms) = ALGORITHMS
        .mapping
        .iter()
        .find(|(scheme, _)| *scheme == signed.scheme)
        .ok_or(rustls::PeerMisbehaved::SignedHandshakeWithUnadvertisedSigScheme)?;
    match chain::has_signed(&chain::parse(certificate)?, algorithms, message, signed.signature()) {
        true => Ok(HandshakeSignatureValid::assertion()),
        false => Err(CertificateError::BadSignature.into()),
    }
}

pub(crate) fn verify_tls13_signature(
    message: &[u8],
    certificate: &[u8],
    signed: &DigitallySignedStruct,
) -> SignatureResult {
    let certificate = chain::parse(certificate)?;
    let key = certificate.public_key().raw.into();
    rustls::crypto::verify_tls13_signature_with_raw_key(message, &key, signed, &ALGORITHMS).map_err(|error| {
        match error {
            // rustls has no words for a scheme that does not fit the key.
            rustls::Error::InvalidCertificate(_) => CertificateError::BadSignature.into(),
            other => other,
        }
    })
}

impl ClientCertVerifier for Verifier {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.roots.hints
    }

    fn verify_client_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, rustls::Error> {
        self.verify(leaf, intermediates, Usage::Client, now)?;
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> SignatureResult {
        verify_tls12_signature(message, certificate, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> SignatureResult {
        verify_tls13_signature(message, certificate, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        ALGORITHMS.supported_schemes()
    }
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        let names = self.verify(leaf, intermediates, Usage::Server, now)?;
        if !names.is_valid_for(&server_name.to_str()) {
            let (expected, presented) = (server_name.to_owned(), names.alternative_names());
            return Err(CertificateError::NotValidForNameContext { expected, presented }.into());
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> SignatureResult {
        verify_tls12_signature(message, certificate, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> SignatureResult {
        verify_tls13_signature(message, certificate, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        ALGORITHMS.supported_schemes()
    }
}

/// Accepts any server. It skips signatures too, because they prove nothing without a trusted certificate.
#[derive(Debug)]
pub(crate) struct SkipVerification;

impl ServerCertVerifier for SkipVerification {
    fn verify_server_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> SignatureResult {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn verify_tls13_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> SignatureResult {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        ALGORITHMS.supported_schemes()
    }
}
