//! Drains a member's clients before its removal.

use std::time::Duration;

use kvorum_core::types::MemberId;
use kvorum_proto::kvorumpb::DrainClientsRequest;

use super::{Client, Error};

/// The member waits up to 5 s for its clients.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(7);
/// The member serves again after this time if the caller dies. It covers the drain, a safety check and the removal.
const DRAIN_DURATION_MS: u32 = 20_000;

impl Client {
    /// Sends the clients of member `id`, which must be the only endpoint, to other members.
    ///
    /// The member closes this client's connection too, so [reconnect](Client::reconnect) before the next call.
    ///
    /// # Errors
    /// The member closes nothing if it expects its removal to be refused, and returns that refusal.
    /// etcd, and Kvorum before 0.6, return [`ErrorKind::Unimplemented`](crate::ErrorKind::Unimplemented).
    pub async fn drain_member(&self, id: MemberId) -> Result<(), Error> {
        let request = DrainClientsRequest { member_id: id.0, duration_ms: DRAIN_DURATION_MS };
        self.clone().with_call_timeout(DRAIN_TIMEOUT).call(&request).await.map(drop)
    }

    /// Makes a drained member serve again at once.
    pub async fn cancel_drain(&self, id: MemberId) -> Result<(), Error> {
        self.call(&DrainClientsRequest { member_id: id.0, duration_ms: 0 }).await.map(drop)
    }
}
