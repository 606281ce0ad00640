//! Reports what a starting member is waiting for, in `/kvorum/state` and in the log.

use std::time::Duration;

use kvorum_client::{ServerState, Waiting};
use kvorum_core::reason::ReasonCode;
use tokio::time::Instant;

use crate::status::local_member::LocalMember;

/// Updates the state on every attempt, and logs the reason only when it changes.
pub(crate) struct ProgressLog {
    message: &'static str,
    last_logged: String,
    since: Instant,
}

/// Shorter waits are normal and are not logged.
const QUIET: Duration = Duration::from_secs(2);

impl ProgressLog {
    pub(crate) fn new(message: &'static str) -> ProgressLog {
        ProgressLog { message, last_logged: String::new(), since: Instant::now() }
    }

    pub(crate) fn report(
        &mut self,
        local: &LocalMember,
        state: ServerState,
        reason: &str,
        waiting: Vec<Waiting>,
    ) {
        local.set_report(state, reason, waiting);
        self.log(local, state);
    }

    /// Reports that the peers reject this data directory.
    pub(crate) fn report_rejected(&mut self, local: &LocalMember, reason: &str, peers: Vec<Waiting>) {
        local.set_failed(ServerState::Safe, ReasonCode::DataLost, reason, peers);
        self.log(local, ServerState::Safe);
    }

    /// Reports a refusal that a change on the peers can still lift.
    pub(crate) fn report_refused(
        &mut self,
        local: &LocalMember,
        code: ReasonCode,
        reason: &str,
        peers: Vec<Waiting>,
    ) {
        local.set_failed(ServerState::Refused, code, reason, peers);
        self.log(local, ServerState::Refused);
    }

    fn log(&mut self, local: &LocalMember, state: ServerState) {
        let summary = local.own_report().summary();
        let quiet = state == ServerState::Starting && self.since.elapsed() < QUIET;
        if summary != self.last_logged && !quiet {
            if state == ServerState::Safe {
                tracing::error!(reason_code = %ReasonCode::DataLost, reason = summary, "member cannot start: its peers reject this data directory");
            } else {
                let (message, state) = (self.message, state.as_str());
                tracing::warn!(state, reason = summary, "{message}");
            }
            self.last_logged = summary;
        }
    }
}
