//! Finds out whether writes through this member complete. Heartbeats and reads can work while entries do not arrive,
//! such as on a link that drops large packets.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use kvorum_core::membership::AlarmKind;
use kvorum_core::types::{LogIndex, MemberId};
use kvorum_state::apply::Command;
use tokio::time::Instant;

use crate::error::Error;
use crate::pending::applied::AppliedIndex;
use crate::pending::proposals::Proposals;

#[derive(Default)]
pub(crate) struct WriteCheck {
    /// The index that must be applied for the last write to have completed, at least.
    awaited: AtomicU64,
}

impl WriteCheck {
    /// `applied` is the applied index from before the write was queued.
    pub(crate) fn record_write(&self, applied: u64) {
        self.awaited.store(applied + 1, Ordering::Relaxed);
    }

    /// Returns at once unless a write or a log entry is outstanding. If none is applied within `grace`, it writes an
    /// entry without effect, because an unready member gets no other write that could show its recovery.
    pub(crate) async fn run(
        &self,
        last_log: LogIndex,
        grace: Duration,
        applied: &AppliedIndex,
        proposals: &Proposals,
    ) -> Result<(), Error> {
        let index = applied.index();
        let is_idle = index >= last_log.0.max(self.awaited.load(Ordering::Relaxed));
        if is_idle || applied.wait(index + 1, Instant::now() + grace).await.is_ok() {
            return Ok(());
        }
        let no_effect = Command::ClearAlarm { member: MemberId(u64::MAX), kind: Some(AlarmKind::NoSpace) };
        proposals.propose_internal(no_effect).await.map(drop)
    }
}
