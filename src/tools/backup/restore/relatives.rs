//! Warns if a restore has chosen one of two related histories, and the user may have meant the other.
//!
//! The restored cluster stores each warning as `CODE:CHOSEN:OTHER`, so that a rerun repeats it.

use super::Selection;
use super::plan::Target;
use crate::catalog::Catalog;
use crate::history::{Histories, History};

pub(crate) fn find(catalog: &Catalog, selection: &Selection, chosen: &str) -> Vec<String> {
    let histories = Histories::of(catalog);
    let (Selection { backup: None, history: None, schedule, target }, Some(chosen)) =
        (selection, histories.get(chosen))
    else {
        return Vec::new();
    };
    let is_skipped = |copy: &&History<'_>| {
        let is_newer = |copy: History<'_>| match target {
            Target::Latest => copy.extent().end_time > chosen.last_write_time(),
            _ => target.is_within(&copy.extent()),
        };
        histories.is_copy_of(copy.id, chosen.id)
            && copy.of_schedule(schedule.as_deref()).is_some_and(is_newer)
    };
    let rival = match target {
        Target::Revision(_) => return Vec::new(),
        Target::Latest => ("outlived", find_outliving(&histories, chosen)),
        Target::Time(time) => {
            ("forked", histories.forked_before(chosen.id, *time).first().map(|(child, _)| child.id))
        }
    };
    // A possible copy stays one if it is recovered or replaced.
    let sources = chosen.ancestors().into_iter().filter_map(|fork| {
        histories.get(&fork.history).filter(|source| fork.revision > 0 || source.has_volumes_of(chosen))
    });
    let continued = histories.continued_by(chosen.id);
    let undeclared = std::iter::once(chosen)
        .chain(sources.filter(|source| continued.contains(source.id)))
        .find_map(|copy| {
            let original = find_possible_original(&histories, copy, schedule.as_deref())?;
            Some(format!("undeclared:{}:{original}", copy.id))
        });
    let found = [("skipped-copy", histories.iter().find(is_skipped).map(|copy| copy.id)), rival];
    let found =
        found.into_iter().filter_map(|(code, other)| Some(format!("{code}:{}:{}", chosen.id, other?)));
    undeclared.into_iter().chain(found).collect()
}

/// Returns the history that the restore would have chosen if `chosen` had been declared a copy.
fn find_possible_original<'a>(
    histories: &Histories<'a>,
    chosen: &History<'a>,
    schedule: Option<&str>,
) -> Option<&'a str> {
    let continued = histories.continued_by(chosen.id);
    let undeclared = histories.parents(chosen).into_iter().filter_map(|fork| {
        let parent = histories.get(&fork.history).filter(|parent| continued.contains(parent.id))?;
        // A recovery, a migration or a new digest key is a sign of a copy only together with a new schedule.
        let is_restore =
            fork.revision > 0 && !fork.migrated && !chosen.timeline().may_equal(&parent.timeline());
        let is_clone = chosen.backups.last().is_some_and(|last| last.manifest.away_at.is_some());
        let may_be_copy = is_restore || is_clone || chosen.schedules().is_disjoint(&parent.schedules());
        parent
            .of_schedule(schedule)
            .filter(|_| may_be_copy && histories.role_towards(chosen, parent.id).is_none())
    });
    undeclared.max_by_key(|parent| parent.extent().end_time).map(|parent| parent.id)
}

/// Returns a replaced history that has stored writes since.
fn find_outliving<'a>(histories: &Histories<'a>, chosen: &History<'a>) -> Option<&'a str> {
    let has_written = |parent: &&History<'_>| {
        let revision = parent.summary().revision;
        histories
            .parents(chosen)
            .iter()
            .any(|fork| fork.history == parent.id && fork.seen_revision < revision)
    };
    histories.replaced_by(chosen).into_iter().find(has_written).map(|parent| parent.id)
}

pub(crate) fn describe(code: &str) -> Option<String> {
    let (kind, ids) = code.split_once(':')?;
    let (chosen, other) = ids.split_once(':')?;
    let (problem, declaration) = match kind {
        "undeclared" => (
            format!("took its data from history {other} and may be a copy"),
            format!("{chosen} --copy` or `--replace"),
        ),
        "skipped-copy" => {
            (format!("has a declared copy with newer data, history {other}"), format!("{other} --replace"))
        }
        "outlived" => (
            format!("was declared to replace history {other}, although that has written since"),
            format!("{chosen} --copy"),
        ),
        "forked" => (
            format!("history {other} may have replaced before that time"),
            format!("{other} --replace` or `--copy"),
        ),
        _ => return None,
    };
    Some(format!(
        "the data is from history {chosen}, which {problem}. To restore the other, add --history={other}. To settle \
         it for later restores, run `kvorumctl backup declare {declaration}`"
    ))
}
