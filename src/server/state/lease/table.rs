//! The replicated leases and the keys attached to them.
//!
//! ```text
//! table = any number of: i64 ID, i64 TTL in seconds, u64 index of the grant, u64 idle milliseconds,
//!                        u64 term of the last renewal, u8 flags, u64 ID of the tenant if it has one
//! flags = 1 if no tick has followed the grant, plus 2 if the lease has a tenant (since feature level 4)
//! ```
//! Integers are little-endian. Keys are not encoded, because each key's record names its lease.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::{Buf, BufMut, Bytes};
use kvorum_core::space::price::LEASE_BYTES;
use kvorum_core::types::{LeaseId, LogIndex, Term};

use super::command::TTL_MAX;
use crate::mvcc::TOMBSTONE_BYTES;

/// The memory that an attached key counts as, beside the key itself. It needs less, but its tombstone takes its place
/// when the lease ends, and that cannot be refused.
const KEY_BYTES: usize = TOMBSTONE_BYTES as usize;

const IS_NEW: u8 = 1;
const HAS_TENANT: u8 = 2;

/// One lease.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Lease {
    /// The granted TTL in seconds.
    pub ttl: i64,
    /// Distinguishes this lease from an earlier one with the same ID.
    pub granted_at: LogIndex,
    /// A lower bound on the time since the grant or the last renewal.
    idle_millis: u64,
    renewed_in: Term,
    /// The next tick may include time from before the grant, so it does not count.
    is_new: bool,
    /// The ID of the tenant whose user granted the lease.
    tenant: Option<u64>,
    keys: Arc<BTreeSet<Bytes>>,
}

impl Lease {
    /// Returns the attached keys without copying them.
    pub fn keys(&self) -> Arc<BTreeSet<Bytes>> {
        Arc::clone(&self.keys)
    }

    /// Returns the attached keys, and frees each one as the iterator advances.
    pub(crate) fn into_keys(self) -> impl Iterator<Item = Bytes> {
        Arc::unwrap_or_clone(self.keys).into_iter()
    }

    /// Returns whether the log has a renewal of this lease in `term`.
    pub fn is_renewed_in(&self, term: Term) -> bool {
        self.renewed_in == term
    }

    pub(super) fn idle(&self) -> Duration {
        Duration::from_millis(self.idle_millis)
    }
}

/// All leases, by ID.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LeaseTable {
    leases: BTreeMap<LeaseId, Lease>,
    /// Estimated memory of all attached keys.
    key_bytes: usize,
    /// The number of leases, by the ID of their tenant.
    tenant_counts: BTreeMap<u64, u64>,
}

impl LeaseTable {
    pub fn get(&self, id: LeaseId) -> Option<&Lease> {
        self.leases.get(&id)
    }

    /// Returns the leases in order of ID.
    pub fn iter(&self) -> impl Iterator<Item = (LeaseId, &Lease)> {
        self.leases.iter().map(|(id, lease)| (*id, lease))
    }

    pub fn len(&self) -> usize {
        self.leases.len()
    }

    pub fn is_empty(&self) -> bool {
        self.leases.is_empty()
    }

    /// Estimates the memory that the leases and their keys take.
    pub fn memory_bytes(&self) -> u64 {
        (self.len() * LEASE_BYTES + self.key_bytes) as u64
    }

    /// Adds a lease from an etcd snapshot. A `remaining_ttl` of 0 means the full TTL.
    pub fn import(&mut self, id: LeaseId, ttl: i64, remaining_ttl: i64) {
        let ttl = ttl.clamp(1, TTL_MAX);
        let idle_seconds = if (1..ttl).contains(&remaining_ttl) { ttl.abs_diff(remaining_ttl) } else { 0 };
        self.leases.insert(id, Lease { ttl, idle_millis: idle_seconds * 1000, ..Lease::default() });
    }

    pub(crate) fn grant(&mut self, id: LeaseId, ttl: i64, granted_at: LogIndex) {
        self.leases.insert(id, Lease { ttl, granted_at, is_new: true, ..Lease::default() });
    }

    /// Counts a lease that was just granted for a tenant.
    pub(crate) fn assign(&mut self, id: LeaseId, tenant: u64) {
        if let Some(lease) = self.leases.get_mut(&id) {
            lease.tenant = Some(tenant);
            *self.tenant_counts.entry(tenant).or_default() += 1;
        }
    }

