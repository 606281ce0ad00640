//! The audit log: one JSON line for each write or administrative call, written when the call ends.
//!
//! A call that may have changed something is always recorded, with all of its writes. A refused call lists only its
//! first writes, and its record is throttled unless the caller is identified.

use std::num::NonZero;
use std::sync::Arc;
use std::time::{Duration, Instant};

use kvorum_telemetry::logs::{self, Queue, Throttle};
use kvorum_telemetry::metrics::code_name;
use parking_lot::Mutex;
use serde::Serialize;
use serde_json::Value;
use tonic::Code;

use super::describe::{KeyUse, Operation, Outcome};
use super::{Principal, Trace, printable};

const REFUSED_WRITES_MAX: usize = 4;

#[derive(Clone)]
pub(crate) struct AuditLog(Arc<AuditState>);

struct AuditState {
    queue: Queue,
    member: String,
    /// Locked until a record is queued, so that the numbers are in order.
    sequence: Mutex<u64>,
    /// For the refused calls of unidentified callers.
    throttle: Mutex<Throttle>,
}

/// It begins like a line of the server's log, so that both can go to one collector.
#[derive(Serialize)]
#[serde(rename_all = "kebab-case")]
struct Record<'a> {
    level: &'static str,
    ts: String,
    msg: &'static str,
    member: &'a str,
    /// Counts from 1 at each start, so a gap shows dropped records.
    sequence: u64,
    protocol: &'static str,
    method: &'a str,
    remote: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    certificate: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    user: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    credential: Option<&'static str>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    writes: Vec<WriteRecord>,
    #[serde(skip_serializing_if = "Option::is_none")]
    omitted_writes: Option<NonZero<usize>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    arguments: Option<&'a Value>,
    code: &'a str,
    #[serde(flatten)]
    outcome: Option<&'a Outcome>,
    took_micros: u128,
    /// The throttled records since the last one that passed.
    #[serde(skip_serializing_if = "Option::is_none")]
    suppressed: Option<NonZero<u64>>,
}

#[derive(Serialize)]
#[serde(rename_all = "kebab-case")]
struct WriteRecord {
    op: Operation,
    key: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    range_end: String,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    truncated: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    branch: Option<&'static str>,
}

impl WriteRecord {
    fn of(key: &KeyUse) -> WriteRecord {
        WriteRecord {
            op: key.operation,
            key: printable(&key.span.key),
            range_end: printable(&key.span.range_end),
            truncated: key.is_truncated,
            branch: key.branch,
        }
    }
}

impl AuditLog {
    pub(crate) fn open(output: &logs::Output, member: &str) -> Result<AuditLog, logs::Error> {
        let queue = Queue::open_audit(output)?;
        let throttle = Mutex::new(Throttle::new("audit"));
        Ok(AuditLog(Arc::new(AuditState {
            queue,
            member: member.to_owned(),
            sequence: Mutex::new(0),
            throttle,
        })))
    }

    pub(in crate::rpc) fn record_call(&self, path: &str, trace: &Trace, code: Code, took: Duration) {
        let protocol = if trace.origin.is_gateway { "gateway" } else { "grpc" };
        self.record(protocol, path, trace, code_name(code as i32), trace.may_have_effect(code), took);
    }

    pub(in crate::rpc) fn record(
        &self,
        protocol: &'static str,
        method: &str,
        trace: &Trace,
        code: &str,
        may_have_effect: bool,
        took: Duration,
    ) {
        let mut throttle = (!may_have_effect && !trace.is_identified()).then(|| self.0.throttle.lock());
        let Some(suppressed) = throttle.as_mut().map_or(Some(0), |throttle| throttle.admit(Instant::now()))
        else {
            return;
        };
        let mut unlisted = trace.keys().iter().filter(|key| key.is_write());
        let writes_max = if may_have_effect { usize::MAX } else { REFUSED_WRITES_MAX };
        let writes = unlisted.by_ref().take(writes_max).map(WriteRecord::of).collect();
        let (request, principal) = (trace.request.get(), trace.principal.get());
        let mut sequence = self.0.sequence.lock();
        *sequence += 1;
        let record = Record {
            level: "info",
            ts: logs::now(),
            msg: "audit",
            member: &self.0.member,
            sequence: *sequence,
            protocol,
            method,
            remote: trace.origin.remote(),
            certificate: trace.origin.certificate.as_deref(),
            user: principal.and_then(Principal::printable_user),
            credential: principal.map(|principal| principal.credential),
            writes,
            omitted_writes: NonZero::new(unlisted.count()),
            arguments: request.map(|request| &request.arguments).filter(|arguments| !arguments.is_null()),
            code,
            outcome: trace.outcome.get(),
            took_micros: took.as_micros(),
            suppressed: NonZero::new(suppressed),
        };
        let mut line = serde_json::to_vec(&record).expect("a record is valid JSON");
        line.push(b'\n');
        self.0.queue.push(&line);
        if let Some(mut throttle) = throttle {
            throttle.charge(line.len(), Instant::now());
        }
    }
}
