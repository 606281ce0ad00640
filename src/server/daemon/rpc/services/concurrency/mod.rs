//! The Lock and Election services. They use the keys of etcd's client-side recipes, so the two interoperate.
//!
//! Each contender puts `NAME/LEASE_ID` with its lease. The key with the lowest create revision is the owner.
//! Every other contender watches only its predecessor, so a release wakes one waiter.

mod election;
mod lock;
mod queue;
mod requests;
mod session;

pub(super) use election::Election;
pub(super) use lock::Lock;
pub(super) use session::{Backend, to_outer_error};
