//! Gives each revision a time at which the cluster did not have it yet.
//!
//! A linearizable read that starts at time `t` and returns revision 7 shows that revision 8 was acknowledged after
//! `t`. That stays true however late the watch delivers revision 8.

use std::collections::VecDeque;

use jiff::Timestamp;

/// Limits the memory while the watch is far behind. A dropped read only widens a gap.
const READS_MAX: usize = 4096;

pub(super) struct Heads {
    /// The time of the last read that returned a revision below the last one asked for.
    bound: Timestamp,
    /// Later reads, in order of revision.
    reads: VecDeque<(i64, Timestamp)>,
}

impl Heads {
    pub(super) fn new(bound: Timestamp) -> Self {
        Self { bound, reads: VecDeque::new() }
    }

    /// Records a read that started at `time`.
    pub(super) fn record(&mut self, revision: i64, time: Timestamp) {
        let is_full = self.reads.len() >= READS_MAX;
        match self.reads.back_mut() {
            Some((last, at)) if *last == revision => *at = time.max(*at),
            Some((last, _)) if *last > revision || is_full => {}
            _ => self.reads.push_back((revision, time)),
        }
    }

    /// Call it with revisions that do not decrease.
    pub(super) fn not_before(&mut self, revision: i64) -> Timestamp {
        while let Some((_, time)) = self.reads.pop_front_if(|(head, _)| *head < revision) {
            self.bound = self.bound.max(time);
        }
        self.bound
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_read_of_an_earlier_revision_bounds_a_time() {
        let second = |second| Timestamp::from_second(second).unwrap();
        let mut heads = Heads::new(second(1));
        for (revision, time) in [(5, 2), (5, 3), (8, 4), (9, 5)] {
            heads.record(revision, second(time));
        }
        assert_eq!([5, 6, 8, 9, 20].map(|revision| heads.not_before(revision)), [1, 3, 3, 4, 5].map(second));
    }
}
