//! The accepting side: one task for each connection that a peer opened.

use std::io;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use futures::stream::{self, FuturesUnordered};
use futures::{FutureExt, StreamExt};
use kvorum_core::types::MemberId;
use openraft::errors::ClientWriteError;
use openraft::raft::{AppendEntriesRequest, ClientWriteResult, VoteResponse};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::sync::mpsc;
use tokio::time::timeout;

use crate::codec;
use crate::codec::bad;
use crate::election::failover;
use crate::host::PeerStream;
use crate::lease;
use crate::membership::{bootstrap as found, change, feature_level};
use crate::replication::divergence;
use crate::replication::snapshot;
use crate::requests::{leadership, read_index};
use crate::resources::flow_control;
use crate::shared::Shared;
use crate::transport::PREFACE;
use crate::transport::frame::{FrameReader, FrameWriter};
use crate::transport::message::{Hello, Link, Propose, Refused, Reply, Request, Welcome};
use crate::types::{CommittedLeaderId, OnAnswer, Proposal, Raft, RaftTerm, TypeConfig};

/// Control requests that one peer may have under way here.
const REQUESTS_MAX: usize = 256;

/// Members of other epochs that are remembered as told of; a cluster has far fewer.
const STRANGERS_MAX: usize = 1000;

/// Serves a connection until it breaks, its peer is removed, or we stop.
pub(crate) async fn serve(shared: Arc<Shared>, stream: PeerStream, address: Option<SocketAddr>) {
    if let Err(error) = greet_and_serve(&shared, stream).await
        && error.kind() != io::ErrorKind::UnexpectedEof
    {
        tracing::debug!(?address, %error, "peer connection closed");
    }
}

async fn greet_and_serve(shared: &Arc<Shared>, mut stream: PeerStream) -> io::Result<()> {
    let mut preface = [0; PREFACE.len()];
    timeout(shared.timing.dial_timeout(), stream.read_exact(&mut preface)).await??;
    if preface != PREFACE {
        return Err(bad("a peer connection must begin with the preface".into()));
    }
    let (reader, mut writer) = tokio::io::split(stream);
    let mut reader = FrameReader::new(reader);
    let hello = Hello::get(timeout(shared.timing.dial_timeout(), reader.next()).await??)?;
    let welcome = check_hello(shared, &hello);
    if welcome == Welcome::OtherEpoch {
        shared.met_other_epoch();
        log_other_epoch(shared, &hello);
    }
    let mut out = BytesMut::new();
    welcome.put(shared.levels.get(), &mut out);
    writer.write_all_buf(&mut out).await?;
    writer.flush().await?;
    if welcome != Welcome::Accepted {
        return Err(bad(format!("refused the handshake {hello:?}: {welcome:?}")));
    }
    let peer = shared.peers.get(hello.from);
    if let (Link::Control, Some(peer)) = (hello.link, &peer) {
        peer.set_advertised_urls(hello.peer_urls.clone());
        peer.control.call_back();
    }
    let metrics =
        peer.map_or_else(|| shared.metrics.network.peer(shared.me, hello.from), |peer| peer.metrics.clone());
    let reader = reader.counted_by(metrics.received_bytes.clone());
    let writer = FrameWriter::new(writer, metrics.sent_bytes.clone());
    // Once the peer is removed its connections end; it dials again and is told so.
    let gone = removed(shared, &hello);
    match hello.link {
        Link::Append => until(gone, serve_append(shared, reader, writer)).await,
        Link::Control => serve_control(shared, hello.from, reader, writer, gone).await,
        Link::Snapshot => {
            until(gone, snapshot::receive(shared, &metrics.received_snapshots, hello.levels, reader, writer))
                .await
        }
        Link::Forward => until(gone, serve_forward(shared, hello.from, reader, writer)).await,
    }
}

async fn until(
    gone: impl Future<Output = ()>,
    serving: impl Future<Output = io::Result<()>>,
) -> io::Result<()> {
    tokio::select! {
        served = serving => served,
        () = gone => Ok(()),
    }
}

fn check_hello(shared: &Shared, hello: &Hello) -> Welcome {
    if hello.cluster != shared.cluster.0 {
        Welcome::OtherCluster
    } else if hello.to != shared.me {
        Welcome::NotMe
    } else if hello.epoch != shared.epoch {
        Welcome::OtherEpoch
    } else if shared.state.members().is_removed(hello.from) {
        Welcome::Removed
    } else if !shared.levels.get().is_compatible_with(hello.levels) {
        Welcome::Incompatible
    } else {
        Welcome::Accepted
    }
}

