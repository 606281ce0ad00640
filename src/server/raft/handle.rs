//! The one way into the room: callable from any thread and any runtime.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use kvorum_core::membership::{Change, Member};
use kvorum_core::recovery::Position;
use kvorum_core::types::{LeaseId, MemberId};
use kvorum_state::apply::{Checkpoint, Command};
use tokio::net::TcpStream;
use tokio::sync::{OwnedSemaphorePermit, watch};
use tokio::time::Instant;

use crate::election::transfer;
use crate::error::{Error, Fault};
use crate::host;
use crate::host::PeerStream;
use crate::lease::TimeToLive;
use crate::log::reclaim as maintenance;
use crate::membership::change;
use crate::membership::change::Condition;
use crate::membership::{bootstrap as found, feature_level};
use crate::monitor::Status;
use crate::pending::proposals::Proposed;
use crate::recovery::position;
use crate::resources::{capacity, flow_control};
use crate::shared::Shared;
use crate::transport;
use crate::transport::peer::PeerState;

/// etcd's gate: no new proposals while so many committed entries are not applied yet.
const BACKLOG_MAX: u64 = 5000;

/// A member's Raft. Cheap to clone.
#[derive(Clone)]
pub struct Handle {
    pub(crate) shared: Arc<Shared>,
}

impl Handle {
    /// Founds the cluster: every first member calls it with the same list. A member that belongs to
    /// a cluster already stays in it, so calling it again at a restart changes nothing.
    ///
    /// # Errors
    /// [`Error::Refused`] when this member is not in the list, [`Error::Stopped`].
    pub async fn found(&self, members: Vec<Member>) -> Result<(), Error> {
        found::found(&self.shared, members).await
    }

    /// Proposes a command and waits until this member has applied it.
    ///
    /// # Errors
    /// [`Error::FeatureLevelTooLow`], [`Error::TooLarge`], [`Error::MemoryExceeded`], [`Error::DeleteTooLarge`],
    /// [`Error::TooManyRequests`] before it is sent; [`Error::Rejected`] when it
    /// was applied and refused; after the others but [`Error::Stopped`] it may or may not be applied.
    pub async fn propose(&self, command: Command) -> Result<Proposed, Error> {
        let permit = self.admit(&command).await?;
        self.shared.propose_with_permit(command, self.shared.max_request_bytes, permit).await
    }

    /// Checks the feature level and this member's resources.
    pub(crate) async fn admit(&self, command: &Command) -> Result<Option<OwnedSemaphorePermit>, Error> {
        let shared = &*self.shared;
        if command.feature_level() > shared.state.feature_level() {
            // A new or restarted cluster may be about to reach the level.
            Box::pin(feature_level::wait_until_settled(shared)).await;
            feature_level::require(shared, command.name(), command.feature_level())?;
        }
        let permit = flow_control::admit(&self.shared, command).await?;
        if command.may_put() {
            capacity::admit_put(&self.shared).await?;
        }
        shared.retention.admit(command)?;
        if shared.committed() > shared.applied.index() + BACKLOG_MAX {
            return Err(Error::TooManyRequests);
        }
        Ok(permit)
    }

    /// Renews a lease at the leader. Returns its TTL in seconds, or `None` if it does not exist.
    ///
    /// # Errors
    /// [`Error::NoLeader`], [`Error::Timeout`] or [`Error::Stopped`].
    pub fn renew_lease(&self, id: LeaseId) -> impl Future<Output = Result<Option<i64>, Error>> + use<> {
        let response = self.shared.lease_batches.query(id, true);
        async { Ok(response.await?.map(|ttl| ttl.granted)) }
    }

    /// Reads a lease's TTL from the leader. Returns `None` if the lease does not exist.
    ///
    /// # Errors
    /// As [`Handle::renew_lease`].
    pub async fn lease_time_to_live(&self, id: LeaseId) -> Result<Option<TimeToLive>, Error> {
        self.shared.lease_batches.query(id, false).await
    }

    /// Returns the space of all compacted records to the file system. Reads and writes continue meanwhile.
    ///
    /// # Errors
    /// `StorageFull` if the live part of one segment does not fit on the volume, or any other disk error.
    pub async fn defragment(&self) -> io::Result<()> {
        // It continues if the caller gives up.
        let shared = Arc::clone(&self.shared);
        self.shared.host.spawn(async move { maintenance::defragment(&shared).await }).await?
    }

    /// Returns a consistent view of the state that this member has applied.
    ///
    /// # Errors
    /// [`Error::Stopped`].
    pub async fn checkpoint(&self) -> Result<Checkpoint, Error> {
        let raft = self.shared.raft()?;
        let checkpoint =
            raft.with_state_machine(|machine| Box::pin(std::future::ready(machine.checkpoint())));
        checkpoint.await.ok().flatten().ok_or(Error::Stopped)
    }

