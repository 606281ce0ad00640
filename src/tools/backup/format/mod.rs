//! The formats of everything that a backup or an archive stores. docs/develop/formats.md describes them.
//!
//! These modules only encode, decode and compare. They reach neither a store nor a cluster, and import no command.
//!
//! | Module | Format |
//! |---|---|
//! | `layout` | The paths in a store, manifests and chain headers |
//! | `entry`, `role` | How histories are related, and the declared role that Kvorum 0.7 reads |
//! | `rules` | Users, roles and tenant limits |
//! | `segment`, `envelope`, `witness` | An archive segment, its encrypted form, and what it records about its cluster |
//! | `ancestry`, `samples` | The evidence of which history an object belongs to |
//! | `key_digest`, `tenants` | Encoded fields of a manifest |
//! | `jumps` | The revisions that a cluster has skipped |
//! | `label` | What a restore leaves in the cluster |

pub(crate) mod ancestry;
pub(crate) mod entry;
pub(crate) mod envelope;
mod fields;
pub(crate) mod jumps;
pub(crate) mod key_digest;
pub(crate) mod label;
pub(crate) mod layout;
pub(crate) mod role;
pub(crate) mod rules;
pub(crate) mod samples;
pub(crate) mod segment;
pub(crate) mod tenants;
pub(crate) mod witness;

/// The zstd level of snapshots, segments and encoded fields.
pub(crate) const COMPRESSION_LEVEL: i32 = 1;
