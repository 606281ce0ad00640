//! Membership changes. The leader decides them one at a time, and each is one log entry.
//!
//! A follower forwards a change to the leader over the control link. The leader checks it against
//! [`kvorum_core::membership::rules`], using its view of the connections and of the learner's log, and appends the new
//! membership. A leader that is asked to remove itself first transfers the leadership and then asks its successor.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use kvorum_core::membership::rules::{self, Connections, Facts, LearnerProgress};
use kvorum_core::membership::{Change, Member, Refusal};
use kvorum_core::types::MemberId;
use kvorum_state::apply::State;
use kvorum_telemetry::metrics::Metrics;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::errors::{ChangeMembershipError, ClientWriteError, RaftError};
use openraft::raft::Precondition;
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep, timeout_at};
use tokio_util::sync::CancellationToken;

use super::message::{ChangeRequest, ChangeResponse, Condition};
use crate::election::transfer::LeaderTransfer;
use crate::error::Error;
use crate::log::Raft;
use crate::node::status::StatusCell;
use crate::pending::applied::AppliedIndex;
use crate::pending::reads::Reads;
use crate::timing::Timing;
use crate::transport::message::{Reply, Request};
use crate::transport::peer::PeerState;
use crate::transport::peers::Peers;
use crate::types::{LogId, Membership, Payload, TypeConfig, client_index};

pub(crate) struct MembershipChanges {
    pub me: MemberId,
    pub timing: Timing,
    /// Only the manager may change the membership (`--kvorum-managed-membership`).
    pub is_managed: bool,
    pub raft: Raft,
    pub status: StatusCell,
    pub state: State,
    pub reads: Arc<Reads>,
    pub applied: Arc<AppliedIndex>,
    pub peers: Arc<Peers>,
    pub transfer: Arc<LeaderTransfer>,
    pub metrics: Metrics,
    pub stop: CancellationToken,
    /// Held from the check of a change until it is applied.
    pub change_lock: Arc<Mutex<()>>,
}

/// A committed change.
#[derive(Clone, Debug)]
struct Changed {
    members: Vec<Member>,
    /// The client index of its entry.
    index: u64,
}

enum AppendError {
    /// A new leader's first entry, or a former leader's change, is not committed yet.
    Retry,
    Failed(Error),
}

impl MembershipChanges {
    /// Makes a change through the leader, and returns the member list after it.
    pub(crate) async fn change(&self, change: &Change, on: Condition) -> Result<Vec<Member>, Error> {
        let deadline = self.timing.request_deadline();
        loop {
            let attempt = match self.status.get().leader {
                _ if self.stop.is_cancelled() => Err(Error::Stopped),
                None => Err(Error::NoLeader),
                Some(leader) if leader == self.me => self.change_as_leader(change, on, deadline).await,
                Some(leader) => self.forward(leader, change, on, deadline).await,
            };
            match attempt {
                Ok(changed) => {
                    // The caller's next read on this member must see the change, unless it removed this member.
                    if *change != Change::Remove(self.me) {
                        self.applied.wait(changed.index, deadline).await?;
                    }
                    return Ok(changed.members);
                }
                // Nothing has been appended, so it is safe to retry.
                Err(Error::NoLeader | Error::NotLeader) if Instant::now() < deadline => {
                    sleep(self.timing.heartbeat).await;
                }
                Err(Error::NoLeader | Error::NotLeader) => return Err(Error::Timeout),
                Err(error) => return Err(error),
            }
        }
    }

    async fn change_as_leader(
        &self,
        change: &Change,
        on: Condition,
        deadline: Instant,
    ) -> Result<Changed, Error> {
        let changed = self.check_and_append(change, on, deadline).await;
        if matches!(change, Change::Promote(_)) {
            let server = &self.metrics.server;
            match &changed {
                Ok(_) => server.learner_promotions.inc(),
                // This message contains indexes, so each one would create a new time series.
                Err(Error::Refused(Refusal::Moved { .. })) => {}
                Err(error @ Error::Refused(_)) => {
                    server.learner_promotion_failures.with_label_values(&[&error.to_string()]).inc();
                }
                Err(_) => {}
            }
        }
        changed
    }

