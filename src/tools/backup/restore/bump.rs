//! Chooses the revision of a restored cluster, so that it repeats none that a client has seen.
//!
//! A restore cannot write to the store, so it cannot know of an earlier restore whose cluster saved nothing. By
//! default it therefore counts 40,000 revisions a second, which is more than a cluster writes on average:
//!
//! - The revision is at least that count since the start of 2025.
//! - If a cluster had revision `r` at time `t`, it is at least `r` + [`DEFAULT_BUMP`] + the count since `t`.
//!
//! Both grow with the clock. So a second restore, a minute after the first, starts 2,400,000 revisions above it, even
//! if the revisions in the store are ahead of the clock. The count stays below [`SAFE_LIMIT`] through 2099.
//!
//! Kvorum 0.4 counted the microseconds since 1970. If clients have seen a revision beyond the limit, that count still
//! applies, because an earlier restore may have used it. `lower` is the way back.

use jiff::Timestamp;
use kvorum_core::transfer::FailureReason as Reason;

use crate::catalog::Catalog;
use crate::error::Result;

/// lua-cjson writes numbers with 14 digits, so its users round revisions from this one on.
pub(super) const SAFE_LIMIT: i64 = 100_000_000_000_000;
/// The least that a restore skips by default.
const DEFAULT_BUMP: i64 = 1_000_000_000;
/// A clock outside the years 2025 to 2099 is wrong. These are microseconds since 1970.
const CLOCK_MIN: i64 = 1_735_689_600_000_000;
const CLOCK_MAX: i64 = 4_102_444_800_000_000;
/// Two correct clocks differ by less than this many microseconds.
const SKEW: i64 = 60_000_000;

/// Turns times into revisions.
#[derive(Clone, Copy)]
struct RevisionClock {
    /// In microseconds since 1970.
    origin: i64,
    micros_per_revision: i64,
    /// Applies to a revision whose time is unknown or in the future. That is counted from [`CLOCK_MIN`], so at the full
    /// rate a few such restores would reach the limit.
    micros_per_undated_revision: i64,
}

const SAFE_CLOCK: RevisionClock =
    RevisionClock { origin: CLOCK_MIN, micros_per_revision: 25, micros_per_undated_revision: 200 };
const MICROSECOND_CLOCK: RevisionClock =
    RevisionClock { origin: 0, micros_per_revision: 1, micros_per_undated_revision: 1 };

/// How a restore raises the revision.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Bump {
    /// By at least a billion, and beyond the revisions of earlier restores.
    #[default]
    Clock,
    /// By this much. Zero keeps the revision and the history.
    By(i64),
    /// Like [`Self::Clock`], but gives up the revisions of more than 14 digits. Clients must restart.
    Lower,
}

/// The revisions that clients may have seen.
pub(super) struct Seen {
    /// Each with the time from which to count.
    points: Vec<(i64, Timestamp)>,
    pub newest_time: Timestamp,
    /// The revisions from [`SAFE_LIMIT`] on no longer count.
    pub is_lowered: bool,
    /// The store shows no release after 0.4, and the user has named no revision. So 0.4 may have restored a cluster
    /// from it whose revisions were beyond [`SAFE_LIMIT`].
    pub may_lack_high: bool,
}

impl Seen {
    /// `above` was seen no earlier than the newest point.
    pub(super) fn new(points: impl IntoIterator<Item = (i64, Timestamp)>, above: i64) -> Self {
        let mut points = Vec::from_iter(points);
        let newest_time = points.iter().map(|(_, time)| *time).max().unwrap_or_default();
        points.push((above, newest_time));
        Self { points, newest_time, is_lowered: false, may_lack_high: false }
    }

