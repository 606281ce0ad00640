//! Chooses the history to restore, and refuses if the store leaves a doubt.

use jiff::Timestamp;
use kvorum_core::transfer::{Doubt, FailureReason as Reason, HistorySummary, TransferError};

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
    let target = selection.target;
    if selection.history.is_none() {
        candidates = match target {
            Target::Latest => candidates,
            Target::Time(time) => at_time(&histories, candidates, time)?,
            Target::Revision(revision) => at_revision(candidates, revision),
        };
    }
    let ids: Vec<_> = candidates.iter().map(|history| history.id).collect();
    let chosen = match target {
        // A cluster and its successor can have different data at one revision.
        Target::Revision(_) if ids.len() > 1 => Err(ids),
        _ => histories.succession().choose(&ids, selection.place.as_ref()),
    };
    match chosen {
        Ok(id) => Ok(candidates.into_iter().find(|history| history.id == id).unwrap_or_default()),
        Err(offered) => {
            candidates.retain(|history| offered.contains(&history.id));
            Err(ambiguous(&histories, target, &candidates))
        }
    }
}

/// Lists the candidates, and the declaration that would settle the choice.
fn ambiguous(histories: &Histories<'_>, target: Target, candidates: &[History<'_>]) -> TransferError {
    let ids: Vec<_> = candidates.iter().map(|history| history.id).collect();
    let open = histories.succession().first_question(&ids).map(|open| histories.describe(open));
    let (cause, advice) = match open.filter(|_| !matches!(target, Target::Revision(_))) {
        Some(open) => (
            open.cause(),
            format!(
                ". To settle it for later restores, run `kvorumctl backup declare {} --copy`, or that with --replace if \
                 that history is production",
                open.history
            ),
        ),
        None => (
            format!("the store has data of {} clusters, and none is known to replace the others", ids.len()),
            String::new(),
        ),
    };
    let error = Reason::AmbiguousHistory.error(format!(
        "{target} is ambiguous, because {cause}. Select one with --history, or restore.history in a KvorumCluster: \
         {}{advice}",
        describe(candidates)
    ));
    let answers = listed(candidates).into_iter().map(|summary| format!("--history={}", summary.id));
    answers.fold(error, TransferError::answered_by)
}

/// Returns the histories that may have been production's at that time.
fn at_time<'a>(
    histories: &Histories<'a>,
    mut candidates: Vec<History<'a>>,
    time: Timestamp,
) -> Result<Vec<History<'a>>> {
    let succession = histories.succession();
    let target = Target::Time(time);
    let ids: Vec<_> = candidates.iter().map(|history| history.id).collect();
    let is_copy = |history: &History<'_>| {
        succession.is_last(history.id) && ids.iter().any(|other| succession.is_copy_of(history.id, other))
    };
    if !candidates.iter().all(is_copy) {
        candidates.retain(|history| !is_copy(history));
    }
    let had_forked = |id: &str| histories.get(id).is_some_and(|history| histories.fork_time(history) < time);
    let successor = |old: &str| succession.ids().find(|new| succession.replaces(new, old) && had_forked(new));
    let (covering, others): (Vec<_>, Vec<_>) =
        candidates.into_iter().partition(|history| may_have(history, target));
    let Some(old) = covering.first().map(|history| history.id) else { return Ok(newest(others)) };
    let mut found: Vec<_> = covering.into_iter().filter(|history| successor(history.id).is_none()).collect();
    if let Some(new) = successor(old).filter(|_| found.is_empty()) {
        return Err(Reason::TargetOutsideWindow.error(format!(
            "{target} is archived only for history {old}, but history {new} may have replaced it by then. Restore a \
             backup of the new cluster, or add --history={old} to get the old cluster's data"
        )));
    }
    // A cluster without a role may have been production although it stored nothing at that time, and so may its source.
    let is_open_towards = |id: &str, source: &str| {
        succession.question(id).is_some_and(|open| open.doubt == Doubt::Source && open.other == source)
    };
    let is_rival = |other: &History<'_>| {
        found.iter().any(|own| {
            (is_open_towards(own.id, other.id) && successor(other.id).is_none())
                || (is_open_towards(other.id, own.id) && had_forked(other.id))
        })
    };
    let rivals: Vec<_> = others.into_iter().filter(is_rival).collect();
    found.extend(rivals);
    Ok(found)
}

/// Returns the histories that have written that revision.
fn at_revision(candidates: Vec<History<'_>>, revision: i64) -> Vec<History<'_>> {
    let (qualified, others): (Vec<_>, Vec<_>) =
        candidates.into_iter().partition(|history| may_have(history, Target::Revision(revision)));
    if qualified.is_empty() {
        return newest(others);
    }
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

/// If no history has the target, the plan fails with the windows of this one.
fn newest(histories: Vec<History<'_>>) -> Vec<History<'_>> {
    Vec::from_iter(histories.into_iter().max_by_key(|history| history.summary().time))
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
