//! Finds the reasons to doubt that a user means to delete a whole history. One wrong ID would remove every backup of a
//! running cluster.

use jiff::{SignedDuration, Timestamp};
use kvorum_core::transfer::Risk;

use super::age::before;
use super::plan::ACTIVE_CHAIN_AGE;
use crate::history::{ANCESTOR_SILENCE, Histories, History};

/// The interval of a schedule that has only one backup.
const DEFAULT_INTERVAL: SignedDuration = SignedDuration::from_hours(24);

/// Returns each risk with its cause. A chain that belongs to no history has none, because it cannot be restored.
pub(super) fn find_risks(histories: &Histories<'_>, id: &str, now: Timestamp) -> Vec<(Risk, String)> {
    let Some(history) = histories.get(id) else { return Vec::new() };
    let mut risks = Vec::new();
    let has_data = |other: &History<'_>| other.summary().revision > 1 || history.summary().revision <= 1;
    let mut others = histories.iter().filter(|other| {
        other.id != id && !histories.succession().is_copy_of(other.id, id) && has_data(other)
    });
    if !others.any(|other| other.backups.iter().any(|backup| backup.is_good())) {
        let cause = format!(
            "history {id} was not deleted, because the store would have no backup left, or only empty ones or those of its \
             copies; save a backup of another cluster first"
        );
        risks.push((Risk::OnlyHistory, cause));
    }
    if is_active(history, now) && !is_replaced(histories, history) {
        let cause = format!(
            "history {id} was last written at {:.0}, so its cluster may still be running; check the ID with \
             `kvorumctl backup list`",
            history.extent().end_time
        );
        risks.push((Risk::ActiveHistory, cause));
    } else if is_current(histories, history) {
        let cause = format!(
            "history {id} is the one that a restore would take; check the ID with `kvorumctl backup list`"
        );
        risks.push((Risk::ActiveHistory, cause));
    }
    risks
}

fn is_active(history: &History<'_>, now: Timestamp) -> bool {
    let is_due_again = |schedule: &str| {
        let own = history.backups.iter().filter(|backup| backup.belongs_to(schedule));
        expects_another(own.map(|backup| backup.time()).collect(), now)
    };
    history.extent().end_time > before(now, ACTIVE_CHAIN_AGE)
        || history.schedules().into_iter().any(is_due_again)
}

/// Returns whether a schedule with backups at these times has missed at most one since.
fn expects_another(mut times: Vec<Timestamp>, now: Timestamp) -> bool {
    times.sort();
    let Some(last) = times.last() else { return false };
    let longest = times.windows(2).map(|pair| pair[1].duration_since(pair[0])).max();
    now.duration_since(*last) < 2 * longest.unwrap_or(DEFAULT_INTERVAL)
        && *last > before(now, ANCESTOR_SILENCE)
}

/// Returns whether the history has been silent since its successor began.
fn is_replaced(histories: &Histories<'_>, history: &History<'_>) -> bool {
    histories.iter().any(|successor| {
        histories.succession().has_ended(history.id, successor.id)
            && history.extent().end_time <= successor.extent().start_time
    })
}

/// Returns whether a restore would take it, from the whole store or from one of its schedules.
fn is_current(histories: &Histories<'_>, history: &History<'_>) -> bool {
    let succession = histories.succession();
    let mut selections = succession.schedule_selections(history.id).chain([succession.ids().collect()]);
    succession.is_last(history.id)
        && selections.any(|selection| succession.choose(&selection, None) == Ok(history.id))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_schedule_is_active_until_it_has_missed_two_backups() {
        let now = Timestamp::UNIX_EPOCH;
        let expects = |hours_ago: &[i64]| {
            expects_another(
                hours_ago.iter().map(|hours| now - SignedDuration::from_hours(*hours)).collect(),
                now,
            )
        };
        assert!(expects(&[47]) && !expects(&[48]) && !expects(&[]));
        assert!(expects(&[300, 300 + 168, 301 + 168]), "a weekly schedule with an extra backup");
        assert!(!expects(&[3, 4, 5]));
        assert!(!expects(&[33 * 24, 400 * 24]));
    }
}
