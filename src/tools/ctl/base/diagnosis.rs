//! Finds the cause of a timeout or a broken call, by asking each endpoint over plain HTTP.
//!
//! gRPC reports "context deadline exceeded" for a closed port, a wrong scheme and a lost quorum alike. The probes run
//! only after a command has failed. They go to its own endpoints and carry no password or token.

use std::io::IsTerminal;
use std::time::Duration;

use futures::future::join_all;
use kvorum_client::{Client, Error, MemberState, Tls};
use tokio::time::timeout;

use crate::base::certificate_hint;
use crate::base::fail::Failure;
use crate::base::globals::Globals;
use crate::base::screen::printable;

pub(crate) const REFUSED: &str = "refuses connections; start the member, or check the address and the port";

/// A member without a leader waits up to a second for its peers before it responds.
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);

const DEADLINE: &str = "context deadline exceeded";

/// Parts of the errors that hide their cause. They are matched as text because each command wraps them differently.
const SYMPTOMS: [&str; 11] = [
    DEADLINE,
    "Timeout expired",
    "cannot read from the cluster",
    "no response within",
    "cannot be reached",
    "etcdserver: no leader",
    "etcdserver: request timed out",
    "Error: unhealthy cluster",
    "grpc-status header missing",
    "code = Unavailable",
    "h2 protocol error",
];

#[derive(Clone, Debug, PartialEq, Eq)]
enum Cause {
    /// The cluster has no leader. The text names the members that are down.
    NoLeader(String),
    /// A problem of one endpoint, as a predicate.
    Endpoint(String),
}

/// Adds the cause to the last line of `failure`, if that hides one. It replaces the log lines that hint at it.
pub(crate) async fn explain(failure: Failure, globals: &Globals) -> Failure {
    let line = failure.text.lines().last().unwrap_or_default();
    match cause_of(line, globals, &globals.endpoints).await {
        Some(cause) => {
            let plain = Vec::from_iter(failure.text.lines().filter(|line| !is_connection_log(line)));
            Failure { text: append(&plain.join("\n"), &cause) + "\n", ..failure }
        }
        None => failure,
    }
}

/// A log line with a member's own response stays, because the probes may not find that.
fn is_connection_log(line: &str) -> bool {
    line.starts_with("{\"level\":") && !line.contains("etcdserver: ")
}

/// Joins an error and its cause. The gRPC status of a port that serves no gRPC would only mislead.
pub(crate) fn append(error: &str, cause: &str) -> String {
    // A person needs the cause first. Scripts match the start of the error.
    if let Some(context) = error.strip_suffix(DEADLINE).filter(|_| std::io::stderr().is_terminal()) {
        return format!("{context}{cause} ({DEADLINE})");
    }
    match error.rsplit_once("rpc error: ").filter(|(_, status)| status.contains("grpc-status header missing"))
    {
        Some((context, _)) => format!("{context}{cause}"),
        None => format!("{error}: {cause}"),
    }
}

/// Returns what is wrong with the endpoints, if the text of `error` hides it.
pub(crate) async fn cause_of(error: &str, globals: &Globals, endpoints: &[String]) -> Option<String> {
    if !SYMPTOMS.iter().any(|symptom| error.contains(symptom)) {
        return None;
    }
    let causes = join_all(endpoints.iter().map(|endpoint| examine(globals, endpoint))).await;
    summarize(endpoints.iter().map(String::as_str).zip(causes)).filter(|cause| !error.contains(cause))
}

/// Returns what keeps one endpoint from responding, as in "refuses connections".
pub(crate) async fn endpoint_problem(globals: &Globals, endpoint: &str) -> Option<String> {
    match examine(globals, endpoint).await? {
        Cause::Endpoint(problem) => Some(problem),
        Cause::NoLeader(_) => None,
    }
}

/// A member's report of a lost quorum already covers the endpoints that are down.
fn summarize<'a>(causes: impl Iterator<Item = (&'a str, Option<Cause>)>) -> Option<String> {
    let mut problems = Vec::new();
    for (endpoint, cause) in causes {
        match cause {
            Some(Cause::NoLeader(text)) => return Some(printable(&text)),
            Some(Cause::Endpoint(problem)) => problems.push(format!("{endpoint} {problem}")),
            None => {}
        }
    }
    (!problems.is_empty()).then(|| printable(&problems.join(". ")))
}

fn probe_client(globals: &Globals, endpoint: &str) -> Option<Client> {
    let mut globals = globals.anonymous();
    globals.endpoints = vec![endpoint.to_owned()];
    Some(globals.client().ok()?.patient(false).with_call_timeout(PROBE_TIMEOUT))
}

