//! What a write takes of the space quota, the disk and the memory.

/// Kubernetes marks an object before it deletes it, which adds far less than this.
const SMALL_GROWTH_BYTES: usize = 1 << 10;
/// Enough for a Kubernetes Lease.
const SMALL_VALUE_BYTES: usize = 2 << 10;
/// About what a record takes beside its key and value.
const RECORD_OVERHEAD_BYTES: usize = 64;
/// What a put or a deletion adds to the key index at most, beside a copy of its key.
pub const INDEX_BYTES: u64 = 150;
/// Estimated memory of a lease, with its timer, its copy in a checkpoint and the first node of its key set.
pub const LEASE_BYTES: usize = 640;
/// What the space quota must have free for a lease, as in etcd.
pub const LEASE_ADMISSION_BYTES: u64 = 64;

/// Returns what the space quota must have free for a put. As in etcd, that is more than the put then takes.
pub fn admission_bytes(key_len: usize, value_len: usize) -> u64 {
    (256 + key_len + value_len) as u64
}

/// Returns the least that a current key takes, and that its deletion therefore frees of a tenant's quota.
pub fn stored_bytes_min(key_len: usize, value_len: usize) -> u64 {
    (if value_len == 0 { 11 } else { 25 } + key_len + value_len) as u64
}

/// Returns the memory of a put from its proposal until it is applied.
pub fn proposal_bytes(key_len: usize, value_len: usize) -> usize {
    200 + key_len + value_len
}

/// What a write adds to the store, or to one tenant.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Charge {
    pub live_bytes: u64,
    /// The growth of live bytes and history together.
    pub bytes: u64,
    pub memory_bytes: u64,
    pub leases: u64,
    /// It replaces a value, which becomes history.
    pub(super) has_overwrite: bool,
    /// It creates a key, or grows a value by more than 1 KiB.
    pub(super) has_large_growth: bool,
    /// It creates a key or a lease, or writes a value of more than 2 KiB.
    pub(super) has_large_write: bool,
}

impl Charge {
    pub fn of_put(key_len: usize, value_len: usize, previous_len: Option<usize>) -> Self {
        let bytes = RECORD_OVERHEAD_BYTES + key_len + value_len;
        let growth = previous_len.map(|previous| value_len.saturating_sub(previous));
        Charge {
            live_bytes: growth.unwrap_or(bytes) as u64,
            bytes: bytes as u64,
            memory_bytes: INDEX_BYTES + key_len as u64,
            leases: 0,
            has_overwrite: previous_len.is_some(),
            has_large_growth: growth.is_none_or(|growth| growth > SMALL_GROWTH_BYTES),
            has_large_write: growth.is_none() || value_len > SMALL_VALUE_BYTES,
        }
    }

    /// Returns a charge that no limit admits unless it admits the put, whether or not its key exists.
    pub fn of_any_put(key_len: usize, value_len: usize) -> Self {
        Self { has_overwrite: true, ..Self::of_put(key_len, value_len, None) }
    }

    /// A deletion stores a tombstone with a copy of its key. No quota refuses it.
    pub fn of_deletion(key_len: usize) -> Self {
        Self::of_put(key_len, 0, Some(0))
    }

    pub fn of_lease() -> Self {
        Charge { memory_bytes: LEASE_BYTES as u64, leases: 1, has_large_write: true, ..Charge::default() }
    }

    pub fn times(self, factor: u64) -> Self {
        let [live_bytes, bytes, memory_bytes] =
            [self.live_bytes, self.bytes, self.memory_bytes].map(|size| size * factor);
        Charge { live_bytes, bytes, memory_bytes, leases: self.leases * factor, ..self }
    }

    /// Combines each size with that of `other`.
    pub fn merge(&mut self, other: &Charge, combine: fn(u64, u64) -> u64) {
        self.live_bytes = combine(self.live_bytes, other.live_bytes);
        self.bytes = combine(self.bytes, other.bytes);
        self.memory_bytes = combine(self.memory_bytes, other.memory_bytes);
        self.leases = combine(self.leases, other.leases);
        self.has_overwrite |= other.has_overwrite;
        self.has_large_growth |= other.has_large_growth;
        self.has_large_write |= other.has_large_write;
    }
}
