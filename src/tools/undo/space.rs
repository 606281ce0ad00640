//! Estimates whether a plan fits. Deleted values count until a compaction, so an undo needs their space a second time,
//! and a write beyond the cluster's limits raises an alarm that stops every client.

use std::collections::BTreeMap;

use futures::future::join_all;
use kvorum_client::{Client, ServerKind};
use kvorum_core::space::Limit;
use kvorum_proto::etcdserverpb::StatusResponse;
use serde::Serialize;

use crate::Write;
use crate::cluster::MEMBER_TIMEOUT;

/// What a stored version needs beside its key and value, rounded up.
const RECORD_BYTES: u64 = 64;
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
}

#[derive(Clone, Copy, Default)]
struct Demand {
    puts: u64,
    bytes: u64,
}

impl Space {
    fn of_cluster(limit: Limit, needed: u64, free: u64) -> Self {
        Self { limit: limit.to_string(), needed, free, fits: needed <= free - free / SPARE_DIVISOR }
    }
}

/// Returns each limit at the endpoint on which it is tightest. The error says why no endpoint shows its quota.
pub(crate) async fn check(client: &Client, writes: &[&Write]) -> Result<Vec<Space>, String> {
    let sizes = writes.iter().filter_map(|write| Some(write.key.len() as u64 + write.desired.as_ref()?.size));
    let demand = Demand { puts: sizes.clone().count() as u64, bytes: sizes.map(|size| size + RECORD_BYTES).sum() };
    if demand.puts == 0 {
        return Ok(Vec::new());
    }
    let client = client.clone().patient(false).with_call_timeout(MEMBER_TIMEOUT);
    let mut members = join_all(client.each().map(|member| check_member(member, demand))).await;
    if members.iter().all(Result::is_err) {
        return members.pop().unwrap_or_else(|| Err("there is no endpoint".into()));
    }
    let mut all = Vec::from_iter(members.into_iter().flatten().flatten());
    all.sort_by_key(|space| std::cmp::Reverse(space.free));
    Ok(BTreeMap::from_iter(all.into_iter().map(|space| (space.limit.clone(), space))).into_values().collect())
}

async fn check_member(member: Client, demand: Demand) -> Result<Vec<Space>, String> {
    let (status, kind) = tokio::try_join!(member.status(), member.server_kind()).map_err(|error| error.to_string())?;
    let quota = match status.db_size_quota {
        0 => read_quota_metric(&member).await.ok_or("neither the status nor /metrics shows the quota")?,
        quota => quota,
    };
    let mut spaces = Vec::from_iter(check_quota(&status, quota, kind, demand));
    if kind == ServerKind::Kvorum
        && let Ok(state) = member.state().await
        && let Some(disk) = state.limits.iter().find(|usage| usage.limit == Limit::Disk)
    {
        spaces.push(Space::of_cluster(disk.limit, demand.bytes, disk.limit_bytes.saturating_sub(disk.used_bytes)));
    }
    Ok(spaces)
}

/// etcd before 3.6 has no quota in its status.
async fn read_quota_metric(member: &Client) -> Option<i64> {
    let page = member.http_get("/metrics").await.ok()?.body;
    let value = str::from_utf8(&page).ok()?.lines().find_map(|line| line.strip_prefix("etcd_server_quota_backend_bytes "));
    Some(value?.parse::<f64>().ok()? as i64).filter(|quota| *quota != 0)
}

/// Returns `None` for a negative quota, which is no limit.
fn check_quota(status: &StatusResponse, quota: i64, kind: ServerKind, demand: Demand) -> Option<Space> {
    let quota = u64::try_from(quota).ok()?;
    let needed = demand.bytes + ADMISSION_BYTES * demand.puts.min(TRANSACTION_PUTS);
    // etcd counts its whole file, whose pages can be half empty.
    let (needed, used) = if kind == ServerKind::Etcd { (2 * needed, status.db_size) } else { (needed, status.db_size_in_use) };
    Some(Space::of_cluster(Limit::Quota, needed, quota.saturating_sub(used.unsigned_abs())))
}