    /// A backup also counts from the start of its history, so that the result does not fall when retention deletes
    /// the older ones.
    pub(super) fn in_store(catalog: &Catalog, above: i64) -> Self {
        let from_start = catalog.backups.iter().filter_map(|backup| {
            let start = backup.manifest.continues.iter().filter_map(|ancestor| ancestor.seen_time).max()?;
            Some((backup.info().revision, start.min(backup.time())))
        });
        let is_old = catalog.backups.iter().all(|backup| backup.manifest.saved_by.is_none());
        Self { may_lack_high: is_old && above == 0, ..Self::new(catalog.points().chain(from_start), above) }
    }

    /// Otherwise each restore from the same old backup would add all the time since that backup again.
    pub(super) fn with_above_at(mut self, time: Option<Timestamp>) -> Self {
        if let Some(((_, seen), time)) = self.points.last_mut().zip(time) {
            *seen = time.max(*seen);
        }
        self
    }

    pub(super) fn lowered_if(mut self, is_lowered: bool) -> Self {
        self.points.retain(|(revision, _)| !is_lowered || *revision < SAFE_LIMIT);
        Self { is_lowered, ..self }
    }

    pub(super) fn add(&mut self, revision: i64) {
        self.points.push((revision, self.newest_time));
    }

    /// Returns whether this clock is behind the one that wrote the data.
    pub(super) fn is_ahead_of(&self, now: Timestamp) -> bool {
        self.newest_time.as_microsecond() > now.as_microsecond() + SKEW
    }
}

impl Bump {
    pub(super) fn keeps_history(self) -> bool {
        self == Self::By(0)
    }

    pub(super) fn uses_clock(self) -> bool {
        !matches!(self, Self::By(_))
    }

    pub(super) fn check_clock(self, now: Timestamp) -> Result<()> {
        if !self.uses_clock() || (CLOCK_MIN..CLOCK_MAX).contains(&now.as_microsecond()) {
            return Ok(());
        }
        Err(Reason::InvalidArgument.error(format!(
            "the clock shows {now:.0}, and the restored cluster's revision is derived from it; correct the clock, or \
             set --bump-revision"
        )))
    }

    /// Returns the cluster's new revision, or `None` if it stays.
    pub(super) fn target(self, seen: &Seen, now: Timestamp) -> Result<Option<i64>> {
        self.check_clock(now)?;
        let (points, now) = (seen.points.iter().copied(), now.as_microsecond());
        let is_high = points.clone().any(|(revision, _)| revision >= SAFE_LIMIT);
        let clock = if is_high { MICROSECOND_CLOCK } else { SAFE_CLOCK };
        Ok(match self {
            Self::By(0) => None,
            Self::By(bump) => points.map(|(revision, _)| revision.saturating_add(bump)).max(),
            Self::Clock | Self::Lower => {
                Some(points.map(|point| clock.extrapolate(point, now)).fold(clock.revision_at(now), i64::max))
            }
        })
    }
}

impl RevisionClock {
    fn revision_at(self, time: i64) -> i64 {
        (time - self.origin) / self.micros_per_revision
    }

