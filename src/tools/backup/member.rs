//! Chooses the member to back up, and identifies its history.

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use kvorum_client::{Client, Code, Error, MemberState};
use kvorum_core::transfer::{FailureReason as Reason, TransferError};

use crate::Result;
use crate::feed::{self, Position};
use crate::layout::Timeline;

/// A member that has applied every acknowledged write.
pub(crate) struct Member {
    pub client: Client,
    pub timeline: Timeline,
    pub position: Position,
}

impl Member {
    /// Returns the first endpoint to complete a linearizable read, so a partitioned member is never used.
    pub(crate) async fn choose(client: &Client) -> Result<Member> {
        let mut probes: FuturesUnordered<_> = client.each().map(Member::probe).collect();
        let mut first_error = None;
        while let Some(probe) = probes.next().await {
            match probe {
                Ok(member) => return Ok(member),
                Err(error) => first_error = first_error.or(Some(error)),
            }
        }
        Err(first_error.unwrap_or_else(|| cluster_error(Error::NoEndpoint)))
    }

    /// Reads the position and timeline of a client's only endpoint.
    pub(crate) async fn probe(client: Client) -> Result<Member> {
        let position = feed::head(&client).await.map_err(cluster_error)?;
        let response = client.http_get("/kvorum/state").await.map_err(cluster_error)?;
        let epoch = match (response.code, serde_json::from_slice::<MemberState>(&response.body)) {
            (200, Ok(state)) => state.position.epoch.to_string(),
            // etcd has no epochs.
            (404, _) => String::new(),
            (code, _) => {
                let message = format!("cannot read the cluster's epoch: /kvorum/state returned HTTP {code}");
                return Err(Reason::ClusterUnavailable.error(message));
            }
        };
        let timeline = Timeline { cluster_id: format!("{:x}", position.cluster_id), epoch };
        Ok(Member { client, timeline, position })
    }
}

pub(crate) fn cluster_error(error: Error) -> TransferError {
    match error.code() {
        // etcd reports a missing user name and a wrong password as invalid arguments.
        Some(Code::PermissionDenied | Code::Unauthenticated | Code::InvalidArgument) => access_denied(error),
        _ => Reason::ClusterUnavailable.error(format!("cannot read from the cluster: {error}")),
    }
}

pub(crate) fn access_denied(cause: impl std::fmt::Display) -> TransferError {
    Reason::ClusterAccessDenied
        .error(format!("the cluster denied access: {cause}; use the root user or a backup credential"))
}