    async fn check_and_append(
        &self,
        change: &Change,
        on: Condition,
        deadline: Instant,
    ) -> Result<Changed, Error> {
        // The rules read the applied state, so it must include everything that is committed.
        self.reads.wait().await?;
        if *change == Change::Remove(self.me) && self.state.members().voters().count() > 1 {
            self.check(change, on)?;
            // The successor makes the change. If there is none, openraft lets a removed leader step down.
            let transfer_deadline = deadline.min(Instant::now() + self.timing.transfer_timeout());
            if self.transfer.move_to_best(transfer_deadline).await.is_ok() {
                return Err(Error::NotLeader);
            }
        }
        let _changing = timeout_at(deadline, self.change_lock.lock()).await.map_err(|_| Error::Timeout)?;
        loop {
            let (membership, parent) = self.next_membership(change, on)?;
            match self.append(membership, parent, deadline).await {
                Err(AppendError::Retry) if Instant::now() < deadline => sleep(self.timing.heartbeat).await,
                Err(AppendError::Retry) => return Err(Error::Timeout),
                Err(AppendError::Failed(error)) => return Err(error),
                Ok(index) => return Ok(Changed { members: self.state.members().to_vec(), index }),
            }
        }
    }

    /// Checks the change against its condition and the reconfiguration rules.
    fn check(&self, change: &Change, on: Condition) -> Result<(), Error> {
        // The leader checks this too, because a member may forward a change just before it is restarted with the flag.
        if self.is_managed && !on.by_manager {
            return Err(Refusal::Managed.into());
        }
        let members = self.state.members();
        let now = members.changed_at().0;
        if let Some(seen) = on.expected.filter(|seen| *seen != now) {
            return Err(Refusal::Moved { seen, now }.into());
        }
        let facts = Facts {
            connections: self.connections(),
            progress: self.progress(change),
            strict: on.strict,
            learners_max: on.max_learners,
        };
        rules::may_change(&members, change, &facts)?;
        Ok(())
    }

    /// Applies the strict rule for removals to this member, with its own view of the connections.
    pub(crate) fn check_own_removal(&self) -> Result<(), Error> {
        Ok(rules::may_remove(&self.state.members(), self.me, &self.connections())?)
    }

    fn connections(&self) -> Connections {
        let peers = self.peers.states();
        let ids = |matches: fn(&PeerState) -> bool| -> BTreeSet<MemberId> {
            peers.iter().filter(|peer| matches(peer)).map(|peer| peer.id).collect()
        };
        let (active, settled) = (ids(|peer| peer.active_since.is_some()), ids(PeerState::is_settled));
        Connections { local: self.me, active, settled }
    }

    fn progress(&self, change: &Change) -> LearnerProgress {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let replicated =
            |id: &MemberId| metrics.replication.as_ref().and_then(|replication| replication.get(id).copied());
        // As in etcd, entries that the leader has not synced yet do not count as the learner's lag.
        let leader = match replicated(&self.me).flatten() {
            Some(synced) => client_index(Some(synced)),
            None => metrics.last_log_index.map_or(0, |index| index + 1),
        };
        let learner = match change {
            Change::Promote(id) => replicated(id).map(client_index),
            Change::Add(_) | Change::Remove(_) => None,
        };
        LearnerProgress { learner, leader }
    }

    /// Returns the membership after the change, and the log ID of the membership that it replaces.
    fn next_membership(&self, change: &Change, on: Condition) -> Result<(Membership, Option<LogId>), Error> {
        self.check(change, on)?;
        let effective = Arc::clone(&self.raft.metrics().borrow_watched().membership_config);
        let mut voters: BTreeSet<MemberId> = effective.voter_ids().collect();
        let mut nodes: BTreeMap<_, _> = effective.nodes().map(|(id, member)| (*id, member.clone())).collect();
        match change {
            // A new voter gets its vote when it has caught up; see `promotion`.
            Change::Add(member) => {
                nodes.insert(member.id, member.clone());
            }
            Change::Promote(id) => {
                voters.insert(*id);
            }
            Change::Remove(id) => {
                voters.remove(id);
                nodes.remove(id);
            }
        }
        // This fails only if the change removes the last voter.
        let membership = Membership::new(vec![voters], nodes).map_err(|_| Refusal::NotEnoughStarted)?;
        Ok((membership, *effective.log_id()))
    }

    /// Gives a member that was added as a voter its vote. Returns false if that is not possible now.
    pub(super) async fn grant_vote(&self, member: MemberId) -> bool {
        let _changing = self.change_lock.lock().await;
        let effective = Arc::clone(&self.raft.metrics().borrow_watched().membership_config);
        // It may have been removed meanwhile.
        if effective.membership().get_node(&member).is_none() {
            return false;
        }
        let voters: BTreeSet<MemberId> = effective.voter_ids().chain([member]).collect();
        let nodes: BTreeMap<_, _> = effective.nodes().map(|(id, member)| (*id, member.clone())).collect();
        let Ok(membership) = Membership::new(vec![voters], nodes) else { return false };
        self.append(membership, *effective.log_id(), self.timing.request_deadline()).await.is_ok()
    }

