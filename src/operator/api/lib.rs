//! The `kvorum.dev` API types, with their schema and validation rules.
//!
//! Doc comments on fields become the CRD descriptions and docs/reference/api-reference.md. A spec field states its
//! purpose, unit and default, and whether changing it triggers a rolling update.

#[doc(hidden)]
pub mod admission;
mod auth;
mod backup;
mod backup_schedule;
mod bootstrap;
mod cluster;
mod compaction;
mod condition;
mod connection;
mod crds;
mod decode;
mod capacity;
mod leader;
mod loss;
mod next_step;
mod drill;
mod facts;
mod growth;
mod history;
mod in_place_restore;
mod network;
mod pod;
mod protection;
mod recovery_status;
mod restore;
mod status;
mod store;
mod store_check;
mod switch;
mod tenants;
#[cfg(test)]
mod tests;
mod tls;

pub use auth::*;
pub use backup::*;
pub use backup_schedule::*;
pub use bootstrap::*;
pub use capacity::*;
pub use cluster::*;
pub use condition::*;
pub use connection::*;
#[doc(hidden)]
pub use crds::{cluster_crd, crd_yaml};
pub use crds::{crds, crds_yaml};
pub use drill::*;
pub use facts::*;
pub use growth::*;
pub use history::*;
pub use in_place_restore::*;
pub use leader::*;
pub use loss::*;
pub use network::*;
pub use next_step::*;
pub use pod::*;
pub use protection::*;
pub use recovery_status::*;
pub use restore::*;
pub use status::*;
pub use store::*;
pub use store_check::*;
pub use switch::*;
pub use tenants::*;
pub use tls::*;

/// The API group of all our kinds, and the prefix of our labels and annotations.
pub const GROUP: &str = "kvorum.dev";

/// The version in which the kinds are stored.
pub const VERSION: &str = "v1alpha1";
