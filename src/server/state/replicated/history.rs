//! The history ID, which tells apart two clusters that have the same cluster ID.
//!
//! A cluster ID follows from the flags, so a recreated cluster has the old one but reuses its revisions for other
//! data. The history ID is random. The leader proposes it once, and it never changes afterwards. etcd snapshots and
//! imports do not carry it, so a restored cluster has its own.

use std::num::NonZeroU64;

use kvorum_core::feature::FeatureLevel;
use kvorum_core::types::Revision;
use serde::{Deserialize, Serialize};

/// A cluster's history ID.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct History {
    pub id: NonZeroU64,
    /// The store's revision when the ID was assigned.
    pub since_revision: Revision,
}

impl History {
    /// The level from which a cluster has a history ID.
    pub const FEATURE_LEVEL: FeatureLevel = FeatureLevel(2);
}
