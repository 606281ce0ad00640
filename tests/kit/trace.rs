//! What may happen to a cluster, in an order: the planner's model comes to an end by it, and real servers
//! come to the same.

use serde::{Deserialize, Serialize};

/// A cluster at rest, what happens to it, and what becomes of it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Trace {
    pub(crate) members: i32,
    pub(crate) events: Vec<Event>,
    /// The members that vote when all is at rest again.
    pub(crate) voters: Vec<String>,
    /// Those that had failed, in the order in which they gave way.
    pub(crate) replaced: Vec<String>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Event {
    /// It happens when the operator has just told that it takes a step of this kind; at once without one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) after: Option<String>,
    pub(crate) what: What,
}

/// Members are named.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum What {
    /// Its process is killed.
    Kill(String),
    /// Its process is killed, and all that it had on its disk is gone.
    LoseDisk(String),
    /// Another one goes on.
    KillOperator,
    Replicas(i32),
    ElectionTimeoutMs(i32),
    Move(String),
    /// All are to sleep, and wake as soon as nobody runs any more.
    Sleep,
}
