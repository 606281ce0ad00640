//! TLS for third-party HTTP clients, such as the one for object stores.
//!
//! Unlike a [`Connector`](crate::Connector), such a client trusts a CA file in addition to the system's CAs, because
//! it may get its token from a public service and its data from a private one.

use std::path::PathBuf;
use std::sync::Arc;

use rustls::client::Resumption;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::{ClientConfig, DigitallySignedStruct, OtherError, SignatureScheme};

use crate::error::describe_for_client;
use crate::support::{ALGORITHMS, Problem};
use crate::trust::Trust;
use crate::verifier::{SkipVerification, verify_tls12_signature, verify_tls13_signature};
use crate::{AllowedNames, Error, Protocol, Protocols};

/// The CAs that an HTTP client trusts. The system's CAs are loaded only if a handshake needs them.
#[derive(Debug)]
pub struct WebTrust {
    /// Reread for every handshake.
    file: Option<Trust>,
    system: Trust,
}

impl WebTrust {
    /// Fails if `ca` is unusable.
    pub fn load(ca: Option<PathBuf>) -> Result<Arc<WebTrust>, Error> {
        let file = ca.map(|ca| Trust::load(Some(ca), None, AllowedNames::Any)).transpose()?;
        Ok(Arc::new(WebTrust { file, system: Trust::default() }))
    }

    /// Returns the settings for HTTP/1.1. `skip_verify` accepts any server.
    pub fn client_config(self: Arc<Self>, skip_verify: bool) -> Result<ClientConfig, Error> {
        let verifier: Arc<dyn ServerCertVerifier> =
            if skip_verify { Arc::new(SkipVerification) } else { self };
        let protocols = Protocols::default();
        let mut config = ClientConfig::builder_with_provider(protocols.provider())
            .with_protocol_versions(&protocols.versions)
            .map_err(|error| Error(error.to_string()))?
            .dangerous()
            .with_custom_certificate_verifier(verifier)
            .with_no_client_auth();
        config.alpn_protocols = vec![Protocol::Http1.ids()[0].to_vec()];
        config.resumption = Resumption::disabled();
        Ok(config)
    }
}

impl ServerCertVerifier for WebTrust {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        let verify = |trust: &Trust| {
            let verifier = trust.verifier().map_err(|error| rustls::Error::General(error.to_string()))?;
            verifier.verify_server_cert(leaf, intermediates, server_name, ocsp_response, now)
        };
        let verified = match &self.file {
            Some(file) => verify(file).or_else(|error| verify(&self.system).map_err(|_| error)),
            None => verify(&self.system),
        };
        // The HTTP client prints the error itself, and would print a problem as a debug dump.
        verified.map_err(|error| match &error {
            rustls::Error::InvalidCertificate(cause) if Problem::of(cause).is_some() => {
                OtherError(Arc::new(Error(describe_for_client(&error)))).into()
            }
            _ => error,
        })
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls12_signature(message, certificate, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls13_signature(message, certificate, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        ALGORITHMS.supported_schemes()
    }
}
