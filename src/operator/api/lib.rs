//! The `kvorum.dev` API types, with their schema and validation rules.
//!
//! Doc comments on fields become the CRD descriptions and docs/api-reference.md. A spec field states its
//! purpose, unit and default, and whether changing it triggers a rolling update.

#[doc(hidden)]
pub mod admission;
mod cluster;
mod condition;
mod crds;
mod status;
#[cfg(test)]
mod tests;

pub use cluster::*;
pub use condition::*;
pub use crds::{crds, crds_yaml};
pub use status::*;

/// The API group of all our kinds, and the prefix of our labels and annotations.
pub const GROUP: &str = "kvorum.dev";

/// The version in which the kinds are stored.
pub const VERSION: &str = "v1alpha1";
