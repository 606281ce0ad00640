//! The replicated state as a whole: [`State`] joins the key space, the leases, auth and the cluster's own data.
//!
//! Only `apply`, and the steps of `standby` that it calls, may change the state. `apply` exports the public types.

mod alarms;
mod cluster;
mod history;
mod incarnations;
mod proposals;
mod state;
mod tenants;

pub use cluster::AlarmCause;
pub(crate) use cluster::Cluster;
pub use history::History;
pub use incarnations::{INCARNATION_FEATURE_LEVEL, Incarnation};
pub use proposals::{ProposalId, WINDOW};
pub(crate) use proposals::{Proposals, Run, WORDS};
pub(crate) use state::Applying;
pub use state::State;
