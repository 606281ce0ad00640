//! Decides whether a write fits a tenant's limits.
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

use std::fmt;

use kvorum_core::space::scale;
use kvorum_core::tenant::{format_size, with_grace};

use super::{Charge, Tenant};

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

    fn share_of(self, charge: &Charge) -> u64 {
        match self {
            Limit::Quota => charge.live_bytes,
            Limit::History | Limit::ClusterQuota | Limit::ClusterDisk => charge.bytes,
            Limit::ClusterMemory => charge.memory_bytes,
        }
    }
}

/// A limit that a write does not fit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Exceeded {
    pub tenant: String,
    pub limit: Limit,
    used_bytes: u64,
    limit_bytes: u64,
    needed_bytes: u64,
}

impl fmt::Display for Exceeded {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [used, limit, needed] = [self.used_bytes, self.limit_bytes, self.needed_bytes].map(format_size);
        let (scope, fix) = match self.limit {
            Limit::Quota if self.needed_bytes > self.limit_bytes => {
                ("", "write less at once or raise its quota")
            }
            Limit::Quota => ("", "delete keys or raise its quota"),
            Limit::History => (
                " with its history",
                "deleting keys frees no history, so wait for the next compaction or raise its history quota",
            ),
            Limit::ClusterQuota => (
                ", its share of the cluster's space quota",
                "delete keys and wait for the next compaction, or raise the cluster's quota on all members",
            ),
            Limit::ClusterDisk => (
                ", its share of the fullest member's disk",
                "delete keys and wait for the next compaction, or expand the volume",
            ),
            Limit::ClusterMemory => (
                ", its share of the index memory",
                "revoke leases, delete keys and wait for the next compaction, or raise the members' memory limit",
            ),
        };
        write!(
            f,
            "tenant {:?} uses {used} of {limit}{scope}, and the write needs {needed}; {fix}",
            self.tenant
        )
    }
}

impl Tenant {
    /// Returns each limit with its used and allowed bytes. A tenant without a quota has none.
    fn limits(&self, usage: &Usage, free: Free) -> impl Iterator<Item = (Limit, u64, u64)> {
        let total = usage.live_bytes + usage.history_bytes;
        let share =
            |limit, used: u64, free: Option<u64>| Some((limit, used, used.saturating_add(free?) / 5 * 4));
        let limits = self.quota_bytes.zip(self.history_quota_bytes()).map(|(quota, history_quota)| {
            [
                Some((Limit::Quota, usage.live_bytes, quota)),
                Some((Limit::History, total, quota.saturating_add(history_quota))),
                share(Limit::ClusterQuota, total, free.quota_bytes),
                free.disk.and_then(|disk| {
                    share(Limit::ClusterDisk, total.min(disk.stored_bytes), Some(disk.bytes))
                }),
                share(Limit::ClusterMemory, usage.memory_bytes, free.memory_bytes),
            ]
        });
        limits.into_iter().flatten().flatten()
    }

    /// Returns the limit of which the tenant uses the most, and that use in percent.
    pub fn tightest_limit(&self, usage: &Usage, free: Free) -> Option<(Limit, u64)> {
        let percents =
            self.limits(usage, free).map(|(limit, used, allowed)| (limit, scale(100, used, allowed)));
        percents.min_by_key(|(_, percent)| std::cmp::Reverse(*percent))
    }

    /// Checks that `charge` fits after the tenant's writes `in_flight`, which neither `usage` nor `free` includes.
    pub fn check(
        &self,
        usage: &Usage,
        free: Free,
        in_flight: &Charge,
        charge: &Charge,
    ) -> Result<(), Exceeded> {
        for (limit, used_bytes, limit_bytes) in self.limits(usage, free) {
            let is_large =
                if limit == Limit::Quota { charge.has_large_growth } else { charge.has_large_write };
            let allowed = if is_large { limit_bytes } else { with_grace(limit_bytes) };
            let needed_bytes = limit.share_of(charge);
            if needed_bytes == 0 || used_bytes + limit.share_of(in_flight) + needed_bytes <= allowed {
                continue;
            }
            // If the live keys alone exceed both quotas, waiting for a compaction would not help.
            let (limit, used_bytes, limit_bytes) = match self.quota_bytes {
                Some(quota) if limit == Limit::History && usage.live_bytes > limit_bytes => {
                    (Limit::Quota, usage.live_bytes, quota)
                }
                _ => (limit, used_bytes, limit_bytes),
            };
            return Err(Exceeded { tenant: self.name.clone(), limit, used_bytes, limit_bytes, needed_bytes });
        }
        Ok(())
    }
}
