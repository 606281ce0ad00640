//! Shares the API threads between calls, so that no client starves another.
//!
//! tokio runs tasks in the order in which they become ready, so a probe would wait behind every costly request that
//! arrived before it. A [`Lane`] therefore measures the time that its calls take. Once they have used up a round, the
//! rest wait in its queue until the runtime has polled the sockets and run everything else. The account that has
//! used the least time goes first (start-time fair queuing), and its connections take turns. So many or costly calls
//! delay only their own account, however many connections it has.
//!
//! Keep-alives, health checks, compactions and alarms have a lane of their own, as has the operator, and HTTP probes
//! have none. Each of their steps thus waits for one round of each lane, and for the poll that overran it. Without
//! congestion, a poll costs two clock readings.
//!
//! A single poll cannot be interrupted. Work whose size the request limit does not bound must call [`poll_slice`]
//! between its steps, or run on the blocking pool.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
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
pub(in crate::rpc) fn poll_slice(context: &Context<'_>) -> Poll<()> {
    if POLL_STARTED.get().is_none_or(|started| started.elapsed() < SLICE) {
        return Poll::Ready(());
    }
    context.waker().wake_by_ref();
    Poll::Pending
}

pub(in crate::rpc) struct Lanes {
    pub(in crate::rpc) ordinary: Arc<Lane>,
    urgent: Arc<Lane>,
    pub(in crate::rpc) service: Arc<Lane>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum LaneKind {
    Ordinary,
    Urgent,
    Service,
}

const LANES: usize = LaneKind::Service as usize + 1;

impl Lanes {
    /// Must be called within the runtime that serves the calls.
    pub(in crate::rpc) fn start() -> Lanes {
        Lanes {
            ordinary: Lane::start(LaneKind::Ordinary),
            urgent: Lane::start(LaneKind::Urgent),
            service: Lane::start(LaneKind::Service),
        }
    }

    pub(in crate::rpc) fn of(&self, service: &str, method: &str) -> Arc<Lane> {
        match (service, method) {
            ("etcdserverpb.Lease", "LeaseKeepAlive")
            | ("etcdserverpb.Maintenance", "Status" | "Alarm")
            | ("etcdserverpb.KV", "Compact")
            | ("grpc.health.v1.Health", _) => self.urgent.clone(),
            _ => self.ordinary.clone(),
        }
    }
}

/// The connections of one account, with what they have used of each lane.
#[derive(Default)]
pub(in crate::rpc) struct Group([TimeUsed; LANES]);

#[derive(Default)]
struct TimeUsed {
    /// The virtual time, which advances by the duration of each poll that had to wait.
    nanos: AtomicU64,
    /// A moving average of those durations.
    poll_nanos: AtomicU64,
    /// The turn of the last call that has run.
    turn: AtomicU64,
}

/// The calls of one connection.
#[derive(Default)]
pub(in crate::rpc) struct Flow {
    group: Arc<Group>,
    /// For each lane, the turn of the next call that must wait.
    next_turn: [AtomicU64; LANES],
}

impl Flow {
    pub(in crate::rpc) fn new(group: Arc<Group>) -> Flow {
        Flow { group, next_turn: Default::default() }
    }

    fn group_id(&self) -> GroupId {
        Arc::as_ptr(&self.group).addr()
    }
}

pub(in crate::rpc) struct Lane {
    kind: LaneKind,
    round_nanos: u64,
    spent_nanos: AtomicU64,
    /// Set while calls are queued or have just been released, so that new ones do not overtake them.
    is_congested: AtomicBool,
    queue: Mutex<Queue>,
    /// Wakes the task that starts the next round.
    round_wanted: Arc<Notify>,
}

/// A call's place in its group: a turn and an arrival number.
type Position = (u64, u64);
/// The group's address, which its backlog keeps from being reused.
type GroupId = usize;
/// A group's place in the queue: its virtual time, and an arrival number for ties.
type Rank = (u64, u64, GroupId);

#[derive(Default)]
struct Queue {
    backlogs: BTreeMap<GroupId, GroupBacklog>,
    /// Has one rank for each backlog.
    order: BTreeSet<Rank>,
    /// The groups whose ranks include an estimate for the calls of the current round.
    estimated: Vec<GroupId>,
    /// The virtual time of the last call that has run.
    now: u64,
    arrivals: u64,
}

/// The waiting calls of a group. It is never empty.
struct GroupBacklog {
    group: Arc<Group>,
    rank: Rank,
    waiters: BTreeMap<Position, Waker>,
}

impl Queue {
    fn contains(&self, flow: &Flow, position: Position) -> bool {
        self.backlogs.get(&flow.group_id()).is_some_and(|backlog| backlog.waiters.contains_key(&position))
    }

