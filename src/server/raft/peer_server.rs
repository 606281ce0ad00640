//! Serves the connections that peers open, one task each. It passes every link and request to the part that owns it,
//! and closes a peer's connections when that peer is removed or turns out to be a copy.

use std::io;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;

use bytes::BytesMut;
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use kvorum_core::clock::WallClock;
use kvorum_core::types::MemberId;
use kvorum_state::apply::State;
use kvorum_storage::wal::Wal;
use kvorum_telemetry::metrics::PeerMetrics;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use crate::election::failover::Failover;
use crate::election::stall_watch::StallWatch;
use crate::election::voter::Voter;
use crate::host::PeerStream;
use crate::lease::leader::LeaseLeader;
use crate::log::Raft;
use crate::membership::change::MembershipChanges;
use crate::membership::moving::Moves;
use crate::node::fitness::FitnessCell;
use crate::repair::source::RepairSource;
use crate::replication::follower::Follower;
use crate::replication::snapshot::SnapshotReceiver;
use crate::requests::forwarded::ForwardReceiver;
use crate::requests::read_index::ReadIndex;
use crate::resources::limiter::Limiter;
use crate::transport::accept::{Accepted, Acceptor};
use crate::transport::fitness_message::{Ceilings, PeerFitness};
use crate::transport::frame::{FrameReader, FrameWriter};
use crate::transport::message::{Hello, Link, Reply, Request};
use crate::types::StoredMembership;

/// The maximum number of concurrent control requests from one peer.
const REQUESTS_MAX: usize = 256;

pub(crate) struct PeerServer {
    pub acceptor: Acceptor,
    pub state: State,
    pub wal: Wal,
    pub applied_membership: watch::Sender<StoredMembership>,
    pub follower: Arc<Follower>,
    pub snapshots: SnapshotReceiver,
    pub forwarded: ForwardReceiver,
    pub repairs: RepairSource,
    pub moves: Arc<Moves>,
    pub control: ControlService,
}

/// The handlers of control requests.
pub(crate) struct ControlService {
    pub limiter: Arc<Limiter>,
    pub raft: Raft,
    pub wall_clock: WallClock,
    pub follower: Arc<Follower>,
    pub voter: Voter,
    pub failover: Arc<Failover>,
    pub read_index: Arc<ReadIndex>,
    pub changes: Arc<MembershipChanges>,
    pub leases: Arc<LeaseLeader>,
    pub fitness: FitnessCell,
    pub stall: Arc<StallWatch>,
}

impl PeerServer {
    /// Serves a connection until it breaks or its peer is removed.
    pub(crate) async fn serve(self: Arc<Self>, stream: PeerStream, address: Option<SocketAddr>) {
        if let Err(error) = self.serve_link(stream, address).await
            && error.kind() != io::ErrorKind::UnexpectedEof
        {
            tracing::debug!(?address, %error, "peer connection closed");
        }
    }

    async fn serve_link(&self, stream: PeerStream, address: Option<SocketAddr>) -> io::Result<()> {
        let Some(Accepted { hello, is_away, reader, writer, metrics }) = self.acceptor.accept(stream).await?
        else {
            return Ok(());
        };
        tokio::select! {
            biased;
            () = self.acceptor.until_copy(&hello), if is_away => Ok(()),
            result = self.serve_accepted(&hello, address, reader, writer, &metrics) => result,
        }
    }

    async fn serve_accepted(
        &self,
        hello: &Hello,
        address: Option<SocketAddr>,
        reader: FrameReader,
        writer: FrameWriter,
        metrics: &PeerMetrics,
    ) -> io::Result<()> {
        // A removed peer dials again, and learns of its removal from the handshake.
        let removed = self.until_removed(hello.from);
        match hello.link {
            // openraft would keep each such connection until there is space. The pause slows the leader's retries.
            Link::Append if self.wal.is_waiting_for_space() => {
                sleep(self.acceptor.timing.election).await;
                Ok(())
            }
            Link::Append => serve_until(removed, self.follower.serve_appends(reader, writer)).await,
            Link::Control => self.control.serve(hello.from, reader, writer, removed).await,
            Link::Snapshot => {
                if self.control.limiter.refuses_snapshot(hello.from).await {
                    sleep(self.acceptor.timing.election).await;
                    return Ok(());
                }
                let receiving =
                    self.snapshots.receive(&metrics.received_snapshots, hello.levels, reader, writer);
                serve_until(removed, receiving).await
            }
            Link::Forward => serve_until(removed, self.forwarded.serve(hello.from, reader, writer)).await,
            Link::Move => {
                self.moves
                    .serve(hello, address.map(|address| address.ip().to_canonical()), reader, writer)
                    .await
            }
            Link::Repair => serve_until(removed, self.repairs.serve(reader, writer)).await,
        }
    }

