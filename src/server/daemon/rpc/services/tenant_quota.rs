//! Checks a write against its tenants' limits before it is proposed. A refusal raises no alarm.
//!
//! The usage includes only applied writes, so each admitted write reserves its charge until its call ends. A write that
//! fits the usage but not the reservations waits for them, because a reserved write may still fail.
//! The other members admit writes too, so each reservation counts once for every member.

use std::collections::BTreeMap;
use std::sync::Arc;

use kvorum_state::apply::State;
use kvorum_state::mvcc::{PutOp, TxnOp};
use kvorum_state::tenant::{Charge, Charges, Exceeded, Free, Limit, Precision, Usage};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tonic::Status;

use super::consensus::Consensus;
use crate::rpc::pipeline::access::Caller;
use crate::rpc::wire::refusals::RefusalCause;
use crate::rpc::wire::status;

#[derive(Clone, Copy)]
pub(super) enum Write<'a> {
    Put(&'a PutOp),
    Txn(&'a TxnOp),
    LeaseGrant(&'a Caller),
}

/// How the member compacts by itself.
#[derive(Clone, Copy, Default)]
pub(crate) struct Compaction {
    pub(crate) is_automatic: bool,
    pub(crate) is_by_revision: bool,
    /// It compacts before the retention has passed if a limit fills.
    pub(crate) can_be_early: bool,
}

impl Compaction {
    /// Adds the history that a tenant with this usage could make the others lose.
    pub(super) fn complete(self, free: Free, state: &State, usage: &Usage) -> Free {
        Free { history: self.can_be_early.then(|| state.shared_history(usage)).flatten(), ..free }
    }
}

pub(super) struct TenantQuotas {
    state: State,
    consensus: Consensus,
    compaction: Compaction,
    in_flight: Mutex<ReservedCharges>,
    released: Notify,
}

#[derive(Default)]
struct ReservedCharges {
    by_tenant: BTreeMap<u64, Charge>,
    total: Charge,
}

impl ReservedCharges {
    fn merge(&mut self, charges: &Charges, combine: fn(u64, u64) -> u64) {
        for (tenant, charge) in &charges.0 {
            self.total.merge(charge, combine);
            let own = self.by_tenant.entry(tenant.id).or_default();
            own.merge(charge, combine);
            // Every write takes memory, so none is left.
            if own.memory_bytes == 0 {
                self.by_tenant.remove(&tenant.id);
            }
        }
    }
}

/// Must be held until the write is applied.
pub(super) struct TenantReservation<'a> {
    quotas: &'a TenantQuotas,
    charges: Charges,
}

impl Drop for TenantReservation<'_> {
    fn drop(&mut self) {
        if !self.charges.0.is_empty() {
            self.quotas.in_flight.lock().merge(&self.charges, u64::saturating_sub);
            self.quotas.released.notify_waiters();
        }
    }
}

enum Obstacle {
    Limit(Exceeded),
    WritesInFlight,
    /// The other voters have not reported their limits yet.
    UnknownLimits,
}

impl TenantQuotas {
    pub(super) fn new(state: State, consensus: Consensus, compaction: Compaction) -> Arc<Self> {
        Arc::new(TenantQuotas {
            state,
            consensus,
            compaction,
            in_flight: Mutex::default(),
            released: Notify::new(),
        })
    }

    pub(super) async fn admit(&self, write: Write<'_>) -> Result<TenantReservation<'_>, Status> {
        if let Ok(reserved) = self.reserve(write, Precision::UpperBound) {
            return Ok(reserved);
        }
        let timeout = self.consensus.handle.request_timeout();
        Box::pin(tokio::time::timeout(timeout, self.admit_near_limit(write)))
            .await
            .map_err(|_| status::of_raft(kvorum_raft::Error::Timeout))?
    }

    async fn admit_near_limit(&self, write: Write<'_>) -> Result<TenantReservation<'_>, Status> {
        let mut has_caught_up = false;
        loop {
            let released = self.released.notified();
            match self.reserve(write, Precision::Exact) {
                Ok(reserved) => return Ok(reserved),
                Err(Obstacle::WritesInFlight) => released.await,
                Err(Obstacle::UnknownLimits) => self.consensus.handle.learn_free_space().await,
                // The client may just have deleted keys, or raised the quota, through another member.
                Err(Obstacle::Limit(_)) if !has_caught_up => {
                    self.consensus.read_index().await?;
                    has_caught_up = true;
                }
                Err(Obstacle::Limit(exceeded)) => {
                    self.consensus.metrics.tenants.refused.with_label_values(&[&exceeded.tenant]).inc();
                    // The suffix keeps Go clients from taking it for ErrNoSpace, whose remedy is to disarm an alarm.
                    let mut text = format!("mvcc: database space exceeded: {exceeded}");
                    let counts_history = !matches!(exceeded.limit, Limit::Quota | Limit::Leases);
                    if counts_history && self.compaction.is_by_revision {
                        text +=
                            "; the cluster compacts by revision, so the next compaction needs further writes";
                    } else if counts_history && !self.compaction.is_automatic {
                        text += "; automatic compaction is off, so compact as root or set --auto-compaction-retention";
                    }
                    return Err(RefusalCause::TenantQuotaExceeded.etcdserver(text));
                }
            }
        }
    }

    fn reserve(&self, write: Write<'_>, precision: Precision) -> Result<TenantReservation<'_>, Obstacle> {
        let (tenants, store) = (self.state.tenants(), self.state.store());
        let charges = match write {
            _ if tenants.is_empty() => Charges::default(),
            Write::Put(op) => Charges::of_put(&tenants, store, op, precision),
            Write::Txn(op) => Charges::of_txn(&tenants, store, op, precision),
            Write::LeaseGrant(caller) => Charges::of_lease(self.state.tenant_of_user(caller.user())),
        };
        let has_quota = charges.0.iter().any(|(tenant, _)| tenant.quota_bytes.is_some());
        if has_quota && !self.consensus.handle.knows_free_space() {
            return Err(Obstacle::UnknownLimits);
        }
        if !charges.0.is_empty() {
            // The usage is read under this lock, so that each write is either in it or still reserved.
            let mut in_flight = self.in_flight.lock();
            let mut free = self.consensus.handle.free_space();
            let members = self.state.members().voters().count().max(1) as u64;
            for (tenant, charge) in &charges.0 {
                let usage = self.state.tenant_usage(tenant);
                free = self.compaction.complete(free, &self.state, &usage);
                let own = in_flight.by_tenant.get(&tenant.id).copied().unwrap_or_default();
                let mut others = in_flight.total;
                others.merge(&own, u64::saturating_sub);
                if tenant
                    .check(&usage, free.after(&others.times(members)), &own.times(members), charge)
                    .is_err()
                {
                    let alone = tenant.check(&usage, free, &Charge::default(), charge);
                    return Err(alone.err().map_or(Obstacle::WritesInFlight, Obstacle::Limit));
                }
                free = free.after(charge);
            }
            in_flight.merge(&charges, u64::saturating_add);
        }
        Ok(TenantReservation { quotas: self, charges })
    }
}