    /// A group that had no waiting call starts no earlier than `earliest`, so it cannot save up time.
    fn insert(&mut self, lane: LaneKind, flow: &Flow, position: Position, earliest: u64, waker: Waker) {
        let backlog = self.backlogs.entry(flow.group_id()).or_insert_with(|| {
            let time = flow.group.0[lane as usize].nanos.fetch_max(earliest, Ordering::Relaxed).max(earliest);
            let rank = (time, position.1, flow.group_id());
            self.order.insert(rank);
            GroupBacklog { group: flow.group.clone(), rank, waiters: BTreeMap::new() }
        });
        backlog.waiters.insert(position, waker);
    }

    fn remove(&mut self, flow: &Flow, position: Position) {
        let Some(backlog) = self.backlogs.get_mut(&flow.group_id()) else { return };
        backlog.waiters.remove(&position);
        if backlog.waiters.is_empty() {
            self.order.remove(&backlog.rank);
            self.backlogs.remove(&flow.group_id());
        }
    }

    /// Replaces the last round's estimates with the time that its calls took.
    fn settle(&mut self, lane: LaneKind) {
        for id in self.estimated.drain(..) {
            let Some(backlog) = self.backlogs.get_mut(&id) else { continue };
            let time = backlog.group.0[lane as usize].nanos.load(Ordering::Relaxed);
            if time != backlog.rank.0 {
                self.order.remove(&backlog.rank);
                backlog.rank.0 = time;
                self.order.insert(backlog.rank);
            }
        }
    }

    fn pop(&mut self, lane: LaneKind) -> Option<Waker> {
        let (.., id) = self.order.pop_first()?;
        let backlog = self.backlogs.get_mut(&id)?;
        let (_, waker) = backlog.waiters.pop_first()?;
        if backlog.waiters.is_empty() {
            self.backlogs.remove(&id);
        } else {
            backlog.rank.0 += backlog.group.0[lane as usize].poll_nanos.load(Ordering::Relaxed).max(1);
            self.order.insert(backlog.rank);
            self.estimated.push(id);
        }
        Some(waker)
    }
}

impl TimeUsed {
    fn charge(&self, took: Duration) {
        let nanos = took.as_nanos() as u64;
        self.nanos.fetch_add(nanos, Ordering::Relaxed);
        self.poll_nanos.store((3 * self.poll_nanos.load(Ordering::Relaxed) + nanos) / 4, Ordering::Relaxed);
    }
}

impl Lane {
    fn start(kind: LaneKind) -> Arc<Lane> {
        let threads = tokio::runtime::Handle::current().metrics().num_workers();
        let lane = Arc::new(Lane {
            kind,
            round_nanos: ROUND.as_nanos() as u64 * threads as u64,
            spent_nanos: AtomicU64::new(0),
            is_congested: AtomicBool::new(false),
            queue: Mutex::default(),
            round_wanted: Arc::default(),
        });
        tokio::spawn(run_rounds(Arc::downgrade(&lane), lane.round_wanted.clone()));
        lane
    }

    pub(in crate::rpc) fn is_urgent(&self) -> bool {
        self.kind == LaneKind::Urgent
    }

