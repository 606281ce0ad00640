//! Decides which backups are older than `keep_within`, without trusting any one reading of a clock.
//!
//! - A backup is as young as the later of its own time and the store's, and no older than one with a lower revision.
//! - The longest pause in a history counts only as much as the second longest. It is an outage or a clock that jumped
//!   ahead, and neither may expire the backups before it.

use std::time::Duration;

use jiff::{SignedDuration, Timestamp};

use crate::catalog::Backup;

/// A pause counts in full up to this length.
const TRUSTED_PAUSE: SignedDuration = SignedDuration::from_hours(1);

/// Returns the time from which each backup's age counts. They must be in order of revision.
pub(super) fn birth_times(backups: &[&Backup], now: Timestamp) -> Vec<Timestamp> {
    let mut floor = Timestamp::MIN;
    let birth_time = |backup: &&Backup| {
        let time = backup.info().time.max(backup.modified).max(floor);
        // A backup from the future stays until then, but does not keep the later ones.
        if time <= now {
            floor = time;
        }
        time
    };
    backups.iter().map(birth_time).collect()
}

/// Returns the time from which everything is kept.
pub(super) fn cutoff(birth_times: &[Timestamp], keep_within: Duration, now: Timestamp) -> Timestamp {
    let cutoff = before(now, keep_within);
    let times: Vec<_> = birth_times.iter().copied().filter(|time| *time <= now).chain([now]).collect();
    let mut pauses: Vec<_> =
        times.windows(2).map(|pair| (pair[1].duration_since(pair[0]), pair[1])).collect();
    let recent = pauses.iter().enumerate().filter(|(_, (_, end))| *end > cutoff);
    let Some((index, _)) = recent.max_by_key(|(_, (length, _))| *length) else { return cutoff };
    let (longest, _) = pauses.swap_remove(index);
    let usual = pauses.iter().map(|(length, _)| *length).fold(TRUSTED_PAUSE, SignedDuration::max);
    before(cutoff, Duration::try_from(longest - usual).unwrap_or_default())
}

pub(super) fn before(time: Timestamp, age: Duration) -> Timestamp {
    time.checked_sub(age).unwrap_or(Timestamp::MIN)
}
