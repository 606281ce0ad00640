//! The feature levels that several parts of this crate check.

use kvorum_core::feature::FeatureLevel;

/// The level from which the WAL, the segments and snapshots may hold compressed values.
pub const COMPRESSION_FEATURE_LEVEL: FeatureLevel = FeatureLevel(2);

/// The level from which members send segments, adopt builds and write heads files.
pub const TRANSFER_FEATURE_LEVEL: FeatureLevel = FeatureLevel(3);

/// The level from which members repair damage instead of stopping.
pub const REPAIR_FEATURE_LEVEL: FeatureLevel = FeatureLevel(3);
