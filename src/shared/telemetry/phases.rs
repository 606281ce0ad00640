//! What a traced call waits for, from one moment to the next.
//!
//! A call is in one phase at a time, and starts in [`Phase::Admission`]. The task that polls a sampled call makes its
//! [`Phases`] current, so the code below it needs no argument. Any other call pays for one read of a thread-local.
//!
//! | Call | Phases after the admission |
//! |---|---|
//! | A write on the leader | `queue`, `disk`, `quorum`, `apply` |
//! | A write on a follower | `leader` |
//! | A linearizable read | `read index` |

use std::sync::Arc;
use std::time::Instant;

use parking_lot::Mutex;

/// A call that has entered this many phases records no further wait. A lock may wait many times.
const PHASES_MAX: usize = 32;

tokio::task_local! {
    static CURRENT: Phases;
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Phase {
    /// Everything before Raft takes the request: its turn, its memory, its permissions and the quotas.
    Admission,
    /// The proposal waits for the leader's Raft thread to append it.
    Queue,
    /// The entry is neither synced on the leader nor committed.
    Disk,
    /// The entry is synced on the leader, but not committed.
    Quorum,
    /// The entry is committed, and the call waits for its result.
    Apply,
    /// A follower waits until it has applied its proposal.
    Leader,
    ReadIndex,
}

impl Phase {
    /// Returns the name of the phase's span.
    pub fn name(self) -> &'static str {
        match self {
            Phase::Admission => "admission",
            Phase::Queue => "queue",
            Phase::Disk => "disk",
            Phase::Quorum => "quorum",
            Phase::Apply => "apply",
            Phase::Leader => "leader",
            Phase::ReadIndex => "read index",
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Interval {
    pub phase: Phase,
    pub start: Instant,
    pub end: Instant,
}

/// The phases of one call, each with its start. Clones share them.
#[derive(Clone)]
pub struct Phases(Arc<Mutex<Vec<(Phase, Instant)>>>);

impl Phases {
    pub fn new(started: Instant) -> Phases {
        Phases(Arc::new(Mutex::new(vec![(Phase::Admission, started)])))
    }

    /// Returns the phases of the call that is being polled, if it is traced.
    #[inline]
    pub fn current() -> Option<Phases> {
        CURRENT.try_with(Phases::clone).ok()
    }

    /// Makes these phases current while `poll` runs.
    pub fn scope<T>(&self, poll: impl FnOnce() -> T) -> T {
        CURRENT.sync_scope(self.clone(), poll)
    }

    /// Ends the present phase, unless it is `phase`.
    pub fn enter(&self, phase: Phase) {
        let mut starts = self.0.lock();
        let Some(&(present, _)) = starts.last() else { return };
        let is_full = starts.len() >= PHASES_MAX && present == Phase::Admission;
        if present != phase && !is_full {
            starts.push((phase, Instant::now()));
        }
    }

    /// Returns the end of the call and its intervals. Later phases are ignored.
    pub fn finish(&self, was_in_admission: bool) -> (Instant, Vec<Interval>) {
        let starts = std::mem::take(&mut *self.0.lock());
        let end = Instant::now();
        (end, intervals(&starts, end, was_in_admission))
    }
}

/// An admission that leads to no wait is the handler's own work, and gets no interval. The exception is a call without
/// a wait that `was_in_admission` when it failed.
fn intervals(starts: &[(Phase, Instant)], end: Instant, was_in_admission: bool) -> Vec<Interval> {
    let ends = starts.iter().skip(1).map(|&(_, start)| start).chain([end]);
    let mut intervals: Vec<Interval> =
        starts.iter().zip(ends).map(|(&(phase, start), end)| Interval { phase, start, end }).collect();
    if !was_in_admission || intervals.len() > 1 {
        intervals.pop_if(|last| last.phase == Phase::Admission);
    }
    intervals
}

/// A traced call's wait for Raft. Dropping it ends the wait's last phase.
pub struct Wait(Phases);

impl Wait {
    /// Returns `None`, without calling `phase`, unless the call that is being polled is traced.
    #[inline]
    pub fn begin(phase: impl FnOnce() -> Phase) -> Option<Wait> {
        let phases = Phases::current()?;
        phases.enter(phase());
        Some(Wait(phases))
    }
}

impl Drop for Wait {
    fn drop(&mut self) {
        self.0.enter(Phase::Admission);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names(phases: &Phases, was_in_admission: bool) -> Vec<&'static str> {
        phases.finish(was_in_admission).1.iter().map(|interval| interval.phase.name()).collect()
    }

    #[test]
    fn a_wait_is_recorded_only_within_its_call() {
        let started = Instant::now();
        let phases = Phases::new(started);
        assert!(Wait::begin(|| Phase::Queue).is_none());
        phases.scope(|| drop(Wait::begin(|| Phase::ReadIndex)));
        phases.scope(|| drop(Wait::begin(|| Phase::Leader)));
        assert!(Phases::current().is_none());
        let (end, intervals) = phases.finish(false);
        let entered: Vec<_> = intervals.iter().map(|interval| interval.phase).collect();
        assert_eq!(entered, [Phase::Admission, Phase::ReadIndex, Phase::Admission, Phase::Leader]);
        assert!(intervals[0].start == started && intervals[3].end <= end);
        assert!(intervals.windows(2).all(|pair| pair[0].end == pair[1].start));
    }

    #[test]
    fn a_call_without_a_wait_shows_its_admission_only_if_it_fails_there() {
        assert!(names(&Phases::new(Instant::now()), false).is_empty());
        assert_eq!(names(&Phases::new(Instant::now()), true), ["admission"]);
    }

    #[test]
    fn a_call_records_a_bounded_number_of_phases() {
        let phases = Phases::new(Instant::now());
        for _ in 0..1000 {
            phases.scope(|| drop(Wait::begin(|| Phase::ReadIndex)));
        }
        assert_eq!(names(&phases, false).len(), PHASES_MAX);
    }
}
