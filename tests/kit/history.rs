//! Checks that the operations of clients are linearizable, given the cluster's event log.
//!
//! Every write has a unique value, so each event names the write that caused it, and the revisions give the only
//! possible order. No search is needed: each response must match the log at its revision, and the revisions must
//! follow real time. A wrong log cannot hide a violation, because it must still explain every response.

use std::collections::HashMap;
use std::time::Instant;

/// The revision of the first write to a new cluster.
pub const FIRST_REVISION: i64 = 2;

/// One call of a client, from before it was sent until it returned.
#[derive(Clone, Debug)]
pub struct Operation {
    pub start: Instant,
    pub end: Instant,
    pub request: Request,
    pub outcome: Outcome,
}

#[derive(Clone, Debug)]
pub enum Request {
    /// A linearizable read.
    Get {
        key: String,
    },
    Put {
        key: String,
        value: String,
    },
    CompareAndSwap {
        key: String,
        value: String,
        mod_revision: i64,
    },
}

/// What the client knows about its call.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The write was acknowledged at this revision.
    Written(i64),
    /// The comparison failed at this revision of the store.
    CompareFailed(i64),
    /// At this revision of the store, the key had this value and modification revision.
    Read(i64, Option<(String, i64)>),
    /// No member has received the request.
    Unsent,
    /// The request may take effect at any time after its start, or never.
    Unknown,
}

/// One write, as a watch reports it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Event {
    pub revision: i64,
    pub key: String,
    pub value: String,
}

/// The numbers of operations that were checked.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Summary {
    pub written: usize,
    pub unknown: usize,
    pub reads: usize,
}

/// Checks `operations` against `log`, which has every event of their keys.
pub fn check(operations: &[Operation], log: &[Event]) -> Result<Summary, String> {
    check_order(log)?;
    let points = match_writes(operations, log)?;
    check_responses(&points, log)?;
    check_real_time(&points)?;
    let count = |wanted: fn(&Outcome) -> bool| operations.iter().filter(|op| wanted(&op.outcome)).count();
    Ok(Summary {
        written: count(|outcome| matches!(outcome, Outcome::Written(_))),
        unknown: count(|outcome| matches!(outcome, Outcome::Unknown)),
        reads: count(|outcome| matches!(outcome, Outcome::Read(..))),
    })
}

/// Checks that the revisions of `events` rise.
pub fn check_order(events: &[Event]) -> Result<(), String> {
    match events.windows(2).find(|pair| pair[0].revision >= pair[1].revision) {
        Some(pair) => Err(format!("events are out of order or repeated: {:?}, then {:?}", pair[0], pair[1])),
        None => Ok(()),
    }
}

/// Checks that a watch of all writes delivered each revision once and in order, and that it agrees with the log.
pub fn check_watch(events: &[Event], log: &[Event]) -> Result<(), String> {
    if let Some((revision, event)) =
        (FIRST_REVISION..).zip(events).find(|(revision, event)| event.revision != *revision)
    {
        return Err(format!("expected revision {revision}, received {event:?}"));
    }
    match events.iter().zip(log).find(|(event, logged)| event != logged) {
        Some((event, logged)) => Err(format!("received {event:?}, but the event log has {logged:?}")),
        None => Ok(()),
    }
}

/// The linearization point of an operation.
struct Point<'a> {
    operation: &'a Operation,
    revision: i64,
    is_write: bool,
}

impl Point<'_> {
    /// Returns the revision of the state that the operation saw.
    fn observed_revision(&self) -> i64 {
        self.revision - i64::from(self.is_write)
    }
}

