//! Derives the [`Verdict`] on a member from the outside. The operator, kvorumctl and the plugin all use it.
//!
//! A member reports its own verdict. If it does not run, the verdict follows from its state, and for etcd from its metrics.
//! What the observer has seen counts too, because a hung member may not notice its fault.

use kvorum_core::reason::ReasonCode;
use kvorum_core::verdict::{Cause, Verdict};

use super::state::{MemberState, ServerState};

/// What is known of one member. `None` is unknown, and adds no cause.
#[derive(Clone, Copy, Debug, Default)]
pub struct Observation<'a> {
    pub state: Option<&'a MemberState>,
    /// The text of `/metrics`, which is used if there is no `state`.
    pub metrics: Option<&'a str>,
    /// Whether its status names a leader.
    pub has_leader: Option<bool>,
    /// Whether a linearizable read through it has succeeded.
    pub has_read: Option<bool>,
}

impl Observation<'_> {
    pub fn classify(self) -> Verdict {
        let reported = self.state.map(of_state).or_else(|| self.metrics.map(of_metrics)).unwrap_or_default();
        let verdict =
            self.has_leader.map_or(reported, |has_leader| reported.with(Cause::NoLeader, !has_leader));
        match self.has_read {
            Some(true) => verdict.with(Cause::CatchingUp, false),
            Some(false) => verdict.with(Cause::ReadFailed, true),
            None => verdict,
        }
    }
}

fn of_state(state: &MemberState) -> Verdict {
    state.verdict.or_else(|| why_not_running(state).map(Verdict::from)).unwrap_or_default()
}

fn why_not_running(state: &MemberState) -> Option<Cause> {
    Some(match (state.state, state.reason_code) {
        _ if !state.needs_release.is_empty() => Cause::DataTooNew,
        (_, Some(ReasonCode::DataTooNew)) => Cause::DataTooNew,
        (_, Some(ReasonCode::DataCopied)) => Cause::DataCopied,
        (_, Some(ReasonCode::DataDiverged)) => Cause::DataDiverged,
        (_, Some(ReasonCode::DataLost)) => Cause::DataLost,
        (_, Some(ReasonCode::DataCorrupt)) => Cause::DataCorrupt,
        (ServerState::Refused, _) => Cause::Refused,
        (ServerState::Hold, _) if state.position.stage != "founding" => Cause::Held,
        (ServerState::Starting | ServerState::Hold, _) => Cause::Starting,
        (ServerState::Removed, _) => Cause::Removed,
        (ServerState::Safe | ServerState::Unknown, _) => Cause::Unknown,
        (ServerState::Voter | ServerState::Learner, _) => return None,
    })
}

fn of_metrics(metrics: &str) -> Verdict {
    let flag = |name: &str| {
        metrics.lines().find_map(|line| Some(line.strip_prefix(name)?.strip_prefix(' ')? == "1"))
    };
    if let Some(may_serve) = flag("kvorum_server_may_serve") {
        let labels = metrics.lines().filter_map(|line| line.strip_prefix("kvorum_server_impaired{cause=\""));
        return Verdict::parse(may_serve, labels.filter_map(|label| label.strip_suffix("\"} 1")));
    }
    Verdict::default().with(Cause::NoLeader, flag("etcd_server_has_leader") != Some(true))
}
