//! What a tenant may hold.
//!
//! | Limit | Counts | Passes up to 110% |
//! |---|---|---|
//! | The quota | Live bytes | Overwrites that grow by at most 1 KiB |
//! | The quota plus the history quota | Live bytes and history | Overwrites of at most 2 KiB |
//! | 80% of the cluster's quota that the others leave | The same | The same |
//! | 80% of the usable disk space that the others leave | The same, up to the size of the whole store on disk | The same |
//! | 80% of the index memory that the others leave | Records and leases | The same |
//!
//! A limit never refuses a write that adds nothing to it. At 80%, a tenant holds four times what is still free.

use super::price::Charge;
use super::threshold::{self, part};
use crate::tenant::with_grace;

/// What a tenant holds on one member.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Usage {
    pub keys: u64,
    pub live_bytes: u64,
    pub history_bytes: u64,
    pub leases: u64,
    pub memory_bytes: u64,
    /// False while the keys are being counted. The numbers are lower bounds then.
    pub is_complete: bool,
}

/// What is left of each limit on the voter that has the least. `None` means that there is no such limit.
#[derive(Clone, Copy, Debug, Default)]
pub struct Free {
    pub quota_bytes: Option<u64>,
    pub memory_bytes: Option<u64>,
    pub disk: Option<FreeDisk>,
}

#[derive(Clone, Copy, Debug)]
pub struct FreeDisk {
    pub bytes: u64,
    /// The compressed size of the whole store. How well one tenant's data compresses is unknown, but it takes no more.
    pub stored_bytes: u64,
}

impl Free {
    pub fn after(self, charge: &Charge) -> Free {
        Free {
            quota_bytes: self.quota_bytes.map(|free| free.saturating_sub(charge.bytes)),
            memory_bytes: self.memory_bytes.map(|free| free.saturating_sub(charge.memory_bytes)),
            disk: self.disk.map(|disk| FreeDisk { bytes: disk.bytes.saturating_sub(charge.bytes), ..disk }),
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Limit {
    Quota,
    History,
    ClusterQuota,
    ClusterDisk,
    ClusterMemory,
}

impl Limit {
    pub fn name(self) -> &'static str {
        match self {
            Limit::Quota => "quota",
            Limit::History => "history",
            Limit::ClusterQuota => "cluster-quota",
            Limit::ClusterDisk => "cluster-disk",
            Limit::ClusterMemory => "cluster-memory",
        }
    }

    /// Returns what this limit counts of a charge.
    pub fn share_of(self, charge: &Charge) -> u64 {
        match self {
            Limit::Quota => charge.live_bytes,
            Limit::History | Limit::ClusterQuota | Limit::ClusterDisk => charge.bytes,
            Limit::ClusterMemory => charge.memory_bytes,
        }
    }
}

/// One limit of a tenant, and its use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Allowance {
    pub limit: Limit,
    pub used: u64,
    pub allowed: u64,
}

impl Allowance {
    /// Returns whether `charge` fits after the tenant's writes `in_flight`.
    pub fn admits(&self, in_flight: &Charge, charge: &Charge) -> bool {
        let has_grace = match self.limit {
            Limit::Quota => !charge.has_large_growth,
            _ => !charge.has_large_write,
        };
        let allowed = if has_grace { with_grace(self.allowed) } else { self.allowed };
        let needed = self.limit.share_of(charge);
        needed == 0 || self.used + self.limit.share_of(in_flight) + needed <= allowed
    }
}

/// Returns each limit of a tenant that has a quota. The history quota defaults to the quota.
pub fn list(
    quota: u64,
    history_quota: Option<u64>,
    usage: Usage,
    free: Free,
) -> impl Iterator<Item = Allowance> {
    let total = usage.live_bytes + usage.history_bytes;
    let share = |limit, used: u64, free: Option<u64>| {
        Some(Allowance { limit, used, allowed: part(used.saturating_add(free?), threshold::TENANT_SHARE) })
    };
    let both_quotas = quota.saturating_add(history_quota.unwrap_or(quota));
    let allowances = [
        Some(Allowance { limit: Limit::Quota, used: usage.live_bytes, allowed: quota }),
        Some(Allowance { limit: Limit::History, used: total, allowed: both_quotas }),
        share(Limit::ClusterQuota, total, free.quota_bytes),
        free.disk.and_then(|disk| share(Limit::ClusterDisk, total.min(disk.stored_bytes), Some(disk.bytes))),
        share(Limit::ClusterMemory, usage.memory_bytes, free.memory_bytes),
    ];
    allowances.into_iter().flatten()
}
