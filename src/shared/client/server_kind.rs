//! Distinguishes Kvorum from etcd, which report the same versions. Only Kvorum has the standby service.

use kvorum_proto::kvorumpb;

use crate::{Client, Error, ErrorKind};

/// The implementation behind an endpoint.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ServerKind {
    Kvorum,
    /// A server with only etcd's API. That includes etcd's gRPC proxy and Kvorum 0.1.
    Etcd,
}

impl Client {
    /// Asks the next endpoint what it is. The call needs no permission, and fails if the server does not respond.
    pub async fn server_kind(&self) -> Result<ServerKind, Error> {
        match self.standby_status().await {
            Ok(Some(_)) => Ok(ServerKind::Kvorum),
            Ok(None) => Ok(ServerKind::Etcd),
            // etcd rejects an unknown service before it checks the caller.
            Err(error) => match error.kind() {
                ErrorKind::PermissionDenied | ErrorKind::NoCredentials | ErrorKind::UserNotFound => {
                    Ok(ServerKind::Kvorum)
                }
                _ => Err(error),
            },
        }
    }

    /// Returns the state of the import, or `None` if the server is etcd.
    #[doc(hidden)]
    pub async fn standby_status(&self) -> Result<Option<kvorumpb::StandbyStatus>, Error> {
        match self.call(&kvorumpb::StatusRequest {}).await {
            Err(error) if error.kind() == ErrorKind::Unimplemented => Ok(None),
            result => result.map(Some),
        }
    }
}
