//! openraft's network: entries use the append link, each snapshot its own connection, and everything else the control
//! link.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures::stream::BoxStream;
use futures::{FutureExt, Stream, StreamExt};
use kvorum_core::membership::Member;
use kvorum_core::types::MemberId;
use kvorum_telemetry::metrics::Metrics;
use openraft::base::BoxFuture;
use openraft::errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::{Backoff, RPCOption, RaftNetworkFactory, RaftNetworkV2};
use openraft::raft::{
    AppendEntriesRequest, AppendError, SnapshotResponse, TransferLeaderError, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};

use super::append::{AppendContext, AppendLink, AppendOutcome, network_error, unreachable_error};
use super::snapshot::SnapshotSender;
use crate::codec::invalid_data;
use crate::log::checkpoint::{Snapshot, SnapshotData};
use crate::node::election_timer::ElectionTimer;
use crate::node::leader_commit::LeaderCommit;
use crate::node::vote_floor::VoteFloor;
use crate::transport::message::{Reply, Request};
use crate::transport::peer::Peer;
use crate::transport::peers::Peers;
use crate::transport::placement;
use crate::types::{TypeConfig, Vote};

/// openraft's backoff between failed attempts.
const BACKOFF_FIRST: Duration = Duration::from_millis(10);
const BACKOFF_MAX: Duration = Duration::from_millis(100);

/// What all of openraft's clients have in common.
pub(crate) struct Network {
    pub election_timeout: Duration,
    pub peers: Arc<Peers>,
    pub appends: Arc<AppendContext>,
    pub snapshots: SnapshotSender,
    pub leader_commit: LeaderCommit,
    pub election_timer: ElectionTimer,
    pub vote_floor: VoteFloor,
    pub metrics: Metrics,
}

/// openraft's client for one peer and one purpose.
pub(crate) struct Client {
    network: Arc<Network>,
    peer: Arc<Peer>,
    appends: AppendRoute,
}

/// The link that a client's appends use.
enum AppendRoute {
    Streamed(Box<AppendLink>),
    /// Heartbeats, which must not wait behind entries.
    OnControl,
}

impl Network {
    fn client(
        self: &Arc<Self>,
        target: MemberId,
        member: &Member,
        appends: impl FnOnce(Arc<Peer>) -> AppendRoute,
    ) -> Client {
        assert_eq!(target, member.id);
        let peer = self.peers.get_or_open(member);
        Client { network: Arc::clone(self), peer: Arc::clone(&peer), appends: appends(peer) }
    }
}

pub(crate) struct ClientFactory(pub Arc<Network>);

impl RaftNetworkFactory<TypeConfig> for ClientFactory {
    type Network = Client;

    async fn new_client(&mut self, target: MemberId, member: &Member) -> Client {
        self.0.client(target, member, |peer| {
            AppendRoute::Streamed(Box::new(AppendLink::new(Arc::clone(&self.0.appends), peer)))
        })
    }

    async fn new_heartbeat_client(&mut self, target: MemberId, member: &Member) -> Client {
        self.0.client(target, member, |_| AppendRoute::OnControl)
    }
}

impl Client {
    async fn request(&self, request: Request, option: &RPCOption) -> Result<Reply, RPCError<TypeConfig>> {
        self.peer.control.request(request, option.hard_ttl()).await.map_err(|error| unreachable_error(&error))
    }
}

async fn heartbeat(
    network: &Network,
    peer: &Peer,
    request: AppendEntriesRequest<TypeConfig>,
    option: RPCOption,
) -> AppendOutcome {
    // An old control connection can outlive a firewall change. Heartbeats over it would keep the follower from
    // electing a leader that can send it entries.
    if peer.is_replication_blocked(network.appends.timing.link_timeout()) {
        return Err(unreachable_error(&io::ErrorKind::NotConnected.into()));
    }
    network.leader_commit.record_sent(&request.vote, request.leader_commit);
    let vote = request.vote;
    let reply = peer.control.request(Request::Append(request), option.hard_ttl()).await;
    // If the link is down, no heartbeat was sent.
    if reply.as_ref().is_err_and(|error| error.kind() == io::ErrorKind::TimedOut) {
        network.metrics.server.heartbeat_failures.inc();
    }
    match reply.map_err(|error| unreachable_error(&error))? {
        Reply::Append(Err(AppendError::HigherVote(theirs))) => {
            Ok(Err(AppendError::HigherVote(placement::resolve_rivalry(&vote, theirs))))
        }
        Reply::Append(result) => {
            // A heartbeat refers to an entry that the follower has acknowledged.
            if let Err(AppendError::Conflict { log_id: entry, .. }) = &result {
                tracing::warn!(
                    peer = %peer.id,
                    index = entry.index + 1,
                    "follower lost acknowledged entries, so its data directory was rolled back; replicating them again"
                );
            }
            Ok(result)
        }
        other => Err(unexpected_reply(&other, "a heartbeat")),
    }
}

