//! Bounds the memory that client proposals take on their way through Raft and when they are applied.

use std::sync::Arc;

use kvorum_core::types::Revision;
use kvorum_state::apply::Command;
use kvorum_state::mvcc::{KeyRange, Op, RangeOp, TxnOp};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::timeout;

use crate::error::Error;
use crate::resources::capacity::IndexMemory;
use crate::shared::Shared;

/// Proposals up to this size are limited only by their number.
const SMALL_BYTES: usize = 1024;
/// Estimated memory of a deleted key's event and history, beside its tombstone.
const DELETE_BYTES: u64 = 384;
/// This many keys can always be deleted at once.
const DELETE_KEYS_MIN: u64 = 1000;

/// The bytes that this member may have proposed but not applied.
pub(crate) struct Window {
    permits: Arc<Semaphore>,
    bytes: usize,
}

impl Window {
    pub(crate) fn new(memory_bytes: Option<u64>, wal_budget: u64) -> Self {
        let bytes = (memory_bytes.unwrap_or(u64::MAX) / 48).min(wal_budget / 64) as usize;
        Self { permits: Arc::new(Semaphore::new(bytes)), bytes }
    }
}

/// What a command writes, in all branches.
#[derive(Default)]
struct Writes {
    put_bytes: usize,
    deleted_ranges: Vec<KeyRange>,
}

impl Writes {
    fn of(command: &Command) -> Self {
        let mut writes = Self::default();
        match command.without_identity() {
            Command::Put(put) => writes.put_bytes = put.key.len() + put.value.len(),
            Command::DeleteRange(delete) => writes.add_delete(&delete.range),
            Command::Txn(txn) => writes.add_txn(txn),
            Command::Standby(step) => writes.put_bytes = step.0.encoded_len(),
            _ => {}
        }
        writes
    }

    fn add_txn(&mut self, txn: &TxnOp) {
        for op in txn.success.iter().chain(&txn.failure) {
            match op {
                Op::Put(put) => self.put_bytes += put.key.len() + put.value.len(),
                Op::Delete(delete) => self.add_delete(&delete.range),
                Op::Txn(txn) => self.add_txn(txn),
                Op::Range(_) => {}
            }
        }
    }

    fn add_delete(&mut self, range: &KeyRange) {
        if !matches!(range, KeyRange::One(_)) {
            self.deleted_ranges.push(range.clone());
        }
    }
}

/// Waits until the command fits the window. The permit must be held until the proposal completes.
pub(crate) async fn admit(
    shared: &Arc<Shared>,
    command: &Command,
) -> Result<Option<OwnedSemaphorePermit>, Error> {
    let Writes { put_bytes, deleted_ranges } = Writes::of(command);
    if !deleted_ranges.is_empty() {
        let shared = Arc::clone(shared);
        let checked = shared.host.clone().spawn_blocking(move || check_deletes(&shared, deleted_ranges));
        checked.await.map_err(|_| Error::Stopped)??;
    }
    if put_bytes <= SMALL_BYTES {
        return Ok(None);
    }
    let Window { permits, bytes } = &shared.window;
    let permit = Arc::clone(permits).acquire_many_owned(put_bytes.min(*bytes) as u32);
    let permit = Box::pin(timeout(shared.request_timeout(), permit)).await.map_err(|_| Error::Timeout)?;
    check_wal_backlog(shared, put_bytes)?;
    Ok(permit.ok())
}

/// Refuses a large proposal if the WAL's write queue is too long. Followers can commit without a slow leader's disk.
pub(crate) fn check_wal_backlog(shared: &Shared, proposal_bytes: usize) -> Result<(), Error> {
    let limit = shared.capacity.resources.memory_bytes.filter(|_| proposal_bytes > SMALL_BYTES);
    match limit.is_some_and(|limit| shared.wal.cached_bytes() > limit / 4) {
        true => Err(Error::TooManyRequests),
        false => Ok(()),
    }
}

/// Refuses a delete whose tombstones do not fit. It would kill every member, and again at each replay of the WAL.
fn check_deletes(shared: &Shared, ranges: Vec<KeyRange>) -> Result<(), Error> {
    let (store, index) = (shared.state.store(), IndexMemory::measure(shared));
    let all_keys = store.key_count();
    let bytes_per_key = DELETE_BYTES + store.index_bytes() / all_keys.max(1);
    let allowed = (index.available.saturating_sub(index.bytes) / bytes_per_key).max(DELETE_KEYS_MIN);
    if all_keys <= allowed {
        return Ok(());
    }
    let count = |range| store.range(&count_request(range));
    let keys = ranges.into_iter().flat_map(count).map(|result| result.count.cast_unsigned()).sum();
    if keys > allowed { Err(Error::DeleteTooLarge { keys, allowed }) } else { Ok(()) }
}

fn count_request(range: KeyRange) -> RangeOp {
    let unset = Revision(0);
    RangeOp {
        range,
        count_only: true,
        keys_only: false,
        limit: 0,
        sort: None,
        serializable: true,
        revision: unset,
        min_mod_revision: unset,
        max_mod_revision: unset,
        min_create_revision: unset,
        max_create_revision: unset,
    }
}
