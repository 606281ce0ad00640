//! Bounds the memory of responses, and keeps long scans and disk reads off the API threads.
//!
//! The response to a range, a delete or a watch is first planned: its entries are found, but its values are not read (`lazy`). It
//! is then loaded piece by piece as the client receives it (`transfer`). Plans, large values and responses that
//! must be built in memory take their bytes from a `budget`.

mod budget;
mod lazy;
mod transfer;
mod waiters;

use std::num::NonZero;
use std::sync::Arc;
use std::time::Duration;

use kvorum_core::space::memory::Part;
use kvorum_state::mvcc::{Store, TxnOp};
use tokio_util::task::AbortOnDropHandle;
use tonic::Status;

pub(crate) use self::budget::Recipient;
pub(in crate::rpc) use self::budget::{Reservation, ResponseBudget};
pub(in crate::rpc) use self::lazy::{LazyMessage, Pause, REREAD_INTERVAL, event_len, kvs_len};
pub(in crate::rpc) use self::transfer::{Frames, send_encoded};
use super::Limits;
use super::shares::{Line, Turns};
use crate::rpc::wire::status;

/// A response up to this size never waits for memory that a slow client holds.
pub(in crate::rpc) const SMALL_BYTES: usize = 64 << 10;
/// A response up to this size is part of its call's own memory.
const TINY_BYTES: usize = 4 << 10;
/// The size of the frames that no budget counts, and of HTTP/2's send buffer for each stream.
pub(crate) const FRAME_BYTES: usize = 32 << 10;
/// Evicting a response fails its call.
pub(in crate::rpc) const RESPONSE_STALL_TIMEOUT: Duration = Duration::from_secs(5);
/// Evicting a piece only costs another read.
const PIECE_STALL_TIMEOUT: Duration = Duration::from_millis(100);
const DISK_READS_MAX: usize = 16;
/// Each hash holds a chunk with its values, twice.
const HASHES_MAX: usize = 2;

/// The parts of the member's memory limit. `None` means no limit.
impl Limits {
    /// A budget that can refuse a response must admit an event with the largest value and its previous value.
    fn refusing_share(&self, part: Part) -> Option<usize> {
        self.memory().budget(part).map(|bytes| bytes.max(self.message_bytes_max().saturating_mul(8)))
    }

    pub(in crate::rpc) fn watch_queue_bytes(&self) -> Option<usize> {
        self.memory().budget(Part::WatchQueues)
    }

    pub(in crate::rpc) fn gateway_bytes(&self) -> Option<usize> {
        self.refusing_share(Part::Gateway)
    }
}

/// Messages to send, and what else their search has found.
pub(in crate::rpc) type Plan<T> = (Vec<LazyMessage>, T);

/// Clones share the budgets and the threads.
#[derive(Clone)]
pub(in crate::rpc) struct Reads {
    /// In whose turn the reads wait.
    line: Line,
    store: Store,
    /// For plans, and for responses that are built in memory.
    responses: ResponseBudget,
    /// For small responses until they are built. One batch of applied entries builds many at once.
    small_responses: ResponseBudget,
    /// For pieces that HTTP/2 holds, and the plans of deletes. Nothing waits for this budget.
    large_frames: ResponseBudget,
    /// For the other large values that transfers are sending.
    pieces: ResponseBudget,
    /// Limits long scans, because a plan is counted only when it is complete.
    scans: Arc<Turns>,
    disk_reads: Arc<Turns>,
    hashes: Arc<Turns>,
}

impl Reads {
    pub(in crate::rpc) fn new(store: Store, limits: &Limits) -> Arc<Self> {
        let cpus = std::thread::available_parallelism().map_or(1, NonZero::get);
        let scans = limits.memory().scans_max().min(cpus);
        // A sort by value counts its values twice.
        store.limit_write_responses(
            limits.refusing_share(Part::Responses).map_or(usize::MAX, |bytes| bytes / 2 * 3),
        );
        Arc::new(Reads {
            line: Line::default(),
            store,
            responses: ResponseBudget::new(limits.refusing_share(Part::Responses), RESPONSE_STALL_TIMEOUT),
            small_responses: ResponseBudget::counting_from(
                TINY_BYTES,
                limits.memory().budget(Part::SmallResponses),
                PIECE_STALL_TIMEOUT,
            ),
            large_frames: ResponseBudget::counting_from(
                0,
                Some(limits.memory().bytes(Part::LargeFrames)),
                Duration::ZERO,
            ),
            pieces: ResponseBudget::new(limits.memory().budget(Part::Pieces), PIECE_STALL_TIMEOUT),
            scans: Turns::new(scans),
            disk_reads: Turns::new(DISK_READS_MAX),
            hashes: Turns::new(HASHES_MAX),
        })
    }

    /// Returns the same reads, which wait in another line.
    pub(in crate::rpc) fn in_line(&self, line: Line) -> Arc<Self> {
        Arc::new(Self { line, ..self.clone() })
    }

    pub(in crate::rpc) fn is_limited(&self) -> bool {
        self.responses.is_limited()
    }