/// Matches writes and events one to one. Returns the points of the operations that had a response or an effect.
fn match_writes<'a>(operations: &'a [Operation], log: &[Event]) -> Result<Vec<Point<'a>>, String> {
    let mut unmatched = HashMap::new();
    for event in log {
        if let Some(first) = unmatched.insert((&event.key, &event.value), event.revision) {
            return Err(format!("{event:?} was applied twice, first at revision {first}"));
        }
    }
    let mut points = Vec::new();
    for operation in operations {
        let applied = match &operation.request {
            Request::Get { .. } => None,
            Request::Put { key, value } | Request::CompareAndSwap { key, value, .. } => {
                unmatched.remove(&(key, value))
            }
        };
        let revision = match (&operation.outcome, applied) {
            (Outcome::Written(revision), _) if applied != Some(*revision) => {
                return Err(format!("{operation:?} is lost: the log has it at {applied:?}"));
            }
            (Outcome::Written(_) | Outcome::Unknown, Some(revision)) => revision,
            (_, Some(revision)) => {
                return Err(format!(
                    "{operation:?} was refused or never sent, but applied at revision {revision}"
                ));
            }
            (Outcome::Read(revision, _) | Outcome::CompareFailed(revision), None) => *revision,
            (_, None) => continue,
        };
        points.push(Point { operation, revision, is_write: applied.is_some() });
    }
    if unmatched.is_empty() { Ok(points) } else { Err(format!("no client wrote {unmatched:?}")) }
}