    /// Resolves when this member has applied all that was committed anywhere when it was called.
    /// Callers that wait at the same time share one round.
    ///
    /// # Errors
    /// [`Error::Timeout`] when no leader confirms itself in time, [`Error::TimeoutWaitApplied`].
    pub async fn read_index(&self) -> Result<(), Error> {
        self.shared.reads.wait().await
    }

    /// Changes who belongs to the cluster and answers the member list after it.
    ///
    /// # Errors
    /// [`Error::Refused`] says why not; after a timeout the change may or may not come.
    pub async fn change(&self, change: Change, condition: Condition) -> Result<Vec<Member>, Error> {
        change::change(&self.shared, &change, condition).await
    }

    /// Moves the leadership to a voter.
    ///
    /// # Errors
    /// [`Error::NotLeader`], [`Error::BadTransferee`], [`Error::TimeoutLeaderTransfer`].
    pub async fn move_leader(&self, target: MemberId) -> Result<(), Error> {
        transfer::to(&self.shared, target, self.shared.request_deadline()).await
    }

    /// Waits until the feature level is as high as the members allow, but at most for a request timeout.
    pub async fn wait_for_feature_level(&self) {
        feature_level::wait_until_settled(&self.shared).await;
    }

    pub fn status(&self) -> Status {
        self.shared.status().now(&self.shared)
    }

    /// Returns whether this member follows a leader to which it cannot forward writes.
    #[doc(hidden)]
    pub fn is_forwarding_blocked(&self) -> bool {
        let leader = self.shared.status().leader.and_then(|leader| self.shared.peers.get(leader));
        leader.is_some_and(|leader| leader.forward.is_blocked())
    }

    /// Returns the current term, at less cost than [`Handle::status`].
    #[doc(hidden)]
    pub fn term(&self) -> kvorum_core::types::Term {
        self.shared.status().term
    }

    /// Where this member's disk stands; who the member is, is left empty.
    pub fn position(&self) -> Position {
        position::of_running(&self.shared)
    }

    /// Follows the status.
    pub fn subscribe(&self) -> watch::Receiver<Status> {
        self.shared.status.subscribe()
    }

    /// The links to the other members, in order of identity.
    pub fn peers(&self) -> Vec<PeerState> {
        self.shared.peers.states()
    }

    /// How long a request may take here: 5 s and two election timeouts, as in etcd.
    pub fn request_timeout(&self) -> Duration {
        self.shared.request_timeout()
    }

    /// Serves a peer's connection on the Raft thread. Its unread data must begin with [`transport::PREFACE`].
    pub async fn serve_peer(&self, stream: TcpStream) -> io::Result<()> {
        self.serve_peer_stream(stream.into());
        Ok(())
    }

    /// Like [`Handle::serve_peer`], for any kind of connection.
    #[doc(hidden)]
    pub fn serve_peer_stream(&self, stream: kvorum_tls::Stream) {
        let shared = Arc::clone(&self.shared);
        self.shared.spawn(async move {
            let address = stream.socket().remote_address().ok().flatten();
            match host::accept(stream, &shared.timing) {
                Ok(stream) => transport::serve(shared, stream, address).await,
                Err(error) => tracing::warn!(%error, "failed to pass a peer connection to Raft"),
            }
        });
    }

    /// Like [`Handle::serve_peer`], for a member from [`crate::start_simulated`].
    #[doc(hidden)]
    pub fn serve_simulated_peer(&self, stream: PeerStream) {
        self.shared.spawn(transport::serve(Arc::clone(&self.shared), stream, None));
    }

    /// Resolves when this member has learnt that it was removed from the cluster.
    pub async fn removed(&self) {
        // The sender lives as long as this handle.
        let _ = self.shared.removed.subscribe().wait_for(|removed| *removed).await;
    }

    /// Resolves with the reason if the leader's log contradicts entries that this member has committed. The member
    /// accepts no more entries and must stop serving.
    pub async fn diverged(&self) -> String {
        self.shared.diverged.wait().await.clone()
    }

    /// Resolves when this member cannot go on, such as after a failed sync of its log; the process
    /// must stop then.
    pub async fn fault(&self) -> Fault {
        let mut fault = self.shared.fault.subscribe();
        match fault.wait_for(Option::is_some).await.map(|fault| fault.clone()) {
            Ok(Some(fault)) => fault,
            _ => std::future::pending().await,
        }
    }

    /// Hands leadership over, if this member leads and that takes no longer than `hand_over_within`,
    /// then stops. Everybody who waits is answered [`Error::Stopped`].
    pub async fn shutdown(&self, hand_over_within: Duration) {
        let shared = &self.shared;
        if shared.status().is_leader() && shared.voters().len() > 1 {
            let outcome = transfer::to_best(shared, Instant::now() + hand_over_within).await;
            if let Err(error) = outcome {
                tracing::warn!(%error, "leadership transfer failed");
            }
        }
        shared.stop.cancel();
        shared.stopped.cancelled().await;
    }
}
