//! A sequence of events and its result. The planner's model writes traces, and `tests/it` replays them on real servers.

use serde::{Deserialize, Serialize};

/// A ready cluster, the events that happen to it, and its final state.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Trace {
    pub members: i32,
    pub events: Vec<Event>,
    /// The voters once the cluster is ready again.
    pub voters: Vec<String>,
    /// The failed members, in the order in which they were replaced.
    pub replaced: Vec<String>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Event {
    /// The kind of step that the operator must first report. Without one, the event happens at once.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub after: Option<String>,
    pub what: Action,
}

/// Each string is a member's name.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Action {
    /// Kills the member's process.
    Kill(String),
    /// Kills the member's process and deletes its data.
    LoseDisk(String),
    /// Kills the operator and starts another.
    KillOperator,
    Replicas(i32),
    ElectionTimeoutMs(i32),
    Move(String),
    /// Hibernates the cluster, and wakes it once all members have stopped.
    Sleep,
}
