//! What a tenant may hold.
//!
//! | Limit | Counts | Passes up to 110% |
//! |---|---|---|
//! | The quota | Live bytes | Overwrites that grow by at most 1 KiB |
//! | The quota plus the history quota | Live bytes and history | Overwrites of at most 2 KiB |
//! | 80% of the cluster's quota that the others leave | The same | The same |
//! | 80% of the usable disk space that the others leave | The same, up to the size of the whole store on disk | The same |
//! | 80% of the index memory that the others leave | Records and leases | The same |
//! | One lease for each 640 bytes of the quota, up to 10% of the index memory, but at least 1,000 | Leases | Nothing |
//! | What keeps each of the cluster's limits below early compaction, if the tenant holds most of the history | History | Nothing |
//!
//! A limit never refuses a write that adds nothing to it. At 80%, a tenant holds four times what is still free.

use super::price::{Charge, LEASE_BYTES};
use super::threshold::{self, part};
use super::{Limit as Resource, scale};
use crate::tenant::with_grace;

const LEASES_MIN: u64 = 1000;

/// What a tenant holds on one member.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Usage {
    pub keys: u64,
    pub live_bytes: u64,
    pub history_bytes: u64,
    pub leases: u64,
    pub memory_bytes: u64,
    /// The index memory that a compaction would free.
    pub history_memory_bytes: u64,
    /// False while the keys are being counted. The numbers are lower bounds then.
    pub is_complete: bool,
}

/// What is left of each limit on the voter that has the least. `None` means that there is no such limit.
#[derive(Clone, Copy, Debug, Default)]
pub struct Free {
    pub quota_bytes: Option<u64>,
    pub memory_bytes: Option<u64>,
    pub disk: Option<FreeDisk>,
    /// The whole index memory of that voter.
    pub memory_limit_bytes: Option<u64>,
    /// `None` unless an early compaction could discard the history of others.
    pub history: Option<SharedHistory>,
}

/// The whole store, and the part of it that a compaction would free.
#[derive(Clone, Copy, Debug, Default)]
pub struct SharedHistory {
    pub store_bytes: u64,
    pub history_bytes: u64,
    pub history_memory_bytes: u64,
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
            ..self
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
    Leases,
    ClusterHistory(Resource),
}

