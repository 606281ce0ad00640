//! Reads all of this member's files again and again, at a bounded rate, so that damage is found while the other members
//! still have intact copies.

use std::sync::Arc;
use std::time::Duration;

use kvorum_state::apply::State;
use kvorum_state::engine::REPAIR_FEATURE_LEVEL;
use kvorum_storage::segments;
use kvorum_storage::wal::{self, Wal};
use kvorum_telemetry::metrics::Metrics;
use tokio::time::{sleep, sleep_until};

use super::report::{Damaged, RepairReport};
use crate::resources::engine::AsyncEngine;

/// One step holds a thread and a segment file.
const STEP_BYTES_MAX: u64 = 8 << 20;
/// What opening a file counts as.
const STEP_BYTES_MIN: u64 = 32 << 10;
/// A pass takes at least as long as reading this much, so that a small store is left alone most of the time.
const PASS_BYTES_MIN: u64 = 128 << 20;
const NAME_CHECK_INTERVAL: Duration = Duration::from_secs(5);
const PAUSE_MIN: Duration = Duration::from_secs(1);

pub(crate) struct Scrubber {
    /// Above zero.
    pub bytes_per_second: u64,
    pub state: State,
    pub engine: AsyncEngine,
    pub wal: Wal,
    pub report: Arc<RepairReport>,
    pub metrics: Metrics,
}

impl Scrubber {
    /// Runs until the member stops.
    pub(crate) async fn run(self) {
        tokio::join!(self.read_files(), self.check_names());
    }

    /// A pass can take hours, and a member that stops without one of its files cannot start again.
    async fn check_names(&self) {
        loop {
            sleep_until(self.engine.host.next_tick(NAME_CHECK_INTERVAL)).await;
            let wal = self.wal.clone();
            let engine = self.engine.clone();
            let check = move || wal.check_names().and(engine.segments().check_names());
            if self.state.feature_level() >= REPAIR_FEATURE_LEVEL
                && let Ok(Err(error)) = self.engine.host.spawn_blocking(check).await
            {
                tracing::warn!(%error, "cannot check for missing files");
            }
        }
    }

    async fn read_files(&self) {
        loop {
            sleep_until(self.engine.host.next_tick(PAUSE_MIN)).await;
            if self.state.feature_level() >= REPAIR_FEATURE_LEVEL {
                let bytes =
                    self.scrub_checkpoint().await + self.scrub_wal().await + self.scrub_segments().await;
                self.metrics.repair.scrubs.inc();
                sleep(self.duration_of(PASS_BYTES_MIN.saturating_sub(bytes))).await;
            }
        }
    }

    async fn scrub_checkpoint(&self) -> u64 {
        match self.engine.run(|engine| Ok(engine.scrub_checkpoint())).await {
            Ok(Ok(bytes)) => return self.count(bytes).await,
            Ok(Err(damage)) => self.report.found(Damaged::Checkpoint, &damage),
            Err(_) => {}
        }
        0
    }

    async fn scrub_segments(&self) -> u64 {
        let engine = self.engine.clone();
        self.repeat(move |cursor: &mut segments::ScrubCursor, bytes| engine.scrub_segments(cursor, bytes))
            .await
    }

    async fn scrub_wal(&self) -> u64 {
        let wal = self.wal.clone();
        self.repeat(move |cursor: &mut wal::ScrubCursor, bytes| wal.scrub(cursor, bytes)).await
    }

    /// Takes steps until one returns `None`, and returns the bytes that they have read.
    async fn repeat<C: Default + Send + 'static>(
        &self,
        step: impl Fn(&mut C, u64) -> Option<u64> + Clone + Send + 'static,
    ) -> u64 {
        let (mut cursor, mut total) = (C::default(), 0);
        let bytes_max = self.bytes_per_second.min(STEP_BYTES_MAX);
        loop {
            let step = step.clone();
            let stepped = self.engine.host.spawn_blocking(move || (step(&mut cursor, bytes_max), cursor));
            let Ok((Some(bytes), next)) = stepped.await else { return total };
            cursor = next;
            total += self.count(bytes).await;
        }
    }

    /// Pauses for as long as `bytes` may take.
    async fn count(&self, bytes: u64) -> u64 {
        self.metrics.repair.scrubbed_bytes.inc_by(bytes);
        sleep(self.duration_of(bytes.max(STEP_BYTES_MIN))).await;
        bytes
    }

    fn duration_of(&self, bytes: u64) -> Duration {
        Duration::from_secs_f64(bytes as f64 / self.bytes_per_second as f64)
    }
}
