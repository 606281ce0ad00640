//! Finds the initial members: in the flags, at a discovery service, or in SRV records.

pub mod discovery;
pub(crate) mod initial_members;
pub(crate) mod source;
pub(crate) mod srv;
