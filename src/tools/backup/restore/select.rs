//! Chooses the history to restore, and refuses if the store leaves a doubt.

use jiff::Timestamp;
use kvorum_core::transfer::{FailureReason as Reason, HistorySummary, OpenRole, TransferError};

use super::Selection;
use super::plan::Target;
use crate::catalog::{Catalog, Orphan, Unreadable};
use crate::error::Result;
use crate::format::layout::{self, Ancestor};
use crate::history::{Histories, History};

/// More would not fit in a message.
const LISTED_MAX: usize = 8;

/// Returns the selected schedule's part of the one history that qualifies.
pub(crate) fn history<'a>(catalog: &'a Catalog, selection: &Selection) -> Result<History<'a>> {
    let histories = Histories::of(catalog);
    let mut candidates: Vec<_> =
        histories.iter().filter_map(|history| history.of_schedule(selection.schedule.as_deref())).collect();
    if let Some(id) = &selection.history {
        let known = describe(&candidates);
        candidates.retain(|history| history.id == id);
        if candidates.is_empty() {
            return Err(
                Reason::BackupNotFound.error(format!("the store has no history {id}; it has {known}"))
            );
        }
    }
    if let Some(name) = &selection.backup {
        let backup = catalog.backup(name)?;
        let found = candidates.into_iter().find(|history| history.backups.contains(&backup));
        return found.ok_or_else(|| {
            Reason::BackupNotFound.error(format!("backup {name} is not of the selected schedule or history"))
        });
    }
    if candidates.is_empty() {
        let message = "the store has no backups; check its URL and the schedule";
        return Err(catalog
            .errors()
            .next()
            .cloned()
            .unwrap_or_else(|| Reason::BackupNotFound.error(message)));
    }
    if selection.history.is_none() {
        drop_superseded(&histories, &mut candidates, selection.target)?;
    }
    match <[_; 1]>::try_from(narrow(&histories, candidates, selection.target)) {
        Ok([history]) => check_role(&histories, &history, selection).map(|()| history),
        Err(candidates) => {
            let schedule = selection.schedule.as_deref();
            let open =
                candidates.iter().flat_map(|history| histories.open_roles(history.id, schedule)).next();
            let cause = format!(
                "the store has data of {} clusters, and none is known to replace the others",
                candidates.len()
            );
            Err(ambiguous(
                selection.target,
                &cause,
                &candidates,
                open.as_ref().map(|open| open.history.as_str()),
            ))
        }
    }
}

/// Refuses to choose between an original and a history that may be its copy.
fn check_role(histories: &Histories<'_>, chosen: &History<'_>, selection: &Selection) -> Result<()> {
    let Selection { history: None, schedule, target, .. } = selection else { return Ok(()) };
    if matches!(target, Target::Revision(_)) || !may_have(chosen, *target) {
        return Ok(());
    }
    let part = |id: &str| histories.get(id)?.of_schedule(schedule.as_deref());
    let open = histories.open_roles(chosen.id, schedule.as_deref()).into_iter();
    let as_copy = open.filter_map(|role| Some((part(&role.original)?, role)));
    // The original has the time, but a cluster that had branched off by then may have been production.
    let forks = match target {
        Target::Time(time) => histories.forked_before(chosen.id, *time),
        _ => Vec::new(),
    };
    let as_original = forks.into_iter().filter_map(|(child, _)| {
        Some((part(child.id)?, OpenRole { history: child.id.to_owned(), original: chosen.id.to_owned() }))
    });
    let Some((other, role)) = as_copy.chain(as_original).next() else { return Ok(()) };
    let cause =
        format!("history {} may be a copy of history {} or its replacement", role.history, role.original);
    Err(ambiguous(*target, &cause, &[chosen.clone(), other], Some(&role.history)))
}

