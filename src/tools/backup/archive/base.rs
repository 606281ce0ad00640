//! Takes a full backup whenever the end of the chain has no base: in a new chain, or after objects were lost.
//!
//! The same check finds where the window starts after retention has run.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::{Duration, Instant};

use kvorum_core::transfer::BackupInfo;
use tokio::time::sleep;

use super::status::{Activity, ArchiveEvent};
use super::{Archiver, RETRY_DELAY};
use crate::catalog::{Catalog, Chain};
use crate::{Progress, Result, SaveOptions};

const FLUSHES_PER_CHECK: u32 = 12;
/// A long listing is repeated less often.
const IDLE_TIME_PER_LISTING_TIME: u32 = 100;
const DELAY_MAX: Duration = Duration::from_mins(10);

pub(super) async fn maintain(archiver: &Archiver, chain: &Chain) -> Infallible {
    let monitor = &archiver.monitor;
    // The first upload shows that the store works and that the cluster continues this chain.
    monitor.wait_for_upload(0, chain.header.start_time).await;
    let mut backoff = RETRY_DELAY;
    loop {
        let started = Instant::now();
        match has_base(archiver, chain).await {
            Ok(true) => {
                monitor.set_error(Activity::Base, None);
                backoff = RETRY_DELAY;
                let idle = (started.elapsed() * IDLE_TIME_PER_LISTING_TIME).min(DELAY_MAX);
                sleep(idle.max(archiver.flush_interval * FLUSHES_PER_CHECK)).await;
                continue;
            }
            Ok(false) => {
                if let Some(backup) = monitor.record(Activity::Base, save(archiver).await) {
                    monitor.log(ArchiveEvent::BaseSaved(&backup));
                    monitor.wait_for_upload(backup.revision, backup.time).await;
                }
            }
            Err(error) => monitor.set_error(Activity::Base, Some(error)),
        }
        // Snapshots load the cluster, so repeated ones back off.
        sleep(backoff).await;
        backoff = DELAY_MAX.min(backoff * 2);
    }
}

/// Also updates the reported window.
async fn has_base(archiver: &Archiver, chain: &Chain) -> Result<bool> {
    let catalog = Catalog::load(&archiver.store).await?.restrict_to(Some(&archiver.schedule));
    let stored = catalog.chains.iter().find(|stored| stored.id == chain.id);
    if let Some((_, window)) = stored.and_then(|stored| catalog.bases(stored.spans().pop()?).next()) {
        archiver.monitor.set_open_window(window);
        return Ok(true);
    }
    archiver.monitor.set_window(catalog.windows().pop().map(|(_, window)| window));
    if stored.is_none() {
        // Retention deletes a chain during a long outage of its archiver.
        archiver.write_header(chain).await?;
    }
    Ok(false)
}

async fn save(archiver: &Archiver) -> Result<BackupInfo> {
    let options = SaveOptions { schedule: Some(archiver.schedule.clone()), ..Default::default() };
    let silent: Progress = Arc::new(|_, _, _| ());
    crate::save(&archiver.client, &archiver.store, options, &silent).await
}