/// Checks each read and each comparison against the state that it saw.
fn check_responses(points: &[Point<'_>], log: &[Event]) -> Result<(), String> {
    let mut by_key: HashMap<&str, Vec<&Event>> = HashMap::new();
    for event in log {
        by_key.entry(&event.key).or_default().push(event);
    }
    for point in points {
        let Operation { request, outcome, .. } = point.operation;
        let (Request::Get { key } | Request::CompareAndSwap { key, .. }) = request else { continue };
        let events = by_key.get(key.as_str()).map(Vec::as_slice).unwrap_or_default();
        let current =
            events[..events.partition_point(|event| event.revision <= point.observed_revision())].last();
        let is_right = match request {
            Request::CompareAndSwap { mod_revision, .. } => {
                point.is_write == (current.map_or(0, |event| event.revision) == *mod_revision)
            }
            _ => {
                *outcome
                    == Outcome::Read(
                        point.revision,
                        current.map(|event| (event.value.clone(), event.revision)),
                    )
            }
        };
        if !is_right {
            return Err(format!("{request:?} returned {outcome:?}, but the history has {current:?}"));
        }
    }
    Ok(())
}

/// Checks that each operation saw the revision of every operation that had returned before it started.
fn check_real_time(points: &[Point<'_>]) -> Result<(), String> {
    let mut by_start: Vec<&Point<'_>> = points.iter().collect();
    by_start.sort_by_key(|point| point.operation.start);
    // A write without a response may take effect after its call has returned.
    let mut by_end: Vec<&Point<'_>> =
        points.iter().filter(|point| point.operation.outcome != Outcome::Unknown).collect();
    by_end.sort_by_key(|point| point.operation.end);
    let mut returned = by_end.into_iter().peekable();
    let mut highest: Option<&Point<'_>> = None;
    for point in by_start {
        while let Some(earlier) = returned.next_if(|earlier| earlier.operation.end < point.operation.start) {
            highest = highest.filter(|highest| highest.revision >= earlier.revision).or(Some(earlier));
        }
        if let Some(earlier) = highest.filter(|earlier| earlier.revision > point.observed_revision()) {
            return Err(format!(
                "{:?} returned before {:?} started, at a later revision",
                earlier.operation, point.operation
            ));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::sync::LazyLock;
    use std::time::Duration;

    use super::Outcome::{CompareFailed, Unknown, Unsent, Written};
    use super::*;

    /// Returns an operation that lasts 5 ms.
    fn operation(start: u64, request: Request, outcome: Outcome) -> Operation {
        static ZERO: LazyLock<Instant> = LazyLock::new(Instant::now);
        let [start, end] = [start, start + 5].map(|ms| *ZERO + Duration::from_millis(ms));
        Operation { start, end, request, outcome }
    }

    fn put(start: u64, value: &str, outcome: Outcome) -> Operation {
        operation(start, Request::Put { key: "k".into(), value: value.into() }, outcome)
    }

    fn get(start: u64, revision: i64, found: Option<(&str, i64)>) -> Operation {
        let found = found.map(|(value, revision)| (value.to_owned(), revision));
        operation(start, Request::Get { key: "k".into() }, Outcome::Read(revision, found))
    }

    fn swap(start: u64, mod_revision: i64, outcome: Outcome) -> Operation {
        operation(
            start,
            Request::CompareAndSwap { key: "k".into(), value: "s".into(), mod_revision },
            outcome,
        )
    }

    fn events(writes: &[(i64, &str)]) -> Vec<Event> {
        writes
            .iter()
            .map(|&(revision, value)| Event { revision, key: "k".into(), value: value.into() })
            .collect()
    }

    #[test]
    fn a_right_history_passes() {
        let operations = [
            get(0, 1, None),
            put(10, "a", Written(2)),
            // A concurrent read may see either state.
            get(12, 1, None),
            get(12, 2, Some(("a", 2))),
            // This write takes effect after a later read, and "d" never does.
            put(20, "b", Unknown),
            put(30, "c", Unsent),
            get(40, 2, Some(("a", 2))),
            put(50, "d", Unknown),
            swap(70, 3, Written(4)),
            swap(80, 3, CompareFailed(4)),
        ];
        let summary = check(&operations, &events(&[(2, "a"), (3, "b"), (4, "s")]));
        assert_eq!(summary, Ok(Summary { written: 2, unknown: 2, reads: 4 }));
    }

    #[test]
    fn every_kind_of_wrong_history_is_found() {
        let a = || put(10, "a", Written(2));
        for (expected, operations, log) in [
            ("is lost", vec![a()], vec![]),
            ("is lost", vec![a(), put(10, "b", Unknown)], vec![(2, "b"), (3, "a")]),
            ("is lost", vec![a(), put(20, "b", Written(2))], vec![(2, "a")]),
            ("applied twice", vec![put(0, "a", Unknown)], vec![(2, "a"), (3, "a")]),
            ("out of order", vec![put(0, "a", Unknown)], vec![(3, "a"), (3, "a")]),
            ("never sent", vec![put(0, "a", Unsent)], vec![(2, "a")]),
            ("refused", vec![swap(0, 9, CompareFailed(1))], vec![(2, "s")]),
            ("no client wrote", vec![], vec![(2, "a")]),
            ("the history has", vec![a(), get(20, 2, None)], vec![(2, "a")]),
            ("the history has", vec![a(), get(20, 3, Some(("a", 3)))], vec![(2, "a")]),
            ("the history has", vec![a(), get(20, 2, Some(("x", 2)))], vec![(2, "a")]),
            ("the history has", vec![a(), swap(20, 0, Written(3))], vec![(2, "a"), (3, "s")]),
            ("the history has", vec![a(), swap(20, 0, Unknown)], vec![(2, "a"), (3, "s")]),
            ("the history has", vec![a(), swap(20, 2, CompareFailed(2))], vec![(2, "a")]),
            ("later revision", vec![a(), get(20, 1, None)], vec![(2, "a")]),
            ("later revision", vec![a(), get(0, 2, Some(("a", 2)))], vec![(2, "a")]),
            ("later revision", vec![put(10, "a", Unknown), get(0, 2, Some(("a", 2)))], vec![(2, "a")]),
            ("later revision", vec![put(0, "b", Written(3)), a()], vec![(2, "a"), (3, "b")]),
            ("later revision", vec![get(0, 5, None), get(10, 4, None)], vec![]),
        ] {
            let error = check(&operations, &events(&log)).expect_err(expected);
            assert!(error.contains(expected), "{error:?} should contain {expected:?}");
        }
    }

    #[test]
    fn watch_check_rejects_gaps_duplicates_reordering_and_divergence() {
        let log = events(&[(2, "a"), (3, "b"), (4, "c")]);
        assert_eq!(check_watch(&log, &log), Ok(()));
        for wrong in [[(2, "a"), (4, "c")], [(2, "a"), (2, "a")], [(3, "b"), (2, "a")], [(2, "a"), (3, "x")]]
        {
            assert!(check_watch(&events(&wrong), &log).is_err(), "{wrong:?}");
        }
    }
}
