//! Errors, and explanations of rustls's handshake errors.

use crate::support::Problem;

/// An unusable file or setting. The message names it.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Error(pub(crate) String);

/// Parts of rustls's messages and their meaning for a client. They are matched as text because TLS 1.3 reports a
/// rejected client certificate with the first response, through layers that keep only the message.
const MEANINGS: &[(&str, &str)] = &[
    ("UnknownIssuer", "the server's certificate is not signed by a trusted CA"),
    // The issuer has the name of a trusted CA but another key.
    ("BadSignature", "the server's certificate is not signed by a trusted CA"),
    ("NotValidForName", "the server's certificate has none of the allowed names"),
    ("certificate: Expired", "the server's certificate or one of its CAs has expired"),
    ("certificate: NotValidYet", "the server's certificate or one of its CAs is not valid yet"),
    ("certificate: InvalidPurpose", "the server's certificate lacks the serverAuth extended key usage"),
    ("certificate: Revoked", "the server's certificate has been revoked"),
    ("certificate: BadEncoding", "the server's certificate is malformed"),
    ("CertificateRequired", "the server requires a client certificate"),
    ("CertificateRevoked", "the client certificate has been revoked"),
    ("CertificateExpired", "the client certificate has expired or is not yet valid"),
    ("UnsupportedCertificate", "the client certificate lacks the clientAuth extended key usage"),
    ("BadCertificate", "the client certificate is missing or was rejected"),
    ("CertificateUnknown", "the server rejected the client certificate; its log has the reason"),
    ("alert: DecryptError", "the server could not verify a signature of the client"),
    ("UnknownCA", "the server does not trust the CA of the client certificate"),
    ("NoApplicationProtocol", "the server does not serve this protocol now; it may be starting or stopping"),
    ("InvalidContentType", "the server does not use TLS; use http://"),
    (
        "handshake eof",
        "the server closed the connection during the TLS handshake; if it does not use TLS, use http://",
    ),
];

/// The start of rustls's message for a connection that just ends. The rest is a link to its manual for programmers.
const UNEXPECTED_EOF: &str = "peer closed connection without sending TLS close_notify";

/// Prefixes the text of a client's TLS error with its meaning. Returns any other text unchanged.
pub fn explain(text: &str) -> String {
    if let Some((context, _)) = text.split_once(UNEXPECTED_EOF) {
        return format!("{context}the server closed the connection; its log may have the reason");
    }
    match MEANINGS.iter().find(|(part, _)| text.contains(part)) {
        Some((_, meaning)) if !text.contains(meaning) => format!("{meaning} ({text})"),
        _ => text.to_owned(),
    }
}

/// Describes an error in a client's handshake.
pub(crate) fn describe_for_client(error: &rustls::Error) -> String {
    if let rustls::Error::InvalidCertificate(cause) = error
        && let Some(problem) = Problem::of(cause)
    {
        return format!("the server's certificate was rejected: {problem}");
    }
    explain(&error.to_string())
}

/// Describes a server's handshake error in the words of Go's TLS stack, which etcd's runbooks quote.
pub(crate) fn describe_rejection(error: &rustls::Error) -> String {
    use rustls::Error::{
        AlertReceived, InvalidCertificate, InvalidMessage, NoCertificatesPresented, PeerIncompatible,
    };
    use rustls::{AlertDescription as Alert, CertificateError as Certificate};
    let text = match error {
        AlertReceived(Alert::BadCertificate) => "remote error: tls: bad certificate",
        AlertReceived(Alert::UnknownCA) => "remote error: tls: unknown certificate authority",
        AlertReceived(Alert::CertificateExpired) => "remote error: tls: expired certificate",
        AlertReceived(Alert::CertificateRevoked) => "remote error: tls: revoked certificate",
        AlertReceived(Alert::CertificateUnknown) => "remote error: tls: unknown certificate",
        AlertReceived(Alert::UnsupportedCertificate) => "remote error: tls: unsupported certificate",
        AlertReceived(Alert::DecryptError) => "remote error: tls: error decrypting message",
        PeerIncompatible(rustls::PeerIncompatible::NoSignatureSchemesInCommon) => {
            "tls: peer doesn't support any of the certificate's signature algorithms"
        }
        NoCertificatesPresented => "tls: client didn't provide a certificate",
        InvalidMessage(rustls::InvalidMessage::InvalidContentType) => {
            "tls: first record does not look like a TLS handshake"
        }
        InvalidCertificate(Certificate::UnknownIssuer | Certificate::BadSignature) => {
            "x509: certificate signed by unknown authority"
        }
        InvalidCertificate(Certificate::Expired | Certificate::NotValidYet) => {
            "x509: certificate has expired or is not yet valid"
        }
        InvalidCertificate(Certificate::InvalidPurpose) => {
            "x509: certificate specifies an incompatible key usage; it needs clientAuth"
        }
        InvalidCertificate(Certificate::NotValidForName) => {
            "client certificate authentication failed: it has none of the allowed names"
        }
        InvalidCertificate(Certificate::Revoked) => "certificate revoked",
        InvalidCertificate(Certificate::BadEncoding) => "x509: malformed certificate",
        InvalidCertificate(cause) if let Some(problem) = Problem::of(cause) => {
            return format!("x509: {problem}");
        }
        other => return format!("tls: {other}"),
    };
    text.to_owned()
}

#[cfg(test)]
mod tests {
    use std::io::Read;
    use std::sync::Arc;

    use rustls::{ClientConfig, ClientConnection, RootCertStore};

    use super::*;
    use crate::Protocols;

    #[test]
    fn a_closed_connection_is_explained_without_the_manual_of_rustls() {
        let config = ClientConfig::builder_with_provider(Protocols::default().provider())
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_root_certificates(RootCertStore::empty())
            .with_no_client_auth();
        let mut connection = ClientConnection::new(Arc::new(config), "a".try_into().unwrap()).unwrap();
        assert_eq!(connection.read_tls(&mut std::io::empty()).unwrap(), 0);
        let error = connection.reader().read(&mut [0]).unwrap_err();
        assert_eq!(
            explain(&format!("a:2379: {error}")),
            "a:2379: the server closed the connection; its log may have the reason"
        );
    }
}
