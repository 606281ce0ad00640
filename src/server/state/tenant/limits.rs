//! Checks a write against a tenant's [allowances](allowance), and explains a refusal.

use std::fmt;

use kvorum_core::space::allowance::{self, Allowance, Free, Limit, Usage};
use kvorum_core::space::price::Charge;
use kvorum_core::space::scale;
use kvorum_core::tenant::format_size;

use super::table::Tenant;

/// A limit that a write does not fit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Exceeded {
    pub tenant: String,
    pub limit: Limit,
    used: u64,
    allowed: u64,
    needed: u64,
}

impl fmt::Display for Exceeded {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [used, limit, needed] = [self.used, self.allowed, self.needed].map(format_size);
        let (scope, fix) = match self.limit {
            Limit::Quota if self.needed > self.allowed => ("", "write less at once or raise its quota"),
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
            Limit::ClusterHistory(resource) => {
                return write!(
                    f,
                    "tenant {:?} has {used} of history in the {resource}, and more would discard the history of the others; \
                     wait for the next compaction, or raise that limit of the cluster",
                    self.tenant
                );
            }
            Limit::Leases => {
                return write!(
                    f,
                    "tenant {:?} has {} of {} leases; revoke some, which root can do with kvorumctl tenant leases, or raise \
                     its quota and the members' memory limit",
                    self.tenant, self.used, self.allowed
                );
            }
        };
        write!(
            f,
            "tenant {:?} uses {used} of {limit}{scope}, and the write needs {needed}; {fix}",
            self.tenant
        )
    }
}

impl Tenant {
    /// A tenant without a quota has no limits.
    fn limits(&self, usage: &Usage, free: Free) -> impl Iterator<Item = Allowance> {
        self.quota_bytes
            .map(|quota| allowance::list(quota, self.history_quota_bytes(), *usage, free))
            .into_iter()
            .flatten()
    }

    /// Returns the limit of which the tenant uses the most, and that use in percent.
    pub fn tightest_limit(&self, usage: &Usage, free: Free) -> Option<(Limit, u64)> {
        let percents = self
            .limits(usage, free)
            .map(|Allowance { limit, used, allowed }| (limit, scale(100, used, allowed)));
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
        let Some(mut found) = self.limits(usage, free).find(|limit| !limit.admits(usage, in_flight, charge))
        else {
            return Ok(());
        };
        let needed = found.limit.share_of(charge);
        // If the live keys alone exceed both quotas, waiting for a compaction would not help.
        if let Some(quota) =
            self.quota_bytes.filter(|_| found.limit == Limit::History && usage.live_bytes > found.allowed)
        {
            found = Allowance { limit: Limit::Quota, used: usage.live_bytes, allowed: quota };
        }
        Err(Exceeded {
            tenant: self.name.clone(),
            limit: found.limit,
            used: found.used,
            allowed: found.allowed,
            needed,
        })
    }
}
