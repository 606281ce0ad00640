//! Estimates whether a plan fits. Deleted values count until a compaction, so an undo needs their space a second time,
//! and a write beyond the cluster's limits raises an alarm that stops every client. A deletion needs space too, for its
//! tombstone. Any voter can raise the alarm, so the check reads each of them. If it cannot reach a voter, it uses the
//! free space that the voter has reported to its peers. A voter with neither is unchecked, which blocks a large plan.

use std::collections::BTreeMap;

use futures::future::join_all;
use kvorum_client::{Client, Consistency, ErrorKind, MemberState, ServerKind};
use kvorum_core::feature::FeatureLevel;
use kvorum_core::space::{Limit, PeerFree};
use kvorum_core::types::MemberId;
use kvorum_proto::etcdserverpb::{Member, StatusResponse};
use kvorum_proto::kvorumpb::{TenantListRequest, TenantStatus};
use serde::Serialize;

use crate::cluster::MEMBER_TIMEOUT;
use crate::projection::{Readings, UnknownLimit, find_unknown, project_missing};
use crate::{Kind, Write};

/// What a stored version needs beside its key and value, rounded up.
const RECORD_BYTES: u64 = 64;
/// What a put or a deletion adds to the key index at most, beside a copy of its key.
const INDEX_BYTES: u64 = 150;
/// The quota charges this much for each put of the transaction that it admits.
const ADMISSION_BYTES: u64 = 256;
const TRANSACTION_PUTS: u64 = 128;
/// An undo leaves one part in this many of the cluster's free space to other clients.
const SPARE_DIVISOR: u64 = 10;
/// The default of `--max-request-bytes`. A plan up to this size risks no more than one request of any client.
const UNCHECKED_BYTES_MAX: u64 = 1536 * 1024;

/// What a plan needs of one limit.
#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Space {
    /// Such as "space quota".
    pub limit: String,
    pub needed: u64,
    pub free: u64,
    pub fits: bool,
    /// A compaction can free some of it.
    #[serde(skip)]
    pub counts_history: bool,
    /// The endpoint of the member on which this limit is tightest, or of the peer that reported it.
    pub endpoint: String,
    /// The member's ID in hex, if the limit is known from a report.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub member: Option<String>,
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

#[derive(Clone, Copy, Default)]
struct Demand {
    puts: u64,
    bytes: u64,
    index_bytes: u64,
}

impl Demand {
    fn of(writes: &[&Write]) -> Self {
        let mut demand = Self::default();
        for write in writes {
            let key_bytes = write.key.len() as u64;
            demand.puts += u64::from(write.desired.is_some());
            demand.bytes += stored_bytes(write).unwrap_or(RECORD_BYTES + key_bytes);
            demand.index_bytes += INDEX_BYTES + key_bytes;
        }
        demand
    }

    /// Returns the bytes that the writes need of `limit` at this cluster feature level.
    fn needed(self, limit: Limit, level: Option<FeatureLevel>) -> u64 {
        match limit {
            Limit::Quota => self.bytes + ADMISSION_BYTES * self.puts.min(TRANSACTION_PUTS),
            Limit::Disk => self.bytes,
            // At the base level, the values stay in memory too.
            Limit::Memory if level == Some(FeatureLevel::BASE) => self.index_bytes + self.bytes,
            Limit::Memory => self.index_bytes,
        }
    }
}

/// The free space that tenants share, on the voters that have the least.
#[derive(Clone, Copy, Default)]
struct SharedSpace {
    quota_free: Option<u64>,
    disk_free: Option<u64>,
    /// The compressed size of the store.
    stored_bytes: Option<u64>,
}

impl SharedSpace {
    fn include(&mut self, state: &MemberState) {
        self.quota_free =
            list_free_space(state).filter_map(|free| free.quota_bytes).chain(self.quota_free).min();
        self.disk_free = list_free_space(state).filter_map(|free| free.disk_bytes).min();
        self.stored_bytes =
            state.limits.iter().find(|usage| usage.limit == Limit::Disk).map(|disk| disk.used_bytes);
    }

    /// Returns what a tenant of `total` bytes may add. As in the server, it gets 80% of what the others leave.
    fn left_for(self, total: u64) -> u64 {
        let left = |used: u64, free: Option<u64>| {
            free.map_or(u64::MAX, |free| (used.saturating_add(free) / 5 * 4).saturating_sub(used))
        };
        left(total, self.quota_free).min(left(total.min(self.stored_bytes.unwrap_or(total)), self.disk_free))
    }
}

impl Space {
    pub(crate) fn of_cluster(limit: Limit, needed: u64, free: u64) -> Self {
        Self {
            limit: limit.to_string(),
            needed,
            free,
            fits: needed <= free - free / SPARE_DIVISOR,
            counts_history: true,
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
    let needs_override =
        !unchecked.is_empty() && demand.bytes > UNCHECKED_BYTES_MAX && !deletes_under_alarm(&checked, demand);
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
    let mut shared =
        SharedSpace { quota_free: spaces.first().map(|quota| quota.free), ..SharedSpace::default() };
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
        shared.include(state);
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

/// Returns `None` for a deletion.
fn stored_bytes(write: &Write) -> Option<u64> {
    Some(RECORD_BYTES + write.key.len() as u64 + write.desired.as_ref()?.size)
}

/// Returns `None` unless the plan puts keys of this tenant, and the member has counted them against a quota.
fn check_tenant(status: &TenantStatus, writes: &[&Write], shared: SharedSpace) -> Option<[Space; 2]> {
    let (tenant, usage) = (status.tenant.as_ref()?, status.usage.as_ref()?);
    let (quota, total) = (tenant.quota_bytes?, usage.live_bytes + usage.history_bytes);
    let writes = &writes[writes.partition_point(|write| write.key[..] < tenant.prefix[..])..];
    let writes = &writes[..writes.partition_point(|write| write.key.starts_with(&tenant.prefix))];
    let added = writes.iter().filter_map(|write| stored_bytes(write)).reduce(u64::saturating_add)?;
    let total_max = quota + tenant.history_quota_bytes.unwrap_or(quota);
    let space = |name: &str, needed, free, counts_history| Space {
        limit: format!("{name} of tenant {:?}", tenant.name),
        needed,
        free,
        fits: needed <= free,
        counts_history,
        endpoint: String::new(),
        member: None,
    };
    Some([
        space("quota", peak_growth(writes), quota.saturating_sub(usage.live_bytes), false),
        space("quota with history", added, total_max.saturating_sub(total).min(shared.left_for(total)), true),
    ])
}

/// Returns by how much the current keys grow at most. What a write frees counts only in a later transaction.
fn peak_growth(writes: &[&Write]) -> u64 {
    let growth = |write: &Write| {
        let replaced = RECORD_BYTES + write.key.len() as u64 + write.expected_size;
        stored_bytes(write).unwrap_or(0).cast_signed()
            - if write.kind() == Kind::Created { 0 } else { replaced.cast_signed() }
    };
    let (mut sum, mut peak) = (0_i64, 0_i64);
    for (index, write) in writes.iter().enumerate() {
        let earlier =
            index.checked_sub(TRANSACTION_PUTS as usize).map_or(0, |earlier| growth(writes[earlier]));
        sum += growth(write).max(0) + earlier.min(0);
        peak = sum.max(peak);
    }
    peak.unsigned_abs()
}
