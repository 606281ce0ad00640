//! Collects a member's renewals and TTL reads, so that one round trip to the leader serves many.
//!
//! A renewal needs no local disk. While this member's disk hangs, its Raft thread may be blocked, and may not know who
//! leads. It then also asks every other voter over [`DirectLinks`]. Only a leader with a quorum responds with leases.

use std::pin::pin;
use std::sync::Arc;

use futures::StreamExt;
use futures::future::{Either, ready, select};
use futures::stream::FuturesUnordered;
use kvorum_core::types::{LeaseId, MemberId};
use kvorum_state::apply::State;
use parking_lot::Mutex;
use tokio::sync::{Notify, oneshot};
use tokio::time::{Instant, sleep, timeout, timeout_at};
use tokio_util::sync::CancellationToken;

use super::leader::LeaseLeader;
use crate::error::Error;
use crate::host::Host;
use crate::node::status::StatusCell;
use crate::node::verdict::VerdictCell;
use crate::timing::Timing;
use crate::transport::direct::DirectLinks;
use crate::transport::lease_message::{LeaseRequest, LeaseStatus, Query};
use crate::transport::message::{Reply, Request};
use crate::transport::peers::Peers;

/// Keeps requests small, because they share a connection with heartbeats.
const BATCH_MAX: usize = 4096;

/// The TTL of a lease, in seconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TimeToLive {
    pub remaining: i64,
    pub granted: i64,
}

type Response = Result<Option<TimeToLive>, Error>;
type Pending = (Query, oneshot::Sender<Response>);

/// The queries that wait for the next round trip.
pub(crate) struct QueryQueue {
    /// `None` once the member has stopped.
    queue: Mutex<Option<Vec<Pending>>>,
    queued: Notify,
}

impl QueryQueue {
    pub(crate) fn new() -> Self {
        Self { queue: Mutex::new(Some(Vec::new())), queued: Notify::new() }
    }

    /// Queues a query now, whether or not the result is polled.
    pub(crate) fn push(&self, id: LeaseId, renew: bool) -> impl Future<Output = Response> + use<> {
        let (sender, response) = oneshot::channel();
        if let Some(queue) = &mut *self.queue.lock() {
            queue.push((Query { id: id.0, renew }, sender));
            if queue.len() == 1 {
                self.queued.notify_one();
            }
        }
        async { response.await.unwrap_or(Err(Error::Stopped)) }
    }
}

pub(crate) struct LeaseClient {
    pub me: MemberId,
    pub timing: Timing,
    pub queries: QueryQueue,
    pub leader: Arc<LeaseLeader>,
    pub status: StatusCell,
    pub state: State,
    pub peers: Arc<Peers>,
    pub direct: DirectLinks,
    pub verdict: VerdictCell,
    /// Returns the first entry that waits for this member's disk.
    pub first_unsynced: Box<dyn Fn() -> Option<u64> + Send + Sync>,
    pub stop: CancellationToken,
}

impl LeaseClient {
    /// Sends batches until the member stops. Runs on the callers' runtime, where waking them is cheap.
    pub(crate) async fn send_batches(self: Arc<Self>, host: Host) {
        let queries = &self.queries;
        while self.stop.run_until_cancelled(queries.queued.notified()).await.is_some() {
            let mut queue = queries.queue.lock().replace(Vec::new()).unwrap_or_default().into_iter();
            let mut tasks = Vec::new();
            while queue.len() > 0 {
                let (client, batch) = (Arc::clone(&self), queue.by_ref().take(BATCH_MAX).collect());
                tasks.push(
                    host.spawn(async move { client.stop.run_until_cancelled(client.resolve(batch)).await }),
                );
            }
            // A slow batch continues in the background, so that later renewals still reach the leader in time.
            let _ = timeout(self.timing.heartbeat, futures::future::join_all(tasks)).await;
        }
        queries.queue.lock().take();
    }

