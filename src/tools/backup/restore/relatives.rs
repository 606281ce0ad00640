//! Warns if a restore has passed over a declared copy with newer data, which the user may have meant.
//!
//! The restored cluster stores the warning as `skipped-copy:CHOSEN:OTHER`, so that a rerun repeats it.

use super::Selection;
use super::plan::Target;
use crate::catalog::Catalog;
use crate::history::{Histories, History};

const PREFIX: &str = "skipped-copy:";

pub(crate) fn find(catalog: &Catalog, selection: &Selection, chosen: &str) -> Option<String> {
    let histories = Histories::of(catalog);
    let Selection { backup: None, history: None, schedule, target, .. } = selection else { return None };
    let chosen = histories.get(chosen)?;
    let is_skipped = |copy: &&History<'_>| {
        let is_newer = |copy: History<'_>| match target {
            Target::Latest => copy.extent().end_time > chosen.last_write_time(),
            Target::Time(_) => target.is_within(&copy.extent()),
            Target::Revision(_) => false,
        };
        histories.succession().is_copy_of(copy.id, chosen.id)
            && copy.of_schedule(schedule.as_deref()).is_some_and(is_newer)
    };
    histories.iter().find(is_skipped).map(|copy| format!("{PREFIX}{}:{}", chosen.id, copy.id))
}

pub(crate) fn describe(code: &str) -> Option<String> {
    let (chosen, other) = code.strip_prefix(PREFIX)?.split_once(':')?;
    Some(format!(
        "the data is from history {chosen}, which has a declared copy with newer data, history {other}. To restore the \
         other, add --history={other}. Only if that copy has become production, run `kvorumctl backup declare {other} --replace`"
    ))
}
