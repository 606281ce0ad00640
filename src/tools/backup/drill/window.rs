//! Reads the segments that only a restore to an earlier point would need.

use std::collections::BTreeSet;

use futures::{StreamExt, TryStreamExt, stream};
use kvorum_core::transfer::FailureReason;

use super::point::Point;
use crate::catalog::withheld::Subject;
use crate::catalog::{Catalog, Chain};
use crate::error::Result;
use crate::format::layout::SegmentName;
use crate::history::History;
use crate::progress::Progress;
use crate::restore::select;
use crate::segments;
use crate::store::Store;

const CONCURRENT_READS: usize = 16;

/// Checks every segment in the recoverable windows of the point's history, and returns how many it read.
pub(super) async fn check(
    store: &Store,
    catalog: &Catalog,
    point: &Point,
    progress: &Progress,
) -> Result<usize> {
    let history = select::history(catalog, &point.selection)?;
    check_complete(catalog, &history, point.selection.schedule.as_deref())?;
    let replayed: BTreeSet<_> = point.plan.segments.iter().map(|name| (&point.plan.chain, name)).collect();
    let mut unread: Vec<(&String, &SegmentName)> = Vec::new();
    for span in history.spans() {
        let Some((window, _)) = history.window(span) else { continue };
        // Retention may delete the other segments at any time.
        let is_within =
            |name: &&SegmentName| name.last > window.start_revision || name.time >= window.start_time;
        let within = span.segments().iter().filter(is_within);
        unread.extend(within.map(|name| (&span.chain.id, name)).filter(|entry| !replayed.contains(entry)));
    }
    let reads = stream::iter(unread.iter().enumerate()).map(|(index, &(chain, name))| {
        progress("Checking the archive", index as u64, unread.len() as u64);
        segments::check(store, chain, *name)
    });
    reads.buffered(CONCURRENT_READS).try_collect::<()>().await?;
    Ok(unread.len())
}

/// The windows consist of what is left in the store, so they do not show what has been lost.
fn check_complete(catalog: &Catalog, history: &History<'_>, schedule: Option<&str>) -> Result<()> {
    catalog.require_served("the recoverable windows are unknown", |object| match &object.subject {
        Subject::Manifest(entry) => {
            entry.may_be_from(&history.timeline()) && schedule.is_none_or(|own| entry.may_be_of(own))
        }
        Subject::Header(chain) => history.backups.iter().any(|base| chain.covers(base.info().revision)),
        _ => false,
    })?;
    if let Some(error) = catalog.errors().find(|error| error.reason == FailureReason::BackupCorrupt) {
        return Err(error.clone());
    }
    if let Some(backup) = history.backups.iter().find(|backup| !backup.intact) {
        let name = &backup.info().name;
        return Err(FailureReason::BackupCorrupt.error(format!(
            "the snapshot of backup {name} is missing or has the wrong size; delete that backup"
        )));
    }
    for chain in &history.chains {
        if let Some((after, last)) = find_hole(history, chain) {
            let (id, first) = (&chain.id, after + 1);
            let message = format!("archive chain {id} lacks the revisions {first} to {last}");
            return Err(FailureReason::BackupCorrupt.error(message));
        }
    }
    Ok(())
}

/// Returns the revision before the first lost one, and the last lost one. Retention deletes only the segments before
/// the oldest base, so it leaves no hole after a window, or after a backup from the chain's lifetime.
fn find_hole<'a>(history: &History<'a>, chain: &'a Chain) -> Option<(i64, i64)> {
    let (spans, header) = (chain.spans(), &chain.header);
    let (first, started) = (spans.first()?.after, header.clock_set_back_from.unwrap_or(header.start_time));
    let own = history.backups.iter().filter(|backup| backup.belongs_to(&header.schedule) && backup.is_good());
    let stranded =
        own.map(|backup| backup.info()).filter(|info| info.time > started && info.revision < first);
    let at_start = stranded.map(|info| (info.revision, first)).min();
    let mut pairs = spans.iter().zip(spans.iter().skip(1));
    let between = pairs.find(|(before, _)| history.window(**before).is_some());
    at_start.or(between.map(|(before, after)| (before.last, after.after)))
}
