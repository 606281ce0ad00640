//! This member's own feature levels, and the mark that keeps older binaries off its data directory.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use kvorum_core::feature::{FeatureLevel, MemberLevels};

/// The feature levels that a member starts with. The default stays at the base level.
#[derive(Clone)]
pub struct FeatureLevels {
    /// The level that the data directory is marked with.
    pub stored: FeatureLevel,
    /// The highest level that the cluster may be raised to (`--kvorum-max-feature-level`).
    pub allowed: FeatureLevel,
    /// Durably marks the data directory with a higher level. May block.
    pub store: Arc<dyn Fn(FeatureLevel) -> io::Result<()> + Send + Sync>,
}

impl Default for FeatureLevels {
    fn default() -> Self {
        Self { stored: FeatureLevel::BASE, allowed: FeatureLevel::BASE, store: Arc::new(|_| Ok(())) }
    }
}

/// The current levels. Clones share them.
#[derive(Clone)]
pub(crate) struct LevelStore {
    initial: FeatureLevels,
    stored: Arc<AtomicU32>,
}

impl LevelStore {
    pub(crate) fn new(initial: FeatureLevels) -> Self {
        Self { stored: Arc::new(AtomicU32::new(initial.stored.0)), initial }
    }

    pub(crate) fn get(&self) -> MemberLevels {
        MemberLevels {
            stored: FeatureLevel(self.stored.load(Ordering::Acquire)),
            allowed: self.initial.allowed.min(FeatureLevel::LATEST),
            supported: FeatureLevel::LATEST,
        }
    }

    /// Marks the data directory as needing `level`. Call it before storing data of that level. Blocks.
    pub(crate) fn raise(&self, level: FeatureLevel) -> io::Result<()> {
        if level > self.get().stored {
            (self.initial.store)(level)?;
            self.stored.fetch_max(level.0, Ordering::Release);
            tracing::info!(
                feature_level = level.0,
                "recorded the feature level in the data directory; releases without that level cannot open it"
            );
        }
        Ok(())
    }
}
