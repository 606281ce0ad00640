//! Keeps this member within its memory, disk space and quota.

pub(crate) mod capacity;
pub(crate) mod flow_control;
