//! Receives appends and heartbeats. Each one from a current leader resets the election timer, and none reaches
//! openraft once the log has diverged from that leader's.

use std::future::ready;
use std::io;
use std::sync::Arc;

use bytes::BytesMut;
use futures::{FutureExt, StreamExt, stream};
use kvorum_storage::wal::Wal;
use openraft::raft::{AppendEntriesRequest, AppendError, AppendResult};
use parking_lot::Mutex;
use tokio::sync::mpsc;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::commit_pace::CommitPace;
use super::divergence;
use crate::log::store::VoteStore;
use crate::log::{Raft, RaftExt};
use crate::node::election_timer::{ElectionTimer, LeaderContact};
use crate::node::exit::ExitSignals;
use crate::node::status::StatusCell;
use crate::pending::applied::AppliedIndex;
use crate::transport::frame::{FrameReader, FrameWriter};
use crate::transport::message::{NO_RESPONSE, Reply, Request};
use crate::transport::placement;
use crate::types::{TypeConfig, Vote};

pub(crate) struct Follower {
    pub raft: Raft,
    pub votes: VoteStore,
    pub wal: Wal,
    pub status: StatusCell,
    pub leader_contact: LeaderContact,
    pub election_timer: ElectionTimer,
    pub exit: Arc<ExitSignals>,
    pub stop: CancellationToken,
    pub applied: Arc<AppliedIndex>,
    pub commit_pace: Mutex<CommitPace>,
}

impl Follower {
    /// Records contact with the leader, and returns whether the append or heartbeat may go to openraft. It may lower
    /// the request's commit index.
    fn admit(&self, request: &mut AppendEntriesRequest<TypeConfig>) -> bool {
        if self.find_rival(&request.vote).is_some() {
            return false;
        }
        // openraft responds to a deposed leader with the new term.
        if self.votes.latest.get().is_some_and(|own| own.leader_id.term > request.vote.leader_id.term) {
            return true;
        }
        self.leader_contact.record();
        self.election_timer.reset();
        self.votes.floor.raise(request.leader_commit);
        request.leader_commit = self.commit_pace.lock().limit(
            request.vote,
            request.leader_commit,
            self.applied.index(),
            Instant::now,
        );
        !divergence::detect(&self.raft, &self.exit, request)
    }

    /// Returns this member's vote, if it has known another leader in the term of `leader`.
    fn find_rival(&self, leader: &Vote) -> Option<Vote> {
        let own = self.votes.latest.get().filter(|own| own.leader_id != leader.leader_id)?;
        // A leader that restarts is a candidate again, but keeps its entries.
        let committed = own.committed || self.first_entry_of(&own).is_some();
        Some(Vote { committed, ..own }).filter(|own| placement::are_rival_leaders(own, leader))
    }

    fn first_entry_of(&self, vote: &Vote) -> Option<u64> {
        self.wal.terms().pop().and_then(|(term, first)| (term == vote.leader_id.term.0).then_some(first))
    }

    /// Makes the second leader of a term start a new one. Raft cannot tell the entries of the two leaders apart, so this
    /// member has diverged instead if it holds more than the blank entry with which both begin.
    fn refuse_rival(&self, leader: &Vote, earlier: Vote) -> Option<AppendResult<TypeConfig>> {
        let Some(first) = self.first_entry_of(&earlier).filter(|first| self.wal.bounds().1 > Some(*first))
        else {
            return Some(Err(AppendError::HigherVote(placement::resolve_rivalry(leader, earlier))));
        };
        if self.status.get().leader.is_none() {
            self.exit.set_diverged(first + 2);
        }
        None
    }

    /// Serves an append link. Requests go to openraft as they arrive, and the responses keep their order.
    pub(crate) async fn serve_appends(
        self: &Arc<Self>,
        reader: FrameReader,
        mut writer: FrameWriter,
    ) -> io::Result<()> {
        // Carries each request's frame ID to its response.
        let (ids, mut next_id) = mpsc::unbounded_channel();
        let requests =
            stream::unfold((reader, ids, Arc::clone(self)), |(mut reader, ids, follower)| async move {
                let frame = reader.next().await.ok()?;
                ids.send(frame.id).ok()?;
                let mut request = match Request::get(frame) {
                    // openraft reads this stream in its own task, and logs an error for an append after shutdown.
                    _ if follower.stop.is_cancelled() => return None,
                    Ok(Request::Append(request)) => request,
                    // The connection closes after the outstanding responses have been sent.
                    Ok(_) | Err(_) => return None,
                };
                follower.admit(&mut request).then_some((request, (reader, ids, follower)))
            });
        let responses = self.raft.stream_append(requests);
        let awaited = responses.filter(move |_| ready(next_id.try_recv() != Ok(NO_RESPONSE)));
        let mut responses = Box::pin(awaited.fuse());
        let mut out = BytesMut::new();
        while let Some(response) = responses.next().await {
            self.put_response(response.map_err(io::Error::other)?, &mut out).await?;
            // Send all responses that are ready in one write.
            while let Some(Some(response)) = responses.next().now_or_never() {
                self.put_response(response.map_err(io::Error::other)?, &mut out).await?;
            }
            writer.send(&mut out).await?;
        }
        Ok(())
    }

    async fn put_response(&self, response: AppendResult<TypeConfig>, out: &mut BytesMut) -> io::Result<()> {
        if matches!(response, Err(AppendError::Conflict { .. })) {
            self.votes.save_floor(self.raft.last_log_id()).await?;
        }
        Reply::Append(response).put(0, out);
        Ok(())
    }

    /// Responds to a heartbeat. Returns `None` if Raft has stopped or the log has diverged.
    pub(crate) async fn serve_heartbeat(
        &self,
        mut request: AppendEntriesRequest<TypeConfig>,
    ) -> Option<AppendResult<TypeConfig>> {
        if let Some(earlier) = self.find_rival(&request.vote) {
            return self.refuse_rival(&request.vote, earlier);
        }
        if !self.admit(&mut request) {
            return None;
        }
        let prev = request.prev_log_id;
        let response = self.raft.append_entries(request).await.ok()?;
        if matches!(response, Err(AppendError::Conflict { .. })) {
            // A heartbeat refers to an entry that this member has acknowledged.
            self.votes.floor.raise(Some(prev?));
            self.votes.save_floor(self.raft.last_log_id()).await.ok()?;
        }
        Some(response)
    }
}
