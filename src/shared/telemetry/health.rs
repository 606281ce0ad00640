//! `/health`, `/livez`, `/readyz`, `/version` and `/metrics`, answered as etcd answers them.
//!
//! The routes know nothing of the server: it lends its facts by [`Facts`], and others when it has others.
//! `/livez` asks this member alone, so that no probe kills members because the cluster has lost its quorum.
//!
//! Ours alone is `wait`: with `/readyz?wait=4s` a member that is not ready yet answers in the moment in which it is,
//! or after that time. Whoever has to know soon needs not ask often.

use std::collections::BTreeSet;
use std::fmt::Write;
use std::future::{self, Future};
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::extract::{RawQuery, State};
use axum::http::{HeaderMap, HeaderValue, Method, StatusCode, Uri, header};
use axum::response::{IntoResponse, Response};
use axum::routing::any;
use kvorum_core::duration::GoDuration;
use kvorum_core::membership::{Alarm, AlarmKind};
use kvorum_core::types::{ETCD_VERSION, KVORUM_VERSION};
use serde_json::json;
use tokio::sync::{Mutex, watch};
use tokio::time::{Instant, sleep_until, timeout_at};

use super::http_guard::{plain, redirect_to_clean_path};
use super::metrics::Metrics;
use super::scrape;

/// What the server says about itself when it is asked. Errors are the texts that clients would see.
pub trait Facts: Send + Sync + 'static {
    fn has_leader(&self) -> bool;
    /// What `/health` says without a leader.
    fn leaderless(&self) -> String {
        "RAFT NO LEADER".to_owned()
    }
    fn is_learner(&self) -> bool;
    fn alarms(&self) -> Vec<Alarm>;
    /// Whether this member alone can answer a read; in every held state it can.
    fn serializable_read(&self) -> Result<(), String>;
    /// Whether the cluster can answer a read through this member; bounded by the request timeout.
    fn linearizable_read(&self) -> Pin<Box<dyn Future<Output = Result<(), String>> + Send + '_>>;
    /// None until the members agreed on one.
    fn cluster_version(&self) -> Option<String>;
    /// Sets the metrics that are readings of state.
    fn refresh(&self, metrics: &Metrics);
    /// Resolves when a check that has failed is worth another try; never, where only other facts can help.
    fn may_be_better(&self) -> Pin<Box<dyn Future<Output = ()> + Send + '_>> {
        Box::pin(future::pending())
    }
}

/// The facts that hold now: before a member runs it has others than afterwards.
#[derive(Clone)]
pub struct Latest(watch::Sender<Arc<dyn Facts>>);

impl Latest {
    pub fn new(facts: Arc<dyn Facts>) -> Self {
        Self(watch::Sender::new(facts))
    }

    pub fn replace(&self, facts: Arc<dyn Facts>) {
        self.0.send_replace(facts);
    }

    fn get(&self) -> Arc<dyn Facts> {
        Arc::clone(&self.0.borrow())
    }
}

#[derive(Clone)]
struct Served {
    facts: Latest,
    metrics: Metrics,
}

/// What the client port serves.
pub fn routes(facts: Latest, metrics: Metrics) -> Router {
    probe_routes(facts.clone(), metrics.clone(), Metrics::render_for_clients)
        .merge(version_route(facts, metrics))
        .route("/debug/vars", any(debug_vars))
}

/// What `--listen-metrics-urls` serves: probes and metrics.
pub fn metrics_routes(facts: Latest, metrics: Metrics) -> Router {
    probe_routes(facts, metrics, Metrics::render)
}

fn probe_routes(facts: Latest, metrics: Metrics, render: fn(&Metrics) -> String) -> Router {
    let show = move |State(served): State<Served>, request: HeaderMap| show_metrics(served, request, render);
    let mut router = Router::new().route("/health", any(health)).route("/metrics", any(show));
    // Clients produce `//version` by appending a path to an endpoint with a trailing slash.
    router = router.route("//{*path}", any(async |uri: Uri| redirect_to_clean_path(&uri)));
    for probe in [&LIVEZ, &READYZ] {
        router = router.route(
            &format!("/{}", probe.kind),
            any(move |served, method, query| run_probe(probe, None, served, method, query)),
        );
        for name in probe.checks {
            let path = format!("/{}/{}", probe.kind, name.name());
            let run = move |served, method, query| run_probe(probe, Some(*name), served, method, query);
            router = router.route(&path, any(run));
        }
    }
    router.with_state(Served { facts, metrics })
}

/// `/version`; the peer port serves it too.
pub fn version_route(facts: Latest, metrics: Metrics) -> Router {
    Router::new().route("/version", any(version)).with_state(Served { facts, metrics })
}

