//! Recognizes a connection that failed because one side rejected the other's certificate.

use std::io;

use rustls::AlertDescription as Alert;

use crate::error::describe_for_client;

/// The side of a connection that presented a certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Side {
    Server,
    Client,
}

/// A certificate error, as a client sees it.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct CertificateRejection {
    /// The side whose certificate was rejected or missing.
    pub rejected: Side,
    message: String,
}

impl CertificateRejection {
    /// Classifies an error from a client's handshake or from its stream. In TLS 1.3 the client finishes the
    /// handshake first, so the server's alert arrives with the first read.
    pub fn of(error: &io::Error) -> Option<Self> {
        let cause = error.get_ref()?;
        if let Some(rejection) = cause.downcast_ref::<Self>() {
            return Some(rejection.clone());
        }
        let cause = cause.downcast_ref()?;
        let rejected = match cause {
            rustls::Error::InvalidCertificate(_) | rustls::Error::NoCertificatesPresented => Side::Server,
            rustls::Error::AlertReceived(
                Alert::AccessDenied
                | Alert::BadCertificate
                | Alert::CertificateExpired
                | Alert::CertificateRequired
                | Alert::CertificateRevoked
                | Alert::CertificateUnknown
                // The client's signature does not verify with its certificate.
                | Alert::DecryptError
                | Alert::UnknownCA
                | Alert::UnsupportedCertificate,
            ) => Side::Client,
            _ => return None,
        };
        Some(Self { rejected, message: describe_for_client(cause) })
    }
}