/// Lists the candidates. `undeclared` is a history whose role would settle the choice.
fn ambiguous(
    target: Target,
    cause: &str,
    candidates: &[History<'_>],
    undeclared: Option<&str>,
) -> TransferError {
    let advice = undeclared.map(|id| {
        format!(". To settle it for later restores, run `kvorumctl backup declare {id} --copy`, or that with --replace")
    });
    let error = Reason::AmbiguousHistory.error(format!(
        "{target} is ambiguous, because {cause}. Select one with --history, or restore.history in a KvorumCluster: {}{}",
        describe(candidates),
        advice.unwrap_or_default()
    ));
    let answers = listed(candidates).into_iter().map(|summary| format!("--history={}", summary.id));
    answers.fold(error, TransferError::answered_by)
}

/// Drops the declared copies of other candidates, and the histories that had been replaced at a time target.
fn drop_superseded<'a>(
    histories: &Histories<'a>,
    candidates: &mut Vec<History<'a>>,
    target: Target,
) -> Result<()> {
    let ids: Vec<_> = candidates.iter().map(|history| history.id).collect();
    let is_copy = |history: &History<'_>| ids.iter().any(|other| histories.is_copy_of(history.id, other));
    if !matches!(target, Target::Revision(_)) && !candidates.iter().all(is_copy) {
        candidates.retain(|history| !is_copy(history));
    }
    let Target::Time(time) = target else { return Ok(()) };
    let mut replaced = None;
    candidates.retain(|old| {
        let new =
            histories.forked_before(old.id, time).into_iter().find(|(_, has_taken_over)| *has_taken_over);
        let found = new.filter(|_| may_have(old, target)).map(|(new, _)| (old.id, new.id));
        replaced = replaced.or(found);
        found.is_none()
    });
    match replaced.filter(|_| !candidates.iter().any(|history| may_have(history, target))) {
Some((old, new)) => Err(Reason::TargetOutsideWindow.error(format!(
"{target} is archived only for history {old}, but history {new} may have replaced it by then. Restore a \
             backup of the new cluster, or add --history={old} to get the old cluster's data"))),
None => Ok(()),
}
}

fn narrow<'a>(histories: &Histories<'a>, candidates: Vec<History<'a>>, target: Target) -> Vec<History<'a>> {
    let (qualified, others): (Vec<_>, Vec<_>) =
        candidates.into_iter().partition(|history| may_have(history, target));
    if qualified.is_empty() {
        // The plan then fails with the windows of this history.
        return Vec::from_iter(others.into_iter().max_by_key(|history| history.summary().time));
    }
    let Target::Revision(revision) = target else { return histories.newest_of(qualified) };
    // Up to the fork, a history has the revisions of its ancestor.
    let is_copy = |history: &&History<'_>| {
        let is_shared = |ancestor: &&Ancestor| {
            revision <= ancestor.revision && qualified.iter().any(|other| other.id == ancestor.history)
        };
        history.ancestors().iter().any(is_shared)
    };
    let originals: Vec<_> = qualified.iter().filter(|history| !is_copy(history)).cloned().collect();
    if originals.is_empty() { qualified } else { originals }
}

/// `backup list` prints whole seconds, so the time of a history's first backup can be just before its extent.
fn may_have(history: &History<'_>, target: Target) -> bool {
    let extent = history.extent();
    target.is_within(&extent)
        || Timestamp::from_second(extent.start_time.as_second())
            .is_ok_and(|listed| target == Target::Time(listed))
}

