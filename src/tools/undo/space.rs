//! Estimates whether a plan fits. Deleted values count until a compaction, so an undo needs their space a second time,
//! and a write beyond the cluster's limits raises an alarm that stops every client.

use std::collections::BTreeMap;

use futures::future::join_all;
use kvorum_client::{Client, ErrorKind, ServerKind};
use kvorum_core::feature::FeatureLevel;
use kvorum_core::space::{Limit, scale};
use kvorum_proto::etcdserverpb::StatusResponse;
use kvorum_proto::kvorumpb::{TenantListRequest, TenantStatus};
use serde::Serialize;

use crate::cluster::MEMBER_TIMEOUT;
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

/// What a plan needs of one limit.
#[doc(hidden)]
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
}

#[derive(Clone, Copy, Default)]
struct Demand {
    puts: u64,
    bytes: u64,
    index_bytes: u64,
}

impl Space {
    fn of_cluster(limit: Limit, needed: u64, free: u64) -> Self {
        Self {
            limit: limit.to_string(),
            needed,
            free,
            fits: needed <= free - free / SPARE_DIVISOR,
            counts_history: true,
        }
    }
}

/// Returns each limit at the endpoint on which it is tightest. The error says why no endpoint shows its quota.
pub(crate) async fn check(client: &Client, writes: &[&Write]) -> Result<Vec<Space>, String> {
    let sizes = writes.iter().filter_map(|write| stored_bytes(write));
    let index_bytes = writes.iter().map(|write| INDEX_BYTES + write.key.len() as u64).sum();
    let demand = Demand { puts: sizes.clone().count() as u64, bytes: sizes.sum(), index_bytes };
    // Deleting is the way out of a full cluster, so a plan that only deletes is never refused.
    if demand.puts == 0 {
        return Ok(Vec::new());
    }
    let client = client.clone().patient(false).with_call_timeout(MEMBER_TIMEOUT);
    let mut members = join_all(client.each().map(|member| check_member(member, writes, demand))).await;
    if members.iter().all(Result::is_err) {
        return members.pop().unwrap_or_else(|| Err("there is no endpoint".into()));
    }
    let mut all = Vec::from_iter(members.into_iter().flatten().flatten());
    all.sort_by_key(|space| std::cmp::Reverse(space.free));
    Ok(BTreeMap::from_iter(all.into_iter().map(|space| (space.limit.clone(), space))).into_values().collect())
}

async fn check_member(member: Client, writes: &[&Write], demand: Demand) -> Result<Vec<Space>, String> {
    let (status, kind) =
        tokio::try_join!(member.status(), member.server_kind()).map_err(|error| error.to_string())?;
    let quota = match status.db_size_quota {
        0 => read_quota_metric(&member).await.ok_or("neither the status nor /metrics shows the quota")?,
        quota => quota,
    };
    let mut spaces = Vec::from_iter(check_quota(&status, quota, kind, demand));
    let mut cluster_free = spaces.first().map(|quota| quota.free);
    let tenants = match member.call(&TenantListRequest { serializable: true, permitted_only: true }).await {
        Err(error) if matches!(error.kind(), ErrorKind::Unimplemented | ErrorKind::FeatureLevelTooLow) => {
            Vec::new()
        }
        list => list.map_err(|error| error.to_string())?.tenants,
    };
    if kind == ServerKind::Kvorum
        && let Ok(state) = member.state().await
    {
        // At the base level, the values stay in memory too.
        let values = if state.feature_level == Some(FeatureLevel::BASE) { demand.bytes } else { 0 };
        for usage in &state.limits {
            let needed = match usage.limit {
                Limit::Quota => continue,
                Limit::Disk => demand.bytes,
                Limit::Memory => demand.index_bytes + values,
            };
            spaces.push(Space::of_cluster(
                usage.limit,
                needed,
                usage.limit_bytes.saturating_sub(usage.used_bytes),
            ));
        }
        if let Some(disk) = state.limits.iter().find(|usage| usage.limit == Limit::Disk) {
            let free = disk.limit_bytes.saturating_sub(disk.used_bytes);
            let uncompressed = scale(free, status.db_size_in_use.unsigned_abs(), disk.used_bytes);
            cluster_free = Some(uncompressed.min(cluster_free.unwrap_or(u64::MAX)));
        }
    }
    spaces.extend(tenants.iter().filter_map(|status| check_tenant(status, writes, cluster_free)).flatten());
    Ok(spaces)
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
    let needed = demand.bytes + ADMISSION_BYTES * demand.puts.min(TRANSACTION_PUTS);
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
fn check_tenant(status: &TenantStatus, writes: &[&Write], cluster_free: Option<u64>) -> Option<[Space; 2]> {
    let (tenant, usage) = (status.tenant.as_ref()?, status.usage.as_ref()?);
    let (quota, total) = (tenant.quota_bytes?, usage.live_bytes + usage.history_bytes);
    let writes = &writes[writes.partition_point(|write| write.key[..] < tenant.prefix[..])..];
    let writes = &writes[..writes.partition_point(|write| write.key.starts_with(&tenant.prefix))];
    let added = writes.iter().filter_map(|write| stored_bytes(write)).reduce(u64::saturating_add)?;
    // A tenant gets at most 80% of what the others leave of the cluster's quota and of the disk.
    let share = cluster_free.map_or(u64::MAX, |free| total.saturating_add(free) / 5 * 4);
    let total_max = share.min(quota + tenant.history_quota_bytes.unwrap_or(quota));
    let space = |name: &str, needed, free, counts_history| Space {
        limit: format!("{name} of tenant {:?}", tenant.name),
        needed,
        free,
        fits: needed <= free,
        counts_history,
    };
    Some([
        space("quota", peak_growth(writes), quota.saturating_sub(usage.live_bytes), false),
        space("quota with history", added, total_max.saturating_sub(total), true),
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
