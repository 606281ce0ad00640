//! Chooses the member to back up, and reads its identity and its tenants.

use std::time::Duration;

use futures::StreamExt;
use futures::future::join_all;
use futures::stream::FuturesUnordered;
use jiff::{SignedDuration, Timestamp};
use kvorum_client::{Agreement, Client, Error, ErrorKind, MemberState, ServerKind, ServerState};
use kvorum_core::feature::FeatureLevel;
use kvorum_core::transfer::{FailureReason as Reason, TransferError};
use kvorum_proto::kvorumpb;
use kvorum_transfer::feed::{self, Position};
use tokio::time::{sleep, timeout};

use crate::error::Result;
use crate::format::ancestry::{Ancestry, Leaderships, ancestry};
use crate::format::jumps::{Jump, find_jumps};
use crate::format::label::Label;
use crate::format::layout::Timeline;
use crate::format::role::Role;
use crate::format::tenants::Table;
use crate::history::identify::{Origin, Source};
use crate::succession::Claim;

const TIMELINE_LEVEL: FeatureLevel = FeatureLevel(4);
const METRICS_TIMEOUT: Duration = Duration::from_secs(1);
const TENANT_LIST_TIMEOUT: Duration = Duration::from_secs(5);
/// Enough for a round-robin load balancer to reach each of seven members.
pub(crate) const PROBE_ATTEMPTS: u32 = 8;
pub(crate) const PROBE_DELAY: Duration = Duration::from_millis(100);

/// A member that has applied every acknowledged write.
pub(crate) struct Member {
    pub client: Client,
    pub timeline: Timeline,
    pub position: Position,
    pub is_lowered: bool,
    /// Absent for etcd and below feature level 4.
    pub leaderships: Option<Leaderships>,
    pub jumps: Vec<Jump>,
    times: Vec<kvorumpb::RevisionTimes>,
    pub role: Option<Role>,
    claim: Option<Claim>,
    /// The cluster reports its rules.
    pub has_rules: bool,
    /// The member's peer URLs, if it may be a clone: it is the only voter, and not at its registered URLs. In a larger
    /// cluster, the probe's read shows that the other voters have admitted it.
    pub away_at: Option<String>,
    pub origin: Origin,
    /// The members' hashes differ, and no majority shows which is right.
    has_diverged: bool,
}

impl Member {
    /// Returns the first endpoint to complete a linearizable read, so a partitioned member is never used.
    pub(crate) async fn choose(client: &Client) -> Result<Member> {
        let mut probes: FuturesUnordered<_> = client.each().map(Member::probe).collect();
        let mut first_error = None;
        while let Some(probe) = probes.next().await {
            match probe {
                Ok(member) => return Ok(member),
                Err(error) => first_error = first_error.or(Some(error)),
            }
        }
        Err(first_error.unwrap_or_else(|| cluster_error(Error::NoEndpoint)))
    }

    /// Reads the position and identity of a client's only endpoint.
    pub(crate) async fn probe(client: Client) -> Result<Member> {
        let position = feed::head(&client).await.map_err(cluster_error)?;
        Member::probe_at(client, position).await
    }

    /// Reads the identity of a cluster whose position is known. It needs no permissions.
    pub(crate) async fn probe_at(client: Client, position: Position) -> Result<Member> {
        let state = read_serving_state(&client).await?;
        let history = state.as_ref().and_then(|state| state.history.clone()).unwrap_or_default();
        let timeline = Timeline {
            cluster_id: format!("{:x}", position.cluster_id),
            epoch: state.as_ref().map(|state| state.position.epoch.to_string()).unwrap_or_default(),
            incarnation: history.id,
        };
        let import = state.as_ref().and_then(|state| state.standby.as_ref());
        let origin = Origin::of(import, history.since_revision);
        let label = import.map(|import| Label::parse(&import.source)).unwrap_or_default();
        let has_rules = state.as_ref().is_some_and(|state| state.feature_level >= Some(FeatureLevel::RULES));
        let sole_voter = state.as_ref().filter(|state| state.position.config.voters.len() == 1);
        let away_at = sole_voter.and_then(|state| state.away_at.clone());
        let has_tables = state.as_ref().is_some_and(|state| state.feature_level >= Some(TIMELINE_LEVEL));
        let tables = if has_tables { Some(read_timeline(&client).await?) } else { None };
        let imported = import.map_or(0, |import| import.revision);
        let jumps = tables.as_ref().map(|tables| find_jumps(tables, imported)).unwrap_or_default();
        let (leaderships, times) = (tables.as_ref().map(Leaderships::of), tables.unwrap_or_default().times);
        let has_diverged = state
            .and_then(|state| state.compared)
            .is_some_and(|found| found.agreement == Agreement::NoMajority);
        Ok(Member {
            client,
            timeline,
            position,
            is_lowered: label.is_lowered(),
            leaderships,
            jumps,
            times,
            role: label.role,
            claim: label.role.map(|role| Claim::of(role, label.is_declared())),
            has_rules,
            away_at,
            origin,
            has_diverged,
        })
    }

    /// Returns the earliest time of the revisions after this one, as far as the cluster still has their times.
    pub(crate) fn first_known_write_after(&self, revision: i64) -> Option<Timestamp> {
        let row = self.times.iter().find(|row| row.revisions.is_some_and(|range| range.last > revision))?;
        Timestamp::from_millisecond(row.earliest_unix_millis).ok()
    }

