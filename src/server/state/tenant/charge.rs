//! Computes what a write would add to each tenant that has a quota.
//!
//! Bytes count by key, whichever user writes them. A transaction costs each tenant its more expensive branch. Deletes
//! earn no credit, because they only turn live bytes into history.

use std::sync::Arc;

use super::{Tenant, Tenants};
use crate::lease::LEASE_BYTES;
use crate::mvcc::{Op, PutOp, Store, TOMBSTONE_BYTES, TxnOp};

/// Kubernetes marks an object before it deletes it, which adds far less than this.
const SMALL_GROWTH_BYTES: usize = 1 << 10;
/// Enough for a Kubernetes Lease.
const SMALL_VALUE_BYTES: usize = 2 << 10;
/// About what a record takes beside its key and value.
const RECORD_OVERHEAD_BYTES: usize = 64;

/// What a write adds to one tenant.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Charge {
    pub live_bytes: u64,
    /// The growth of live bytes and history together.
    pub bytes: u64,
    pub memory_bytes: u64,
    /// It creates a key, or grows a value by more than 1 KiB.
    pub(super) has_large_growth: bool,
    /// It creates a key or a lease, or writes a value of more than 2 KiB.
    pub(super) has_large_write: bool,
}

impl Charge {
    pub(super) fn of_put(key_len: usize, value_len: usize, previous_len: Option<usize>) -> Self {
        let bytes = RECORD_OVERHEAD_BYTES + key_len + value_len;
        let growth = previous_len.map(|previous| value_len.saturating_sub(previous));
        Charge {
            live_bytes: growth.unwrap_or(bytes) as u64,
            bytes: bytes as u64,
            memory_bytes: TOMBSTONE_BYTES + key_len as u64,
            has_large_growth: growth.is_none_or(|growth| growth > SMALL_GROWTH_BYTES),
            has_large_write: growth.is_none() || value_len > SMALL_VALUE_BYTES,
        }
    }

    pub(super) fn of_lease() -> Self {
        Charge { memory_bytes: LEASE_BYTES as u64, has_large_write: true, ..Charge::default() }
    }

    pub fn times(self, factor: u64) -> Self {
        let [live_bytes, bytes, memory_bytes] =
            [self.live_bytes, self.bytes, self.memory_bytes].map(|size| size * factor);
        Charge { live_bytes, bytes, memory_bytes, ..self }
    }

    /// Combines each size with that of `other`.
    pub fn merge(&mut self, other: &Charge, combine: fn(u64, u64) -> u64) {
        self.live_bytes = combine(self.live_bytes, other.live_bytes);
        self.bytes = combine(self.bytes, other.bytes);
        self.memory_bytes = combine(self.memory_bytes, other.memory_bytes);
        self.has_large_growth |= other.has_large_growth;
        self.has_large_write |= other.has_large_write;
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Precision {
    /// Treats each key as new, which saves a lookup.
    UpperBound,
    Exact,
}

/// The charges of one write, with one entry for each tenant.
#[derive(Debug, Default)]
pub struct Charges(pub Vec<(Arc<Tenant>, Charge)>);

impl Charges {
    pub fn of_lease(tenant: Option<Arc<Tenant>>) -> Self {
        let limited = tenant.filter(|tenant| tenant.quota_bytes.is_some());
        Charges(Vec::from_iter(limited.map(|tenant| (tenant, Charge::of_lease()))))
    }

    pub fn of_put(tenants: &Tenants, store: &Store, op: &PutOp, precision: Precision) -> Self {
        let Some(tenant) = tenants.of_key(&op.key).filter(|tenant| tenant.quota_bytes.is_some()) else {
            return Charges::default();
        };
        let needs_previous = op.ignore_value || precision == Precision::Exact;
        let previous_len = needs_previous.then(|| store.current_value_len(&op.key)).flatten();
        let value_len = previous_len.filter(|_| op.ignore_value).unwrap_or(op.value.len());
        Charges(vec![(Arc::clone(tenant), Charge::of_put(op.key.len(), value_len, previous_len))])
    }

    pub fn of_txn(tenants: &Tenants, store: &Store, txn: &TxnOp, precision: Precision) -> Self {
        let [success, failure] = [&txn.success, &txn.failure].map(|branch| {
            let charges = branch.iter().map(|op| match op {
                Op::Put(op) => Self::of_put(tenants, store, op, precision),
                Op::Txn(op) => Self::of_txn(tenants, store, op, precision),
                Op::Range(_) | Op::Delete(_) => Charges::default(),
            });
            charges.reduce(|sum, next| sum.merge(next, u64::saturating_add)).unwrap_or_default()
        });
        success.merge(failure, u64::max)
    }

    fn merge(mut self, other: Charges, combine: fn(u64, u64) -> u64) -> Self {
        for (tenant, charge) in other.0 {
            match self.0.iter_mut().find(|(known, _)| known.id == tenant.id) {
                Some((_, known)) => known.merge(&charge, combine),
                None => self.0.push((tenant, charge)),
            }
        }
        self
    }
}