/// Renders on the blocking pool, because counting file descriptors takes time for every connection. Scrapes take
/// turns, so a flood of them occupies one thread.
async fn show_metrics(served: Served, request: HeaderMap, render: fn(&Metrics) -> String) -> Response {
    static RENDERING: Mutex<()> = Mutex::const_new(());
    let turn = RENDERING.lock().await;
    let rendered = tokio::task::spawn_blocking(move || {
        let _turn = turn;
        served.facts.get().refresh(&served.metrics);
        scrape::respond(&request, render(&served.metrics).into_bytes())
    });
    rendered.await.unwrap_or_else(|error| {
        plain(StatusCode::INTERNAL_SERVER_ERROR, format!("cannot render the metrics: {error}\n"))
    })
}

/// Serves `/debug/vars`. Unlike etcd's, it omits the command line, which can contain a password.
async fn debug_vars(method: Method) -> Response {
    if method != Method::GET {
        return method_not_allowed();
    }
    let limit = rustix::process::getrlimit(rustix::process::Resource::Nofile).current;
    axum::Json(json!({ "file_descriptor_limit": limit })).into_response()
}

async fn version(State(served): State<Served>, method: Method) -> Response {
    if method != Method::GET {
        return method_not_allowed();
    }
    let cluster = served.facts.get().cluster_version();
    // The storage version follows the cluster's, minor by minor.
    let storage = cluster.clone().unwrap_or_else(|| "unknown".to_owned());
    let cluster = cluster.unwrap_or_else(|| "not_decided".to_owned());
    let body = format!(
        r#"{{"etcdserver":{},"etcdcluster":{},"storage":{},"kvorum":{}}}"#,
        json!(ETCD_VERSION),
        json!(cluster),
        json!(storage),
        json!(KVORUM_VERSION)
    );
    ([(header::CONTENT_TYPE, "application/json")], body).into_response()
}

async fn health(State(served): State<Served>, method: Method, RawQuery(query): RawQuery) -> Response {
    if method != Method::GET {
        return method_not_allowed();
    }
    let query = Query::parse(query);
    let verdict = judge_health(served.facts.get().as_ref(), &query).await;
    let (word, reason) = match &verdict {
        Ok(()) => ("true", ""),
        Err(reason) => ("false", reason.as_str()),
    };
    let body = format!(r#"{{"health":{},"reason":{}}}"#, json!(word), json!(reason));
    match verdict {
        Ok(()) => {
            served.metrics.health.success.inc();
            ([(header::CONTENT_TYPE, "text/plain; charset=utf-8")], body).into_response()
        }
        Err(_) => {
            served.metrics.health.failures.inc();
            tracing::warn!(output = body, status_code = 503, "/health error");
            plain(StatusCode::SERVICE_UNAVAILABLE, body + "\n")
        }
    }
}

/// Alarms, then the leader, then a read.
async fn judge_health(facts: &dyn Facts, query: &Query) -> Result<(), String> {
    for alarm in facts.alarms() {
        let name = alarm_name(alarm.kind);
        if !query.excluded.contains(name) {
            return Err(format!("ALARM {name}"));
        }
    }
    if !query.serializable && !facts.has_leader() {
        return Err(facts.leaderless());
    }
    let read = if query.serializable { facts.serializable_read() } else { facts.linearizable_read().await };
    read.map_err(|error| format!("RANGE ERROR:{error}"))
}

fn alarm_name(kind: AlarmKind) -> &'static str {
    match kind {
        AlarmKind::NoSpace => "NOSPACE",
        AlarmKind::Corrupt => "CORRUPT",
    }
}

/// A probe and its checks, in the order in which they are run and shown.
struct Probe {
    kind: &'static str,
    checks: &'static [Check],
}

static LIVEZ: Probe = Probe { kind: "livez", checks: &[Check::SerializableRead] };
static READYZ: Probe = Probe {
    kind: "readyz",
    checks: &[Check::DataCorruption, Check::SerializableRead, Check::LinearizableRead, Check::NonLearner],
};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Check {
    DataCorruption,
    SerializableRead,
    LinearizableRead,
    NonLearner,
}

