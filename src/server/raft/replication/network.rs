//! openraft's network on our links: appends on the append link, everything small on the control
//! link, checkpoints on a connection each.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures::stream::BoxStream;
use futures::{FutureExt, Stream, StreamExt};
use kvorum_core::membership::Member;
use kvorum_core::types::MemberId;
use openraft::base::BoxFuture;
use openraft::errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::{Backoff, RPCOption, RaftNetworkFactory, RaftNetworkV2};
use openraft::raft::{
    AppendEntriesRequest, AppendEntriesResponse, SnapshotResponse, StreamAppendError, StreamAppendResult,
    TransferLeaderError, TransferLeaderRequest, TransferLeaderResponse, VoteRequest, VoteResponse,
};

use crate::codec::bad;
use crate::log::checkpoint::SnapshotData;
use crate::replication::append::Append;
use crate::replication::snapshot;
use crate::shared::Shared;
use crate::transport::message::{Reply, Request};
use crate::transport::peer::Peer;
use crate::types::{Snapshot, TypeConfig, Vote};

/// Pauses of openraft between attempts that failed although the peer could be reached.
const BACKOFF_FIRST: Duration = Duration::from_millis(10);
const BACKOFF_MAX: Duration = Duration::from_millis(100);

/// Makes openraft's clients.
pub(crate) struct Network(pub Arc<Shared>);

/// openraft's client for one peer and one purpose.
pub(crate) struct Client {
    shared: Arc<Shared>,
    peer: Arc<Peer>,
    appends: Appends,
}

/// Which way appends go.
enum Appends {
    Streamed(Append),
    /// Heartbeats: empty, and never behind entries.
    OnControl,
}

impl Network {
    fn client(
        &self,
        target: MemberId,
        member: &Member,
        appends: impl FnOnce(Arc<Peer>) -> Appends,
    ) -> Client {
        assert_eq!(target, member.id);
        let peer = self.0.peers.get_or_open(&self.0, member);
        Client { shared: Arc::clone(&self.0), peer: Arc::clone(&peer), appends: appends(peer) }
    }
}

impl RaftNetworkFactory<TypeConfig> for Network {
    type Network = Client;

    async fn new_client(&mut self, target: MemberId, member: &Member) -> Client {
        let shared = Arc::clone(&self.0);
        self.client(target, member, |peer| Appends::Streamed(Append::new(shared, peer)))
    }

    async fn new_heartbeat_client(&mut self, target: MemberId, member: &Member) -> Client {
        self.client(target, member, |_| Appends::OnControl)
    }
}

impl Client {
    async fn ask(&self, request: Request, option: &RPCOption) -> Result<Reply, RPCError<TypeConfig>> {
        self.peer.control.request(request, option.hard_ttl()).await.map_err(|error| rpc_error(&error))
    }
}

async fn heartbeat(
    shared: &Shared,
    peer: &Peer,
    request: AppendEntriesRequest<TypeConfig>,
    option: RPCOption,
) -> AppendAnswer {
    shared.led.tells(&request.vote, request.leader_commit);
    // At its own limit openraft drops this, and nobody would count it.
    let within = option.hard_ttl() * 19 / 20;
    let reply = peer.control.request(Request::Append(request), within).await;
    // To whom there is no link, nothing was sent.
    if reply.as_ref().is_err_and(|error| error.kind() == io::ErrorKind::TimedOut) {
        shared.metrics.server.heartbeat_failures.inc();
    }
    match reply.map_err(|error| rpc_error(&error))? {
        Reply::Append(result) => {
            // A heartbeat refers to an entry that the follower has acknowledged.
            if let Err(StreamAppendError::Conflict(entry)) = &result {
                tracing::warn!(
                    peer = %peer.id,
                    index = entry.index + 1,
                    "follower lost acknowledged entries, so its data directory was rolled back; replicating them again"
                );
            }
            Ok(result)
        }
        other => Err(wrong(&other, "a heartbeat")),
    }
}

impl RaftNetworkV2<TypeConfig> for Client {
    type SnapshotData = SnapshotData;

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<AppendEntriesResponse<TypeConfig>, RPCError<TypeConfig>> {
        heartbeat(&self.shared, &self.peer, request, option).await.map(AppendEntriesResponse::from)
    }

    fn stream_append<'s, S>(
        &'s mut self,
        requests: S,
        option: RPCOption,
    ) -> BoxFuture<'s, Result<BoxStream<'s, AppendAnswer>, RPCError<TypeConfig>>>
    where
        S: Stream<Item = AppendEntriesRequest<TypeConfig>> + Send + Unpin + 'static,
    {
        let Self { shared, peer, appends } = self;
        match appends {
            Appends::Streamed(append) => {
                let answers = append.stream(requests);
                async move { Ok(answers) }.boxed()
            }
            Appends::OnControl => {
                let (shared, peer) = (&*shared, &*peer);
                let answers = requests.then(move |request| heartbeat(shared, peer, request, option.clone()));
                async move { Ok(answers.boxed()) }.boxed()
            }
        }
    }

    async fn vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        let own_last = request.last_log_id;
        match self.ask(Request::Vote(request), &option).await? {
            Reply::Vote(response) => {
                // Let the member with the longer log campaign first.
                if response.last_log_id > own_last {
                    self.shared.election_timer.reset_after(2 * self.shared.timing.election);
                }
                Ok(response)
            }
            other => Err(wrong(&other, "a vote")),
        }
    }

    async fn pre_vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        match self.ask(Request::PreVote(request), &option).await? {
            Reply::Vote(response) => Ok(response),
            other => Err(wrong(&other, "a pre-vote")),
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
        tokio::select! {
                    closed = cancel => Err(closed.into()),
                    sent = snapshot::send(&self.shared, &self.peer, vote, saved) => match sent {
                        Ok(vote) => Ok(SnapshotResponse::new(vote)),
                        Err(error) => {
                            // An unreachable peer has already been reported.
        if self.peer.control.is_up() {
        tracing::warn!(peer = %self.peer.id, %error, "snapshot was not installed");
        }
                            Err(Unreachable::new(&error).into())
                        }
                    },
                }
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<TypeConfig>, RPCError<TypeConfig>> {
        let expected = request.last_log_id().copied();
        match self.ask(Request::Transfer(request), &option).await? {
            Reply::Transfer(true) => Ok(Ok(())),
            Reply::Transfer(false) => Ok(Err(TransferLeaderError::LogNotFlushed { expected, actual: None })),
            other => Err(wrong(&other, "a transfer")),
        }
    }

    fn backoff(&self) -> Option<Backoff> {
        let pauses = std::iter::successors(Some(BACKOFF_FIRST), |pause| Some((*pause * 2).min(BACKOFF_MAX)));
        Some(Backoff::new(pauses))
    }
}

type AppendAnswer = Result<StreamAppendResult<TypeConfig>, RPCError<TypeConfig>>;

/// A peer that cannot be reached is not asked again at once.
pub(crate) fn rpc_error(error: &io::Error) -> RPCError<TypeConfig> {
    RPCError::Unreachable(Unreachable::new(error))
}

/// A connection that broke under way is tried again at once.
pub(crate) fn network_error(error: &io::Error) -> RPCError<TypeConfig> {
    RPCError::Network(NetworkError::new(error))
}

fn wrong(reply: &Reply, to: &str) -> RPCError<TypeConfig> {
    network_error(&bad(format!("unexpected response to {to}: {reply:?}")))
}