    pub(crate) fn is_etcd(&self) -> bool {
        self.timeline.epoch.is_empty()
    }

    pub(crate) fn as_source(&self) -> Source<'_> {
        Source {
            timeline: &self.timeline,
            revision: self.position.revision,
            origin: &self.origin,
            leaderships: self.leaderships.as_ref(),
            times: &self.times,
            away_at: self.away_at.as_deref(),
            place: None,
            claim: self.claim,
        }
    }

    /// Returns the leaderships of a later probe, unless that has found another cluster.
    pub(crate) fn check_continued_by(&self, later: &Member) -> Result<Option<Leaderships>> {
        let past = ancestry(later.leaderships.as_ref(), self.leaderships.as_ref(), self.position.revision);
        if past == Ancestry::No || !later.timeline.may_equal(&self.timeline) {
            return Err(Reason::ClusterUnavailable
                .error("the cluster's ID, epoch or past changed during the backup; retry"));
        }
        Ok(later.leaderships.clone())
    }

    /// Returns why the member's data may be wrong.
    pub(crate) async fn find_corruption(&self) -> Result<Option<String>> {
        // Status lists the alarms without a Raft proposal, which a full etcd could refuse.
        let errors = self.client.status().await.map_err(cluster_error)?.errors;
        Ok(if errors.iter().any(|error| kvorum_core::transfer::switch::parse_fence(error).is_some()) {
            Some(
                "the cluster was behind the fence of a switch, so another cluster has the later writes"
                    .to_owned(),
            )
        } else if errors.iter().any(|error| error.contains("CORRUPT")) {
            Some("the CORRUPT alarm was active".to_owned())
        } else {
            self.has_diverged.then(|| "the members held different data".to_owned())
        })
    }
}

pub(crate) async fn read_timeline(client: &Client) -> Result<kvorumpb::TimelineResponse> {
    client.call(&kvorumpb::TimelineRequest {}).await.map_err(cluster_error)
}

pub(crate) async fn list_tenants(client: &Client) -> Result<Vec<kvorumpb::TenantStatus>, Error> {
    let client = client.clone().patient(false).with_call_timeout(TENANT_LIST_TIMEOUT);
    Ok(client.call(&kvorumpb::TenantListRequest::default()).await?.tenants)
}

/// Returns `None` if the cluster does not list its tenants.
pub(crate) async fn read_tenant_limits(client: &Client) -> Option<Table> {
    let listed = list_tenants(client).await.ok()?;
    Some(Table { tenants: listed.into_iter().filter_map(|status| status.tenant).collect() })
}

/// Returns when the longest-running endpoint started, if any serves its metrics.
pub(crate) async fn read_oldest_start(client: &Client) -> Option<Timestamp> {
    let read = |member: Client| async move {
        let response =
            timeout(METRICS_TIMEOUT, member.patient(false).http_get("/metrics")).await.ok()?.ok()?;
        parse_process_start(&String::from_utf8_lossy(&response.body))
    };
    join_all(client.each().map(read)).await.into_iter().flatten().min()
}

/// Returns the start time on a `/metrics` page, which can be up to 2 s early.
pub fn parse_process_start(metrics: &str) -> Option<Timestamp> {
    let value = metrics.lines().find_map(|line| line.strip_prefix("process_start_time_seconds "))?;
    let seconds = value.trim().parse().ok().filter(|seconds| *seconds > 0.0)?;
    Timestamp::from_duration(SignedDuration::try_from_secs_f64(seconds).ok()?).ok()
}

/// Returns the state of a member that knows the cluster's identity, or `None` for etcd.
async fn read_serving_state(client: &Client) -> Result<Option<MemberState>> {
    for attempt in 0..PROBE_ATTEMPTS {
        let Some(state) = read_state(client).await? else { return Ok(None) };
        // A voter has no incarnation below feature level 2, but also while it replays its log after a start.
        if state.history.is_some() || (state.state == ServerState::Voter && attempt > 0) {
            return Ok(Some(state));
        }
        sleep(PROBE_DELAY).await;
    }
    Err(Reason::ClusterUnavailable.error(
        "cannot read the cluster's identity, because the member is not serving; run `kvorumctl status`",
    ))
}

/// Returns `None` for etcd.
async fn read_state(client: &Client) -> Result<Option<MemberState>> {
    let problem = match client.http_get_while_connected("/kvorum/state").await {
        Ok(response) => match (response.code, serde_json::from_slice(&response.body)) {
            (200, Ok(state)) => return Ok(Some(state)),
            (404, _) => return Ok(None),
            (code, _) => format!("/kvorum/state returned HTTP {code}"),
        },
        Err(error) => error.to_string(),
    };
    // With --listen-client-http-urls the endpoint serves only gRPC.
    match client.server_kind().await {
        Ok(ServerKind::Etcd) => Ok(None),
        _ => Err(Reason::ClusterUnavailable.error(format!("cannot read the cluster's epoch: {problem}"))),
    }
}

pub(crate) fn cluster_error(error: Error) -> TransferError {
    if error.is_denied() || error.kind() == ErrorKind::InvalidToken {
        return access_denied(error);
    }
    Reason::ClusterUnavailable.error(format!("cannot read from the cluster: {error}"))
}

pub(crate) fn access_denied(cause: impl std::fmt::Display) -> TransferError {
    Reason::ClusterAccessDenied
        .error(format!("the cluster denied access: {cause}; use the root user or a backup credential"))
}
