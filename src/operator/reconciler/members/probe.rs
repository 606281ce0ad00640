//! Queries all members at once, and returns the results as one value.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::future::join_all;
use kvorum_client::{Client, Consistency, Error, ErrorKind, MemberState, Observation, ServerState};
use kvorum_core::reason::ReasonCode;
use kvorum_core::types::{ClusterId, LogIndex, MemberId, Release};
use tokio::time::timeout;

use super::clients::{Members, QUERY_TIMEOUT};
use super::state;
use crate::auth::AuthView;
use crate::names::MemberName;
use crate::observed::{
    Compared, Guard, Links, Measured, MemberSpace, Observed, Response, RunningStatus, VolumeHealth,
};
use crate::tls::TlsView;

/// Timeout for asking a member that is not serving for its release and volume health. It is short because the member may hang.
const RELEASE_TIMEOUT: Duration = Duration::from_millis(500);

/// What the members reported.
#[derive(Default)]
pub(crate) struct Probe {
    pub(crate) responses: BTreeMap<MemberName, Response>,
    links: Option<Links>,
    compared: Option<Compared>,
    measured: Vec<Measured>,
    releases: BTreeMap<MemberName, Release>,
    guards: BTreeMap<MemberId, Guard>,
    volume_health: BTreeMap<MemberName, VolumeHealth>,
    state_errors: BTreeMap<MemberName, String>,
    space: BTreeMap<MemberName, MemberSpace>,
    /// The members that confirmed the operator's credential.
    accepted_by: BTreeSet<MemberName>,
    /// The members that require auth.
    required_by: BTreeSet<MemberName>,
    /// The members that denied the status request.
    denied_by: BTreeSet<MemberName>,
    /// The members that did not respond because one side rejected the other's certificate.
    handshake_failed: BTreeSet<MemberName>,
}

impl Probe {
    /// Adds these results to what the platform observed.
    pub(crate) fn complete(self, observed: Observed) -> Observed {
        Observed {
            responses: self.responses,
            links: self.links,
            compared: self.compared,
            measured: self.measured,
            releases: self.releases,
            guards: self.guards,
            volume_health: self.volume_health,
            state_errors: self.state_errors,
            space: self.space,
            auth: AuthView {
                accepted_by: self.accepted_by,
                required_by: self.required_by,
                rejected_by: self.denied_by,
                ..observed.auth
            },
            tls: TlsView { handshake_failed: self.handshake_failed, ..observed.tls },
            ..observed
        }
    }

    fn record(&mut self, name: MemberName, result: Result<MemberState, String>) {
        match result {
            Ok(state) => self.record_state(&name, &state),
            Err(error) => drop(self.state_errors.insert(name, error)),
        }
    }

    fn record_state(&mut self, name: &MemberName, state: &MemberState) {
        self.volume_health.extend(state::volume_health(state).map(|health| (name.clone(), health)));
        self.releases.extend(state.version.parse().ok().map(|release| (name.clone(), release)));
        let Some(Response::Running(status)) = self.responses.get_mut(name) else {
            // A read can hang while the member waits for a repair. Its links show whether a peer has just returned.
            if let Ok(id) = state.position.member_id.parse()
                && state.repair.is_some()
            {
                self.measured.extend(state.links.iter().filter_map(|link| state::measured(id, link)));
            }
            return;
        };
        status.epoch = Some(state.position.epoch.clone());
        status.feature_level = state::applied_level(state);
        status.levels = Some(state.member_levels);
        let quota_alarms = state.quota_alarms.iter().filter_map(|id| id.parse().ok()).collect();
        self.space.insert(name.clone(), MemberSpace { limits: state.limits.clone(), quota_alarms });
        let id = status.member;
        let observation = Observation {
            state: Some(state),
            metrics: None,
            has_leader: Some(status.leader.is_some()),
            has_read: (!status.learner).then_some(status.healthy),
        };
        if !RunningStatus::is_healthy(observation.classify(), status.learner, status.leader == Some(id)) {
            status.healthy = false;
            status.list = None;
        }
        if status.leader == Some(id) && self.links.is_none() {
            self.links = Some(state::links(&state.links));
            self.compared = state.compared.as_ref().and_then(state::compared);
        }
        self.measured.extend(state.links.iter().filter_map(|link| state::measured(id, link)));
        self.guards.insert(id, Guard { managed: state.managed_membership, synced: !state.unsafe_no_fsync });
        self.accepted_by.extend((state.operator_authorized == Some(true)).then(|| name.clone()));
        self.required_by.extend(state.auth_required.then(|| name.clone()));
    }

    /// Returns whether the feature level may be keeping members of an older release out.
    fn has_raised_level(&self) -> bool {
        self.responses.values().any(|response| {
            matches!(response, Response::Running(RunningStatus { levels: Some(levels), .. }) if !levels.stored.is_base())
        })
    }
}

/// The result of one member's status request.
enum QueryResult {
    Response(Box<Response>),
    Denied(String),
    HandshakeFailed(String),
}