/// Returns the histories that a message has room for, newest first.
fn listed(histories: &[History<'_>]) -> Vec<HistorySummary> {
    let mut summaries: Vec<_> = histories.iter().map(History::summary).collect();
    summaries.sort_by_key(|summary| std::cmp::Reverse(summary.time));
    summaries.truncate(LISTED_MAX);
    summaries
}

fn describe(histories: &[History<'_>]) -> String {
    let describe = |HistorySummary { id, revision, time, snapshot_bytes }: &HistorySummary| {
        let newest =
            histories.iter().find(|history| history.id == id).and_then(|history| history.backups.last());
        let owner = newest.and_then(|backup| backup.manifest.owner.as_ref());
        let writer = owner.map(|owner| format!(", written by {owner}")).unwrap_or_default();
        format!("{id} (revision {revision} at {time:.0}, {snapshot_bytes} bytes{writer})")
    };
    let listed: Vec<_> = listed(histories).iter().map(describe).collect();
    if listed.is_empty() { "none".to_owned() } else { listed.join(", ") }
}

/// Keeps a request for the latest point from passing over a backup that cannot be read.
pub(super) fn check_backups(catalog: &Catalog, history: &History<'_>, selection: &Selection) -> Result<()> {
    let histories = Histories::of(catalog);
    catalog
        .unreadable
        .iter()
        .find_map(|entry| doubt_backup(entry, &histories, history, selection))
        .map_or(Ok(()), Err)
}

/// Returns whether a backup whose manifest cannot be read may be the history's newest.
pub(super) fn may_have_unreadable_end(catalog: &Catalog, history: &History<'_>) -> bool {
    let selection = Selection { history: Some(history.id.to_owned()), ..Selection::default() };
    let histories = Histories::of(catalog);
    let mut later =
        catalog.unreadable.iter().filter(|entry| is_not_before(entry.time, history.summary().time));
    later.any(|entry| doubt_backup(entry, &histories, history, &selection).is_some())
}

/// Does the same as [`check_backups`] for a chain that has no header or no base.
pub(super) fn check_chains(catalog: &Catalog, history: &History<'_>, selection: &Selection) -> Result<()> {
    catalog.orphans.iter().find_map(|orphan| doubt_chain(orphan, history, selection)).map_or(Ok(()), Err)
}

fn doubt_backup(
    entry: &Unreadable,
    histories: &Histories<'_>,
    history: &History<'_>,
    selection: &Selection,
) -> Option<TransferError> {
    let Unreadable { time, snapshot, error, .. } = entry;
    let is_from = |history: &History<'_>| {
        let found: Option<Vec<bool>> = history
            .timelines()
            .map(|timeline| layout::is_snapshot_from(snapshot.as_ref()?, &timeline))
            .collect();
        found.map(|found| found.contains(&true))
    };
    if selection
        .schedule
        .as_ref()
        .zip(snapshot.as_ref())
        .is_some_and(|(own, file)| !layout::is_snapshot_of(file, own))
    {
        return None;
    }
    if is_from(history) == Some(false) && selection.history.is_some() {
        return None;
    }
    let problem = if is_not_before(*time, history.summary().time) {
        "It may be the newest data; name a backup to skip it"
    } else if histories.iter().all(|history| is_from(history) == Some(false)) {
        "It is from another cluster; name a backup or a history to skip it"
    } else {
        return None;
    };
    Some(error.reason.error(format!("{error}. {problem}")))
}

fn doubt_chain(orphan: &Orphan, history: &History<'_>, selection: &Selection) -> Option<TransferError> {
    let Orphan { chain, error } = orphan;
    let (last, own) = (chain.last_revision(), history.extent());
    // Another cluster matters only if it wrote last, and the user has not chosen.
    let is_rival = selection.history.is_none() && last > 1 && chain.end_time() >= own.end_time;
    let is_doubt = match error {
        None if selection.schedule.as_ref().is_some_and(|schedule| *schedule != chain.header.schedule) => {
            false
        }
        None if history.timeline().may_equal(&chain.header.timeline) => last > own.end_revision,
        None => is_rival,
        Some(_) if last > own.end_revision => {
            selection.history.is_none() || chain.end_time() >= own.start_time
        }
        Some(_) => is_rival && last < own.end_revision,
    };
    let cause = error.clone().unwrap_or_else(|| Reason::BackupCorrupt.error("it has no base backup"));
    is_doubt.then(|| {
        cause.reason.error(format!(
            "chain {} reaches revision {last} at {:.0}, but cannot be restored: {cause}. Restore history {} to \
             revision {} to accept its loss",
            chain.id,
            chain.end_time(),
            history.id,
            own.end_revision
        ))
    })
}

/// Modification times have whole seconds.
fn is_not_before(modified: Timestamp, time: Timestamp) -> bool {
    modified.as_second() >= time.as_second()
}
