//! Bounds the memory that client proposals take on their way through Raft and when they are applied.
//!
//! A committed entry cannot be refused. If it did not fit, it would kill every member, and again at each replay of
//! the WAL. The proposing member therefore estimates what the entry adds, reserves that in a window until the entry
//! is applied, and refuses an entry that the index or the disk has no space for.

use std::sync::Arc;

use bytes::Bytes;
use kvorum_core::space::memory::{MemoryPlan, Part};
use kvorum_core::space::price;
use kvorum_state::apply::{Command, State};
use kvorum_state::auth::AuthCommand;
use kvorum_state::mvcc::{Deletes, KeyRange, Op, PutOp, Store, TOMBSTONE_BYTES, TxnOp};
use kvorum_storage::wal::Wal;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::timeout;

use super::headroom::IndexMemory;
use super::limiter::Limiter;
use crate::error::Error;
use crate::host::Host;
use crate::pending::reads::Reads;
use crate::timing::Timing;

/// Proposals up to this size are limited only by their number.
const SMALL_BYTES: usize = 1024;

/// The bytes that this member may have proposed but not applied.
pub(crate) struct Window {
    permits: Arc<Semaphore>,
    bytes: usize,
}

impl Window {
    pub(crate) fn new(memory: MemoryPlan, wal_budget: u64) -> Self {
        let bytes = memory.bytes(Part::Proposals).min(wal_budget as usize / 64);
        Self { permits: Arc::new(Semaphore::new(bytes)), bytes }
    }
}

/// What a command writes, in all branches.
#[derive(Default)]
struct Writes {
    /// The memory of the data that the command itself contains.
    put_bytes: usize,
    /// The keys whose current values it writes again.
    copied_keys: Vec<Bytes>,
    deleted_keys: Deletes,
    deleted_ranges: Vec<KeyRange>,
    grows_auth: bool,
}

impl Writes {
    fn of(command: &Command) -> Self {
        let mut writes = Self::default();
        match command.without_identity() {
            Command::Put(put) => writes.add_put(put),
            Command::DeleteRange(delete) => writes.add_delete(&delete.range),
            Command::Txn(txn) => writes.add_txn(txn),
            Command::Standby(step) => writes.put_bytes = step.0.encoded_len(),
            Command::Auth(change) => {
                use AuthCommand::{AddRole, AddUser, ChangePassword, GrantPermission, GrantRole};
                writes.put_bytes = change.encoded_len();
                writes.grows_auth = matches!(
                    **change,
                    AddUser(_) | ChangePassword(_) | GrantRole(_) | AddRole(_) | GrantPermission(_)
                );
            }
            _ => {}
        }
        writes
    }

    fn add_txn(&mut self, txn: &TxnOp) {
        for op in txn.success.iter().chain(&txn.failure) {
            match op {
                Op::Put(put) => self.add_put(put),
                Op::Delete(delete) => self.add_delete(&delete.range),
                Op::Txn(txn) => self.add_txn(txn),
                Op::Range(_) => {}
            }
        }
    }

    fn add_put(&mut self, put: &PutOp) {
        self.put_bytes += price::proposal_bytes(put.key.len(), put.value.len());
        self.copied_keys.extend(put.ignore_value.then(|| put.key.clone()));
    }

    fn add_delete(&mut self, range: &KeyRange) {
        match range {
            KeyRange::One(key) => self.deleted_keys.add(key),
            range => self.deleted_ranges.push(range.clone()),
        }
    }

    fn depends_on_store(&self) -> bool {
        !self.copied_keys.is_empty() || !self.deleted_ranges.is_empty()
    }
}

/// The part of a command's cost that depends on the store.
#[derive(Clone, Copy, Default)]
struct Estimate {
    copied_bytes: u64,
    deletes: Deletes,
}

pub(crate) struct FlowControl {
    pub timing: Timing,
    pub window: Window,
    pub limiter: Arc<Limiter>,
    pub state: State,
    pub wal: Wal,
    pub reads: Arc<Reads>,
    pub host: Host,
}

impl FlowControl {
    /// Waits until the command fits the window. The permit must be held until the proposal completes.
    pub(crate) async fn admit(&self, command: &Command) -> Result<Option<OwnedSemaphorePermit>, Error> {
        let writes = Writes::of(command);
        if writes.grows_auth {
            self.limiter.index_memory().require_headroom()?;
        }
        if writes.depends_on_store() && self.limiter.memory_limit().is_some() {
            return Box::pin(self.admit_by_estimate(writes)).await;
        }
        let permit =
            self.reserve(writes.put_bytes.saturating_add(writes.deleted_keys.bytes as usize)).await?;
        self.check_deletes(writes.deleted_keys)?;
        Ok(permit)
    }