impl Limit {
    pub fn name(self) -> &'static str {
        match self {
            Limit::Quota => "quota",
            Limit::History => "history",
            Limit::ClusterQuota => "cluster-quota",
            Limit::ClusterDisk => "cluster-disk",
            Limit::ClusterMemory => "cluster-memory",
            Limit::Leases => "leases",
            Limit::ClusterHistory(_) => "cluster-history",
        }
    }

    /// Returns what this limit counts of a charge.
    pub fn share_of(self, charge: &Charge) -> u64 {
        match self {
            Limit::Quota => charge.live_bytes,
            Limit::ClusterMemory | Limit::ClusterHistory(Resource::Memory) => charge.memory_bytes,
            Limit::History | Limit::ClusterQuota | Limit::ClusterDisk | Limit::ClusterHistory(_) => {
                charge.bytes
            }
            Limit::Leases => charge.leases,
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

impl Usage {
    /// Deletes are never refused. So new keys count as history if that is what most of the tenant's keys have become.
    fn adds_history(&self, resource: Resource, charge: &Charge) -> bool {
        let is_mostly_history = match resource {
            Resource::Memory => self.history_memory_bytes > self.memory_bytes / 2,
            Resource::Quota | Resource::Disk => self.history_bytes > self.live_bytes,
        };
        charge.has_overwrite || (charge.bytes > 0 && is_mostly_history)
    }
}

impl Allowance {
    /// Returns whether `charge` fits after the tenant's writes `in_flight`.
    pub fn admits(&self, usage: &Usage, in_flight: &Charge, charge: &Charge) -> bool {
        let has_grace = match self.limit {
            Limit::Quota => !charge.has_large_growth,
            Limit::ClusterHistory(resource) if !usage.adds_history(resource, charge) => return true,
            Limit::ClusterHistory(_) | Limit::Leases => false,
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
        Some(Allowance {
            limit: Limit::Leases,
            used: usage.leases,
            allowed: leases_max(quota, free.memory_limit_bytes),
        }),
        history_share(Resource::Quota, &usage, &free),
        history_share(Resource::Disk, &usage, &free),
        history_share(Resource::Memory, &usage, &free),
    ];
    allowances.into_iter().flatten()
}

fn leases_max(quota: u64, index_limit: Option<u64>) -> u64 {
    let bytes = index_limit.map_or(quota, |limit| part(limit, threshold::TENANT_LEASES).min(quota));
    (bytes / LEASE_BYTES as u64).max(LEASES_MIN)
}

fn history_share(resource: Resource, usage: &Usage, free: &Free) -> Option<Allowance> {
    let shared = free.history?;
    let allowance = |used: u64, all: u64, free: u64, limit: u64| {
        let below_threshold =
            used.saturating_add(free).saturating_sub(part(limit, 100 - threshold::STOP_HISTORY));
        let allowed =
            below_threshold.max(all.saturating_sub(used)).max(part(limit, threshold::TENANT_HISTORY_MIN));
        Allowance { limit: Limit::ClusterHistory(resource), used, allowed }
    };
    Some(match resource {
        Resource::Quota => {
            let free = free.quota_bytes?;
            allowance(
                usage.history_bytes,
                shared.history_bytes,
                free,
                free.saturating_add(shared.store_bytes),
            )
        }
        Resource::Disk => {
            let disk = free.disk?;
            let stored = disk.stored_bytes.min(shared.store_bytes);
            let on_disk = |bytes| scale(stored, bytes, shared.store_bytes);
            allowance(
                on_disk(usage.history_bytes),
                on_disk(shared.history_bytes),
                disk.bytes,
                disk.bytes.saturating_add(stored),
            )
        }
        Resource::Memory => allowance(
            usage.history_memory_bytes,
            shared.history_memory_bytes,
            free.memory_bytes?,
            free.memory_limit_bytes?,
        ),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn leases_follow_the_quota_between_1000_and_a_tenth_of_the_index() {
        assert_eq!([1, 1 << 20, 1 << 30].map(|quota| leases_max(quota, Some(32 << 20))), [1000, 1638, 5242]);
        assert_eq!([Some(1 << 20), None].map(|index| leases_max(64_000_000, index)), [1000, 100_000]);
    }

    #[test]
    fn only_the_tenant_that_fills_the_cluster_with_history_is_stopped_early() {
        // The sizes are percents of the space quota: the tenant's keys and history, and those of the others.
        // The marks are for a small overwrite, a new key and a lease.
        for (sizes, refused) in [
            ([1, 60, 5, 5], "..."),
            ([1, 61, 5, 5], "xx."),
            ([5, 5, 1, 63], "..."),
            ([1, 30, 1, 42], "..."),
            ([70, 3, 1, 0], "..."),
            ([1, 3, 70, 0], "..."),
            ([55, 17, 1, 0], "x.."),
        ] {
            let [live_bytes, history_bytes, other_live, other_history] =
                sizes.map(|percent: u64| percent << 20);
            let store_bytes = live_bytes + history_bytes + other_live + other_history;
            let shared = SharedHistory {
                store_bytes,
                history_bytes: history_bytes + other_history,
                history_memory_bytes: 0,
            };
            let usage = Usage { live_bytes, history_bytes, ..Usage::default() };
            let marks = |history| {
                let free = Free { quota_bytes: Some((100 << 20) - store_bytes), history, ..Free::default() };
                let admits = |charge| {
                    list(1 << 40, None, usage, free)
                        .all(|limit| limit.admits(&usage, &Charge::default(), &charge))
                };
                let writes = [Charge::of_put(1, 1, Some(1)), Charge::of_put(1, 1, None), Charge::of_lease()];
                String::from_iter(writes.map(|charge| if admits(charge) { '.' } else { 'x' }))
            };
            assert_eq!([marks(Some(shared)), marks(None)], [refused, "..."], "{sizes:?}");
        }
    }
}
