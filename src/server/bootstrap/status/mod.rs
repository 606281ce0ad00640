//! What a member reports about itself in `/kvorum/state`, in probes and in the log, from its first moment.

pub(crate) mod local_member;
pub(crate) mod probes;
pub(crate) mod progress;
pub(crate) mod refusal;
pub(crate) mod report;
mod running;
