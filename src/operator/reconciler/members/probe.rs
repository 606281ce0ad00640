//! Queries all members at once, and stores the results in their records.

use std::time::Duration;

use futures::future::join_all;
use jiff::Timestamp;
use kvorum_client::{Client, Consistency, Error, ErrorKind, MemberState, Observation, ServerState};
use kvorum_core::reason::ReasonCode;
use kvorum_core::types::{ClusterId, LogIndex, MemberId};
use kvorum_planner::assess::assess;
use kvorum_planner::names::MemberName;
use kvorum_planner::observed::{
    Guard, Member, MemberSpace, Observed, Probe, ProbeError, ProbeErrorKind, Response, RunningStatus,
};
use tokio::time::timeout;

use super::clients::{Members, QUERY_TIMEOUT};
use super::state;

/// Timeout for the state request to a member that is not serving. It is short because the member may hang.
const RELEASE_TIMEOUT: Duration = Duration::from_millis(500);

const TIMED_OUT: &str = "request timed out";

impl Members {
    /// Queries every member that has an address, except stray Pods. Returns `observed` with these results in place of any earlier ones.
    pub(crate) async fn probe(&self, mut observed: Box<Observed>) -> Box<Observed> {
        self.retain(&observed.members.values().filter_map(Member::client_url).collect::<Vec<_>>());
        (observed.links, observed.compared) = (None, None);
        observed.measured.clear();
        let assessment = assess(&observed);
        let strays =
            Vec::from_iter(observed.members.keys().filter(|name| !assessment.is_queried(name)).cloned());
        join_all(observed.members.iter_mut().map(async |(name, member)| {
            member.state = Probe::NotAsked;
            member.status = match member.client_url() {
                Some(url) if !strays.contains(name) => Probe::of(self.query(url).await, Timestamp::now()),
                _ => Probe::NotAsked,
            };
        }))
        .await;

        // The states are read after all statuses, so the leader's connections are the most recent fact.
        let observed = self.read_states(observed, |member| member.running().is_some(), QUERY_TIMEOUT).await;
        // A raised feature level may be keeping members of an older release out.
        if observed.running().any(|(_, status)| status.levels.is_some_and(|levels| !levels.stored.is_base()))
        {
            let is_unjoined =
                |member: &Member| member.status.error().is_some() || member.uninitialized().is_some();
            return self.read_states(observed, is_unjoined, RELEASE_TIMEOUT).await;
        }
        observed
    }

    /// Reads `/kvorum/state` from the selected members.
    async fn read_states(
        &self,
        mut observed: Box<Observed>,
        is_selected: fn(&Member) -> bool,
        limit: Duration,
    ) -> Box<Observed> {
        let mut requests = Vec::new();
        for (name, member) in &observed.members {
            if is_selected(member)
                && let Some(Ok(client)) = member.client_url().map(|url| self.client(url))
            {
                requests.push(async move {
                    let state = match member.running() {
                        Some(_) => timeout(limit, client.state_while_connected()).await,
                        None => timeout(limit, client.state()).await,
                    };
                    let state = state
                        .map_err(|_| no_response(TIMED_OUT))
                        .and_then(|state| state.map_err(no_response));
                    (name.clone(), state, Timestamp::now())
                });
            }
        }
        for (name, state, at) in join_all(requests).await {
            observed = match state {
                Ok(state) => with_state(observed, &name, &state, at),
                Err(error) => {
                    observed.member_mut(&name).state = Probe::Failed(error);
                    observed
                }
            };
        }
        observed
    }

    async fn query(&self, url: &str) -> Result<Response, ProbeError> {
        let client = self.client(url).map_err(no_response)?;
        let take_rejection = || self.connection(url).ok()?.take_certificate_rejection();
        // An error from an earlier request says nothing about this one.
        take_rejection();
        let result = timeout(QUERY_TIMEOUT, query(&client, url)).await;
        match (result.unwrap_or_else(|_| Err(no_response(TIMED_OUT))), take_rejection()) {
            (Err(ProbeError { kind: ProbeErrorKind::NoResponse, .. }), Some(rejection)) => {
                Err(ProbeError { kind: ProbeErrorKind::HandshakeFailed, message: rejection.to_string() })
            }
            (result, _) => result,
        }
    }
}

