//! Checks the recorded client operations and watch events.
//!
//! Every write has a unique value, so the final event log shows whether a write without a response took effect.
//! etcd's robustness tests resolve such writes in the same way, which keeps Porcupine's search small. A wrong
//! event log cannot hide a violation, because Porcupine must still explain every response that a client received.

use std::collections::HashMap;

use serde::Serialize;

use crate::common::bench::Bench;
use crate::common::history::Event;
use crate::common::member::PATIENCE;
use crate::common::process::run;
use crate::common::tools::tool;
use crate::testbed::launch;

/// The revision of the first write to a new cluster.
pub(crate) const FIRST_REVISION: i64 = 2;

/// One client call, in the format of `tests/tools/porcupine`. Times are microseconds since the test started.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Operation {
    pub(crate) member: String,
    pub(crate) start: i64,
    pub(crate) end: i64,
    pub(crate) request: Request,
    /// `None` if the call failed.
    pub(crate) response: Option<Response>,
}

#[derive(Clone, Debug, Serialize)]
#[serde(tag = "kind")]
pub(crate) enum Request {
    Get { key: String },
    Put { key: String, value: String },
    CompareAndSwap { key: String, value: String, mod_revision: i64 },
}

#[derive(Clone, Debug, Default, Serialize)]
pub(crate) struct Response {
    /// The revision of the store.
    pub(crate) revision: i64,
    pub(crate) written: bool,
    /// The result of a `Get`. A missing key has an empty value and revision 0.
    pub(crate) value: String,
    pub(crate) mod_revision: i64,
}

impl Response {
    pub(crate) fn written_at(revision: i64) -> Response {
        Response { revision, written: true, ..Response::default() }
    }
}

/// Checks that a watch delivered each revision once and in order, and that it agrees with the event log.
pub(crate) fn check_watch(events: &[Event], log: &[Event]) -> Result<(), String> {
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

/// Matches writes and events one to one. Gives a response to the failed calls that took effect, and drops the rest.
pub(crate) fn resolve_writes(
    mut operations: Vec<Operation>,
    log: &[Event],
) -> Result<Vec<Operation>, String> {
    let mut unmatched = HashMap::new();
    for event in log {
        if let Some(first) = unmatched.insert((event.key.clone(), event.value.clone()), event.revision) {
            return Err(format!("{event:?} was already applied at revision {first}"));
        }
    }
    let end = operations.iter().map(|operation| operation.end).max().unwrap_or(0);
    for operation in &mut operations {
        let (Request::Put { key, value } | Request::CompareAndSwap { key, value, .. }) = &operation.request
        else {
            continue;
        };
        let applied = unmatched.remove(&(key.clone(), value.clone()));
        match &operation.response {
            Some(response) if response.written.then_some(response.revision) == applied => {}
            Some(_) => return Err(format!("the event log has revision {applied:?} for {operation:?}")),
            None => (operation.end, operation.response) = (end, applied.map(Response::written_at)),
        }
    }
    if !unmatched.is_empty() {
        return Err(format!("no client wrote {unmatched:?}"));
    }
    operations.retain(|operation| operation.response.is_some());
    Ok(operations)
}

/// Runs Porcupine on resolved operations.
pub(crate) async fn check_linearizable(bench: &Bench, operations: &[Operation]) -> Result<(), String> {
    let path = bench.folder().join("history.json");
    std::fs::write(&path, serde_json::to_vec(operations).expect("encode the history"))
        .expect("write the history");
    match run(&launch(bench, tool("porcupine"), vec![path.display().to_string()]), PATIENCE).await {
        (Some(0), _) => Ok(()),
        (_, output) => Err(output),
    }
}

mod tests {
    use super::*;
    use crate::common::bench::{Turn, story};

    fn operation(start: i64, request: Request, response: Option<Response>) -> Operation {
        Operation { member: "m0".into(), start, end: start + 5, request, response }
    }

    fn put(start: i64, value: &str, revision: Option<i64>) -> Operation {
        operation(
            start,
            Request::Put { key: "k".into(), value: value.into() },
            revision.map(Response::written_at),
        )
    }

    fn get(start: i64, value: &str, revision: i64) -> Operation {
        let response = Response { revision, written: false, value: value.into(), mod_revision: revision };
        operation(start, Request::Get { key: "k".into() }, Some(response))
    }

    fn swap(start: i64, mod_revision: i64, revision: i64) -> Operation {
        let request = Request::CompareAndSwap { key: "k".into(), value: "c".into(), mod_revision };
        operation(start, request, Some(Response::written_at(revision)))
    }

    fn events(writes: &[(i64, &str)]) -> Vec<Event> {
        writes
            .iter()
            .map(|&(revision, value)| Event { revision, key: "k".into(), value: value.into() })
            .collect()
    }

    #[test]
    fn porcupine_rejects_wrong_histories() {
        story(Turn::Shared, PATIENCE, async |bench| {
            let check = async |last| {
                check_linearizable(bench, &[put(10, "a", Some(2)), put(20, "b", Some(3)), last]).await
            };
            for valid in [get(22, "a", 2), get(22, "b", 3), get(30, "b", 3), swap(30, 3, 4)] {
                assert_eq!(check(valid).await, Ok(()));
            }
            for (name, wrong) in [
                ("stale read", get(30, "a", 2)),
                ("read from the future", get(0, "a", 2)),
                ("wrong value", get(30, "a", 3)),
                ("lost update", swap(30, 2, 4)),
                ("reused revision", put(30, "c", Some(3))),
            ] {
                let error = check(wrong).await.expect_err(name);
                assert!(error.contains("not linearizable"), "{name}: {error}");
            }
        });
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

    #[test]
    fn lost_repeated_and_invented_writes_are_rejected() {
        for log in [&[][..], &[(2, "a"), (3, "a")], &[(2, "a"), (3, "x")]] {
            assert!(resolve_writes(vec![put(0, "a", Some(2))], &events(log)).is_err(), "{log:?}");
        }
    }

    #[test]
    fn failed_write_may_take_effect_late_or_never() {
        let resolved = resolve_writes(vec![put(0, "a", None), put(10, "b", None)], &events(&[(2, "a")]));
        let spans: Vec<_> =
            resolved.expect("a valid history").iter().map(|put| (put.start, put.end)).collect();
        assert_eq!(spans, [(0, 15)]);
    }
}
