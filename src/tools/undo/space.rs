//! Estimates whether a plan fits. Deleted values count until a compaction, so an undo needs their space a second time,
//! and a write beyond the cluster's limits raises an alarm that stops every client. A deletion needs space too, for its
//! tombstone. Any voter can raise the alarm, so the check reads each of them. If it cannot reach a voter, it uses the
//! free space that the voter has reported to its peers. A voter with neither is unchecked, which blocks a large plan.

use std::collections::BTreeMap;

use futures::future::join_all;
use kvorum_client::{Client, Consistency, ErrorKind, MemberState, ServerKind};
use kvorum_core::space::allowance::{Free, FreeDisk, Limit as TenantLimit};
use kvorum_core::space::{Limit, PeerFree, threshold};
use kvorum_core::types::MemberId;
use kvorum_proto::etcdserverpb::{Member, StatusResponse};
use kvorum_proto::kvorumpb::{Tenant, TenantListRequest, TenantStatus};
use serde::Serialize;

use crate::Write;
use crate::cluster::MEMBER_TIMEOUT;
use crate::demand::{self, Demand, Need};
use crate::projection::{Readings, UnknownLimit, find_unknown, project_missing};

/// The default of `--max-request-bytes`. A plan up to this size risks no more than one request of any client.
const UNCHECKED_BYTES_MAX: u64 = 1536 * 1024;
const NOTABLE_PERCENT: u64 = 10;

/// What a plan needs of one limit.
#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Space {
    /// Such as "space quota".
    pub limit: String,
    pub needed: u64,
    pub free: u64,
    pub fits: bool,
    /// The endpoint of the member on which this limit is tightest, or of the peer that reported it.
    pub endpoint: String,
    /// The member's ID in hex, if the limit is known from a report.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub member: Option<String>,
    /// Set if the limit is a tenant's.
    #[serde(skip)]
    pub raise: Option<Raise>,
    /// The plan fits only if the writes that free space come first.
    #[serde(skip)]
    pub frees_first: bool,
}

/// The change to a tenant that makes room for a plan.
#[derive(Clone, Debug)]
pub struct Raise {
    pub tenant: Tenant,
    /// The flag of `tenant set` and its value. `None` for a share of the cluster, which applies while there is a quota.
    pub setting: Option<(&'static str, u64)>,
}

/// The result of the check before the first write.
#[derive(Clone, Debug, Default)]
pub struct SpaceCheck {
    /// Absent if no member shows its quota.
    pub limits: Option<Vec<Space>>,
    /// What could not be checked, each with the cause. The plan is known to fit only if this is empty.
    pub unchecked: Vec<String>,
    /// The plan must not be written without the user's override, because of `unchecked`.
    pub needs_override: bool,
}

/// What [`recheck`] needs of the first check.
#[derive(Default)]
pub(crate) struct Baseline {
    /// The members outside the client's endpoints that responded.
    others: Vec<Client>,
    readings: Readings,
}

impl Baseline {
    pub(crate) fn frees_first(&self) -> bool {
        self.readings.values().any(|space| space.frees_first)
    }
}

/// The limits of one member.
struct MemberSpace {
    client: Client,
    /// The IDs of the cluster and the member.
    ids: (u64, u64),
    spaces: Vec<Space>,
    /// The limits of each voter that `/kvorum/state` has shown, by member ID.
    reports: BTreeMap<u64, Vec<Space>>,
    kind: ServerKind,
    has_alarm: bool,
    /// Why the disk and the memory of a Kvorum member are unknown.
    state_error: Option<String>,
}

impl Space {
    /// Returns whether the plan takes enough of the free space to tell the user.
    pub fn is_notable(&self) -> bool {
        !self.fits || self.needed > threshold::part(self.free, NOTABLE_PERCENT)
    }