    /// Returns the leases of a tenant in order of ID, from `first` on.
    pub fn of_tenant(&self, tenant: u64, first: LeaseId) -> impl Iterator<Item = (LeaseId, &Lease)> {
        self.leases
            .range(first..)
            .filter(move |(_, lease)| lease.tenant == Some(tenant))
            .map(|(id, lease)| (*id, lease))
    }

    pub(crate) fn count_of_tenant(&self, tenant: u64) -> u64 {
        self.tenant_counts.get(&tenant).copied().unwrap_or(0)
    }

    /// Like [`Self::grant`], but an existing lease keeps its keys.
    pub(crate) fn restart(&mut self, id: LeaseId, ttl: i64, granted_at: LogIndex) {
        let lease = self.leases.entry(id).or_default();
        *lease = Lease {
            ttl,
            granted_at,
            is_new: true,
            keys: lease.keys(),
            tenant: lease.tenant,
            ..Lease::default()
        };
    }

    pub(crate) fn remove(&mut self, id: LeaseId) -> Option<Lease> {
        let lease = self.leases.remove(&id)?;
        if let Some(tenant) = lease.tenant {
            match self.count_of_tenant(tenant) {
                0 | 1 => self.tenant_counts.remove(&tenant),
                count => self.tenant_counts.insert(tenant, count - 1),
            };
        }
        self.key_bytes -= lease.keys.iter().map(|key| KEY_BYTES + key.len()).sum::<usize>();
        Some(lease)
    }

    pub(crate) fn renew(&mut self, term: Term, ids: &[LeaseId]) {
        for id in ids {
            if let Some(lease) = self.leases.get_mut(id) {
                (lease.renewed_in, lease.idle_millis, lease.is_new) = (term, 0, false);
            }
        }
    }

    pub(crate) fn tick(&mut self, term: Term, elapsed: Duration) {
        let millis = u64::try_from(elapsed.as_millis()).unwrap_or(u64::MAX);
        for lease in self.leases.values_mut().filter(|lease| !lease.is_renewed_in(term)) {
            if !std::mem::take(&mut lease.is_new) {
                lease.idle_millis = lease.idle_millis.saturating_add(millis);
            }
        }
    }

    /// Copies the key, which would otherwise keep a whole request in memory.
    pub(crate) fn attach(&mut self, id: LeaseId, key: &[u8]) {
        if let Some(lease) = self.leases.get_mut(&id)
            && Arc::make_mut(&mut lease.keys).insert(Bytes::copy_from_slice(key))
        {
            self.key_bytes += KEY_BYTES + key.len();
        }
    }

    pub(crate) fn detach(&mut self, id: LeaseId, key: &[u8]) {
        if let Some(lease) = self.leases.get_mut(&id)
            && Arc::make_mut(&mut lease.keys).remove(key)
        {
            self.key_bytes -= KEY_BYTES + key.len();
        }
    }

    /// Returns a copy for a checkpoint. Sharing the key sets would make the next write copy them.
    pub(crate) fn without_keys(&self) -> Self {
        let none = Arc::default();
        let leases = self.iter().map(|(id, lease)| (id, Lease { keys: Arc::clone(&none), ..*lease }));
        Self { leases: leases.collect(), key_bytes: 0, tenant_counts: self.tenant_counts.clone() }
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut out = Vec::new();
        for (id, lease) in self.iter() {
            out.put_i64_le(id.0);
            out.put_i64_le(lease.ttl);
            out.put_u64_le(lease.granted_at.0);
            out.put_u64_le(lease.idle_millis);
            out.put_u64_le(lease.renewed_in.0);
            out.put_u8(if lease.is_new { IS_NEW } else { 0 } | lease.tenant.map_or(0, |_| HAS_TENANT));
            lease.tenant.into_iter().for_each(|tenant| out.put_u64_le(tenant));
        }
        out
    }

    pub(crate) fn decode(mut data: &[u8]) -> Option<Self> {
        let mut table = Self::default();
        while !data.is_empty() {
            let id = LeaseId(data.try_get_i64_le().ok()?);
            let lease = Lease {
                ttl: data.try_get_i64_le().ok().filter(|ttl| (1..=TTL_MAX).contains(ttl))?,
                granted_at: LogIndex(data.try_get_u64_le().ok()?),
                idle_millis: data.try_get_u64_le().ok()?,
                renewed_in: Term(data.try_get_u64_le().ok()?),
                ..Lease::default()
            };
            let flags = data.try_get_u8().ok()?;
            table.leases.insert(id, Lease { is_new: flags & IS_NEW != 0, ..lease });
            if flags & HAS_TENANT != 0 {
                table.assign(id, data.try_get_u64_le().ok()?);
            }
        }
        Some(table)
    }
}