    fn extrapolate(self, (revision, time): (i64, Timestamp), now: i64) -> i64 {
        let time = time.as_microsecond().clamp(CLOCK_MIN, CLOCK_MAX);
        if (CLOCK_MIN + 1..=now + SKEW).contains(&time) {
            return revision.saturating_add(DEFAULT_BUMP + (now + SKEW - time) / self.micros_per_revision);
        }
        // If this clock was set back, earlier restores have used the revisions from `time` on. Counting from the earliest
        // possible time skips months of those, and still gives each restore its own revision.
        let skipped = (now + SKEW - CLOCK_MIN) / self.micros_per_undated_revision;
        revision.max(self.revision_at(time)).saturating_add(DEFAULT_BUMP + skipped)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: i64 = 1_800_000_000;
    const HOUR: i64 = 3600;

    fn at(second: i64) -> Timestamp {
        Timestamp::from_second(second).unwrap()
    }

    fn target(bump: Bump, points: &[(i64, i64)], above: i64, now: i64) -> i64 {
        let seen = Seen::new(points.iter().map(|&(revision, second)| (revision, at(second))), above);
        bump.target(&seen, at(now)).unwrap().unwrap()
    }

    #[test]
    fn a_later_restore_from_the_same_store_starts_above_what_an_earlier_one_can_have_written() {
        let clock = SAFE_CLOCK.revision_at(at(NOW).as_microsecond());
        for revision in [7, clock - 5, clock + DEFAULT_BUMP, 1 << 53] {
            for (time, above) in
                [0, NOW - HOUR, NOW + 30, NOW + HOUR].map(|time| [(time, 0), (time, 1 << 53)]).concat()
            {
                let [first, second] =
                    [NOW, NOW + 2].map(|now| target(Bump::Clock, &[(revision, time)], above, now));
                assert!(first >= revision.max(above) + DEFAULT_BUMP, "{revision} at {time}");
                let rate = if (NOW - HOUR..NOW + 60).contains(&time) { 40_000 } else { 5000 };
                assert!(second - first >= 2 * rate, "{revision} at {time}");
                assert_eq!(second < SAFE_LIMIT, revision.max(above) < SAFE_LIMIT, "{revision} at {time}");
            }
        }
    }

    #[test]
    fn daily_restores_for_decades_keep_14_digits() {
        let (mut revision, mut now) = (7, NOW);
        for _ in 0..365 * 55 {
            revision = target(Bump::Clock, &[(revision, now)], revision + 1000, now + 24 * HOUR);
            now += 24 * HOUR;
        }
        assert!(revision < SAFE_LIMIT);
        assert!(target(Bump::Clock, &[(7, NOW)], 0, CLOCK_MAX / 1_000_000 - 1) < SAFE_LIMIT);
    }

    #[test]
    fn a_thousand_restores_from_one_old_backup_keep_14_digits() {
        let (mut revision, mut now) = (7, NOW);
        for _ in 0..1000 {
            let seen = Seen::new([(7, at(NOW - 365 * 24 * HOUR))], revision).with_above_at(Some(at(now)));
            now += 24 * HOUR;
            let next = Bump::Clock.target(&seen, at(now)).unwrap().unwrap();
            assert!(next > revision + 24 * HOUR * 40_000);
            revision = next;
        }
        assert!(revision < SAFE_LIMIT);
    }

    #[test]
    fn a_high_cluster_stays_above_what_a_restore_of_0_4_gave_until_it_is_lowered() {
        let high = at(NOW - HOUR).as_microsecond();
        assert!(target(Bump::Clock, &[(7, NOW)], high, NOW) >= at(NOW).as_microsecond());
        let seen = Seen::new([(7, at(NOW)), (high, at(NOW))], 0).lowered_if(true);
        assert_eq!(Bump::Lower.target(&seen, at(NOW)), Ok(Some(target(Bump::Clock, &[(7, NOW)], 0, NOW))));
    }

    #[test]
    fn a_clock_that_was_set_back_repeats_nothing_and_an_impossible_one_is_refused() {
        let earlier = target(Bump::Clock, &[(7, NOW)], 0, NOW + HOUR);
        assert!(target(Bump::Clock, &[(7, NOW)], 0, NOW - HOUR) > earlier + DEFAULT_BUMP);
        let seen = Seen::new([(7, at(NOW))], 0);
        assert!(seen.is_ahead_of(at(NOW - HOUR)) && !seen.is_ahead_of(at(NOW - 5)));
        for now in [0, 5_000_000_000] {
            assert!(Bump::Clock.target(&seen, at(now)).unwrap_err().message.contains("correct the clock"));
            assert_eq!(Bump::By(3).target(&seen, at(now)), Ok(Some(10)));
        }
    }

    #[test]
    fn an_explicit_bump_adds_to_the_highest_revision() {
        assert_eq!(target(Bump::By(1000), &[(9, NOW), (7, NOW + HOUR)], 0, NOW), 1009);
        assert_eq!(target(Bump::By(1000), &[(9, NOW)], 50, NOW), 1050);
        assert_eq!(Bump::By(0).target(&Seen::new([(9, at(NOW))], 0), at(NOW)), Ok(None));
    }
}
