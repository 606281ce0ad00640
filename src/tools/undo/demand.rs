//! Adds up what a plan's writes need of each limit, at the server's prices. Does no I/O.

use kvorum_core::feature::FeatureLevel;
use kvorum_core::space::Limit;
use kvorum_core::space::allowance::{self, Allowance, Free, Limit as TenantLimit, Usage};
use kvorum_core::space::price::{Charge, admission_bytes};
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

    /// Returns by how much the write shrinks the current keys.
    fn freed_bytes(&self) -> u64 {
        match &self.desired {
            Some(desired) => self.expected_size.saturating_sub(desired.size),
            None => self.charge().bytes + self.expected_size,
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
}

/// Returns `None` unless the plan puts keys of this tenant, and the member has counted them against a quota.
pub(crate) fn of_tenant(status: &TenantStatus, writes: &[&Write], free: Free) -> Option<Vec<Need>> {
    let tenant = status.tenant.as_ref()?;
    let counted = status.usage?;
    let writes = &writes[writes.partition_point(|write| write.key[..] < tenant.prefix[..])..];
    let writes = &writes[..writes.partition_point(|write| write.key.starts_with(&tenant.prefix))];
    let puts = Vec::from_iter(writes.iter().copied().filter(|write| write.desired.is_some()));
    let demand = Some(Demand::of(&puts)).filter(|demand| demand.puts > 0)?;
    let usage =
        Usage { live_bytes: counted.live_bytes, history_bytes: counted.history_bytes, ..Usage::default() };
    let need = |Allowance { limit, used, allowed, .. }| {
        let needed =
            if limit == TenantLimit::Quota { peak_growth(writes) } else { limit.share_of(&demand.charge) };
        Need { limit, needed, free: allowed.saturating_sub(used) }
    };
    Some(allowance::list(tenant.quota_bytes?, tenant.history_quota_bytes, usage, free).map(need).collect())
}

/// Returns by how much the current keys grow at most. What a write frees counts only in a later transaction.
fn peak_growth(writes: &[&Write]) -> u64 {
    let mut sum = 0;
    let sums = writes.iter().enumerate().map(|(index, write)| {
        let freed =
            index.checked_sub(TRANSACTION_PUTS as usize).map_or(0, |earlier| writes[earlier].freed_bytes());
        sum += write.charge().live_bytes.cast_signed() - freed.cast_signed();
        sum
    });
    sums.fold(0, i64::max).unsigned_abs()
}
