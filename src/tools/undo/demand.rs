//! Adds up what a plan's writes need of each limit, at the server's prices. Does no I/O.

use kvorum_core::feature::FeatureLevel;
use kvorum_core::space::Limit;
use kvorum_core::space::allowance::{self, Allowance, Free, Limit as TenantLimit, SharedHistory, Usage};
use kvorum_core::space::price::{Charge, admission_bytes, stored_bytes_min};
use kvorum_proto::kvorumpb::TenantStatus;

use crate::{Kind, Write};

const TRANSACTION_PUTS: u64 = 128;

impl Write {
    fn charge(&self) -> Charge {
        let previous_len = (self.kind() != Kind::Created).then_some(self.expected_size as usize);
        match &self.desired {
            Some(desired) => Charge::of_put(self.key.len(), desired.size as usize, previous_len),
            None => Charge::of_deletion(self.key.len()),
        }
    }

    /// Returns by how much the write shrinks the current keys at least.
    pub(crate) fn freed_bytes(&self) -> u64 {
        match &self.desired {
            Some(desired) => self.expected_size.saturating_sub(desired.size),
            None => stored_bytes_min(self.key.len(), self.expected_size as usize),
        }
    }
}

#[derive(Clone, Copy, Default)]
pub(crate) struct Demand {
    pub puts: u64,
    pub charge: Charge,
}

impl Demand {
    pub(crate) fn of(writes: &[&Write]) -> Self {
        let mut demand = Self::default();
        for write in writes {
            demand.puts += u64::from(write.desired.is_some());
            demand.charge.merge(&write.charge(), u64::saturating_add);
        }
        demand
    }

    /// Returns the bytes that the writes need of `limit` at this cluster feature level.
    pub(crate) fn needed(self, limit: Limit, level: Option<FeatureLevel>) -> u64 {
        let Charge { bytes, memory_bytes, .. } = self.charge;
        match limit {
            Limit::Quota => bytes + admission_bytes(0, 0) * self.puts.min(TRANSACTION_PUTS),
            Limit::Disk => bytes,
            // At the base level, the values stay in memory too.
            Limit::Memory if level == Some(FeatureLevel::BASE) => memory_bytes + bytes,
            Limit::Memory => memory_bytes,
        }
    }
}

/// What a plan needs of one limit of a tenant.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Need {
    pub limit: TenantLimit,
    pub needed: u64,
    pub free: u64,
    /// The size of the limit that would suffice.
    pub total: u64,
    /// The writes that free space must come first, in their own transactions.
    pub frees_first: bool,
}

/// Returns `None` unless the plan puts keys of this tenant, and the member has counted them against a quota.
/// `writes` must be in the order of their keys.
pub(crate) fn of_tenant(status: &TenantStatus, writes: &[&Write], free: Free) -> Option<Vec<Need>> {
    let tenant = status.tenant.as_ref()?;
    let counted = status.usage?;
    let writes = &writes[writes.partition_point(|write| write.key[..] < tenant.prefix[..])..];
    let writes = &writes[..writes.partition_point(|write| write.key.starts_with(&tenant.prefix))];
    let last_put = writes.iter().rposition(|write| write.desired.is_some())?;
    let quota = tenant.quota_bytes?;
    let live_after =
        |growth: Option<i64>| growth.map_or(0, |growth| counted.live_bytes.saturating_add_signed(growth));
    let frees_first = live_after(peak_growth(writes)) > quota;
    let live_bytes = live_after(if frees_first { final_growth(writes) } else { peak_growth(writes) });
    // No limit refuses the deletions after the last put.
    let writes = if frees_first { writes } else { &writes[..=last_put] };
    let charge = Demand::of(writes).charge;
    let (usage, free) = after_replacing(status, writes, free)?;
    let need = |Allowance { limit, used, allowed }| {
        let (used, total) = match limit {
            TenantLimit::Quota => (counted.live_bytes, live_bytes),
            _ => (used, used + limit.share_of(&charge)),
        };
        Need {
            limit,
            needed: total.saturating_sub(used.min(allowed)),
            free: allowed.saturating_sub(used),
            total,
            frees_first,
        }
    };
    let allowances = allowance::list(quota, tenant.history_quota_bytes, usage, free);
    Some(allowances.filter(|found| found.limit != TenantLimit::Leases).map(need).collect())
}

/// Counts the values that `writes` replace or delete as history.
fn after_replacing(status: &TenantStatus, writes: &[&Write], free: Free) -> Option<(Usage, Free)> {
    let counted = status.usage?;
    let mut replaced = Charge::default();
    for write in writes.iter().filter(|write| write.kind() != Kind::Created) {
        replaced
            .merge(&Charge::of_put(write.key.len(), write.expected_size as usize, None), u64::saturating_add);
    }
    let bytes = replaced.bytes.min(counted.live_bytes);
    let usage = Usage {
        live_bytes: counted.live_bytes - bytes,
        history_bytes: counted.history_bytes + bytes,
        memory_bytes: counted.memory_bytes,
        history_memory_bytes: counted.history_memory_bytes + replaced.memory_bytes,
        ..Usage::default()
    };
    let history = status.shared_history.map(|shared| SharedHistory {
        store_bytes: shared.store_bytes,
        history_bytes: shared.history_bytes + bytes,
        history_memory_bytes: shared.history_memory_bytes + replaced.memory_bytes,
    });
    Some((usage, Free { history, ..free }))
}

/// Returns the highest growth of the current keys at a write that adds to them, if there is one. What a write frees
/// counts only in a later transaction.
fn peak_growth(writes: &[&Write]) -> Option<i64> {
    let mut sum = 0;
    let mut freed = 0;
    let sums = writes.iter().enumerate().filter_map(|(index, write)| {
        freed +=
            index.checked_sub(TRANSACTION_PUTS as usize).map_or(0, |earlier| writes[earlier].freed_bytes());
        let growth = write.charge().live_bytes;
        sum += growth;
        (growth > 0).then(|| sum.cast_signed() - freed.cast_signed())
    });
    sums.max()
}

/// Like [`peak_growth`], if the writes that free space come first.
fn final_growth(writes: &[&Write]) -> Option<i64> {
    let freed: u64 = writes.iter().map(|write| write.freed_bytes()).sum();
    let added = Demand::of(writes).charge.live_bytes;
    (added > 0).then(|| added.cast_signed() - freed.cast_signed())
}

#[cfg(test)]
mod tests;