impl Members {
    /// Queries every member that has an address. It changes nothing.
    pub(crate) async fn probe(&self, observed: &Observed) -> Probe {
        let pods = observed.pods.iter();
        let urls: BTreeMap<_, _> =
            pods.filter_map(|(name, pod)| Some((name, pod.client_url.as_deref()?))).collect();
        self.retain(&urls.values().copied().collect::<Vec<_>>());

        let mut probe = Probe::default();
        for (name, response) in
            urls.keys().copied().zip(join_all(urls.values().map(|url| self.query(url))).await)
        {
            let (member_response, failures) = match response {
                QueryResult::Response(member_response) => (*member_response, None),
                QueryResult::Denied(detail) => (Response::Silent { detail }, Some(&mut probe.denied_by)),
                QueryResult::HandshakeFailed(detail) => {
                    (Response::Silent { detail }, Some(&mut probe.handshake_failed))
                }
            };
            if let Some(failures) = failures {
                failures.insert(name.clone());
            }
            probe.responses.insert(name.clone(), member_response);
        }

        // The states are read after all statuses, so the leader's connections are the most recent fact.
        let is_running = |member_response: &Response| matches!(member_response, Response::Running(_));
        for (name, state) in self.read_states(&urls, &probe, is_running, QUERY_TIMEOUT).await {
            probe.record(name, state);
        }
        if probe.has_raised_level() {
            let is_unjoined = |member_response: &Response| {
                matches!(member_response, Response::Silent { .. } | Response::Uninitialized(_))
            };
            for (name, state) in self.read_states(&urls, &probe, is_unjoined, RELEASE_TIMEOUT).await {
                probe.record(name, state);
            }
        }
        probe
    }

    /// Reads `/kvorum/state` from the members whose response is `selected`.
    async fn read_states(
        &self,
        urls: &BTreeMap<&MemberName, &str>,
        probe: &Probe,
        selected: fn(&Response) -> bool,
        limit: Duration,
    ) -> Vec<(MemberName, Result<MemberState, String>)> {
        let mut requests = Vec::new();
        for (name, response) in &probe.responses {
            if selected(response)
                && let Some(Ok(client)) = urls.get(name).map(|url| self.client(url))
            {
                requests.push(async move {
                    let state = match response {
                        Response::Running(_) => timeout(limit, client.state_while_connected()).await,
                        _ => timeout(limit, client.state()).await,
                    };
                    let state = match state {
                        Ok(result) => result.map_err(|error| error.to_string()),
                        Err(_) => Err("request timed out".to_owned()),
                    };
                    (name.clone(), state)
                });
            }
        }
        join_all(requests).await
    }

    async fn query(&self, url: &str) -> QueryResult {
        let client = match self.client(url) {
            Ok(client) => client,
            Err(error) => return QueryResult::Response(Box::new(silent(error))),
        };
        let take_rejection = || self.connection(url).ok()?.take_certificate_rejection();
        // An error from an earlier request says nothing about this one.
        take_rejection();
        let result = timeout(QUERY_TIMEOUT, query(&client, url)).await;
        match (result.unwrap_or_else(|_| Ok(silent("request timed out"))), take_rejection()) {
            (Ok(Response::Silent { .. }), Some(rejection)) => {
                QueryResult::HandshakeFailed(rejection.to_string())
            }
            (Ok(response), _) => QueryResult::Response(Box::new(response)),
            (Err(denial), _) => QueryResult::Denied(denial.to_string()),
        }
    }
}

/// Queries a member over gRPC, and reads `/kvorum/state` over HTTP/1 if it is up but not running. Such a member
/// refuses HTTP/2, which the client reports as Unavailable. Kvorum 0.1 returns an error or an empty status.
///
/// Fails only if the member denies the request.
async fn query(client: &Client, url: &str) -> Result<Response, Error> {
    let detail = match read_status(client).await {
        Ok(status) if status.cluster == ClusterId(0) => "it has not joined a cluster yet".to_owned(),
        Ok(status) => return Ok(Response::Running(status)),
        Err(error) if is_unauthenticated(&error) => return Err(error),
        // With TLS, HTTP/2 is refused in the handshake, which looks like an unreachable member.
        Err(error) if !error.is_unsent() || url.starts_with("https://") => error.to_string(),
        Err(error) => return Ok(silent(error)),
    };
    let Ok(state) = client.state().await else { return Ok(silent(detail)) };
    let detail = if state.state == ServerState::Starting { state.reason.clone() } else { detail };
    Ok(state::not_serving(state).unwrap_or_else(|| silent(detail)))
}

async fn read_status(client: &Client) -> Result<RunningStatus, Error> {
    let status = client.status().await?;
    let leader = (status.leader != 0).then_some(MemberId(status.leader));
    // A linearizable read proves that the member has just reached a quorum. Learners serve none.
    let list = match status.is_learner || leader.is_none() {
        true => None,
        false => client.membership(Consistency::Linearizable).await.ok(),
    };
    let position = match leader {
        None => client.state().await.ok().map(|state| Box::new(state.position)),
        Some(_) => None,
    };
    let header = status.header.unwrap_or_default();
    Ok(RunningStatus {
        cluster: ClusterId(header.cluster_id),
        member: MemberId(header.member_id),
        learner: status.is_learner,
        leader,
        healthy: if status.is_learner { leader.is_some() } else { list.is_some() },
        version: status.version,
        last: LogIndex(status.raft_index),
        applied: LogIndex(status.raft_applied_index),
        revision: header.revision,
        used_bytes: status.db_size_in_use,
        quota_bytes: status.db_size_quota,
        no_space: status.errors.iter().any(|error| error.ends_with(" alarm:NOSPACE")),
        corrupt: status.errors.iter().any(|error| error.ends_with(" alarm:CORRUPT")),
        position,
        epoch: None,
        feature_level: None,
        levels: None,
        list: list.map(state::member_list),
    })
}

fn silent(detail: impl ToString) -> Response {
    Response::Silent { detail: detail.to_string() }
}

/// Returns whether the member enforces auth and has either other service credentials or none.
fn is_unauthenticated(error: &Error) -> bool {
    error.reason() == Some(ReasonCode::CredentialRejected) || error.kind() == ErrorKind::NoCredentials
}
