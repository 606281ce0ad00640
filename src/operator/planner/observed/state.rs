//! What a member reports about itself at `/kvorum/state`.

use std::time::Duration;

use kvorum_core::types::{MemberId, Release};
use kvorum_core::verdict::Verdict;

/// A member's report about itself.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MemberState {
    pub release: Option<Release>,
    /// Whether it may serve and lead, with every cause against that.
    pub verdict: Verdict,
    /// Why it cannot serve, and what to do, in its own words.
    pub blocked: Option<String>,
    /// It runs as a voter or a learner. Before that, it knows nothing about the health of its volume.
    pub is_running: bool,
    pub repair: Repair,
    /// `None` unless it has also returned its status.
    pub guard: Option<Guard>,
    /// `None` unless it has also returned its status.
    pub space: Option<MemberSpace>,
    /// It is a standby that has not been promoted, so it refuses writes.
    pub is_standby: bool,
    /// It has confirmed the operator's credential.
    pub accepts_operator: bool,
    /// It refuses clients unless auth is enabled.
    pub requires_auth: bool,
}

/// The progress of a member that repairs its files from its peers.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Repair {
    /// The damage that waits for its repair.
    pub damage: Option<String>,
    /// How long it has been damaged without repairing anything.
    pub stalled_for: Duration,
    /// The number of repairs since it started.
    pub count: u64,
    pub last_repaired: String,
}

/// The settings of a member that a lossless recovery depends on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Guard {
    pub member: MemberId,
    /// It accepts membership changes only from the operator.
    pub managed: bool,
    /// It syncs entries before it acknowledges them.
    pub synced: bool,
}

/// What a member reports about its quota, disk and memory.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MemberSpace {
    pub limits: Vec<kvorum_core::space::Usage>,
    /// The members whose NOSPACE alarm the quota has raised.
    pub quota_alarms: Vec<MemberId>,
}