async fn examine(globals: &Globals, endpoint: &str) -> Option<Cause> {
    let client = probe_client(globals, endpoint)?;
    let problem = match client.http_get("/kvorum/state").await {
        Ok(response) if response.is_success() => match serde_json::from_slice(&response.body) {
            Ok(state) => return of_state(&state),
            Err(_) => NOT_A_MEMBER.to_owned(),
        },
        Ok(_) => return examine_other_server(&client).await,
        Err(Error::Unreachable { reason, .. }) if reason.contains("Connection refused") => REFUSED.to_owned(),
        Err(Error::Unreachable { reason, .. }) => format!("cannot be reached: {reason}"),
        Err(Error::Deadline { .. }) => "accepts connections but does not respond".to_owned(),
        Err(_) if expects_tls(globals, endpoint).await => USES_TLS.to_owned(),
        Err(Error::Http { reason, .. }) => format!("closed the connection: {reason}"),
        Err(_) => return None,
    };
    Some(Cause::Endpoint(with_certificate_hint(problem, globals, endpoint).await))
}

/// Adds which Secret has the certificates, if `problem` is about TLS and one of them was not given.
async fn with_certificate_hint(problem: String, globals: &Globals, endpoint: &str) -> String {
    let Tls { ca, identity, .. } = &globals.security.tls;
    let is_missing = problem.contains("certificate") && (ca.is_none() || identity.is_none());
    if !is_missing && problem != USES_TLS {
        return problem;
    }
    match timeout(PROBE_TIMEOUT, certificate_hint::for_endpoint(globals, endpoint)).await {
        Ok(Some(hint)) => format!("{problem}; {hint}"),
        _ => problem,
    }
}

const USES_TLS: &str = "uses TLS; use https:// and --cacert";

const NOT_A_MEMBER: &str =
    "is not the client port of a Kvorum or etcd member; check the address and the port";

fn of_state(state: &MemberState) -> Option<Cause> {
    let summary = Some(state.summary()).filter(|summary| !summary.is_empty())?;
    Some(match summary.starts_with("no leader") {
        true => Cause::NoLeader(summary),
        false => Cause::Endpoint(format!("is not serving: {summary}")),
    })
}

/// Examines a port without `/kvorum/state`: a peer port, etcd's client port or another service.
async fn examine_other_server(client: &Client) -> Option<Cause> {
    let (members, peer_state, version, health) = tokio::join!(
        client.http_get("/members"),
        client.http_get("/kvorum/founding/state"),
        client.http_get("/version"),
        client.health()
    );
    let has = |response: Result<kvorum_client::HttpAnswer, Error>, field: &str| {
        response.is_ok_and(|response| response.is_success() && response.text().contains(field))
    };
    if has(members, "peerURLs") || has(peer_state, "position") {
        let problem = "is a peer port; use the member's client port, which is 2379 by default";
        return Some(Cause::Endpoint(problem.to_owned()));
    }
    if version.is_ok() && !has(version, "etcdserver") {
        return Some(Cause::Endpoint(NOT_A_MEMBER.to_owned()));
    }
    let has_no_leader = health.is_ok_and(|health| health.reason.contains("NO LEADER"));
    has_no_leader.then(|| Cause::NoLeader("no leader; `kvorumctl status` shows who is down".to_owned()))
}

/// Returns whether a plain-text endpoint completes a TLS handshake, or rejects it for lack of a certificate.
async fn expects_tls(globals: &Globals, endpoint: &str) -> bool {
    let secure = match endpoint.split_once(':') {
        _ if globals.uses_tls(endpoint) => return false,
        Some(("http", rest)) => format!("https:{rest}"),
        Some(("unix", rest)) => format!("unixs:{rest}"),
        _ => format!("https://{endpoint}"),
    };
    // The request has no credentials, and its response is not used.
    let mut globals = globals.clone();
    globals.security.tls = Tls { skip_verify: true, ..Tls::default() };
    let Some(client) = probe_client(&globals, &secure) else { return false };
    match client.http_get("/version").await {
        Ok(_) => true,
        Err(error) => error.to_string().to_lowercase().contains("certificate"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lost_quorum_replaces_the_endpoints_and_the_text_is_inert() {
        let closed = || Some(Cause::Endpoint("refuses connections".to_owned()));
        let no_leader = Some(Cause::NoLeader("no leader: b\x1b[2J".to_owned()));
        let summary = |causes: [Option<Cause>; 2]| summarize(["a", "b"].into_iter().zip(causes));
        assert_eq!(summary([closed(), no_leader]).unwrap(), "no leader: b [2J");
        assert_eq!(summary([None, closed()]).unwrap(), "b refuses connections");
        assert_eq!(summary([None, None]), None);
    }
}
