//! Deletes a schedule's old backups, and the archive segments that only they need.

use std::num::NonZeroUsize;
use std::time::Duration;

use jiff::Timestamp;
use kvorum_core::transfer::PruneResult;

use crate::catalog::{Backup, Catalog, Chain};
use crate::layout::{self, ChainHeader, Manifest, SegmentName};
use crate::{Result, Store};

/// A chain that was extended this recently may still be in use. It is twice the longest flush interval.
const ACTIVE_CHAIN_AGE: Duration = Duration::from_hours(2);
/// A snapshot that has had no manifest for this long was left by a crash.
const ABANDONED_SNAPSHOT_AGE: Duration = Duration::from_hours(24);

/// A backup is kept if either rule keeps it.
#[derive(Clone, Debug)]
pub struct Retention {
    pub schedule: String,
    pub keep_last: NonZeroUsize,
    pub keep_within: Duration,
}

/// What to delete.
#[derive(Debug, Default)]
pub(crate) struct Deletions<'a> {
    pub backups: Vec<&'a Manifest>,
    pub segments: Vec<(&'a str, SegmentName)>,
    pub chains: Vec<&'a str>,
    pub abandoned: Vec<&'a str>,
    pub result: PruneResult,
}

/// Applies the retention, and returns the counts and the names of the deleted backups.
pub async fn prune(
    store: &Store,
    retention: &Retention,
    dry_run: bool,
) -> Result<(PruneResult, Vec<String>)> {
    let catalog = Catalog::load(store).await?;
    let Deletions { backups, segments, chains, abandoned, result } =
        plan(&catalog, retention, Timestamp::now());
    if !dry_run {
        // In this order, an interruption leaves no manifest without its data and nothing without an owner.
        store.delete(backups.iter().map(|backup| Manifest::path(&backup.info.name))).await?;
        store.delete(backups.iter().map(|backup| backup.snapshot_path())).await?;
        for batch in segments.chunks(10_000) {
            store.delete(batch.iter().map(|(chain, segment)| segment.path(chain))).await?;
        }
        store.delete(chains.into_iter().map(ChainHeader::path)).await?;
        store.delete(abandoned.into_iter().map(str::to_owned)).await?;
    }
    Ok((result, backups.iter().map(|backup| backup.info.name.clone()).collect()))
}

pub(crate) fn plan<'a>(catalog: &'a Catalog, retention: &Retention, now: Timestamp) -> Deletions<'a> {
    let schedule = retention.schedule.as_str();
    let backups: Vec<_> = catalog.backups.iter().filter(|backup| backup.belongs_to(schedule)).collect();
    let chains: Vec<_> = catalog.chains.iter().filter(|chain| chain.header.schedule == schedule).collect();
    let cutoff = before(now, retention.keep_within);
    let recent = cutoff.min(before(now, ACTIVE_CHAIN_AGE));

    let intact = backups.iter().filter(|backup| backup.intact).rev();
    let by_count = intact.take(retention.keep_last.get()).map(|backup| backup.info().time).min();
    // Without an intact backup, everything is kept.
    let mut keep_from = by_count.unwrap_or(Timestamp::MIN).min(cutoff);
    for span in chains.iter().flat_map(|chain| chain.spans()).filter(|span| span.end_time >= recent) {
        // A restore to the cutoff starts from the last base before it.
        let base_time = catalog.bases(span).map(|(base, _)| base.info().time).rfind(|time| *time <= cutoff);
        keep_from = keep_from.min(base_time.unwrap_or(Timestamp::MAX));
    }
    let (expired, kept) = backups.split_at(backups.partition_point(|backup| backup.info().time < keep_from));

    let mut deletions =
        Deletions { backups: expired.iter().map(|backup| &backup.manifest).collect(), ..Default::default() };
    for chain in chains {
        deletions.trim(chain, kept, recent.min(keep_from));
    }
    for (path, modified) in &catalog.unreferenced {
        let is_own = path.rsplit_once('/').is_some_and(|(_, file)| layout::is_snapshot_of(file, schedule));
        if is_own && by_count.is_some() && *modified < before(now, ABANDONED_SNAPSHOT_AGE) {
            deletions.abandoned.push(path);
        }
    }
    deletions.result = PruneResult {
        kept_backups: kept.len() as u64,
        deleted_backups: expired.len() as u64,
        deleted_segments: deletions.segments.len() as u64,
        oldest_kept: kept.first().map(|backup| backup.info().time),
    };
    deletions
}

impl<'a> Deletions<'a> {
    /// Deletes the chain if it ended before `obsolete`, and otherwise the segments before its kept bases.
    fn trim(&mut self, chain: &'a Chain, kept: &[&Backup], obsolete: Timestamp) {
        let is_obsolete = chain.end_time() < obsolete;
        let spans = chain.spans();
        let bases = || kept.iter().filter(|base| spans.iter().any(|span| span.window_from(base).is_some()));
        let revision = bases().map(|base| base.manifest.min_revision).min();
        let time = bases().map(|base| base.info().time).min();
        for segment in &chain.segments {
            if is_obsolete || (Some(segment.last) <= revision && Some(segment.time) < time) {
                self.segments.push((&chain.id, *segment));
            }
        }
        if is_obsolete {
            self.chains.push(&chain.id);
        }
    }
}

fn before(time: Timestamp, age: Duration) -> Timestamp {
    time.checked_sub(age).unwrap_or(Timestamp::MIN)
}
