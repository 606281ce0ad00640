//! Tells whether this member or another program has filled a volume. Does no I/O.
//!
//! Whatever is used on the volume and is not in the member's own files belongs to its *neighbours*. They are to blame if
//! they have taken a significant amount recently, or more than the member since it started. A volume that they have
//! always shared is simply smaller.

use std::time::Duration;

use tokio::time::Instant;

/// "Recently" is between one and two of these.
const PERIOD: Duration = Duration::from_secs(3600);

/// One measurement. The member's files change meanwhile, so their size is known only within limits.
#[derive(Clone, Copy, Debug)]
pub(super) struct Sample {
    pub at: Instant,
    pub used: u64,
    pub own_min: u64,
    pub own_max: u64,
}

/// The lowest use of one volume.
#[derive(Clone, Copy, Debug)]
pub(super) struct History {
    own: u64,
    others: u64,
    /// In this period and in the one before.
    recent_others: [u64; 2],
    period_began: Instant,
}

impl History {
    pub(super) fn new(first: &Sample) -> Self {
        let others = first.used.saturating_sub(first.own_min);
        Self { own: first.own_max, others, recent_others: [others; 2], period_began: first.at }
    }

    pub(super) fn add(&mut self, sample: &Sample) {
        let now = Self::new(sample);
        if sample.at - self.period_began >= PERIOD {
            (self.recent_others, self.period_began) = ([now.others, self.recent_others[0]], sample.at);
        }
        (self.own, self.others) = (self.own.min(now.own), self.others.min(now.others));
        self.recent_others[0] = self.recent_others[0].min(now.others);
    }

    /// Returns whether the neighbours have filled the volume. Growth below `significant` may be the file system's own.
    pub(super) fn blames_neighbours(&self, now: &Sample, significant: u64) -> bool {
        let others = now.used.saturating_sub(now.own_max);
        let recent_growth = others.saturating_sub(self.recent_others[0].min(self.recent_others[1]));
        let own_growth = now.own_min.saturating_sub(self.own);
        recent_growth >= significant || others.saturating_sub(self.others) >= significant.max(own_growth)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Follows the sizes of the member and of its neighbours, one pair for each hour.
    fn is_blamed(sizes: &[(u64, u64)]) -> bool {
        let start = Instant::now();
        let sample = |(hour, &(own, others)): (u32, &(u64, u64))| Sample {
            at: start + hour * PERIOD,
            used: own + others,
            own_min: own,
            own_max: own,
        };
        let samples: Vec<_> = (0..).zip(sizes).map(sample).collect();
        let mut history = History::new(&samples[0]);
        samples.iter().for_each(|sample| history.add(sample));
        history.blames_neighbours(samples.last().unwrap(), 20)
    }

    #[test]
    fn neighbours_are_blamed_for_recent_or_steady_growth() {
        assert!(is_blamed(&[(10, 0), (900, 0), (900, 100)]), "after a large load");
        assert!(is_blamed(&[(10, 0), (10, 10), (10, 20), (11, 30), (11, 40)]), "a slow log file");
        assert!(!is_blamed(&[(10, 500), (250, 505), (500, 510)]), "a volume that was always shared");
        assert!(!is_blamed(&[(10, 0), (200, 100), (500, 100), (700, 100), (900, 100)]), "long ago");
    }

    #[test]
    fn files_that_change_during_a_measurement_are_not_the_neighbours() {
        let at = Instant::now();
        let history = History::new(&Sample { at, used: 100, own_min: 100, own_max: 164 });
        assert!(!history.blames_neighbours(&Sample { at, used: 1000, own_min: 936, own_max: 1000 }, 20));
    }
}
