//! Shares the API threads between calls, so that no client starves another.
//!
//! tokio runs tasks in the order in which they become ready, so a probe would wait behind every costly request that
//! arrived before it. A [`Lane`] therefore measures the time that its calls take. Once they have used up a round, the
//! rest wait in its queue until the runtime has polled the sockets and run everything else. The queue is round robin
//! by connection (start-time fair queuing), so many calls on one connection delay only that connection.
//!
//! Keep-alives and health checks have a lane of their own, and HTTP probes have none. Each of their steps thus waits
//! for one round of each lane, and for the poll that overran it. Without congestion, a poll costs two clock readings.
//!
//! A single poll cannot be interrupted. Work whose size the request limit does not bound must call [`poll_slice`]
//! between its steps, or run on the blocking pool.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::task::{Context, Poll, Waker, ready};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::sync::Notify;

/// The time that a lane may use on each API thread before it lets the others run.
const ROUND: Duration = Duration::from_millis(10);
/// The time after which a loop within one poll yields.
const SLICE: Duration = Duration::from_millis(1);
/// The calls that a round releases at least. The number doubles while rounds have time left.
const RELEASED_MIN: usize = 8;

thread_local! {
    static POLL_STARTED: Cell<Option<Instant>> = const { Cell::new(None) };
}

/// Yields once the current poll of a call has used its slice.
pub(super) fn poll_slice(context: &Context<'_>) -> Poll<()> {
    if POLL_STARTED.get().is_none_or(|started| started.elapsed() < SLICE) {
        return Poll::Ready(());
    }
    context.waker().wake_by_ref();
    Poll::Pending
}

pub(super) struct Lanes {
    pub(super) ordinary: Arc<Lane>,
    urgent: Arc<Lane>,
}

impl Lanes {
    /// Must be called within the runtime that serves the calls.
    pub(super) fn start() -> Lanes {
        Lanes { ordinary: Lane::start(), urgent: Lane::start() }
    }

    pub(super) fn of(&self, service: &str, method: &str) -> Arc<Lane> {
        match (service, method) {
            ("etcdserverpb.Lease", "LeaseKeepAlive")
            | ("etcdserverpb.Maintenance", "Status")
            | ("grpc.health.v1.Health", _) => self.urgent.clone(),
            _ => self.ordinary.clone(),
        }
    }
}

/// The calls of one connection. It holds the virtual time of the next one that must wait.
#[derive(Debug, Default)]
pub(super) struct Flow(AtomicU64);

pub(super) struct Lane {
    round_nanos: u64,
    spent_nanos: AtomicU64,
    /// Set while calls are queued or have just been released, so that new ones do not overtake them.
    is_congested: AtomicBool,
    queue: Mutex<Queue>,
    /// Wakes the task that starts the next round.
    round_wanted: Arc<Notify>,
}

/// A virtual time and an arrival number.
type Position = (u64, u64);

#[derive(Default)]
struct Queue {
    waiters: BTreeMap<Position, Waker>,
    /// The virtual time of the last call that has run.
    now: u64,
    arrivals: u64,
}

impl Lane {
    fn start() -> Arc<Lane> {
        let threads = tokio::runtime::Handle::current().metrics().num_workers();
        let lane = Arc::new(Lane {
            round_nanos: ROUND.as_nanos() as u64 * threads as u64,
            spent_nanos: AtomicU64::new(0),
            is_congested: AtomicBool::new(false),
            queue: Mutex::default(),
            round_wanted: Arc::default(),
        });
        tokio::spawn(run_rounds(Arc::downgrade(&lane), lane.round_wanted.clone()));
        lane
    }

    pub(super) fn join(self: &Arc<Self>, flow: Arc<Flow>) -> Turns {
        Turns { lane: self.clone(), flow, position: None }
    }

    /// Asks for the next round halfway through this one, so that nothing waits while the threads keep up.
    fn charge(&self, took: Duration) {
        let (nanos, half) = (took.as_nanos() as u64, self.round_nanos / 2);
        let before = self.spent_nanos.fetch_add(nanos, Ordering::Relaxed);
        if before < half && before + nanos >= half {
            self.round_wanted.notify_one();
        }
    }

    /// Starts a round after one that released `previous` calls. Returns how many this one releases.
    fn start_round(&self, previous: usize) -> usize {
        let was_used_up = self.spent_nanos.swap(0, Ordering::Relaxed) >= self.round_nanos;
        let count = RELEASED_MIN.max(if was_used_up { previous / 2 } else { 2 * previous });
        let mut queue = self.queue.lock();
        let released: Vec<_> = std::iter::from_fn(|| queue.waiters.pop_first()).take(count).collect();
        self.is_congested.store(!released.is_empty(), Ordering::Relaxed);
        drop(queue);
        released.into_iter().map(|(_, waker)| waker.wake()).count()
    }
}

impl Drop for Lane {
    fn drop(&mut self) {
        self.round_wanted.notify_one();
    }
}

async fn run_rounds(lane: Weak<Lane>, round_wanted: Arc<Notify>) {
    let mut released = 0;
    loop {
        if released == 0 {
            round_wanted.notified().await;
        }
        // tokio polls the sockets and timers before it resumes a task that has yielded.
        tokio::task::yield_now().await;
        let Some(lane) = lane.upgrade() else { return };
        released = lane.start_round(released);
    }
}