/// Says it once of each, however often it dials.
fn log_other_epoch(shared: &Shared, hello: &Hello) {
    let mut strangers = shared.strangers.lock();
    let stranger = (hello.from, hello.epoch.clone());
    if strangers.len() < STRANGERS_MAX && !strangers.contains(&stranger) {
        strangers.push(stranger);
        tracing::warn!(
            peer = %hello.from,
            peer_epoch = %hello.epoch,
            epoch = %shared.epoch,
            "refused a member of another epoch: a quorum-loss recovery excluded the peer or this member"
        );
    }
}

/// Resolves when the peer was removed from the cluster.
async fn removed(shared: &Shared, hello: &Hello) {
    let mut memberships = shared.memberships.subscribe();
    while !shared.state.members().is_removed(hello.from) {
        if memberships.changed().await.is_err() {
            return;
        }
    }
}

fn raft(shared: &Shared) -> io::Result<&Raft> {
    shared.raft().map_err(io::Error::other)
}

/// Records contact with the leader, and returns whether the append or heartbeat may go to openraft.
fn admit_append(shared: &Shared, request: &AppendEntriesRequest<TypeConfig>) -> bool {
    // openraft responds to a deposed leader with the new term.
    if shared.promise.get().is_some_and(|own| own.leader_id.term > request.vote.leader_id.term) {
        return true;
    }
    shared.leader_clock.hear();
    shared.election_timer.reset();
    shared.vote_floor.raise(request.leader_commit);
    !divergence::detect(shared, request)
}

/// Appends go to openraft as they come; its answers go back in the same order.
async fn serve_append(shared: &Arc<Shared>, reader: FrameReader, mut writer: FrameWriter) -> io::Result<()> {
    let hearing = Arc::clone(shared);
    let requests = stream::unfold((reader, hearing), |(mut reader, shared)| async move {
        let request = match reader.next().await.and_then(Request::get) {
            // openraft reads this stream in its own task, and logs an error for an append after shutdown.
            _ if shared.stop.is_cancelled() => return None,
            Ok(Request::Append(request)) if admit_append(&shared, &request) => request,
            // The answers already owed still go out; the connection ends behind them.
            Ok(_) | Err(_) => return None,
        };
        Some((request, (reader, shared)))
    });
    let mut answers = Box::pin(raft(shared)?.stream_append(requests).fuse());
    let mut out = BytesMut::new();
    while let Some(answer) = answers.next().await {
        Reply::Append(answer.map_err(io::Error::other)?).put(0, &mut out);
        // Whatever else is ready goes out in the same write.
        while let Some(Some(answer)) = answers.next().now_or_never() {
            Reply::Append(answer.map_err(io::Error::other)?).put(0, &mut out);
        }
        writer.send(&mut out).await?;
    }
    Ok(())
}

async fn serve_control(
    shared: &Arc<Shared>,
    from: MemberId,
    mut reader: FrameReader,
    mut writer: FrameWriter,
    gone: impl Future<Output = ()>,
) -> io::Result<()> {
    let mut gone = pin!(gone);
    let mut under_way = FuturesUnordered::new();
    let mut out = BytesMut::new();
    loop {
        tokio::select! {
            // It may have asked for its own removal: what it is owed comes first.
            () = &mut gone, if under_way.is_empty() => return Ok(()),
            frame = reader.next(), if under_way.len() < REQUESTS_MAX => {
                let frame = frame?;
                let id = frame.id;
                let request = Request::get(frame)?;
                under_way.push(answer(shared, from, request).map(move |reply| (id, reply)));
            }
            Some((id, reply)) = under_way.next() => {
                reply.put(id, &mut out);
                while let Some(Some((id, reply))) = under_way.next().now_or_never() {
                    reply.put(id, &mut out);
                }
                writer.send(&mut out).await?;
            }
        }
    }
}

async fn answer(shared: &Arc<Shared>, from: MemberId, request: Request) -> Reply {
    try_answer(shared, from, request).await.unwrap_or(Reply::Stopped)
}

