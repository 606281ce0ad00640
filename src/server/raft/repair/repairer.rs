//! Repairs the damage of a running member, and retries until it has succeeded.
//!
//! Two cases need a restart, for which the member records a fault:
//!
//! - An entry waits for a record that the peers have compacted since. Only their whole state can get the member past
//!   that entry, and the next start fetches it.
//! - A member without peers has a damaged record that is still in its WAL. The next start rebuilds it.
//!
//! A value that no member has stays damaged until a client replaces the key and compacts. The other keys are served.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use kvorum_state::engine::{DamagedSegment, Engine};
use kvorum_state::mvcc::{RecordId, Records};
use kvorum_storage::wal::{self, Wal};
use openraft::async_runtime::watch::WatchReceiver;
use tokio::time::{sleep, timeout, timeout_at};

use super::records::RecordFetch;
use super::report::{Damaged, RepairReport};
use crate::election::step_aside::StepAside;
use crate::log::{Raft, current_state};
use crate::node::fitness::{ApplyWait, FitnessCell};
use crate::resources::engine::AsyncEngine;
use crate::resources::wal_pressure::WalPressure;
use crate::transport::dial::Dialer;
use crate::transport::peers::Peers;

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The pause between attempts doubles from this up to [`POLL_INTERVAL`].
const RETRY_FIRST: Duration = Duration::from_millis(50);

pub(crate) struct Repairer {
    pub raft: Raft,
    pub engine: AsyncEngine,
    pub wal: Wal,
    pub wal_pressure: Arc<WalPressure>,
    pub dialer: Arc<Dialer>,
    pub peers: Arc<Peers>,
    pub fitness: FitnessCell,
    pub step_aside: Arc<StepAside>,
    pub report: Arc<RepairReport>,
}

/// The records that one attempt could not get.
#[derive(Default)]
struct Lacking {
    newest: Option<RecordId>,
    is_gone: bool,
}

impl Repairer {
    /// Runs until the member stops.
    pub(crate) async fn run(self) {
        let (mut pause, mut last_error) = (RETRY_FIRST, String::new());
        loop {
            match self.attempt().await {
                Ok(true) => {}
                Ok(false) => {
                    (pause, last_error) = (RETRY_FIRST, String::new());
                    let needed = self
                        .fitness
                        .wait_for(|own| own.is_damaged || own.apply_wait == Some(ApplyWait::Repair));
                    let _ = timeout_at(self.engine.host.next_tick(POLL_INTERVAL), needed).await;
                    if !self.is_apply_waiting() {
                        continue;
                    }
                }
                Err(error) if error.to_string() != last_error => {
                    last_error = error.to_string();
                    tracing::warn!(%error, "cannot repair damaged data yet");
                }
                Err(_) => {}
            }
            sleep(pause).await;
            pause = POLL_INTERVAL.min(2 * pause);
        }
    }

    fn is_apply_waiting(&self) -> bool {
        self.fitness.get().apply_wait == Some(ApplyWait::Repair)
    }

    /// Returns whether there was damage. The next attempt confirms that it is gone.
    async fn attempt(&self) -> io::Result<bool> {
        let (segments, wal) = self.find_damage().await?;
        let pending = self.report.pending();
        if pending.is_empty() {
            return Ok(false);
        }
        self.step_aside.hand_over().await;
        if let Some(damage) = wal {
            self.purge_wal(&damage).await?;
        }
        let (mut fetch, mut result) = (RecordFetch::new(&self.dialer, &self.peers), Ok(true));
        for segment in &segments {
            result = result.and(self.repair_segment(segment, &mut fetch).await.map(|()| true));
        }
        if pending.contains(&Damaged::Checkpoint) && self.save_checkpoint().await? {
            self.report.repaired(Damaged::Checkpoint);
        }
        result
    }

    /// Brings the report up to date.
    async fn find_damage(&self) -> io::Result<(Vec<DamagedSegment>, Option<wal::Damage>)> {
        let files = self.engine.segments();
        let segments = match files.fault().is_some() || files.damaged().is_empty() {
            true => Vec::new(),
            false => self.engine.run(|engine| Ok(engine.damaged_segments())).await?,
        };
        let wal = self.wal.damage();
        self.wal_pressure.set_damaged(wal.is_some());
        segments
            .iter()
            .for_each(|segment| self.report.found(Damaged::Segment(segment.id), &segment.description));
        wal.iter().for_each(|damage| self.report.found(Damaged::Wal, &damage.description));
        for what in self.report.pending() {
            let is_gone = match what {
                Damaged::Segment(id) => {
                    files.fault().is_none() && segments.iter().all(|segment| segment.id != id)
                }
                Damaged::Wal => wal.is_none(),
                Damaged::Checkpoint => false,
            };
            if is_gone {
                self.report.repaired(what);
            }
        }
        Ok((segments, wal))
    }

