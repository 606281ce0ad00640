//! A number of bytes that concurrent responses share.
//!
//! A response reserves its memory before it allocates it, and waits if the budget is used up. Memory that only
//! waits for a client is [`Evictable`], so a stalled client cannot block the others for long. `waiters` keeps a backlog
//! of such clients from adding up.

use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout};
use tonic::Status;

use super::waiters::{BudgetWaiters, WaiterId};
use super::{SMALL_BYTES, in_task};
use crate::rpc::limits::memory::pressure;
use crate::rpc::limits::shares::Line;
use crate::rpc::wire::refusals::RefusalCause;

/// After an eviction, the newest waiters go first for this many stall timeouts.
const NEWEST_FIRST_TIMEOUTS: u32 = 4;

/// A connection that carries one response at a time. Only closing it frees the data that it has queued.
pub(crate) trait Recipient: Send + Sync {
    /// Returns the time since data has moved on the connection.
    fn stalled(&self) -> Duration;
    fn disconnect(&self);
}

/// The default has no limit.
#[derive(Clone, Default)]
pub(in crate::rpc) struct ResponseBudget(Option<Arc<ResponsePermits>>);

struct ResponsePermits {
    bytes: usize,
    /// Amounts up to this size are not counted.
    uncounted_bytes: usize,
    /// Three quarters of the budget, so that one large response leaves space for small ones.
    reservation_max: usize,
    stall_timeout: Duration,
    free: Mutex<usize>,
    waiters: Mutex<BudgetWaiters>,
    evictable: Mutex<Vec<Weak<dyn Evict>>>,
}

impl ResponseBudget {
    /// While a reservation waits, values that have not been used for `stall_timeout` are evicted.
    pub(in crate::rpc) fn new(bytes: Option<usize>, stall_timeout: Duration) -> Self {
        Self::counting_from(SMALL_BYTES, bytes, stall_timeout)
    }

    pub(super) fn counting_from(
        uncounted_bytes: usize,
        bytes: Option<usize>,
        stall_timeout: Duration,
    ) -> Self {
        ResponseBudget(bytes.map(|bytes| {
            Arc::new(ResponsePermits {
                bytes,
                uncounted_bytes,
                reservation_max: bytes / 4 * 3,
                stall_timeout,
                free: Mutex::new(bytes),
                waiters: Mutex::default(),
                evictable: Mutex::default(),
            })
        }))
    }

    pub(in crate::rpc) fn is_limited(&self) -> bool {
        self.0.is_some()
    }

    /// Returns whether `bytes` can ever be reserved.
    pub(in crate::rpc) fn can_hold(&self, bytes: usize) -> bool {
        self.0.as_ref().is_none_or(|pool| bytes <= pool.reservation_max)
    }

    /// Fails if `bytes` can never be reserved. `advice` says what the client can do instead.
    pub(in crate::rpc) fn check(&self, bytes: usize, advice: &str) -> Result<(), Status> {
        match &self.0 {
            Some(pool) if bytes > pool.reservation_max => Err(RefusalCause::ResponseTooLarge.status(format!(
                "kvorum: the response needs about {} MiB of memory, but this member's memory limit allows {} MiB; \
                 {advice}, or raise the limit",
                bytes.div_ceil(1 << 20),
                pool.reservation_max >> 20,
            ))),
            _ => Ok(()),
        }
    }

    /// Reserves without waiting. A small amount is always granted, and is not counted.
    pub(in crate::rpc) fn try_reserve(&self, bytes: usize) -> Option<Reservation> {
        let Some(pool) = self.0.as_ref().filter(|pool| bytes > pool.uncounted_bytes) else {
            return Some(Reservation::default());
        };
        // Only a much smaller reservation may overtake a waiter.
        let awaited = pool.waiters.lock().awaited_bytes();
        awaited.is_none_or(|awaited| bytes <= awaited / 4).then(|| pool.take(bytes))?
    }

    /// Waits in `line` for `bytes`, or for the largest possible reservation if that is less.
    pub(in crate::rpc) async fn reserve_for(&self, line: Line, bytes: usize) -> Reservation {
        match (self.try_reserve(bytes), &self.0) {
            (None, Some(pool)) => {
                in_task(Arc::clone(pool).wait(line, bytes).map(Ok).boxed()).await.unwrap_or_default()
            }
            (reservation, _) => reservation.unwrap_or_default(),
        }
    }
}

impl ResponsePermits {
    fn take(self: &Arc<Self>, bytes: usize) -> Option<Reservation> {
        let (mut free, bytes) = (self.free.lock(), bytes.min(self.reservation_max));
        let may_share = bytes <= SMALL_BYTES || !pressure::is_high();
        *free = free.checked_sub(bytes).filter(|_| may_share || *free == self.bytes)?;
        Some(Reservation { pool: Some(Arc::clone(self)), bytes })
    }