    pub(in crate::rpc) fn join(self: &Arc<Self>, flow: Arc<Flow>) -> LaneTicket {
        LaneTicket { lane: self.clone(), flow, position: None, queued_at: None, waited: Duration::ZERO }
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
        queue.settle(self.kind);
        let released: Vec<_> = std::iter::from_fn(|| queue.pop(self.kind)).take(count).collect();
        self.is_congested.store(!released.is_empty(), Ordering::Relaxed);
        drop(queue);
        released.into_iter().map(Waker::wake).count()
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
pub(in crate::rpc) struct LaneTicket {
    lane: Arc<Lane>,
    flow: Arc<Flow>,
    /// Kept until the call runs, also if it is released into a round that has no time left.
    position: Option<Position>,
    queued_at: Option<Instant>,
    /// The time that the call has spent in the queue.
    pub(in crate::rpc) waited: Duration,
}

impl LaneTicket {
    /// Waits for the call's turn, and then polls `work`.
    pub(in crate::rpc) fn poll<T>(
        &mut self,
        context: &mut Context<'_>,
        work: impl FnOnce(&mut Context<'_>) -> Poll<T>,
    ) -> Poll<T> {
        ready!(self.poll_turn(context));
        let started = Instant::now();
        POLL_STARTED.set(Some(started));
        let polled = work(context);
        POLL_STARTED.set(None);
        let took = started.elapsed();
        self.lane.charge(took);
        if let Some(queued_at) = self.queued_at.take() {
            self.waited += started - queued_at;
            self.flow.group.0[self.lane.kind as usize].charge(took);
        }
        polled
    }

    /// Takes a turn for every poll of `future`.
    pub(in crate::rpc) async fn run<F: Future>(mut self, future: F) -> F::Output {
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
        let (usage, next_turn) =
            (&self.flow.group.0[lane.kind as usize], &self.flow.next_turn[lane.kind as usize]);
        let (position, earliest) = match self.position {
            Some(position) if has_time && !queue.contains(&self.flow, position) => {
                usage.turn.fetch_max(position.0, Ordering::Relaxed);
                (queue.now, self.position) = (queue.now.max(usage.nanos.load(Ordering::Relaxed)), None);
                return Poll::Ready(());
            }
            // A call that has missed its round keeps its lead over those that ran in it.
            Some(position) => (position, queue.now.saturating_sub(lane.round_nanos)),
            None => {
                let turn = next_turn.load(Ordering::Relaxed).max(usage.turn.load(Ordering::Relaxed));
                next_turn.store(turn + 1, Ordering::Relaxed);
                queue.arrivals += 1;
                self.queued_at = Some(Instant::now());
                (*self.position.insert((turn, queue.arrivals)), queue.now)
            }
        };
        queue.insert(lane.kind, &self.flow, position, earliest, context.waker().clone());
        if !lane.is_congested.swap(true, Ordering::Relaxed) {
            lane.round_wanted.notify_one();
        }
        Poll::Pending
    }
}

impl Drop for LaneTicket {
    fn drop(&mut self) {
        if let Some(position) = self.position {
            self.lane.queue.lock().remove(&self.flow, position);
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
        let (lane, done) = (Lane::start(LaneKind::Ordinary), Arc::default());
        let busy = start_calls(&lane, vec![Arc::default(); 600], &done);
        let other = start_calls(&lane, vec![Arc::default()], &done);
        assert!(*join_all(other).await[0].as_ref().unwrap() < 20);
        assert!(join_all(busy).await.into_iter().map(Result::unwrap).is_sorted());
    }

    #[tokio::test]
    async fn an_account_gains_nothing_from_more_connections_and_they_take_turns() {
        let (lane, done, group) = (Lane::start(LaneKind::Ordinary), Arc::default(), Arc::<Group>::default());
        let connect = || Arc::new(Flow::new(group.clone()));
        let busy = start_calls(&lane, vec![connect(); 300], &done);
        let many = start_calls(&lane, (0..300).map(|_| connect()).collect(), &done);
        let other = start_calls(&lane, vec![Arc::default()], &done);
        assert!(*join_all(other).await[0].as_ref().unwrap() < 20);
        assert!(join_all(many).await.into_iter().all(|before| before.unwrap() < 320));
        join_all(busy).await;
    }

    #[test]
    fn accounts_get_equal_time_whatever_their_calls_cost() {
        let (mut queue, lane) = (Queue::default(), LaneKind::Ordinary);
        let flows = [100, 1000].map(|micros| (Flow::default(), Duration::from_micros(micros)));
        for (flow, _) in &flows {
            (0..2000).for_each(|turn| queue.insert(lane, flow, (turn, 0), 0, Waker::noop().clone()));
        }
        let mut served = [0; 2];
        for _ in 0..110 {
            queue.settle(lane);
            (0..10).for_each(|_| drop(queue.pop(lane)));
            for ((flow, cost), served) in flows.iter().zip(&mut served) {
                let total = 2000 - queue.backlogs[&flow.group_id()].waiters.len();
                (*served..total).for_each(|_| flow.group.0[lane as usize].charge(*cost));
                *served = total;
            }
        }
        assert!((98..=102).contains(&served[1]), "{served:?}");
    }

    #[tokio::test]
    async fn a_cancelled_or_stalled_call_blocks_no_other() {
        let lane = Lane::start(LaneKind::Ordinary);
        lane.charge(ROUND);
        let mut waiting: Vec<_> =
            (0..100).map(|_| Box::pin(lane.join(Arc::default()).run(async {}))).collect();
        assert!(waiting.iter_mut().all(|call| call.now_or_never().is_none()));
        waiting.truncate(50);
        assert_eq!(lane.queue.lock().order.len(), 50);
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