impl Check {
    fn name(self) -> &'static str {
        match self {
            Check::DataCorruption => "data_corruption",
            Check::SerializableRead => "serializable_read",
            Check::LinearizableRead => "linearizable_read",
            Check::NonLearner => "non_learner",
        }
    }

    /// Without a bound it takes as long as a request may.
    async fn run_until(self, bound: Option<Instant>, facts: &dyn Facts) -> Result<(), String> {
        let run = self.run(facts);
        match bound {
            Some(bound) => timeout_at(bound, run).await.unwrap_or_else(|_| Err("check timed out".to_owned())),
            None => run.await,
        }
    }

    async fn run(self, facts: &dyn Facts) -> Result<(), String> {
        match self {
            Check::DataCorruption if facts.alarms().iter().any(|alarm| alarm.kind == AlarmKind::Corrupt) => {
                Err("alarm activated: CORRUPT".to_owned())
            }
            Check::DataCorruption => Ok(()),
            Check::SerializableRead => facts.serializable_read(),
            Check::LinearizableRead => facts.linearizable_read().await,
            Check::NonLearner if facts.is_learner() => Err("not supported for learner".to_owned()),
            Check::NonLearner => Ok(()),
        }
    }
}

/// Runs a probe, or one check of it; only a whole probe heeds `exclude`.
async fn run_probe(
    probe: &'static Probe,
    only: Option<Check>,
    State(served): State<Served>,
    method: Method,
    RawQuery(query): RawQuery,
) -> Response {
    if method != Method::GET {
        return method_not_allowed();
    }
    let query = Query::parse(query);
    let wait = match query.wait() {
        Ok(wait) => wait,
        Err(error) => return plain(StatusCode::BAD_REQUEST, error + "\n"),
    };
    let wanted = |check: &Check| match only {
        Some(only) => *check == only,
        None => !query.excluded.contains(check.name()),
    };
    let checks: Vec<_> = probe.checks.iter().copied().filter(wanted).collect();
    let results = run_within(wait, &checks, &served.facts).await;
    let mut report = String::new();
    for (check, result) in &results {
        served.metrics.health.record(probe.kind, check.name(), result.is_ok());
        let _ = match result {
            Ok(()) => writeln!(report, "[+]{} ok", check.name()),
            Err(error) => writeln!(report, "[-]{} failed: {error}", check.name()),
        };
    }
    if has_failed(&results) {
        tracing::warn!(path = probe.kind, reason = report, status_code = 503, "health check error");
        return plain(StatusCode::SERVICE_UNAVAILABLE, report + "\n");
    }
    plain(StatusCode::OK, if query.verbose { report + "ok\n" } else { "ok\n".to_owned() })
}

type Results = Vec<(Check, Result<(), String>)>;

/// What the checks say once none fails, or when that has not come to be within `wait`.
async fn run_within(wait: Duration, checks: &[Check], latest: &Latest) -> Results {
    let until = Instant::now() + wait;
    let bound = (wait > Duration::ZERO).then_some(until);
    let mut latest = latest.0.subscribe();
    loop {
        let facts = Arc::clone(&latest.borrow_and_update());
        let mut results = Vec::with_capacity(checks.len());
        for check in checks {
            results.push((*check, check.run_until(bound, facts.as_ref()).await));
        }
        let failed = results.iter().find(|(_, result)| result.is_err());
        let Some((failed, _)) = failed.filter(|_| Instant::now() < until) else { return results };
        let succeeds = async {
            // Only this one, for others cost the cluster a read.
            while failed.run_until(bound, facts.as_ref()).await.is_err() {
                facts.may_be_better().await;
            }
        };
        tokio::select! {
            () = succeeds => {}
            // The sender lives as long as the server.
            _ = latest.changed() => {}
            () = sleep_until(until) => {}
        }
    }
}

fn has_failed(results: &Results) -> bool {
    results.iter().any(|(_, result)| result.is_err())
}

/// The parts of a query string that the probes know.
#[derive(Debug, Default)]
struct Query {
    excluded: BTreeSet<String>,
    serializable: bool,
    verbose: bool,
    wait: Option<String>,
}

impl Query {
    fn parse(text: Option<String>) -> Query {
        let mut query = Query::default();
        let text = text.unwrap_or_default();
        for (key, value) in url::form_urlencoded::parse(text.as_bytes()) {
            match key.as_ref() {
                "exclude" if !value.is_empty() => {
                    query.excluded.insert(value.into_owned());
                }
                "serializable" => query.serializable = value == "true",
                "verbose" => query.verbose = true,
                "wait" => query.wait = Some(value.into_owned()),
                _ => {}
            }
        }
        query
    }

    /// How long a probe that fails is to be tried again.
    fn wait(&self) -> Result<Duration, String> {
        let Some(text) = &self.wait else { return Ok(Duration::ZERO) };
        let read = GoDuration::parse(text).and_then(GoDuration::positive);
        read.ok_or_else(|| format!("wait is {text:?}: must be a duration above 0, such as 4s"))
    }
}

fn method_not_allowed() -> Response {
    let mut response = plain(StatusCode::METHOD_NOT_ALLOWED, "Method Not Allowed\n");
    response.headers_mut().insert(header::ALLOW, HeaderValue::from_static("GET"));
    response
}

#[cfg(test)]
mod tests;
