//! Proposals and read barriers for clients, with their metrics and gRPC errors.

use std::time::{Duration, Instant};

use kvorum_raft::{Error, Handle};
use kvorum_state::apply::{Command, Outcome};
use kvorum_telemetry::metrics::Metrics;
use tonic::Status;

use crate::rpc::pipeline::access::Caller;
use crate::rpc::wire::status;

/// A read that is cancelled sooner says nothing about the cluster.
const SLOW_READ: Duration = Duration::from_millis(500);

#[derive(Clone)]
pub(super) struct Consensus {
    pub(super) handle: Handle,
    pub(super) metrics: Metrics,
}

impl Consensus {
    /// Commits and applies a command. The caller's permissions are checked again when it is applied.
    pub(super) async fn propose(&self, caller: &Caller, command: Command) -> Result<Outcome, Status> {
        let mut pending = PendingProposal::count(&self.metrics);
        let pass = caller.share.account.admit_write(&command, self.handle.request_timeout()).await;
        let pass = pass.map_err(status::of_raft)?;
        let proposed = self.handle.propose_holding(caller.sign(command), pass).await;
        pending.is_decided = matches!(proposed, Ok(_) | Err(Error::Rejected(_)));
        Ok(proposed.map_err(status::of_raft)?.outcome)
    }

    /// Waits until this member has applied every write that was acknowledged before the call.
    pub(super) async fn read_index(&self) -> Result<(), Status> {
        let mut pending = PendingRead { metrics: &self.metrics, waits_since: Some(Instant::now()) };
        let read = self.handle.read_index().await;
        pending.waits_since = None;
        read.inspect_err(|error| pending.count_failure(matches!(error, Error::Timeout)))
            .map_err(status::of_raft)
    }
}

/// Counts a proposal as pending, and then as failed unless it was decided. A client's deadline drops the call's future,
/// so only a destructor sees that case.
struct PendingProposal<'a> {
    metrics: &'a Metrics,
    is_decided: bool,
}

impl<'a> PendingProposal<'a> {
    fn count(metrics: &'a Metrics) -> Self {
        metrics.server.proposals_pending.inc();
        PendingProposal { metrics, is_decided: false }
    }
}

impl Drop for PendingProposal<'_> {
    fn drop(&mut self) {
        self.metrics.server.proposals_pending.dec();
        if !self.is_decided {
            self.metrics.server.proposals_failed.inc();
        }
    }
}

/// Counts a read index as timed out if its client gives up after [`SLOW_READ`] or later.
struct PendingRead<'a> {
    metrics: &'a Metrics,
    /// `None` once the read index has a result.
    waits_since: Option<Instant>,
}

impl PendingRead<'_> {
    fn count_failure(&self, is_timeout: bool) {
        self.metrics.server.read_indexes_failed.inc();
        if is_timeout {
            self.metrics.server.slow_read_indexes.inc();
        }
    }
}

impl Drop for PendingRead<'_> {
    fn drop(&mut self) {
        if self.waits_since.is_some_and(|since| since.elapsed() >= SLOW_READ) {
            self.count_failure(true);
        }
    }
}

/// Reports that a command returned another command's outcome, which is a bug.
pub(super) fn wrong_outcome(command: &str) -> Status {
    tracing::error!(command, "applied command returned the wrong result type");
    status::broken("applying the request")
}
