//! Both tables against a log of terms, stamps and writes.

use super::*;

#[derive(Clone, Default)]
struct Log {
    timeline: Timeline,
    index: u64,
    term: u64,
    revision: i64,
    id: u64,
    unix_millis: i64,
}

impl Log {
    fn elect(&mut self, id: u64) -> &mut Self {
        (self.index, self.term, self.id) = (self.index + 1, self.term + 1, id);
        self.timeline.begin_term(LogIndex(self.index), Term(self.term), Revision(self.revision));
        self
    }

    fn stamp(&mut self, elapsed_millis: u64) -> &mut Self {
        (self.index, self.unix_millis) = (self.index + 1, self.unix_millis + elapsed_millis as i64);
        let previous_index = self.timeline.stamp_index;
        let stamp =
            Stamp { leadership: self.id, unix_millis: self.unix_millis, elapsed_millis, previous_index };
        self.timeline.stamp(LogIndex(self.index), Term(self.term), Revision(self.revision), &stamp);
        self
    }

    fn write(&mut self, count: u64) -> &mut Self {
        (self.index, self.revision) = (self.index + count, self.revision + count as i64);
        self
    }

    fn leaderships(&self) -> Vec<Leadership> {
        self.timeline.leaderships(LogIndex(self.index), Revision(self.revision))
    }

    fn writers(&self) -> Vec<(u64, i64, i64)> {
        self.leaderships()
            .iter()
            .filter_map(|row| Some((row.id, row.revisions?.first, row.revisions?.last)))
            .collect()
    }

    fn times(&self) -> Vec<[i64; 4]> {
        let row = |row: RevisionTimes| {
            [
                row.revisions.unwrap().first,
                row.revisions.unwrap().last,
                row.earliest_unix_millis,
                row.latest_unix_millis,
            ]
        };
        self.timeline.times(Revision(self.revision)).into_iter().map(row).collect()
    }

    fn revision_at(&self, running_millis: u64) -> Option<i64> {
        self.timeline.revision_at(running_millis, Revision(self.revision)).map(|revision| revision.0)
    }
}

#[test]
fn only_different_ids_at_one_index_conflict() {
    let mut intact = Log::default();
    let mut rolled_back = intact.elect(7).stamp(0).write(3).clone();
    let all = intact.elect(8).stamp(0).write(2).leaderships();
    for harmless in [&rolled_back.leaderships(), &all[1..], &[]] {
        assert_eq!((find_conflict(&all, harmless), find_conflict(harmless, &all)), (None, None));
    }
    // The same term, indexes and revisions.
    let other = rolled_back.elect(9).stamp(0).write(2).leaderships();
    assert_eq!([find_conflict(&all, &other), find_conflict(&other[1..], &all)], [Some(LogIndex(6)); 2]);
}

#[test]
fn revisions_without_a_stamp_of_their_term_are_unknown() {
    let mut log = Log::default();
    log.write(2).elect(7).stamp(5000).write(1).elect(8).write(2).stamp(4000).write(1);
    assert_eq!(log.writers(), [(7, 3, 3), (8, 6, 6)]);
    assert_eq!(log.times(), [[3, 3, 5000, 6000], [6, 6, 9000, 10_000]]);
    assert_eq!(
        [4999, 5000, 8999, 9000, 10_000].map(|time| log.revision_at(time)),
        [None, Some(2), Some(3), Some(5), Some(6)]
    );
    log.timeline.compact(Revision(3));
    assert_eq!(log.times().len(), 2);
    log.timeline.compact(Revision(4));
    assert_eq!((log.times().len(), log.writers().len()), (1, 2));
}

#[test]
fn imported_revisions_have_no_time() {
    let mut log = Log::default();
    log.elect(7).stamp(0).write(50).timeline.note_load(Revision(50));
    log.stamp(1000).write(5).timeline.note_replay();
    log.stamp(1000).write(1);
    assert_eq!((log.times(), log.writers()), (vec![[56, 56, 2000, 3000]], vec![(7, 51, 56)]));
}

#[test]
fn running_time_ignores_the_wall_clock_and_counts_nothing_twice() {
    let mut log = Log::default();
    log.elect(7).stamp(3000).write(1).unix_millis += 86_400_000;
    log.elect(8).stamp(2000);
    let overlapping = Stamp { leadership: 8, unix_millis: 0, elapsed_millis: 2500, previous_index: 2 };
    log.timeline.stamp(LogIndex(9), Term(2), Revision(1), &overlapping);
    assert_eq!(log.timeline.running_millis, 5000);
}

#[test]
fn elections_without_writes_displace_no_writer() {
    let mut log = Log::default();
    log.elect(1).stamp(0).write(1);
    (2..3000).for_each(|id| _ = log.elect(id).stamp(0));
    assert_eq!((log.writers(), log.leaderships().len()), (vec![(1, 1, 1)], LEADERSHIPS_MAX - 1));
}

#[test]
fn thinned_times_stay_true_and_recent_ones_stay_exact() {
    let mut log = Log::default();
    log.elect(1);
    (0..6000).for_each(|_| _ = log.stamp(1000).write(1));
    assert_eq!(log.times().len(), times::SPANS_MAX);
    for [first, last, earliest, latest] in log.times() {
        assert_eq!((earliest, latest), (1000 * first, 1000 * last + 1000));
        assert!(last - first <= (6000 - last) / 100, "{first} to {last}");
        assert!(first % 64 != 0 || log.revision_at(earliest as u64) == Some(first - 1));
    }
}