/// The answer; none when openraft has stopped.
async fn try_answer(shared: &Arc<Shared>, from: MemberId, request: Request) -> Option<Reply> {
    let raft = shared.raft().ok()?;
    Some(match request {
        Request::Append(request) => {
            if !admit_append(shared, &request) {
                return None;
            }
            let prev = request.prev_log_id;
            let response = raft.append_entries(request).await.ok()?;
            if response.is_conflict() {
                // A heartbeat refers to an entry that this member has acknowledged.
                shared.vote_floor.raise(Some(prev?));
            }
            Reply::Append(response.into_stream_result(prev, prev))
        }
        Request::Vote(request) | Request::PreVote(request)
            if !shared.vote_floor.admits(request.last_log_id) =>
        {
            refuse_vote(shared)?
        }
        Request::PreVote(_) if failover::withholds_pre_vote(shared, from).await => refuse_vote(shared)?,
        Request::Vote(mut request) => {
            shared.campaigns.hear(request.vote.leader_id.term.0);
            request.leadership_transfer |= failover::is_lost(shared) || found::is_founding(shared);
            Reply::Vote(raft.vote(request).await.ok()?)
        }
        Request::PreVote(request) => Reply::Vote(raft.pre_vote(request).await.ok()?),
        Request::Transfer(request) => {
            Reply::Transfer(raft.handle_transfer_leader(request).await.ok()?.is_ok())
        }
        Request::ReadIndex(term) => {
            shared.peers.asked_by(from);
            Reply::ReadIndex(read_index::for_peer(shared, from, term).await)
        }
        Request::Follows(term) => leadership::for_peer(shared, from, term),
        Request::Change(change) => Reply::Change(change::for_peer(shared, &change).await),
        Request::Lost(lost) => failover::for_peer(shared, lost).await,
        Request::Lease(request) => Reply::Lease(lease::serve(shared, request).await),
        Request::Ping => Reply::Pong(shared.wall_clock.micros()),
        Request::Unknown(_) => Reply::Unsupported,
    })
}

fn refuse_vote(shared: &Shared) -> Option<Reply> {
    Some(Reply::Vote(VoteResponse::new(shared.promise.get()?, failover::last_position(shared), false)))
}

/// Proposals go into the log if we lead in the term they are meant for; else they are refused.
async fn serve_forward(
    shared: &Arc<Shared>,
    from: MemberId,
    mut reader: FrameReader,
    mut writer: FrameWriter,
) -> io::Result<()> {
    let raft = raft(shared)?;
    let (refuse, mut refusals) = mpsc::unbounded_channel();
    let mut refused = Vec::new();
    let mut has_warned = false;
    let mut out = BytesMut::new();
    loop {
        tokio::select! {
            frame = reader.next() => {
                let frame = frame?;
                if frame.is_ping() {
                    Refused { term: 0, sequences: Vec::new() }.put(&mut out);
                    writer.send(&mut out).await?;
                    continue;
                }
                let Propose { term, proposals } = Propose::get(frame)?;
                shared.peers.asked_by(from);
                for (sequence, proposal) in proposals {
                    let refuse = refuse.clone();
                    let refused = move || {
                        // The connection, and who proposed over it, may have gone.
                        let _ = refuse.send((term, sequence));
                    };
                    match check_forwarded(shared, &proposal) {
                        Ok(()) => write(raft, term, proposal, refused).await?,
                        Err(error) => {
                            // The follower retries until its request times out.
                            if !std::mem::replace(&mut has_warned, true) {
                                tracing::warn!(peer = %from, %error, "refused a forwarded proposal");
                            }
                            refused();
                        }
                    }
                }
            }
            _ = refusals.recv_many(&mut refused, usize::MAX) => {
                for of_one_term in refused.chunk_by(|one, next| one.0 == next.0) {
                    let sequences = of_one_term.iter().map(|(_, sequence)| *sequence).collect();
                    Refused { term: of_one_term[0].0, sequences }.put(&mut out);
                }
                refused.clear();
                writer.send(&mut out).await?;
            }
        }
    }
}

/// Checks that every member can apply a forwarded proposal. A committed entry that they cannot apply would stop
/// all of them, and again at each restart.
fn check_forwarded(shared: &Shared, proposal: &Bytes) -> io::Result<()> {
    let command = codec::forwarded_envelope(proposal)?.command;
    if command.puts_empty_key() {
        return Err(bad("the proposal puts an empty key".into()));
    }
    feature_level::require(shared, command.name(), command.feature_level())
        .and_then(|()| shared.retention.admit(&command))
        .and_then(|()| flow_control::check_wal_backlog(shared, proposal.len()))
        .map_err(io::Error::other)
}

/// Hands a proposal to openraft, for the log of this `term` only. `refused` is called when it
/// certainly did not and will not get into the log.
pub(crate) async fn write(
    raft: &Raft,
    term: u64,
    proposal: Bytes,
    refused: impl FnOnce() + Send + 'static,
) -> io::Result<()> {
    let on_answer = OnAnswer::new(move |answer: ClientWriteResult<TypeConfig>| {
        if let Err(ClientWriteError::ForwardToLeader(_)) = answer {
            refused();
        }
    });
    let write = raft
        .write(Proposal(proposal))
        .with_leader(CommittedLeaderId::new(RaftTerm(term)))
        .responder(on_answer);
    write.await.map_err(io::Error::other)
}