    async fn admit_by_estimate(&self, writes: Writes) -> Result<Option<OwnedSemaphorePermit>, Error> {
        // A member that lags would estimate from old data.
        self.reads.wait().await?;
        let writes = Arc::new(writes);
        let mut estimate = self.estimate(&writes).await?;
        let bytes =
            writes.put_bytes.saturating_add((estimate.copied_bytes + estimate.deletes.bytes) as usize);
        let must_wait = bytes.min(self.window.bytes) > self.window.permits.available_permits();
        let permit = self.reserve(bytes).await?;
        if must_wait {
            estimate = self.estimate(&writes).await?;
        }
        self.check_deletes(estimate.deletes)?;
        if estimate.copied_bytes > self.window.bytes as u64 {
            let allowed = self.limiter.space_for_values().await? / self.member_count();
            if estimate.copied_bytes > allowed {
                return Err(Error::CopyTooLarge { bytes: estimate.copied_bytes, allowed });
            }
        }
        Ok(permit)
    }

    async fn estimate(&self, writes: &Arc<Writes>) -> Result<Estimate, Error> {
        let store = self.state.store();
        let copied_bytes = writes.copied_keys.iter().map(|key| store.value_len(key) as u64).sum();
        let deletes = match store.try_estimate_deletes(&writes.deleted_ranges, writes.deleted_keys) {
            Some(deletes) => deletes,
            None => {
                let (store, writes) = (store.clone(), Arc::clone(writes));
                let scan = move || store.estimate_deletes(&writes.deleted_ranges, writes.deleted_keys);
                self.host.spawn_blocking(scan).await.map_err(|_| Error::Stopped)?
            }
        };
        Ok(Estimate { copied_bytes, deletes })
    }

    /// A command that is larger than the window takes all of it.
    async fn reserve(&self, bytes: usize) -> Result<Option<OwnedSemaphorePermit>, Error> {
        if bytes <= SMALL_BYTES {
            return Ok(None);
        }
        let permit = Arc::clone(&self.window.permits).acquire_many_owned(bytes.min(self.window.bytes) as u32);
        let permit =
            Box::pin(timeout(self.timing.request_timeout(), permit)).await.map_err(|_| Error::Timeout)?;
        self.check_wal_backlog(bytes)?;
        Ok(permit.ok())
    }

    /// Refuses a large proposal if the WAL's write queue is too long. Followers can commit without a slow leader's disk.
    pub(crate) fn check_wal_backlog(&self, proposal_bytes: usize) -> Result<(), Error> {
        let limit = self.limiter.capacity.resources.buffer_plan().bytes(Part::WalBacklog);
        match proposal_bytes > SMALL_BYTES && self.wal.cached_bytes() > limit as u64 {
            true => Err(Error::TooManyRequests),
            false => Ok(()),
        }
    }

    fn member_count(&self) -> u64 {
        self.state.members().iter().count().max(1) as u64
    }

    fn check_deletes(&self, deletes: Deletes) -> Result<(), Error> {
        if deletes.keys == 0 {
            return Ok(());
        }
        let space = DeleteSpace::measure(self.state.store(), self.limiter.index_memory());
        space.check(deletes, self.window.bytes as u64, self.member_count())
    }
}

/// The memory for tombstones.
struct DeleteSpace {
    free_bytes: u64,
    /// An upper bound on the tombstones of all keys.
    all_keys_bytes: u64,
}

impl DeleteSpace {
    fn measure(store: &Store, index: IndexMemory) -> Self {
        Self {
            free_bytes: index.space_for_tombstones(store.history_bytes()),
            all_keys_bytes: store.index_bytes() + store.key_count() * TOMBSTONE_BYTES,
        }
    }

    /// Each member may have one delete in flight that exceeds its window, so such a delete gets only its share.
    fn check(&self, Deletes { keys, bytes }: Deletes, window_bytes: u64, members: u64) -> Result<(), Error> {
        let allowed_bytes = (self.free_bytes / members).max(window_bytes).min(self.free_bytes);
        if bytes <= allowed_bytes || self.all_keys_bytes <= self.free_bytes {
            return Ok(());
        }
        match allowed_bytes / bytes.div_ceil(keys) {
            0 => Err(Error::TooManyTombstones),
            allowed => Err(Error::DeleteTooLarge { keys, allowed }),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn members_share_the_space_for_large_deletes() {
        let check = |free_bytes, all_keys_bytes, keys| {
            DeleteSpace { free_bytes, all_keys_bytes }.check(Deletes { keys, bytes: keys * 200 }, 2000, 3)
        };
        assert_eq!(check(60_000, 60_001, 100), Ok(()));
        assert_eq!(check(60_000, 60_001, 101), Err(Error::DeleteTooLarge { keys: 101, allowed: 100 }));
        assert_eq!(check(60_000, 60_000, 300), Ok(()), "no number of deletes can exceed all keys");
        assert_eq!(check(3000, 60_000, 10), Ok(()), "a delete within the window is not divided");
        assert_eq!(check(199, 60_000, 1), Err(Error::TooManyTombstones));
    }
}
