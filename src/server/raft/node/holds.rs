//! The revisions that archivers and followers still need, which early compaction spares while there is room.
//!
//! A reader renews its hold at any member. Holds are neither replicated nor stored, so an idle reader causes no writes.
//! A member that has just started, or does not respond, therefore has unknown holds.

use std::collections::BTreeMap;
use std::time::Duration;

use kvorum_core::types::Revision;
use tokio::time::Instant;

/// Readers renew every two seconds.
const TIME_TO_LIVE: Duration = Duration::from_secs(15);
const HOLDS_MAX: usize = 1024;

/// What the readers of one or more members need.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Needed {
    /// The oldest revision that is known to be held.
    pub oldest: Option<Revision>,
    /// Whether there may be further holds.
    pub is_incomplete: bool,
}

impl Needed {
    pub const UNKNOWN: Self = Self { oldest: None, is_incomplete: true };

    pub(crate) fn and(self, other: Self) -> Self {
        let oldest = self.oldest.into_iter().chain(other.oldest).min();
        Self { oldest, is_incomplete: self.is_incomplete || other.is_incomplete }
    }
}

pub(crate) struct Holds {
    /// The revision and the expiry of each reader's hold.
    by_reader: BTreeMap<u64, (Revision, Instant)>,
    incomplete_until: Instant,
}

impl Default for Holds {
    fn default() -> Self {
        Self { by_reader: BTreeMap::new(), incomplete_until: Instant::now() + TIME_TO_LIVE }
    }
}

impl Holds {
    pub(crate) fn renew(&mut self, reader: u64, revision: Revision, now: Instant) {
        self.by_reader.retain(|id, (_, expiry)| *id != reader && now < *expiry);
        if self.by_reader.len() < HOLDS_MAX {
            self.by_reader.insert(reader, (revision, now + TIME_TO_LIVE));
        } else {
            self.incomplete_until = now + TIME_TO_LIVE;
        }
    }

    /// Ignores holds below `compacted`, whose readers must start again anyway.
    pub(crate) fn needed(&self, compacted: Revision, now: Instant) -> Needed {
        let live =
            self.by_reader.values().filter(|(revision, expiry)| now < *expiry && *revision >= compacted);
        Needed {
            oldest: live.map(|(revision, _)| *revision).min(),
            is_incomplete: now < self.incomplete_until,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn holds_are_unknown_after_a_start_and_expire() {
        let mut holds = Holds::default();
        assert_eq!(holds.needed(Revision(0), Instant::now()), Needed::UNKNOWN);
        let now = Instant::now() + TIME_TO_LIVE;
        for (reader, revision) in [(1, 5), (2, 9), (1, 7)] {
            holds.renew(reader, Revision(revision), now);
        }
        assert_eq!(
            holds.needed(Revision(0), now),
            Needed { oldest: Some(Revision(7)), is_incomplete: false }
        );
        assert_eq!(holds.needed(Revision(8), now).oldest, Some(Revision(9)));
        assert_eq!(holds.needed(Revision(0), now + TIME_TO_LIVE).oldest, None);
    }
}