    /// Reserves the memory for building the response to `op`. Fails if it can never fit.
    pub(in crate::rpc) async fn admit(&self, line: Line, op: &TxnOp) -> Result<Reservation, Status> {
        if !self.responses.is_limited() {
            return Ok(Reservation::default());
        }
        let bytes =
            match (!self.store.is_long_txn(op)).then(|| self.store.try_estimate_response(op)).flatten() {
                Some(bytes) => bytes,
                None => {
                    let (store, op) = (self.store.clone(), op.clone());
                    Box::pin(run_blocking(&self.scans, line, move || Ok(store.estimate_response(&op))))
                        .await?
                }
            };
        self.responses.check(
            bytes,
            "use a smaller key range or a Range or DeleteRange request outside a transaction",
        )?;
        Ok(self.reserve(line, bytes).await)
    }

    async fn reserve(&self, line: Line, bytes: usize) -> Reservation {
        if bytes > SMALL_BYTES { &self.responses } else { &self.small_responses }
            .reserve_for(line, bytes)
            .await
    }

    /// Builds a response within the response budget, on the blocking pool if it is long. `bytes` estimates its memory.
    pub(in crate::rpc) async fn build<T: Send + 'static>(
        &self,
        bytes: usize,
        build: impl FnOnce(Reservation) -> Result<T, Status> + Send + 'static,
    ) -> Result<T, Status> {
        let reservation = self.reserve(self.line, bytes).await;
        let respond = move || build(reservation);
        if bytes <= SMALL_BYTES { respond() } else { run_blocking(&self.scans, self.line, respond).await }
    }

    /// Runs a read of the whole store.
    pub(in crate::rpc) async fn hash<T: Send + 'static>(
        &self,
        hash: impl FnOnce() -> Result<T, Status> + Send + 'static,
    ) -> Result<T, Status> {
        run_blocking(&self.hashes, self.line, hash).await
    }

    /// Runs an admitted read that may wait for the disk.
    pub(in crate::rpc) async fn load<T: Send + 'static>(
        &self,
        read: impl FnOnce() -> Result<T, Status> + Send + 'static,
    ) -> Result<T, Status> {
        run_blocking(&self.disk_reads, self.line, read).await
    }

    /// Sends a plan that is too small to be counted.
    pub(in crate::rpc) fn send(self: &Arc<Self>, messages: Vec<LazyMessage>) -> Frames {
        transfer::send_lazy(Arc::clone(self), messages, Reservation::default())
    }

    /// Sends a plan that cannot be made again. It prefers the budget that never evicts. Otherwise the plan exists while it
    /// waits for its memory.
    pub(in crate::rpc) async fn send_only_once(self: Arc<Self>, message: LazyMessage) -> Frames {
        let bytes = message.memory_bytes();
        let reservation = match self.large_frames.try_reserve(bytes) {
            Some(reservation) if reservation.covers(bytes) => reservation,
            partial => {
                drop(partial);
                self.responses.reserve_for(self.line, bytes).await
            }
        };
        transfer::send_lazy(self, vec![message], reservation)
    }

    /// Runs a long search and sends its plan. If `reservation` is empty and the plan does not fit, the plan is
    /// dropped, and the search runs again when the memory is free.
    pub(in crate::rpc) async fn search_and_send<T: Send + 'static>(
        self: Arc<Self>,
        mut reservation: Reservation,
        search: impl Fn() -> Result<Plan<T>, Status> + Send + Sync + 'static,
    ) -> Result<(Frames, T), Status> {
        let search = Arc::new(search);
        loop {
            let (this, search) = (Arc::clone(&self), Arc::clone(&search));
            match run_blocking(&self.scans, self.line, move || Ok(this.try_send(search()?, reservation)))
                .await?
            {
                Ok(sending) => return Ok(sending),
                Err(bytes) => reservation = self.responses.reserve_for(self.line, bytes).await,
            }
        }
    }

    /// Fails with the size of a plan that does not fit.
    fn try_send<T>(
        self: Arc<Self>,
        (messages, found): Plan<T>,
        mut reservation: Reservation,
    ) -> Result<(Frames, T), usize> {
        let bytes: usize = messages.iter().map(LazyMessage::memory_bytes).sum();
        if reservation.is_empty() || bytes <= SMALL_BYTES {
            reservation = self.responses.try_reserve(bytes).ok_or(bytes)?;
        }
        reservation.shrink_to(bytes);
        Ok((transfer::send_lazy(self, messages, reservation), found))
    }
}

/// Runs `work` on the blocking pool. It keeps its permit even if the call is cancelled.
async fn run_blocking<T: Send + 'static>(
    turns: &Arc<Turns>,
    line: Line,
    work: impl FnOnce() -> Result<T, Status> + Send + 'static,
) -> Result<T, Status> {
    let run = |permit| async move {
        let task = tokio::task::spawn_blocking(move || {
            let _permit = permit;
            work()
        });
        task.await.unwrap_or_else(|_| Err(status::broken("reading the store")))
    };
    let turns = Arc::clone(turns);
    match turns.try_take(line) {
        Some(turn) => run(turn).await,
        None => in_task(async move { run(turns.take(line).await).await }).await,
    }
}

/// Runs a future that waits in a shared queue. A response stream is not polled while its client stalls, so it
/// would otherwise block the queue when its turn comes.
pub(in crate::rpc) async fn in_task<T: Send + 'static>(
    future: impl Future<Output = Result<T, Status>> + Send + 'static,
) -> Result<T, Status> {
    AbortOnDropHandle::new(tokio::spawn(future)).await.unwrap_or_else(|_| Err(status::stopped()))
}