    pub(crate) fn of_cluster(limit: Limit, needed: u64, free: u64) -> Self {
        Self {
            limit: limit.to_string(),
            needed,
            free,
            fits: needed <= threshold::part(free, threshold::UNDO_SHARE),
            raise: None,
            frees_first: false,
            endpoint: String::new(),
            member: None,
        }
    }
}

/// Checks all members.
pub(crate) async fn check(client: &Client, writes: &[&Write]) -> (SpaceCheck, Baseline) {
    if writes.is_empty() {
        return (SpaceCheck { limits: Some(Vec::new()), ..SpaceCheck::default() }, Baseline::default());
    }
    let (client, demand) =
        (client.clone().patient(false).with_call_timeout(MEMBER_TIMEOUT), Demand::of(writes));
    let endpoints = join_all(client.each().map(|member| check_member(member, writes, demand)));
    let (results, list) = tokio::join!(endpoints, client.members(Consistency::Serializable));
    let endpoint_error = results.iter().find_map(|result| result.as_ref().err().cloned());
    let mut checked: Vec<MemberSpace> = results.into_iter().flatten().collect();
    let (mut unchecked, mut others) = (Vec::new(), Vec::new());
    let list = list.map_err(|error| unchecked.push(format!("all members: {error}"))).unwrap_or_default();
    let (cluster_id, members) = (list.header.unwrap_or_default().cluster_id, list.members);
    let covered: Vec<u64> = checked.iter().map(|found| found.ids.1).collect();
    let mut unreached = Vec::new();
    if members.iter().any(|member| !covered.contains(&member.id)) {
        // The covered members are read again, because a load balancer can send each call to another member.
        let reads =
            members.iter().map(|member| check_advertised(&client, cluster_id, member, writes, demand));
        let results = join_all(reads).await;
        for (member, result) in members.iter().zip(results) {
            match result {
                Ok(found) => {
                    others.extend(found.client.select(|url| client.endpoints().all(|own| own != url)));
                    checked.push(found);
                }
                Err(_) if covered.contains(&member.id) => {}
                Err(cause) => unreached.push((member, cause)),
            }
        }
    }
    // A learner raises the alarm only in etcd.
    let is_kvorum = checked.iter().all(|found| found.kind == ServerKind::Kvorum);
    let is_settled = |id: u64| {
        (is_kvorum && members.iter().any(|member| member.id == id && member.is_learner))
            || is_read(&checked, id)
            || checked.iter().any(|found| found.reports.contains_key(&id))
    };
    for (member, cause) in unreached.into_iter().filter(|(member, _)| !is_settled(member.id)) {
        unchecked.push(format!("member {:?} ({:x}): {cause}", member.name, member.id));
    }
    let state_errors: BTreeMap<u64, Option<&String>> =
        checked.iter().map(|found| (found.ids.1, found.state_error.as_ref())).collect();
    for (id, error) in state_errors.into_iter().filter(|(id, _)| !is_settled(*id)) {
        unchecked.extend(error.map(|error| format!("the disk and memory of member {id:x}: {error}")));
    }
    if let Some(error) = endpoint_error.filter(|_| checked.is_empty()) {
        unchecked = vec![format!("the quota: {error}")];
    }
    let needs_override = !unchecked.is_empty()
        && demand.charge.bytes > UNCHECKED_BYTES_MAX
        && !deletes_under_alarm(&checked, demand);
    let limits = if checked.is_empty() { None } else { Some(find_tightest(&checked, demand)) };
    (SpaceCheck { limits, unchecked, needs_override }, Baseline { others, readings: list_readings(&checked) })
}

/// Returns the limits of all members again. Those of a member that has stopped responding are estimated, so that an
/// undo outlasts a failover. It dials no further members, because each check through a port-forward would wait for them.
pub(crate) async fn recheck(
    client: &Client,
    baseline: &Baseline,
    writes: &[&Write],
) -> Result<Vec<Space>, UnknownLimit> {
    let (client, demand) =
        (client.clone().patient(false).with_call_timeout(MEMBER_TIMEOUT), Demand::of(writes));
    let members: Vec<Client> = client.each().chain(baseline.others.clone()).collect();
    let results = join_all(members.into_iter().map(|member| check_member(member, writes, demand))).await;
    let checked: Vec<MemberSpace> = results.into_iter().flatten().collect();
    if deletes_under_alarm(&checked, demand) {
        return Ok(Vec::new());
    }
    let current = list_readings(&checked);
    let read = checked.iter().filter(|member| member.state_error.is_none());
    let known = Vec::from_iter(read.flat_map(|member| member.reports.keys().copied().chain([member.ids.1])));
    if let Some(unknown) = find_unknown(&baseline.readings, &current, &known) {
        return Err(unknown);
    }
    let mut limits = find_tightest(&checked, demand);
    limits.extend(project_missing(&baseline.readings, &current));
    Ok(limits)
}

/// Such a plan needs no space check: puts fail already, and deleting is the way out of a full cluster.
fn deletes_under_alarm(members: &[MemberSpace], demand: Demand) -> bool {
    demand.puts == 0 && members.iter().any(|member| member.has_alarm)
}

/// Returns whether the member itself has shown its limits.
fn is_read(members: &[MemberSpace], id: u64) -> bool {
    members.iter().any(|member| member.ids.1 == id && member.state_error.is_none())
}

/// Returns each limit of each member. If one was read twice, the lower reading counts.
fn list_readings(members: &[MemberSpace]) -> Readings {
    // A member's own response is newer than a report, which may be from before a compaction.
    let reports = members.iter().flat_map(|member| &member.reports).filter(|(id, _)| !is_read(members, **id));
    let own = members.iter().map(|member| (&member.ids.1, &member.spaces));
    let mut all =
        Vec::from_iter(reports.chain(own).flat_map(|(id, spaces)| spaces.iter().map(|space| (*id, space))));
    all.sort_by_key(|(_, space)| std::cmp::Reverse(space.free));
    all.into_iter().map(|(id, space)| ((id, space.limit.clone()), space.clone())).collect()
}

/// Returns each limit at the member on which it is tightest.
fn find_tightest(members: &[MemberSpace], demand: Demand) -> Vec<Space> {
    if deletes_under_alarm(members, demand) {
        return Vec::new();
    }
    let mut all = Vec::from_iter(list_readings(members).into_values());
    all.sort_by_key(|space| (std::cmp::Reverse(space.free), space.member.is_none()));
    BTreeMap::from_iter(all.into_iter().map(|space| (space.limit.clone(), space))).into_values().collect()
}

/// Reads a member at the first of its client URLs that leads to it.
async fn check_advertised(
    client: &Client,
    cluster_id: u64,
    member: &Member,
    writes: &[&Write],
    demand: Demand,
) -> Result<MemberSpace, String> {
    let mut cause = "it has no client URL".to_owned();
    for url in &member.client_ur_ls {
        cause = match client.only(url) {
            Err(error) => error.to_string(),
            // The calls carry the user's credentials.
            Ok(direct) if client.uses_tls() && !direct.uses_tls() => format!("{url} does not use TLS"),
            Ok(direct) => match check_member(direct, writes, demand).await {
                Ok(found) if found.ids == (cluster_id, member.id) => return Ok(found),
                Ok(_) => format!("{url} leads to another member"),
                Err(error) => error,
            },
        };
    }
    Err(cause)
}

async fn check_member(member: Client, writes: &[&Write], demand: Demand) -> Result<MemberSpace, String> {
    let (status, kind) =
        tokio::try_join!(member.status(), member.server_kind()).map_err(|error| error.to_string())?;
    let quota = match status.db_size_quota {
        0 => read_quota_metric(&member).await.ok_or("neither the status nor /metrics shows the quota")?,
        quota => quota,
    };
    let mut spaces = Vec::from_iter(check_quota(&status, quota, kind, demand));
    let mut shared = Free { quota_bytes: spaces.first().map(|quota| quota.free), ..Free::default() };
    let tenants = match member.call(&TenantListRequest { serializable: true, permitted_only: true }).await {
        Err(error) if matches!(error.kind(), ErrorKind::Unimplemented | ErrorKind::FeatureLevelTooLow) => {
            Vec::new()
        }
        list => list.map_err(|error| error.to_string())?.tenants,
    };
    let state = if kind == ServerKind::Kvorum { Some(member.state_with_peers().await) } else { None };
    let mut reports = BTreeMap::new();
    if let Some(Ok(state)) = &state {
        reports = check_reports(state, demand);
        for usage in state.limits.iter().filter(|usage| usage.limit != Limit::Quota) {
            spaces.push(Space::of_cluster(
                usage.limit,
                demand.needed(usage.limit, state.feature_level),
                usage.limit_bytes.saturating_sub(usage.used_bytes),
            ));
        }
        include_shared(&mut shared, state);
    }
    spaces.extend(tenants.iter().filter_map(|status| check_tenant(status, writes, shared)).flatten());
    for space in spaces.iter_mut().chain(reports.values_mut().flatten()) {
        space.endpoint = member.endpoints().collect();
    }
    let has_alarm = status.errors.iter().any(|error| error.contains("NOSPACE"));
    let header = status.header.unwrap_or_default();
    let state_error = match state {
        Some(Err(error)) => Some(error.to_string()),
        Some(Ok(state)) if state.position.member_id != MemberId(header.member_id).to_string() => {
            Some("another member responded at its address".to_owned())
        }
        _ => None,
    };
    Ok(MemberSpace {
        client: member,
        ids: (header.cluster_id, header.member_id),
        spaces,
        reports,
        kind,
        has_alarm,
        state_error,
    })
}

/// Returns the limits of each member that `state` shows. That includes its sender, because a load balancer can send the
/// status request to another member.
fn check_reports(state: &MemberState, demand: Demand) -> BTreeMap<u64, Vec<Space>> {
    let mut reports = BTreeMap::new();
    for peer in list_free_space(state) {
        let limits = [
            (Limit::Quota, peer.quota_bytes),
            (Limit::Disk, peer.disk_bytes),
            (Limit::Memory, peer.memory_bytes),
        ];
        let spaces = limits.into_iter().filter_map(|(limit, free)| {
            let space = Space::of_cluster(limit, demand.needed(limit, state.feature_level), free?);
            Some(Space { member: Some(peer.member.to_string()), ..space })
        });
        reports.insert(peer.member.0, Vec::from_iter(spaces));
    }
    reports
}

fn list_free_space(state: &MemberState) -> impl Iterator<Item = PeerFree> {
    let own = state.position.member_id.parse().ok().and_then(|member| PeerFree::of(member, &state.limits));
    state.peer_limits.iter().flatten().copied().chain(own)
}

/// etcd before 3.6 has no quota in its status.
async fn read_quota_metric(member: &Client) -> Option<i64> {
    let page = member.http_get("/metrics").await.ok()?.body;
    let value = str::from_utf8(&page)
        .ok()?
        .lines()
        .find_map(|line| line.strip_prefix("etcd_server_quota_backend_bytes "));
    Some(value?.parse::<f64>().ok()? as i64).filter(|quota| *quota != 0)
}

/// Returns `None` for a negative quota, which is no limit.
fn check_quota(status: &StatusResponse, quota: i64, kind: ServerKind, demand: Demand) -> Option<Space> {
    let quota = u64::try_from(quota).ok()?;
    let needed = demand.needed(Limit::Quota, None);
    // etcd counts its whole file, whose pages can be half empty.
    let (needed, used) =
        if kind == ServerKind::Etcd { (2 * needed, status.db_size) } else { (needed, status.db_size_in_use) };
    Some(Space::of_cluster(Limit::Quota, needed, quota.saturating_sub(used.unsigned_abs())))
}

/// Returns `None` unless the plan puts keys of this tenant, and the member has counted them against a quota.
fn check_tenant(status: &TenantStatus, writes: &[&Write], free: Free) -> Option<Vec<Space>> {
    let tenant = status.tenant.as_ref()?;
    // A check always lists the tenant's quotas, and its other limits only if the plan exceeds them.
    let needs = demand::of_tenant(status, writes, free)?.into_iter().filter(|need| {
        need.needed > need.free
            || !matches!(need.limit, TenantLimit::ClusterMemory | TenantLimit::ClusterHistory(_))
    });
    let spaces = needs.map(|Need { limit, needed, free, total, frees_first }| {
        // The margin is for the tenant's own clients.
        let total = total + total / 4;
        let setting = match limit {
            TenantLimit::Quota => Some(("quota", total)),
            TenantLimit::History => Some(("history-quota", total.saturating_sub(tenant.quota_bytes()))),
            _ => None,
        };
        let name = match limit {
            TenantLimit::Quota => "quota",
            TenantLimit::ClusterMemory => "share of the index memory",
            TenantLimit::ClusterHistory(resource) => &format!("{resource} for the history"),
            _ => "quota with history",
        };
        Space {
            limit: format!("{name} of tenant {:?}", tenant.name),
            needed,
            free,
            fits: needed <= free,
            raise: Some(Raise { tenant: tenant.clone(), setting }),
            frees_first,
            endpoint: String::new(),
            member: None,
        }
    });
    Some(spaces.collect())
}

/// Lowers the space that tenants share to what the voters in `state` have free.
fn include_shared(shared: &mut Free, state: &MemberState) {
    let lowest = |limit: fn(PeerFree) -> Option<u64>| list_free_space(state).filter_map(limit).min();
    let disk = state.limits.iter().find(|usage| usage.limit == Limit::Disk);
    let stored_bytes = disk.map_or(u64::MAX, |disk| disk.used_bytes);
    shared.quota_bytes = lowest(|free| free.quota_bytes).into_iter().chain(shared.quota_bytes).min();
    shared.memory_bytes = lowest(|free| free.memory_bytes);
    let index = state.limits.iter().find(|usage| usage.limit == Limit::Memory);
    shared.memory_limit_bytes =
        shared.memory_bytes.map(|free| free + index.map_or(0, |index| index.used_bytes));
    shared.disk = lowest(|free| free.disk_bytes).map(|bytes| FreeDisk { bytes, stored_bytes });
}