impl RaftNetworkV2<TypeConfig> for Client {
    type SnapshotData = SnapshotData;

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<TypeConfig>,
        option: RPCOption,
    ) -> AppendOutcome {
        heartbeat(&self.network, &self.peer, request, option).await
    }

    fn stream_append<'s, S>(
        &'s mut self,
        requests: S,
        option: RPCOption,
    ) -> BoxFuture<'s, Result<BoxStream<'s, AppendOutcome>, RPCError<TypeConfig>>>
    where
        S: Stream<Item = AppendEntriesRequest<TypeConfig>> + Send + Unpin + 'static,
    {
        let Self { network, peer, appends } = self;
        match appends {
            AppendRoute::Streamed(append) => {
                let responses = append.stream(requests);
                async move { Ok(responses) }.boxed()
            }
            AppendRoute::OnControl => {
                let (network, peer) = (&*network, &*peer);
                let responses =
                    requests.then(move |request| heartbeat(network, peer, request, option.clone()));
                async move { Ok(responses.boxed()) }.boxed()
            }
        }
    }

    async fn vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        _option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        let own_last = request.last_log_id;
        let option = RPCOption::new(self.network.appends.timing.vote_timeout());
        match self.request(Request::Vote(request), &option).await? {
            // Every campaign passes here, and openraft has already counted this member's own vote.
            Reply::Vote(response) if response.vote_granted && !self.network.vote_floor.admits(own_last) => {
                Ok(VoteResponse { vote_granted: false, ..response })
            }
            Reply::Vote(response) => {
                // Let the member with the longer log campaign first.
                if response.last_log_id > own_last {
                    self.network.election_timer.reset_after(2 * self.network.election_timeout);
                }
                Ok(response)
            }
            other => Err(unexpected_reply(&other, "a vote")),
        }
    }

    async fn pre_vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        match self.request(Request::PreVote(request), &option).await? {
            Reply::Vote(response) => Ok(response),
            other => Err(unexpected_reply(&other, "a pre-vote")),
        }
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + Send + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        let SnapshotData::Saved(saved) = snapshot.snapshot else {
            let error = io::Error::other("cannot send a snapshot that is not installed");
            return Err(NetworkError::new(&error).into());
        };
        let (snapshots, started) = (&self.network.snapshots, tokio::time::Instant::now());
        let sent = tokio::select! {
            closed = cancel => return Err(closed.into()),
            sent = snapshots.send(&self.peer, vote, saved) => sent,
        };
        sent.map(SnapshotResponse::new).map_err(|error| {
            if error.kind() == io::ErrorKind::InvalidData && !snapshots.engine.segments().damaged().is_empty()
            {
                self.peer.on_unreadable_snapshot(started, snapshots.timing.link_timeout());
            }
            // An unreachable peer has already been reported.
            if self.peer.control.is_up() {
                tracing::warn!(peer = %self.peer.id, %error, "snapshot was not installed");
            }
            Unreachable::new(&error).into()
        })
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<TypeConfig>, RPCError<TypeConfig>> {
        let expected = request.last_log_id().copied();
        match self.request(Request::Transfer(request), &option).await? {
            Reply::Transfer(true) => Ok(Ok(())),
            Reply::Transfer(false) => Ok(Err(TransferLeaderError::LogNotFlushed { expected, actual: None })),
            other => Err(unexpected_reply(&other, "a transfer")),
        }
    }

    fn backoff(&self) -> Option<Backoff> {
        let pauses = std::iter::successors(Some(BACKOFF_FIRST), |pause| Some((*pause * 2).min(BACKOFF_MAX)));
        Some(Backoff::new(pauses))
    }
}

fn unexpected_reply(reply: &Reply, to: &str) -> RPCError<TypeConfig> {
    network_error(&invalid_data(format!("unexpected response to {to}: {reply:?}")))
}