    async fn wait(self: Arc<Self>, line: Line, bytes: usize) -> Reservation {
        let woken = Arc::new(Notify::new());
        let id = self.waiters.lock().join(line, bytes.min(self.reservation_max), Arc::clone(&woken));
        let _place = WaiterPlace { pool: Arc::clone(&self), id };
        loop {
            let is_first = self.waiters.lock().is_first(id);
            if !is_first {
                woken.notified().await;
            } else if let Some(reservation) = self.take(bytes) {
                self.waiters.lock().note_grant(id, Instant::now());
                return reservation;
            } else if self.evict_one() {
                self.waiters
                    .lock()
                    .note_eviction(Instant::now() + self.stall_timeout * NEWEST_FIRST_TIMEOUTS);
            } else {
                let _ = timeout(self.stall_timeout / 4, woken.notified()).await;
            }
        }
    }

    fn evict_one(&self) -> bool {
        self.evictable
            .lock()
            .iter()
            .filter_map(Weak::upgrade)
            .any(|slot| slot.evict_if_unused(self.stall_timeout))
    }
}

/// Removes a waiter when it is dropped.
struct WaiterPlace {
    pool: Arc<ResponsePermits>,
    id: WaiterId,
}

impl Drop for WaiterPlace {
    fn drop(&mut self) {
        self.pool.waiters.lock().leave(self.id);
    }
}

/// Returns its bytes to the budget when it is dropped.
#[derive(Default)]
pub(in crate::rpc) struct Reservation {
    pool: Option<Arc<ResponsePermits>>,
    bytes: usize,
}

impl Reservation {
    pub(in crate::rpc) fn is_empty(&self) -> bool {
        self.bytes == 0
    }

    /// Returns false if the budget has granted less, because `bytes` can never fit.
    pub(super) fn covers(&self, bytes: usize) -> bool {
        self.bytes >= bytes
    }

    /// Returns the same data, and keeps the reservation until its last slice is dropped.
    pub(super) fn attach_to(self, data: Bytes) -> Bytes {
        Bytes::from_owner(ReservedBytes { data, _memory: self })
    }

    /// Like [`Self::attach_to`], for data that is queued for `recipient`. An eviction disconnects the recipient.
    pub(in crate::rpc) fn attach_for(mut self, data: Bytes, recipient: Arc<dyn Recipient>) -> Bytes {
        self.shrink_to(data.len());
        Bytes::from_owner(ReservedBytes { data, _memory: self.hold_for((), Some(recipient)) })
    }

    pub(in crate::rpc) fn shrink_to(&mut self, bytes: usize) {
        if let Some(pool) = self.pool.as_ref().filter(|_| bytes < self.bytes) {
            *pool.free.lock() += self.bytes - bytes;
            self.bytes = bytes;
            pool.waiters.lock().wake_first();
        }
    }

    /// Ties the reservation to the value that occupies its memory.
    pub(super) fn hold<T: Send + 'static>(self, value: T) -> Evictable<T> {
        self.hold_for(value, None)
    }

    fn hold_for<T: Send + 'static>(self, value: T, recipient: Option<Arc<dyn Recipient>>) -> Evictable<T> {
        let pool = self.pool.clone();
        let held = EvictableValue { value, used: Instant::now(), recipient, _reservation: self };
        let slot = Arc::new(Mutex::new(Some(held)));
        if let Some(pool) = pool {
            let mut evictable = pool.evictable.lock();
            evictable.retain(|slot| slot.strong_count() > 0);
            evictable.push(Arc::downgrade(&slot) as Weak<dyn Evict>);
        }
        Evictable(slot)
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.shrink_to(0);
    }
}

struct ReservedBytes<M> {
    data: Bytes,
    _memory: M,
}

impl<M> AsRef<[u8]> for ReservedBytes<M> {
    fn as_ref(&self) -> &[u8] {
        &self.data
    }
}

/// A value that its budget drops if it lies unused while another reservation waits.
pub(super) struct Evictable<T>(Arc<Mutex<Option<EvictableValue<T>>>>);

struct EvictableValue<T> {
    value: T,
    used: Instant,
    /// The connection whose queue has the memory. Its progress counts as use.
    recipient: Option<Arc<dyn Recipient>>,
    _reservation: Reservation,
}

impl<T: Clone> Evictable<T> {
    /// Returns the value unless it has been evicted. The caller must not keep it while it waits for a client.
    pub(super) fn get(&self) -> Option<T> {
        let mut slot = self.0.lock();
        let held = slot.as_mut()?;
        held.used = Instant::now();
        Some(held.value.clone())
    }
}

trait Evict: Send + Sync {
    fn evict_if_unused(&self, duration: Duration) -> bool;
}

