//! Proposals and read barriers for clients, with their metrics and gRPC errors.

use kvorum_raft::{Error, Handle};
use kvorum_state::apply::{Command, Outcome};
use kvorum_telemetry::metrics::Metrics;
use prometheus::IntGauge;
use tonic::Status;

use super::access::Caller;
use super::status;

#[derive(Clone)]
pub(super) struct Consensus {
    pub(super) handle: Handle,
    pub(super) metrics: Metrics,
}

impl Consensus {
    /// Commits and applies a command. The caller's permissions are checked again when it is applied.
    pub(super) async fn propose(&self, caller: &Caller, command: Command) -> Result<Outcome, Status> {
        let server = &self.metrics.server;
        let _pending = PendingProposal::count(&server.proposals_pending);
        let proposed = self.handle.propose(caller.sign(command)).await.inspect_err(|error| {
            if !matches!(error, Error::Rejected(_)) {
                server.proposals_failed.inc();
            }
        });
        Ok(proposed.map_err(status::of_raft)?.outcome)
    }

    /// Waits until this member has applied every write that was acknowledged before the call.
    pub(super) async fn read_index(&self) -> Result<(), Status> {
        let server = &self.metrics.server;
        let read = self.handle.read_index().await.inspect_err(|error| {
            server.read_indexes_failed.inc();
            if matches!(error, Error::Timeout) {
                server.slow_read_indexes.inc();
            }
        });
        read.map_err(status::of_raft)
    }
}

/// Counts a proposal until it completes or its client cancels it.
struct PendingProposal<'a>(&'a IntGauge);

impl<'a> PendingProposal<'a> {
    fn count(pending: &'a IntGauge) -> Self {
        pending.inc();
        PendingProposal(pending)
    }
}

impl Drop for PendingProposal<'_> {
    fn drop(&mut self) {
        self.0.dec();
    }
}

/// Reports that a command returned another command's outcome, which is a bug.
pub(super) fn wrong_outcome(command: &str) -> Status {
    tracing::error!(command, "applied command returned the wrong result type");
    status::broken("applying the request")
}
