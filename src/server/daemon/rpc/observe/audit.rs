//! The audit log: one JSON line for each write or administrative call, written when the call ends.

use std::sync::Arc;
use std::time::{Duration, Instant};

use axum::Router;
use axum::extract::{Request, State};
use axum::middleware::{self, Next};
use axum::response::Response;
use kvorum_telemetry::logs::{self, Queue};
use kvorum_telemetry::metrics::code_name;
use parking_lot::Mutex;
use serde::Serialize;
use serde_json::Value;
use tonic::Code;

use super::describe::{KeyUse, Operation, Outcome};
use super::{Origin, Principal, Trace, printable};
use crate::rpc::AuthOptions;

#[derive(Clone)]
pub(crate) struct AuditLog(Arc<Inner>);

struct Inner {
    queue: Queue,
    member: String,
    /// Locked until a record is queued, so that the numbers are in order.
    sequence: Mutex<u64>,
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
    user: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    credential: Option<&'static str>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    writes: Vec<Write>,
    #[serde(skip_serializing_if = "Option::is_none")]
    arguments: Option<&'a Value>,
    code: &'a str,
    #[serde(flatten)]
    outcome: Option<&'a Outcome>,
    took_micros: u128,
}

#[derive(Serialize)]
#[serde(rename_all = "kebab-case")]
struct Write {
    op: Operation,
    key: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    range_end: String,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    truncated: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    branch: Option<&'static str>,
}

impl Write {
    fn of(key: &KeyUse) -> Write {
        Write {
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
        Ok(AuditLog(Arc::new(Inner { queue, member: member.to_owned(), sequence: Mutex::new(0) })))
    }

    pub(in crate::rpc) fn record_call(&self, path: &str, trace: &Trace, code: Code, took: Duration) {
        let protocol = if trace.origin.is_gateway { "gateway" } else { "grpc" };
        self.record(protocol, path, trace, code_name(code as i32), took);
    }

    /// Records the requests to `/kvorum/` that may change something, whether or not `router` serves them.
    pub(crate) fn wrap_routes(&self, router: Router, auth: &AuthOptions) -> Router {
        router.layer(middleware::from_fn_with_state(Arc::new((self.clone(), auth.clone())), record_route))
    }

    fn record(&self, protocol: &'static str, method: &str, trace: &Trace, code: &str, took: Duration) {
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
            user: principal.and_then(Principal::printable_user),
            credential: principal.map(|principal| principal.credential),
            writes: trace.keys().iter().filter(|key| key.is_write()).map(Write::of).collect(),
            arguments: request.map(|request| &request.arguments).filter(|arguments| !arguments.is_null()),
            code,
            outcome: trace.outcome.get(),
            took_micros: took.as_micros(),
        };
        let mut line = serde_json::to_vec(&record).expect("a record is valid JSON");
        line.push(b'\n');
        self.0.queue.push(&line);
    }
}

/// An HTTP request that is recorded when it is dropped, so also if its client disconnects.
struct RouteCall<'a> {
    log: &'a AuditLog,
    method: String,
    origin: Origin,
    principal: Principal,
    code: String,
    started: Instant,
}

impl Drop for RouteCall<'_> {
    fn drop(&mut self) {
        let trace = Trace::identified(self.origin, self.principal.clone());
        self.log.record("http", &self.method, &trace, &self.code, self.started.elapsed());
    }
}

async fn record_route(
    State(state): State<Arc<(AuditLog, AuthOptions)>>,
    request: Request,
    next: Next,
) -> Response {
    if request.method().is_safe() || !request.uri().path().starts_with("/kvorum/") {
        return next.run(request).await;
    }
    let (log, auth) = &*state;
    let mut call = RouteCall {
        log,
        method: printable(format!("{} {}", request.method(), request.uri().path())),
        origin: Origin::of(request.extensions()),
        principal: auth.principal_without_store(request.headers(), request.extensions()),
        code: code_name(Code::Cancelled as i32).to_owned(),
        started: Instant::now(),
    };
    let response = next.run(request).await;
    call.code = response.status().as_str().to_owned();
    if let Some(principal) = response.extensions().get::<Principal>() {
        call.principal = principal.clone();
    }
    drop(call);
    response
}