    /// Fails the queries that get no result in time. A stalled member gives up early, so that its clients try another.
    async fn resolve(&self, mut batch: Vec<Pending>) {
        let stalled = async {
            self.verdict.wait_for(|verdict| verdict.stall().is_some()).await;
            sleep(self.timing.election).await;
        };
        let error = tokio::select! {
            biased;
            () = self.retry(&mut batch) => self.status.get().leader.map_or(Error::NoLeader, |_| Error::Timeout),
            () = stalled => Error::Stalled,
        };
        batch.into_iter().for_each(|(_, sender)| drop(sender.send(Err(error.clone()))));
    }

    /// Retries until every query has a result or the request times out.
    async fn retry(&self, batch: &mut Vec<Pending>) {
        let started = Instant::now();
        let deadline = started + self.timing.request_timeout();
        let unsynced = (self.first_unsynced)();
        let may_hang = || {
            let stands_still =
                (self.first_unsynced)().is_some_and(|now| unsynced.is_none_or(|before| before == now));
            !self.verdict.get().may_lead() || (stands_still && started.elapsed() >= self.timing.heartbeat)
        };
        let mut status = self.status.subscribe();
        while !batch.is_empty() && Instant::now() < deadline {
            let current = *status.borrow_and_update();
            let attempt = async {
                let request = LeaseRequest { queries: batch.iter().map(|(query, _)| *query).collect() };
                if let Some(leases) = self.send_either_way(current.leader, &request, &may_hang).await {
                    *batch = batch.drain(..).zip(leases).filter_map(respond).collect();
                }
                if !batch.is_empty() {
                    sleep(self.timing.heartbeat / 4).await;
                }
            };
            tokio::select! {
                _ = timeout_at(deadline, attempt) => {}
                _ = status.wait_for(|status| (status.term, status.leader) != (current.term, current.leader)) => {}
            }
        }
    }

    async fn send_either_way(
        &self,
        leader: Option<MemberId>,
        request: &LeaseRequest,
        may_hang: &impl Fn() -> bool,
    ) -> Option<Vec<LeaseStatus>> {
        let usual = pin!(self.send(leader, request.clone()));
        let direct = pin!(async {
            loop {
                if !may_hang() {
                    self.direct.close();
                } else if let Some(leases) = self.ask_voters(request).await {
                    return leases;
                }
                sleep(self.timing.heartbeat).await;
            }
        });
        match select(usual, direct).await {
            Either::Left((Some(leases), _)) if leases.len() == request.queries.len() => Some(leases),
            Either::Left((_, direct)) if may_hang() => timeout(self.timing.election, direct).await.ok(),
            Either::Left(_) => None,
            Either::Right((leases, _)) => Some(leases),
        }
    }

    async fn ask_voters(&self, request: &LeaseRequest) -> Option<Vec<LeaseStatus>> {
        let ask = |voter| async move {
            let peer = self.peers.get(voter)?;
            let reply = self.direct.request(&peer, Request::Lease(request.clone()));
            match timeout(self.timing.dial_timeout(), reply).await.ok()?? {
                Reply::Lease(reply) if reply.leases.len() == request.queries.len() => Some(reply.leases),
                _ => None,
            }
        };
        let replies: FuturesUnordered<_> = self.state.members().voters().map(|voter| ask(voter.id)).collect();
        replies.filter_map(ready).next().await
    }

    async fn send(&self, leader: Option<MemberId>, request: LeaseRequest) -> Option<Vec<LeaseStatus>> {
        let leader = leader?;
        if leader == self.me {
            return Some(self.leader.serve(request).await.leases);
        }
        let peer = self.peers.get(leader)?;
        match peer.control.request(Request::Lease(request), self.timing.request_timeout()).await {
            Ok(Reply::Lease(reply)) => Some(reply.leases),
            _ => None,
        }
    }
}

/// Returns the query if it must be repeated. A renewal reports that a lease is gone only when its keys are.
fn respond(((query, sender), lease): (Pending, LeaseStatus)) -> Option<Pending> {
    if query.renew && lease.is_expiring {
        return Some((query, sender));
    }
    let ttl = TimeToLive { remaining: lease.remaining, granted: lease.granted };
    // The client may have disconnected.
    let _ = sender.send(Ok((lease.granted > 0).then_some(ttl)));
    None
}
