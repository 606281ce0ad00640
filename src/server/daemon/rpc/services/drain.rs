//! The Clients service, which drains a member before its removal.
//!
//! A removed member gets no more entries, so it cannot report the outcome of the writes that it has forwarded. A drain
//! lets those writes finish first. This module checks the request, and `server::steering` closes the connections.
//!
//! A drain also ends the calls that wait for a lock or an election, and they lose their place. The member therefore
//! refuses a drain, before it closes anything, if its removal would be refused.

use std::sync::Arc;
use std::time::Duration;

use kvorum_core::membership::Refusal;
use kvorum_core::types::MemberId;
use kvorum_proto::kvorumpb as pb;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, sleep};
use tokio_util::task::TaskTracker;
use tonic::Status;

use super::cluster::Cluster;
use crate::rpc::pipeline::dispatch::Call;
use crate::rpc::wire::refusals::RefusalCause;
use crate::rpc::wire::status;

const DURATION_MS_MAX: u32 = 60_000;
/// A client that ignores the drain delays the removal by this much.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// An authorized request to start or end a drain.
pub(crate) struct DrainCommand {
    /// When to serve again. `None` ends the drain.
    pub(crate) deadline: Option<Instant>,
    /// Receives the connections that are being closed.
    pub(crate) closing: oneshot::Sender<Vec<TaskTracker>>,
}

/// The listeners' side of the service.
pub(crate) struct DrainControl {
    pub(crate) commands: mpsc::Receiver<DrainCommand>,
}

pub(super) struct Drain {
    pub(super) cluster: Arc<Cluster>,
    pub(super) commands: mpsc::Sender<DrainCommand>,
}

impl Drain {
    pub(super) async fn drain(
        self: Arc<Self>,
        call: Call<pb::DrainClientsRequest>,
    ) -> Result<pb::DrainClientsResponse, Status> {
        self.cluster.by_manager(&call)?;
        let deadline = self.validate(&call.message)?;
        let (closing, connections) = oneshot::channel();
        self.commands.send(DrainCommand { deadline, closing }).await.map_err(|_| status::stopped())?;
        let connections = connections.await.map_err(|_| status::stopped())?;
        let open_connections = wait_until_closed(&connections).await as u64;
        Ok(pb::DrainClientsResponse { header: self.cluster.headers.without_revision(), open_connections })
    }

    /// Returns when the requested drain ends, or `None` for a request to end it now.
    fn validate(&self, request: &pb::DrainClientsRequest) -> Result<Option<Instant>, Status> {
        let headers = &self.cluster.headers;
        let requested = MemberId(request.member_id);
        if requested != headers.me {
            return Err(RefusalCause::DrainOfAnotherMember.status(format!(
                "member_id is {requested}, but this is member {}; send the request to the member's own client URL",
                headers.me
            )));
        }
        match request.duration_ms {
            0 => Ok(None),
            millis if millis > DURATION_MS_MAX => {
                Err(Status::invalid_argument(format!("duration_ms is {millis}; use 0 to {DURATION_MS_MAX}")))
            }
            millis => {
                self.require_removable()?;
                Ok(Some(Instant::now() + Duration::from_millis(millis.into())))
            }
        }
    }

    fn require_removable(&self) -> Result<(), Status> {
        // The last voter cannot be removed even without the strict check.
        if self.cluster.headers.state.members().voters().count() == 1 {
            return Err(status::of_refusal(Refusal::NotEnoughStarted));
        }
        if self.cluster.strict {
            self.cluster.handle.check_own_removal().map_err(status::of_raft)?;
        }
        Ok(())
    }
}

/// Returns the number of connections that did not close in time.
async fn wait_until_closed(connections: &[TaskTracker]) -> usize {
    let deadline = Instant::now() + CLOSE_TIMEOUT;
    loop {
        // The caller's own connection stays open until this call returns.
        let open = connections.iter().map(TaskTracker::len).sum::<usize>().saturating_sub(1);
        if open == 0 {
            return 0;
        }
        if Instant::now() >= deadline {
            tracing::warn!(connections = open, timeout = ?CLOSE_TIMEOUT, "client connections did not finish in time");
            return open;
        }
        sleep(POLL_INTERVAL).await;
    }
}