/// Adds a member's state. That also completes the member's status, and what is known about its peers.
fn with_state(
    mut observed: Box<Observed>,
    name: &MemberName,
    state: &MemberState,
    at: Timestamp,
) -> Box<Observed> {
    let converted = state::member_state(state);
    let measured_by = |id| state.links.iter().filter_map(move |link| state::measured(id, link));
    let response = observed.members.get_mut(name).and_then(|member| member.status.value_mut());
    let Some(Response::Running(status)) = response else {
        // A read can hang while the member waits for a repair. Its links show whether a peer has just returned.
        if let Ok(id) = state.position.member_id.parse()
            && state.repair.is_some()
        {
            observed.measured.extend(measured_by(id));
        }
        observed.member_mut(name).state = Probe::Ok { value: converted, at };
        return observed;
    };
    let id = status.member;
    let is_leader = status.leader == Some(id);
    let observation = Observation {
        state: Some(state),
        metrics: None,
        has_leader: Some(status.leader.is_some()),
        has_read: (!status.learner).then_some(status.healthy),
    };
    if !RunningStatus::is_healthy(observation.classify(), status.learner, is_leader) {
        status.healthy = false;
        status.list = None;
    }
    status.epoch = Some(state.position.epoch.clone());
    status.feature_level = state::applied_level(state);
    status.levels = Some(state.member_levels);
    if is_leader && observed.links.is_none() {
        observed.links = Some(state::links(&state.links));
        observed.compared = state.compared.as_ref().and_then(state::compared);
    }
    observed.measured.extend(measured_by(id));
    let quota_alarms = state.quota_alarms.iter().filter_map(|id| id.parse().ok()).collect();
    let value = kvorum_planner::observed::MemberState {
        guard: Some(Guard { member: id, managed: state.managed_membership, synced: !state.unsafe_no_fsync }),
        space: Some(MemberSpace { limits: state.limits.clone(), quota_alarms }),
        accepts_operator: state.operator_authorized == Some(true),
        requires_auth: state.auth_required,
        ..converted
    };
    observed.member_mut(name).state = Probe::Ok { value, at };
    observed
}

/// Queries a member over gRPC, and reads `/kvorum/state` over HTTP/1 if it is up but not running. Such a member
/// refuses HTTP/2, which the client reports as Unavailable. Kvorum 0.1 returns an error or an empty status.
async fn query(client: &Client, url: &str) -> Result<Response, ProbeError> {
    let detail = match read_status(client).await {
        Ok(status) if status.cluster == ClusterId(0) => "it has not joined a cluster yet".to_owned(),
        Ok(status) => return Ok(Response::Running(status)),
        Err(error) if is_unauthenticated(&error) => {
            return Err(ProbeError { kind: ProbeErrorKind::Denied, message: error.to_string() });
        }
        // With TLS, HTTP/2 is refused in the handshake, which looks like an unreachable member.
        Err(error) if !error.is_unsent() || url.starts_with("https://") => error.to_string(),
        Err(error) => return Err(no_response(error)),
    };
    let Ok(state) = client.state().await else { return Err(no_response(detail)) };
    let detail = if state.state == ServerState::Starting { state.reason.clone() } else { detail };
    state::not_serving(state).ok_or_else(|| no_response(detail))
}

async fn read_status(client: &Client) -> Result<RunningStatus, Error> {
    let status = client.status().await?;
    let leader = (status.leader != 0).then_some(MemberId(status.leader));
    // A linearizable read proves that the member has just reached a quorum. Learners serve none.
    let list = match status.is_learner || leader.is_none() {
        true => None,
        false => client.membership(Consistency::Linearizable).await.ok(),
    };
    let state = match leader {
        None => client.state().await.ok(),
        Some(_) => None,
    };
    let header = status.header.unwrap_or_default();
    // A member without a leader returns no list, but names the peers that it waits for.
    let entries = list.iter().flat_map(|membership| &membership.list.members);
    let own_urls = entries.filter(|entry| entry.id == header.member_id).flat_map(|entry| &entry.peer_ur_ls);
    let peer_urls = state.iter().flat_map(|state| &state.waiting_for).flat_map(|peer| &peer.peer_urls);
    let mut urls = own_urls.chain(peer_urls).peekable();
    let has_https_peer_urls = urls.peek().is_some() && urls.all(|url| url.starts_with("https://"));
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
        position: state.map(|state| Box::new(state.position)),
        epoch: None,
        feature_level: None,
        levels: None,
        has_https_peer_urls,
        list: list.map(state::member_list),
    })
}

fn no_response(message: impl ToString) -> ProbeError {
    ProbeError { kind: ProbeErrorKind::NoResponse, message: message.to_string() }
}

/// Returns whether the member enforces auth and has either other service credentials or none.
fn is_unauthenticated(error: &Error) -> bool {
    error.reason() == Some(ReasonCode::CredentialRejected) || error.kind() == ErrorKind::NoCredentials
}