    async fn until_removed(&self, peer: MemberId) {
        let mut memberships = self.applied_membership.subscribe();
        while !self.state.members().is_removed(peer) {
            if memberships.changed().await.is_err() {
                return;
            }
        }
    }
}

async fn serve_until(
    removed: impl Future<Output = ()>,
    serving: impl Future<Output = io::Result<()>>,
) -> io::Result<()> {
    tokio::select! {
        result = serving => result,
        () = removed => Ok(()),
    }
}

impl ControlService {
    async fn serve(
        &self,
        from: MemberId,
        mut reader: FrameReader,
        mut writer: FrameWriter,
        removed: impl Future<Output = ()>,
    ) -> io::Result<()> {
        let mut removed = pin!(removed);
        let mut in_flight = FuturesUnordered::new();
        let mut out = BytesMut::new();
        loop {
            tokio::select! {
                // The peer may have requested its own removal, so send the outstanding responses first.
                () = &mut removed, if in_flight.is_empty() => return Ok(()),
                frame = reader.next(), if in_flight.len() < REQUESTS_MAX => {
                    let frame = frame?;
                    let id = frame.id;
                    let request = Request::get(frame)?;
                    in_flight.push(self.respond(from, request).map(move |reply| (id, reply.unwrap_or(Reply::Stopped))));
                }
                Some((id, reply)) = in_flight.next() => {
                    reply.put(id, &mut out);
                    while let Some(Some((id, reply))) = in_flight.next().now_or_never() {
                        reply.put(id, &mut out);
                    }
                    writer.send(&mut out).await?;
                }
            }
        }
    }

    /// Returns `None` if this member has stopped taking part in consensus.
    async fn respond(&self, from: MemberId, request: Request) -> Option<Reply> {
        Some(match request {
            Request::Append(request) => {
                // While openraft waits for a disk, heartbeats would pile up and block the other requests.
                let response =
                    timeout(self.failover.timing.link_timeout(), self.follower.serve_heartbeat(request));
                Reply::Append(response.await.ok()??)
            }
            Request::Vote(request) => Reply::Vote(self.voter.vote(request).await?),
            Request::PreVote(request) => Reply::Vote(self.voter.pre_vote(from, request).await?),
            Request::Transfer(request) => {
                Reply::Transfer(self.raft.handle_transfer_leader(request).await.ok()?.is_ok())
            }
            Request::ReadIndex(term) => Reply::ReadIndex(self.read_index.serve(from, term).await),
            Request::ConfirmLeader(term) => {
                Reply::ConfirmLeader(self.read_index.leadership.confirm(from, term))
            }
            Request::Change(change) => Reply::Change(self.changes.serve(&change).await),
            Request::LeaderLost(lost) => self.failover.serve(lost).await,
            Request::Lease(request) => Reply::Lease(self.leases.serve(request).await),
            Request::Reachable => {
                Reply::Reachable(self.failover.peers.reachable(self.failover.timing.link_timeout()))
            }
            Request::Fitness => {
                let own = self.fitness.get();
                Reply::Fitness(PeerFitness {
                    is_fit: self.fitness.verdict.get().may_lead(),
                    lacks_space: own.lacks_space || own.is_too_small,
                    progress: self.stall.progress(),
                    // A stuck member raises no alarm, but its quota and memory limit apply again once it recovers.
                    ceilings: match self.limiter.ceilings() {
                        ceilings if own.is_stuck => {
                            Some(Ceilings { disk: None, ..ceilings.unwrap_or_default() })
                        }
                        ceilings => ceilings,
                    },
                    needed: self.limiter.needed_history(),
                    space: self.limiter.space(),
                })
            }
            Request::Ping => Reply::Pong(self.wall_clock.micros()),
            Request::Unknown(_) => Reply::Unsupported,
        })
    }
}
