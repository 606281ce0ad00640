//! Stops a deletion while a withheld object could show that something still needs what it would delete.
//!
//! A snapshot's file name shows the schedule and the cluster of a withheld manifest, and the names of the segments show
//! the revisions of a chain without a header. An object that these rule out stops nothing.

use kvorum_core::transfer::{Accepted, Risk};

use super::plan::{Deletions, Scope};
use crate::catalog::withheld::{Subject, Withheld};
use crate::catalog::{Backup, Catalog};
use crate::error::Result;
use crate::history::{Histories, History};

const NOT_PRUNED: &str = "nothing was pruned";

/// Checks the history that `prune` has chosen as the schedule's current one. `id` is empty if it found none.
pub(super) fn check_choice(catalog: &Catalog, schedule: &str, id: &str) -> Result<()> {
    let histories = Histories::of(catalog);
    let own = histories.get(id).and_then(|history| history.of_schedule(Some(schedule))).unwrap_or_default();
    catalog.require_served(NOT_PRUNED, |object| match &object.subject {
        Subject::Manifest(entry) => {
            entry.may_be_of(schedule) && own.backups.last().is_none_or(|last| entry.may_follow(last.time()))
        }
        Subject::Declaration { history } => {
            histories.get(history).is_some_and(|declared| declared.schedules().contains(schedule))
        }
        _ => false,
    })
}

/// Checks what retention has planned.
pub(super) fn check_plan(
    catalog: &Catalog,
    schedule: &str,
    scope: Scope<'_>,
    deletions: &Deletions<'_>,
) -> Result<()> {
    let histories = Histories::of(catalog);
    let current = histories.get(scope.history);
    // An ancestor is pruned only because it is silent and was replaced. Any of its objects or a role can refute that.
    let losers = deletions.survivors.iter().map(|survivor| survivor.info.history.as_str());
    let losers = losers.chain(deletions.expired.iter().map(String::as_str));
    let ancestors =
        Vec::from_iter(losers.filter(|id| *id != scope.history).filter_map(|id| histories.get(id)));
    let is_pruned = |id: &str| id == scope.history || ancestors.iter().any(|ancestor| ancestor.id == id);
    let matters = |object: &Withheld| match &object.subject {
        Subject::Manifest(entry) => {
            let may_be_in = |history: &History<'_>| entry.may_be_from(&history.timeline());
            (entry.may_be_of(schedule) && current.is_some_and(may_be_in))
                || ancestors.iter().copied().any(may_be_in)
        }
        Subject::Header(chain) => {
            !ancestors.is_empty() || deletions.backups.iter().any(|base| chain.covers(base.info.revision))
        }
        Subject::Segment { chain, .. } => {
            catalog.chain(chain).is_some_and(|own| is_pruned(&own.header.history))
        }
        Subject::Snapshot { backup } => {
            catalog.backup(backup).is_ok_and(|own| is_pruned(&own.info().history))
        }
        Subject::Declaration { .. } => !ancestors.is_empty(),
        Subject::Assignments { .. } => false,
    };
    catalog.require_served(NOT_PRUNED, |object| matters(object) || catalog.may_change_inference(object))
}

/// Returns the withheld objects that could change whether one backup may be deleted. A backup that is missing from
/// the catalog can only prevent a loss, so it matters only if the deletion `has_losses` without it.
pub(super) fn find_for_backup<'a>(
    catalog: &'a Catalog,
    backup: &Backup,
    has_losses: bool,
) -> Vec<&'a Withheld> {
    let info = backup.info();
    let matters = |object: &Withheld| match &object.subject {
        Subject::Manifest(entry) => has_losses && entry.may_be_from(&backup.manifest.timeline()),
        Subject::Header(chain) => info.schedule.is_some() && chain.covers(info.revision),
        Subject::Segment { chain, .. } => catalog.chain(chain).is_some_and(|own| {
            own.header.history == info.history
                && backup.belongs_to(&own.header.schedule)
                && own.covers(info.revision)
        }),
        Subject::Snapshot { backup: name } => {
            (has_losses || backup.manifest.samples.is_none())
                && *name != info.name
                && catalog.backup(name).is_ok_and(|other| other.info().history == info.history)
        }
        Subject::Declaration { .. } | Subject::Assignments { .. } => false,
    };
    catalog.withheld.iter().filter(|object| matters(object) || catalog.may_change_inference(object)).collect()
}

/// Checks the deletion of a whole history, or of a chain that seems to belong to none.
pub(super) fn check_history(catalog: &Catalog, id: &str, accepted: &Accepted) -> Result<()> {
    let histories = Histories::of(catalog);
    let history = histories.get(id);
    let accepts_all = accepted.contains(Risk::OnlyHistory) && accepted.contains(Risk::ActiveHistory);
    let matters = |object: &Withheld| match (&object.subject, history) {
        (Subject::Header(chain), None) => chain.id == id,
        (Subject::Header(chain), Some(own)) => {
            own.backups.iter().any(|base| chain.covers(base.info().revision))
        }
        (Subject::Manifest(entry), Some(own)) => entry.may_be_from(&own.timeline()),
        (Subject::Declaration { history }, Some(_)) => {
            !accepts_all && histories.get(history).is_some_and(|other| other.predecessors().contains(id))
        }
        (Subject::Snapshot { backup }, Some(own)) => own.backups.iter().any(|own| own.info().name == *backup),
        _ => false,
    };
    catalog.require_served("nothing was deleted", |object| {
        matters(object) || catalog.may_change_inference(object)
    })
}
