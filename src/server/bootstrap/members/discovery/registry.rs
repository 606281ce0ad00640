//! The interface that the v2 and v3 discovery services have in common.

use super::registrations::{OwnEntry, Refusal, Registrations};

/// A service at which members register under one token.
pub(crate) trait Registry {
    /// Returns the service's location, for logs and errors.
    fn place(&self) -> String;
    /// Reads the current registrations.
    fn read(&self) -> impl Future<Output = Result<Registrations, RegistryError>> + Send;
    /// Registers this member, unless its ID is already registered.
    fn register(&self, own: &OwnEntry) -> impl Future<Output = Result<(), RegistryError>> + Send;
    /// Waits until `listing` may be out of date, or until a timeout.
    fn wait(&self, listing: &Registrations) -> impl Future<Output = ()> + Send;
}

/// Why a request to the service failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum RegistryError {
    /// The service is unreachable or overloaded. The request can be retried.
    Unreachable(String),
    Final(Refusal),
}