/// One call's access to its lane. A released call holds nothing, so one that is not polled blocks no other.
pub(super) struct Turns {
    lane: Arc<Lane>,
    flow: Arc<Flow>,
    /// Kept until the call runs, also if it is released into a round that has no time left.
    position: Option<Position>,
}

impl Turns {
    /// Waits for the call's turn, and then polls `work`.
    pub(super) fn poll<T>(
        &mut self,
        context: &mut Context<'_>,
        work: impl FnOnce(&mut Context<'_>) -> Poll<T>,
    ) -> Poll<T> {
        ready!(self.poll_turn(context));
        let started = Instant::now();
        POLL_STARTED.set(Some(started));
        let polled = work(context);
        POLL_STARTED.set(None);
        self.lane.charge(started.elapsed());
        polled
    }

    /// Takes a turn for every poll of `future`.
    pub(super) async fn run<F: Future>(mut self, future: F) -> F::Output {
        let mut future = pin!(future);
        std::future::poll_fn(|context| self.poll(context, |context| future.as_mut().poll(context))).await
    }

    fn poll_turn(&mut self, context: &Context<'_>) -> Poll<()> {
        let lane = &*self.lane;
        let has_time = lane.spent_nanos.load(Ordering::Relaxed) < lane.round_nanos;
        if self.position.is_none() && has_time && !lane.is_congested.load(Ordering::Relaxed) {
            return Poll::Ready(());
        }
        let mut queue = lane.queue.lock();
        let position = match self.position {
            Some(position) if has_time && !queue.waiters.contains_key(&position) => {
                (queue.now, self.position) = (queue.now.max(position.0), None);
                return Poll::Ready(());
            }
            Some(position) => position,
            None => {
                let time = self.flow.0.load(Ordering::Relaxed).max(queue.now);
                self.flow.0.store(time + 1, Ordering::Relaxed);
                queue.arrivals += 1;
                *self.position.insert((time, queue.arrivals))
            }
        };
        queue.waiters.insert(position, context.waker().clone());
        if !lane.is_congested.swap(true, Ordering::Relaxed) {
            lane.round_wanted.notify_one();
        }
        Poll::Pending
    }
}

impl Drop for Turns {
    fn drop(&mut self) {
        if let Some(position) = self.position {
            self.lane.queue.lock().waiters.remove(&position);
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use futures::future::join_all;
    use tokio::task::JoinHandle;

    use super::*;

    /// Starts calls that each count as a whole round. Each returns how many had run before it.
    fn start_calls(lane: &Arc<Lane>, flows: Vec<Arc<Flow>>, done: &Arc<AtomicU64>) -> Vec<JoinHandle<u64>> {
        let start = |flow| {
            let (charged, done) = (lane.clone(), done.clone());
            tokio::spawn(lane.join(flow).run(async move {
                charged.charge(ROUND);
                done.fetch_add(1, Ordering::Relaxed)
            }))
        };
        flows.into_iter().map(start).collect()
    }

    #[tokio::test]
    async fn a_probe_and_a_keep_alive_overtake_the_costly_calls_of_many_connections() {
        let (lanes, done) = (Lanes::start(), Arc::default());
        let flows = (0..600).map(|_| Arc::default()).collect();
        let costly = start_calls(&lanes.of("etcdserverpb.KV", "Txn"), flows, &done);
        let counted = done.clone();
        let probe = tokio::spawn(async move { counted.load(Ordering::Relaxed) });
        let keep_alive =
            start_calls(&lanes.of("etcdserverpb.Lease", "LeaseKeepAlive"), vec![Arc::default()], &done);
        assert!(probe.await.unwrap() < 20);
        assert!(*join_all(keep_alive).await[0].as_ref().unwrap() < 20);
        join_all(costly).await;
        assert_eq!(done.load(Ordering::Relaxed), 601);
    }

    #[tokio::test]
    async fn the_calls_of_one_connection_stay_in_order_and_do_not_delay_another() {
        let (lane, done) = (Lane::start(), Arc::default());
        let busy = start_calls(&lane, vec![Arc::default(); 600], &done);
        let other = start_calls(&lane, vec![Arc::default()], &done);
        assert!(*join_all(other).await[0].as_ref().unwrap() < 20);
        assert!(join_all(busy).await.into_iter().map(Result::unwrap).is_sorted());
    }

    #[tokio::test]
    async fn a_cancelled_or_stalled_call_blocks_no_other() {
        let lane = Lane::start();
        lane.charge(ROUND);
        let mut waiting: Vec<_> =
            (0..100).map(|_| Box::pin(lane.join(Arc::default()).run(async {}))).collect();
        assert!(waiting.iter_mut().all(|call| call.now_or_never().is_none()));
        waiting.truncate(50);
        assert_eq!(lane.queue.lock().waiters.len(), 50);
        lane.join(Arc::default()).run(async {}).await;
    }

    #[test]
    fn a_loop_yields_only_within_a_call_that_has_used_its_slice() {
        let context = Context::from_waker(Waker::noop());
        assert!(poll_slice(&context).is_ready());
        POLL_STARTED.set(Some(Instant::now() - SLICE));
        assert!(poll_slice(&context).is_pending());
    }
}
