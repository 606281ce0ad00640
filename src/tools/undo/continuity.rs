//! Decides which revisions of a stored history are proven to be the running cluster's past, if it has no leadership IDs.
//!
//! Contents can refute a history, but never prove it: a rolled-back cluster can repeat the last writes and compact all
//! that differs. A backup of that cluster then even joins the old history. So the proof rests on continuity:
//!
//! - A rollback restarts every member. Whatever was stored since one of them started is the cluster's.
//! - An archiver follows one cluster. If a window reaches into that period, the period begins with the window.
//!
//! For example, a member started at 12:00. A window from 9:00 to 12:05 is proven, and so is a backup of 10:00. A backup
//! of 8:00 is not, and neither is a window from 9:00 to 11:59.

use std::cmp::Reverse;

use jiff::{SignedDuration, Timestamp};
use kvorum_backup::past::Outline;

/// The metric adds the boot time and the time since, and both can be rounded down to seconds.
const START_TIME_ERROR: SignedDuration = SignedDuration::from_secs(2);
/// A time that is further ahead comes from a wrong clock, and proves nothing.
const CLOCK_SKEW_MAX: SignedDuration = SignedDuration::from_mins(5);
/// The archiver of an idle cluster uploads every 30 s, at its next flush.
pub(crate) const UPLOAD_INTERVAL_MAX: SignedDuration = SignedDuration::from_secs(40);

/// Returns a time by which the member with this `/metrics` page had started.
pub(crate) fn parse_start_time(metrics: &str) -> Option<Timestamp> {
    kvorum_backup::parse_process_start(metrics)?.checked_add(START_TIME_ERROR).ok()
}

/// Returns when an ancestor stored the revision at which the cluster branched off.
pub(crate) fn find_fork_time(ancestor: &Outline, fork: i64) -> Option<Timestamp> {
    let windows = ancestor.windows.iter();
    let archived = windows.filter(|window| (window.start_revision..=window.end_revision).contains(&fork));
    let saved = ancestor.backups.iter().filter(|(revision, _)| *revision == fork);
    archived.map(|window| window.end_time).chain(saved.map(|(_, time)| *time)).min()
}

/// The times at which whatever a history stored came from the cluster.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Period {
    start: Timestamp,
    end: Timestamp,
}

impl Period {
    /// The cluster has not been rolled back since `start`.
    pub(crate) fn since(start: Timestamp, history: &Outline, now: Timestamp) -> Self {
        let (mut period, mut windows) = (Self { start, end: now + CLOCK_SKEW_MAX }, history.windows.clone());
        windows.sort_by_key(|window| Reverse(window.end_time));
        for window in windows {
            if period.contains(window.end_time) {
                period.start = period.start.min(window.start_time);
            }
        }
        period
    }

    fn contains(self, time: Timestamp) -> bool {
        (self.start..=self.end).contains(&time)
    }

    /// Returns whether the revision, and every later one, is read only from objects of this period.
    pub(crate) fn proves(self, history: &Outline, revision: i64) -> bool {
        // Of several backups at one revision, the last is read.
        let exact = history.backups.iter().rfind(|(saved, _)| *saved == revision);
        let is_saved = exact.is_some_and(|(_, time)| self.contains(*time));
        let archived = history.windows.iter().map(|window| (window.end_revision, window.end_time));
        archived
            .chain(history.backups.iter().copied())
            .all(|(last, time)| self.contains(time) || last < revision || last == revision && is_saved)
    }
}

/// Returns the end of the archive if it may still be running, and if its next upload would prove the revision.
pub(crate) fn find_open_end(history: &Outline, revision: i64, now: Timestamp) -> Option<Timestamp> {
    let end = history.windows.iter().map(|window| window.end_time).max()?;
    let is_recent = now.duration_since(end) < UPLOAD_INTERVAL_MAX;
    (is_recent && Period::since(end, history, now).proves(history, revision)).then_some(end)
}

#[cfg(test)]
mod tests {
    use kvorum_core::transfer::Window;

    use super::*;

    fn at(second: i64) -> Timestamp {
        Timestamp::from_second(second).unwrap()
    }

    /// Revision N is stored at second 10 N.
    fn history(backups: &[i64], windows: &[(i64, i64)]) -> Outline {
        let mut history = Outline::default();
        history.backups.extend(backups.iter().map(|revision| (*revision, at(10 * revision))));
        history.windows.extend(windows.iter().map(|&(start_revision, end_revision)| Window {
            start_revision,
            start_time: at(10 * start_revision),
            end_revision,
            end_time: at(10 * end_revision),
        }));
        history
    }

    fn first_proven(history: &Outline, start: i64) -> Option<i64> {
        (1..=9).find(|revision| Period::since(at(start), history, at(100)).proves(history, *revision))
    }

    #[test]
    fn only_an_archive_carries_the_proof_across_a_restart() {
        assert_eq!(first_proven(&history(&[3, 9], &[]), 25), Some(1));
        assert_eq!(first_proven(&history(&[3, 9], &[]), 85), Some(4));
        assert_eq!(first_proven(&history(&[3], &[(3, 9)]), 85), Some(1));
        assert_eq!(first_proven(&history(&[3], &[(3, 9)]), 95), None);
        assert_eq!(first_proven(&history(&[3, 6], &[(3, 5), (6, 9)]), 85), Some(6));
        assert_eq!(first_proven(&history(&[2, 3, 6], &[(3, 7), (6, 9)]), 85), Some(3));
        assert_eq!(first_proven(&history(&[3], &[(3, 99)]), 85), None, "a clock was ahead");

        let mut repeated = history(&[3], &[]);
        repeated.backups.push((3, at(90)));
        assert_eq!(first_proven(&repeated, 85), Some(3));
    }

    #[test]
    fn an_upload_is_awaited_only_if_it_can_come_and_would_help() {
        let history = history(&[2, 5], &[(5, 9)]);
        let ends = [(6, 100), (2, 100), (6, 200)].map(|(point, now)| find_open_end(&history, point, at(now)));
        assert_eq!(ends, [Some(at(90)), None, None]);
    }

    #[test]
    fn an_ancestor_must_have_the_revision_of_the_fork() {
        let times = [2, 3, 6].map(|fork| find_fork_time(&history(&[2, 5], &[(5, 9)]), fork));
        assert_eq!(times, [Some(at(20)), None, Some(at(90))]);
    }

    #[test]
    fn a_start_time_is_never_too_early() {
        let parse = |value| parse_start_time(&format!("up 1\nprocess_start_time_seconds {value}\n"));
        assert_eq!(["1.7e+09", "1700000000"].map(parse), [Some(at(1_700_000_002)); 2]);
        assert_eq!(["0", "NaN", "1e300", ""].map(parse), [None; 4]);
    }
}
