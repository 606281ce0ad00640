//! TLS as a client speaks it: whom it trusts, what it shows of itself, and what its failures mean.
//!
//! Files are read anew for each connection, because certificates are renewed in place.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::pki_types::pem::{Error as PemError, PemObject};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::{ClientConfig, DigitallySignedStruct, RootCertStore, SignatureScheme};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

/// What is spoken inside of TLS, as both sides name it when they begin.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Protocol {
    Http1,
    Http2,
}

/// How a client meets servers that speak TLS. The default trusts the CAs of the system and shows nothing.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Tls {
    /// A file of the only CAs to trust, PEM.
    pub ca: Option<PathBuf>,
    pub identity: Option<Identity>,
    /// Takes any certificate, whoever it is from: then anybody on the way can read and answer.
    pub skip_verify: bool,
    /// Is spoken to endpoints without a scheme, too, not only to `https://`.
    pub by_default: bool,
}

/// What a client shows to a server that asks who it is: two PEM files.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Identity {
    /// The certificate, and after it those that lead to the server's CA.
    pub certificate: PathBuf,
    pub key: PathBuf,
}

impl Tls {
    /// Whether a connection can be begun with these files now.
    ///
    /// # Errors
    /// Names the file that cannot be used, or says where CAs are missing.
    pub fn check(&self) -> Result<(), String> {
        self.config(Protocol::Http2).map(drop)
    }

    /// Begins TLS on `stream` with whoever holds a certificate for `host`, a name or an address.
    pub async fn connect<S>(&self, host: &str, protocol: Protocol, stream: S) -> io::Result<TlsStream<S>>
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        // Names of SRV records end in a dot, those in certificates never do.
        let name = ServerName::try_from(host.trim_end_matches('.').to_owned());
        let name = name.map_err(|_| io::Error::other(format!("{host:?} is not a valid TLS server name")))?;
        let config = self.config(protocol).map_err(io::Error::other)?;
        let connected = TlsConnector::from(Arc::new(config)).connect(name, stream).await;
        connected.map_err(|error| io::Error::new(error.kind(), explain(&error.to_string())))
    }

    fn config(&self, protocol: Protocol) -> Result<ClientConfig, String> {
        let builder = match self.skip_verify {
            true => ClientConfig::builder().dangerous().with_custom_certificate_verifier(Arc::new(Anybody)),
            false => ClientConfig::builder().with_root_certificates(self.roots()?),
        };
        let mut config = match &self.identity {
            None => builder.with_no_client_auth(),
            Some(Identity { certificate, key }) => {
                let chain = certificates(certificate)?;
                let secret = PrivateKeyDer::from_pem_file(key);
                let secret = secret.map_err(|error| unusable(key, "private key", &error))?;
                builder.with_client_auth_cert(chain, secret).map_err(|error| {
                    let (certificate, key) = (certificate.display(), key.display());
                    format!("private key {key} does not match the certificate in {certificate}: {error}")
                })?
            }
        };
        config.alpn_protocols = match protocol {
            Protocol::Http1 => vec![b"http/1.1".to_vec()],
            Protocol::Http2 => vec![b"h2".to_vec()],
        };
        Ok(config)
    }

    fn roots(&self) -> Result<RootCertStore, String> {
        let mut roots = RootCertStore::empty();
        match &self.ca {
            Some(file) => {
                for certificate in certificates(file)? {
                    roots.add(certificate).map_err(|error| {
                        format!("{} contains no valid CA certificate: {error}", file.display())
                    })?;
                }
            }
            None => {
                let found = rustls_native_certs::load_native_certs();
                roots.add_parsable_certificates(found.certs);
                if roots.is_empty() {
                    let why = found.errors.first().map(|error| format!(" ({error})")).unwrap_or_default();
                    return Err(format!(
                        "this system has no CA certificates{why}; set SSL_CERT_FILE to a PEM file that \
                         contains the server's CA"
                    ));
                }
            }
        }
        Ok(roots)
    }
}

fn certificates(file: &Path) -> Result<Vec<CertificateDer<'static>>, String> {
    let read = CertificateDer::pem_file_iter(file).and_then(Iterator::collect::<Result<Vec<_>, _>>);
    let read = read.and_then(|all| if all.is_empty() { Err(PemError::NoItemsFound) } else { Ok(all) });
    read.map_err(|error| unusable(file, "certificate", &error))
}

fn unusable(file: &Path, wanted: &str, error: &PemError) -> String {
    let file = file.display();
    match error {
        PemError::Io(error) => format!("{file} cannot be read: {error}"),
        PemError::NoItemsFound => format!("{file} contains no PEM {wanted}"),
        error => format!("{file} contains no PEM {wanted}: {error}"),
    }
}

/// Parts of what rustls says, and what they mean to whoever set the client up. Some failures come only with
/// the first answer, through layers that keep nothing but the text.
const MEANINGS: &[(&str, &str)] = &[
    ("UnknownIssuer", "the server's certificate is not signed by a trusted CA"),
    // By one that has the name of a CA that is trusted, and another key.
    ("BadSignature", "the server's certificate is not signed by a trusted CA"),
    ("CaUsedAsEndEntity", "the server presented a CA certificate; give it a certificate signed by that CA"),
    ("CertificateRequired", "the server requires a client certificate"),
    ("BadCertificate", "the client certificate is missing or was rejected"),
    ("UnknownCA", "the server does not trust the CA of the client certificate"),
    ("InvalidContentType", "the server does not use TLS; use http://"),
    (
        "handshake eof",
        "the server closed the connection during the TLS handshake; if it does not use TLS, \
                       use http://",
    ),
];

/// The same text with its meaning in front, where that is known.
pub(super) fn explain(text: &str) -> String {
    match MEANINGS.iter().find(|(part, _)| text.contains(part)) {
        Some((_, meaning)) => format!("{meaning} ({text})"),
        None => text.to_owned(),
    }
}

/// Takes every certificate. Signatures are not looked at either: they would only show that the server has
/// the key of a certificate that anybody can make.
#[derive(Debug)]
struct Anybody;

impl ServerCertVerifier for Anybody {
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
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn verify_tls13_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    /// Also what could not be checked, such as the keys that etcd makes for `--auto-tls`.
    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        vec![
            SignatureScheme::ECDSA_NISTP256_SHA256,
            SignatureScheme::ECDSA_NISTP384_SHA384,
            SignatureScheme::ECDSA_NISTP521_SHA512,
            SignatureScheme::ED25519,
            SignatureScheme::RSA_PSS_SHA256,
            SignatureScheme::RSA_PSS_SHA384,
            SignatureScheme::RSA_PSS_SHA512,
            SignatureScheme::RSA_PKCS1_SHA256,
            SignatureScheme::RSA_PKCS1_SHA384,
            SignatureScheme::RSA_PKCS1_SHA512,
        ]
    }
}
