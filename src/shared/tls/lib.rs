//! TLS for Kvorum's listeners and clients, built on rustls.
//!
//! An [`Acceptor`] or a [`Connector`] rereads its files for every handshake, so certificates, CAs and CRLs can be
//! replaced without a restart. An unusable file is logged, and its previous contents stay in use.
//! Sessions are never resumed, because a resumed session would skip the CA and CRL checks.

mod acceptor;
mod bundle;
mod chain;
mod connector;
mod der;
mod error;
pub mod fuzz;
mod key_pair;
mod name_constraints;
mod names;
mod pem;
mod policies;
mod private_key;
mod protocols;
mod rejection;
mod reload;
mod self_signed;
mod stream;
mod support;
mod syntax;
#[cfg(test)]
mod tests;
mod trust;
mod verifier;
mod web;
mod workers;

pub use acceptor::{Acceptor, ServerOptions};
pub use bundle::{Bundle, BundleError, Verified};
pub use chain::Usage;
pub use connector::{ClientOptions, Connector};
pub use error::{Error, explain};
pub use key_pair::KeyPairFiles;
pub use names::{AllowedNames, CertificateNames};
pub use pem::decode_pem;
pub use private_key::parse_private_key;
pub use protocols::{Protocol, Protocols};
pub use rejection::{CertificateRejection, Side};
pub use reload::{FileStatus, digest};
pub use self_signed::ensure_self_signed;
pub use stream::{Socket, Stream};
pub use web::WebTrust;
pub use workers::Workers;

/// The route at which a member reports the [`digest`] of each TLS file in use, as a JSON object by path.
pub const DIGESTS_PATH: &str = "/kvorum/tls";

/// A request extension that is present if the client's certificate was verified.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerIdentity {
    /// Empty if the subject has no common name.
    pub common_name: std::sync::Arc<str>,
}
