//! What a caller needs after a start has failed on a damaged checkpoint (see [`crate::repair::checkpoint_fetch`]).

use std::io;
use std::sync::Arc;

use kvorum_state::apply::Applier;
use kvorum_state::engine::REPAIR_FEATURE_LEVEL;

use super::options::Start;
use super::wiring::dialer;
use crate::codec;
use crate::host::{Host, Simulator};
use crate::node::levels::LevelStore;
use crate::repair::checkpoint_fetch::Fetch;

/// Fetches a member's state from a peer. It keeps the WAL open, so drop it before the WAL is opened again.
pub struct CheckpointFetch(Fetch);

impl CheckpointFetch {
    /// Call it before the start, on a runtime. `other_urls` are peer URLs to try beside those in the checkpoints.
    /// Returns `None` below feature level 3.
    pub fn new(start: &Start, other_urls: Vec<String>) -> Option<Self> {
        Self::on(Host::current()?, start, other_urls)
    }

    /// Like [`Self::new`], on a simulated machine.
    pub fn simulated(start: &Start, other_urls: Vec<String>, simulator: Arc<dyn Simulator>) -> Option<Self> {
        Self::on(Host::simulated(simulator), start, other_urls)
    }

    fn on(host: Host, start: &Start, other_urls: Vec<String>) -> Option<Self> {
        if start.feature_levels.stored < REPAIR_FEATURE_LEVEL {
            return None;
        }
        let purged =
            start.recovered.purged.clone().map(|(_, mut position)| codec::get_position(&mut position));
        let levels = LevelStore::new(start.feature_levels.clone());
        Some(Self(Fetch {
            dialer: Arc::new(dialer(start, host, levels, Applier::new().state(), None)),
            wal: start.wal.clone(),
            purged: purged.transpose().ok()?,
            checkpoints: start.checkpoints.clone(),
            other_urls,
        }))
    }

    /// Tries each peer once. After a success, start the member again.
    ///
    /// # Errors
    /// `NotFound` if no peer is known. Any other error may pass.
    pub async fn run(&self) -> io::Result<()> {
        self.0.run().await
    }
}