    /// Each step takes effect in the background, and needs the one before it. So several attempts are usual.
    async fn purge_wal(&self, damage: &wal::Damage) -> io::Result<()> {
        if let Some(through) = damage.through {
            let trigger = self.raft.trigger();
            if self.is_behind(through) {
                trigger.snapshot().await.map_err(io::Error::other)?;
            }
            trigger.purge_log(through).await.map_err(io::Error::other)?;
        }
        if !self.wal.is_waiting_for_space() {
            self.wal.discard_damaged();
        }
        Ok(())
    }

    /// Returns whether openraft knows no checkpoint that covers `index`.
    fn is_behind(&self, index: u64) -> bool {
        self.raft.metrics().borrow_watched().snapshot.is_none_or(|last| last.index < index)
    }

    async fn repair_segment(&self, segment: &DamagedSegment, fetch: &mut RecordFetch<'_>) -> io::Result<()> {
        let mut lacking = Lacking::default();
        for (step, chunks) in segment.steps.iter().enumerate() {
            let has_moved = self.move_chunks(chunks.clone(), fetch, &mut lacking).await?;
            if has_moved && step + 1 < segment.steps.len() {
                self.save_checkpoint().await?;
            }
        }
        let Some(record @ (revision, _)) = lacking.newest else {
            return self.save_checkpoint().await.map(drop);
        };
        // A learner that is joining has no values yet.
        let members = self.dialer.state.members();
        let is_alone =
            members.iter().all(|member| member.id == self.dialer.identity.me || !member.has_started());
        let needs_restart = match is_alone {
            true => revision > self.engine.saved_revision(),
            false => self.is_apply_waiting() && lacking.is_gone,
        };
        if needs_restart {
            self.engine.segments().record_fault(&segment.description);
        }
        // The entries that have read the value must not be replayed after a restart.
        if !needs_restart
            && self.engine.saved_revision() < self.report.first_failure(self.dialer.state.store().revision())
        {
            self.save_checkpoint().await?;
        }
        let key = self.dialer.state.store().key_of(record).unwrap_or_default();
        let advice = match self.is_apply_waiting() {
            true => {
                "a committed write waits for it. If no member has it, stop all members and run kvorumctl recover plan"
            }
            false => "if no member has it, put or delete the key, and compact",
        };
        let key = String::from_utf8_lossy(&key);
        Err(io::Error::other(format!(
            "no peer has supplied the value of revision {revision}, key {key:?}; {advice}"
        )))
    }

    /// Moves the chunks whose values can be read or fetched, and returns whether there were any.
    async fn move_chunks(
        &self,
        chunks: Vec<u64>,
        fetch: &mut RecordFetch<'_>,
        lacking: &mut Lacking,
    ) -> io::Result<bool> {
        let from_disk = move |engine: &Engine| {
            let repair = |chunk| Ok((chunk, engine.repair_chunk(chunk, &Records::new())?));
            chunks.into_iter().map(repair).collect::<io::Result<Vec<_>>>()
        };
        let mut has_moved = false;
        for (chunk, mut missing) in self.engine.run(from_disk).await? {
            if !missing.is_empty() {
                let fetched = fetch.fetch(missing).await;
                let records = fetched.records;
                missing = self.engine.run(move |engine| engine.repair_chunk(chunk, &records)).await?;
                lacking.is_gone |= fetched.is_gone && !missing.is_empty();
                lacking.newest = lacking.newest.max(missing.last().copied());
            }
            has_moved |= missing.is_empty();
        }
        Ok(has_moved)
    }

    /// Returns false if an entry is waiting, or takes long.
    async fn save_checkpoint(&self) -> io::Result<bool> {
        if self.fitness.get().apply_wait.is_some() {
            return Ok(false);
        }
        let Ok(state) = timeout(POLL_INTERVAL, current_state(&self.raft)).await else { return Ok(false) };
        state?.save().await?;
        self.engine.run(Engine::remove_damaged).await?;
        Ok(true)
    }
}
