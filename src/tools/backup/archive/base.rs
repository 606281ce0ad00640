//! Takes a full backup whenever the end of the chain has no base: in a new chain, or after objects were lost.
//!
//! A new chain belongs to the history of its first base. The same check finds where the window starts after
//! retention has run.

use std::time::{Duration, Instant};

use kvorum_core::transfer::{BackupInfo, FailureReason as Reason, Gap, Window};
use tokio::time::sleep;

use super::capture::ChainEnd;
use super::status::{Activity, ArchiveEvent};
use super::{Archiver, RETRY_DELAY};
use crate::catalog::{Catalog, Chain};
use crate::history::Histories;
use crate::layout::ChainHeader;
use crate::member::Member;
use crate::{Result, SaveOptions};

const FLUSHES_PER_CHECK: u32 = 12;
/// A long listing is repeated less often.
const IDLE_TIME_PER_LISTING_TIME: u32 = 100;
const DELAY_MAX: Duration = Duration::from_mins(10);

/// Outlives a chain, so that chains that keep ending do not load the cluster with snapshots.
pub(super) struct Bases<'a> {
    archiver: &'a Archiver,
    last_save: Option<Instant>,
    backoff: Duration,
}

impl<'a> Bases<'a> {
    pub(super) fn new(archiver: &'a Archiver) -> Self {
        Self { archiver, last_save: None, backoff: RETRY_DELAY }
    }

    /// Returns only if the cluster turns out to have left the chain's history.
    pub(super) async fn maintain(&mut self, mut chain: Chain) -> ChainEnd {
        let Archiver { monitor, flush_interval, .. } = self.archiver;
        // The first upload shows that the store works and that the cluster continues this chain.
        monitor.wait_for_upload(0, chain.header.start_time).await;
        loop {
            let started = Instant::now();
            match self.has_base(&chain).await {
                Ok(false) => {}
                Ok(true) => {
                    monitor.set_error(Activity::Base, None);
                    let idle = (started.elapsed() * IDLE_TIME_PER_LISTING_TIME).min(DELAY_MAX);
                    sleep(idle.max(*flush_interval * FLUSHES_PER_CHECK)).await;
                    continue;
                }
                Err(error) => {
                    monitor.set_error(Activity::Base, Some(error));
                    sleep(RETRY_DELAY).await;
                    continue;
                }
            }
            let Some(backup) = monitor.record(Activity::Base, self.save().await) else { continue };
            monitor.log(ArchiveEvent::BaseSaved(&backup));
            // The capture has followed one cluster from before the snapshot until after it.
            monitor.wait_for_upload(backup.revision, backup.time).await;
            if chain.header.awaits_base {
                (chain.header.history, chain.header.awaits_base) = (backup.history, false);
                monitor.record(Activity::Base, self.archiver.write_header(&chain).await);
            } else if backup.history != chain.header.history {
                return format!("backup {} belongs to another history", backup.name).into();
            }
        }
    }

    /// Also updates the status.
    async fn has_base(&self, chain: &Chain) -> Result<bool> {
        let Archiver { store, monitor, .. } = self.archiver;
        if chain.header.awaits_base {
            return Ok(false);
        }
        let mut catalog = Catalog::load(store).await?;
        if catalog.chain(&chain.id).is_none() {
            // An expiry rule deletes the header first, and retention deletes a chain during a long outage.
            self.archiver.write_header(chain).await?;
            catalog = Catalog::load(store).await?;
        }
        let stored = catalog.chain(&chain.id).ok_or_else(|| {
            let path = ChainHeader::path(&chain.id);
            Reason::StoreUnavailable.error(format!("cannot read {path} after writing it; check the store"))
        })?;
        let histories = Histories::of(&catalog);
        monitor.set_history(&stored.header.history, histories.unrelated_to(&stored.header.history));
        let history = histories.get(&stored.header.history);
        let open = history.zip(stored.spans().pop()).and_then(|(history, span)| history.window(span));
        let has_base = open.is_some();
        monitor.set_window(open.or_else(|| newest_window(&catalog, stored)), has_base);
        Ok(has_base)
    }

    /// Snapshots load the cluster, so repeated ones back off.
    async fn save(&mut self) -> Result<BackupInfo> {
        let Archiver { client, store, schedule, scratch_dir, .. } = self.archiver;
        match self.last_save.map(|time| time.elapsed()).filter(|elapsed| *elapsed < 2 * DELAY_MAX) {
            Some(elapsed) => {
                sleep(self.backoff.saturating_sub(elapsed)).await;
                self.backoff = DELAY_MAX.min(self.backoff * 2);
            }
            None => self.backoff = RETRY_DELAY,
        }
        // A cluster that cannot give a base costs no snapshot, so it need not wait long.
        let member = Member::choose(client).await;
        let corruption = async { member?.find_corruption().await }.await.and_then(refuse_suspect);
        if corruption.is_err() {
            self.backoff = RETRY_DELAY.max(self.backoff / 2);
            sleep(RETRY_DELAY).await;
        }
        corruption?;
        let options = SaveOptions {
            schedule: Some(schedule.clone()),
            scratch_dir: scratch_dir.clone(),
            ..Default::default()
        };
        self.last_save = Some(Instant::now());
        let result = crate::save(client, store, options, &crate::silent()).await;
        self.last_save = Some(Instant::now());
        let backup = result?.backup;
        refuse_suspect(backup.suspect.clone())?;
        if backup.history.is_empty() {
            return Err(
                Reason::StoreAccessDenied.error("cannot list the store; grant the permission to list")
            );
        }
        Ok(backup)
    }
}

fn refuse_suspect(suspect: Option<String>) -> Result<()> {
    suspect.map_or(Ok(()), |cause| {
        Err(Reason::BackupSuspect
            .error(format!("cannot take a base backup because {cause}; repair the cluster")))
    })
}

/// Returns the last window of the chain's history and schedule.
pub(super) fn newest_window(catalog: &Catalog, chain: &Chain) -> Option<(Window, Vec<Gap>)> {
    let history =
        Histories::of(catalog).get(&chain.header.history)?.of_schedule(Some(&chain.header.schedule))?;
    history.spans().into_iter().rev().find_map(|span| history.window(span))
}