    /// Appends `membership` if the last one is still `parent`, and returns its client index.
    async fn append(
        &self,
        membership: Membership,
        parent: Option<LogId>,
        deadline: Instant,
    ) -> Result<u64, AppendError> {
        let unchanged = Precondition::LastMembershipLogId { last_membership_log_id: parent };
        let appended = self.raft.append_membership(membership, Payload::Blank, [unchanged]);
        match timeout_at(deadline, appended).await {
            Err(_) => Err(AppendError::Failed(Error::Timeout)),
            Ok(Ok(response)) => Ok(response.log_id.index + 1),
            Ok(Err(error)) => Err(append_error(&error)),
        }
    }

    async fn forward(
        &self,
        leader: MemberId,
        change: &Change,
        on: Condition,
        deadline: Instant,
    ) -> Result<Changed, Error> {
        let peer = self.peers.get(leader).ok_or(Error::NoLeader)?;
        let request = ChangeRequest { change: change.into(), on };
        let body = serde_json::to_vec(&request).expect("a change has only strings, numbers and lists");
        let remaining = deadline.saturating_duration_since(Instant::now());
        let response = match peer.control.request(Request::Change(body.into()), remaining).await {
            Ok(Reply::Change(body)) => {
                serde_json::from_slice(&body).map_err(|_| Error::TimeoutConnectionLost)?
            }
            // Never retry here, because the leader may have made the change.
            _ => return Err(Error::TimeoutConnectionLost),
        };
        match response {
            ChangeResponse::Changed { members, index } => Ok(Changed { members, index }),
            ChangeResponse::Refused(refusal) => Err(Error::Refused(refusal.into())),
            ChangeResponse::NotLeader => Err(Error::NotLeader),
            ChangeResponse::LeaderChanged => Err(Error::LeaderChanged),
            ChangeResponse::Timeout => Err(Error::Timeout),
        }
    }

    /// Responds to a change that a follower has forwarded.
    pub(crate) async fn serve(&self, request: &[u8]) -> Bytes {
        let response = match serde_json::from_slice(request) {
            Ok(ChangeRequest { change, on }) => self.change_for_follower(&change.into(), on).await,
            Err(error) => {
                tracing::warn!(%error, "membership change of a peer cannot be read");
                ChangeResponse::Timeout
            }
        };
        serde_json::to_vec(&response).expect("a response has only strings, numbers and lists").into()
    }

    async fn change_for_follower(&self, change: &Change, on: Condition) -> ChangeResponse {
        if !self.status.get().is_leader() {
            return ChangeResponse::NotLeader;
        }
        match self.change_as_leader(change, on, self.timing.request_deadline()).await {
            Ok(Changed { members, index }) => ChangeResponse::Changed { members, index },
            Err(Error::Refused(refusal)) => ChangeResponse::Refused(refusal.into()),
            Err(Error::NotLeader) => ChangeResponse::NotLeader,
            Err(Error::LeaderChanged) => ChangeResponse::LeaderChanged,
            Err(_) => ChangeResponse::Timeout,
        }
    }
}

fn append_error(error: &RaftError<TypeConfig, ClientWriteError<TypeConfig>>) -> AppendError {
    match error {
        RaftError::Fatal(_) => AppendError::Failed(Error::Stopped),
        RaftError::APIError(ClientWriteError::ForwardToLeader(_)) => AppendError::Failed(Error::NotLeader),
        RaftError::APIError(ClientWriteError::LogEntryDiscarded(_)) => {
            AppendError::Failed(Error::LeaderChanged)
        }
        RaftError::APIError(ClientWriteError::PreconditionFailed(_)) => AppendError::Retry,
        RaftError::APIError(ClientWriteError::ChangeMembershipError(error)) => match error {
            ChangeMembershipError::InProgress(_) | ChangeMembershipError::UncommittedLeaderLog(_) => {
                AppendError::Retry
            }
            // The rules should have refused every such change, so log it as an error.
            other => {
                tracing::error!(error = %other, "membership change was refused by the consensus engine");
                AppendError::Failed(Error::Refused(Refusal::Unhealthy))
            }
        },
    }
}
