//! Computes what a write would add to each tenant that has a quota.
//!
//! Bytes count by key, whichever user writes them. A transaction costs each tenant its more expensive branch. Deletes
//! earn no credit, because they only turn live bytes into history.

use std::sync::Arc;

use kvorum_core::space::price::Charge;

use super::table::{Tenant, Tenants};
use crate::mvcc::{Op, PutOp, Store, TxnOp};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Precision {
    /// Assumes the worst of each key, which saves a lookup.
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
        let charge = if op.ignore_value || precision == Precision::Exact {
            let previous_len = store.current_value_len(&op.key);
            let value_len = previous_len.filter(|_| op.ignore_value).unwrap_or(op.value.len());
            Charge::of_put(op.key.len(), value_len, previous_len)
        } else {
            Charge::of_any_put(op.key.len(), op.value.len())
        };
        Charges(vec![(Arc::clone(tenant), charge)])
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