impl<T: Send> Evict for Mutex<Option<EvictableValue<T>>> {
    fn evict_if_unused(&self, duration: Duration) -> bool {
        let evicted = self.lock().take_if(|held| {
            held.used.elapsed() >= duration
                && held.recipient.as_ref().is_none_or(|recipient| recipient.stalled() >= duration)
        });
        let Some(evicted) = evicted else { return false };
        if let Some(recipient) = &evicted.recipient {
            recipient.disconnect();
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::AtomicBool;
    use std::sync::atomic::Ordering::Relaxed;

    use super::*;

    const MIB: usize = 1 << 20;
    const STALL_TIMEOUT: Duration = Duration::from_secs(5);

    #[tokio::test]
    async fn a_waiter_is_overtaken_only_by_much_smaller_reservations() {
        let budget = ResponseBudget::new(Some(16 * MIB), Duration::from_secs(3600));
        let held = budget.reserve_for(Line(0), 8 * MIB).await.hold(1);
        let mut waiter = budget.reserve_for(Line(0), 100 * MIB).boxed();
        assert!((&mut waiter).now_or_never().is_none());
        tokio::task::yield_now().await;
        assert_eq!(held.get(), Some(1));
        assert!(budget.try_reserve(4 * MIB).is_none());
        assert!(budget.try_reserve(MIB).is_some());
        drop(held);
        assert_eq!(waiter.await.bytes, 12 * MIB);
        assert!(budget.try_reserve(12 * MIB).is_some());
    }

    #[tokio::test]
    async fn a_waiter_evicts_only_as_much_as_it_needs() {
        let budget = ResponseBudget::new(Some(16 * MIB), Duration::ZERO);
        let held = [1, 2].map(|value| budget.try_reserve(8 * MIB).unwrap().hold(value));
        assert!(budget.try_reserve(SMALL_BYTES).is_some());
        budget.reserve_for(Line(0), MIB).await;
        assert_eq!(held.map(|held| held.get()), [None, Some(2)]);
    }

    #[tokio::test]
    async fn a_response_waits_for_one_of_a_runaway() {
        let budget = ResponseBudget::new(Some(1 << 20), Duration::from_secs(60));
        let held = budget.reserve_for(Line(0), 1 << 20).await;
        let order = Mutex::new(Vec::new());
        let read = async |line| {
            let _reservation = budget.reserve_for(Line(line), 1 << 20).await;
            order.lock().push(line);
        };
        let release = tokio::task::yield_now().map(|()| drop(held));
        tokio::join!(futures::future::join_all([1, 1, 1, 1, 2].map(read)), release);
        assert_eq!(*order.lock(), [1, 2, 1, 1, 1]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_backlog_of_stalled_clients_delays_a_later_one_by_at_most_two_evictions() {
        let budget = ResponseBudget::new(Some(16 * MIB), STALL_TIMEOUT);
        for _ in 0..100 {
            let budget = budget.clone();
            tokio::spawn(async move {
                let _unread = budget.reserve_for(Line(0), 12 * MIB).await.hold(());
                std::future::pending::<()>().await;
            });
        }
        for _ in 0..20 {
            tokio::time::sleep(Duration::from_secs(1)).await;
            let started = Instant::now();
            budget.reserve_for(Line(0), 12 * MIB).await;
            assert!(started.elapsed() < 3 * STALL_TIMEOUT, "{:?}", started.elapsed());
        }
    }

    #[derive(Default)]
    struct FakeRecipient {
        stalled: Duration,
        is_disconnected: AtomicBool,
    }

    impl Recipient for FakeRecipient {
        fn stalled(&self) -> Duration {
            self.stalled
        }

        fn disconnect(&self) {
            self.is_disconnected.store(true, Relaxed);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_recipient_is_disconnected_only_if_it_has_stalled_and_its_memory_is_needed() {
        let budget = ResponseBudget::new(Some(2 * MIB), STALL_TIMEOUT);
        let recipients = [Duration::ZERO, STALL_TIMEOUT]
            .map(|stalled| Arc::new(FakeRecipient { stalled, ..FakeRecipient::default() }));
        let disconnected = || recipients.each_ref().map(|recipient| recipient.is_disconnected.load(Relaxed));
        let _queued = recipients
            .clone()
            .map(|recipient| budget.try_reserve(MIB).unwrap().attach_for(vec![0; MIB].into(), recipient));
        tokio::time::sleep(10 * STALL_TIMEOUT).await;
        assert_eq!(disconnected(), [false, false]);
        budget.reserve_for(Line(0), MIB).await;
        assert_eq!(disconnected(), [false, true]);
    }

    #[test]
    fn a_frame_holds_its_bytes_until_its_last_slice_is_dropped() {
        let budget = ResponseBudget::counting_from(0, Some(1000), Duration::ZERO);
        let slice = budget.try_reserve(600).unwrap().attach_to(vec![0; 600].into()).slice(..1);
        assert!(budget.try_reserve(600).is_none());
        drop(slice);
        assert_eq!([600, 900].map(|bytes| budget.try_reserve(bytes).unwrap().covers(bytes)), [true, false]);
    }
}
