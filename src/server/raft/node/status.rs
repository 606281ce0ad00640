//! This member's role, leader and log indexes, as one small value. Only [`crate::monitor`] publishes it.

use std::mem;

use kvorum_core::types::{LogIndex, MemberId, Term};
use tokio::sync::watch;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Role {
    Leader,
    #[default]
    Follower,
    Candidate,
    Learner,
}

/// A member's view of the cluster. Indexes are client indexes: the first entry is 1, and 0 means none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Status {
    pub me: MemberId,
    pub term: Term,
    /// Also `None` if the leader has been silent for two election timeouts, or if this member is the leader and no
    /// quorum has responded for that long.
    pub leader: Option<MemberId>,
    pub role: Role,
    pub last_log: LogIndex,
    pub committed: LogIndex,
    pub applied: LogIndex,
    /// The index of the last applied change of members or peer URLs. A change can be made conditional on it.
    pub membership_index: LogIndex,
}

impl Status {
    pub fn is_leader(&self) -> bool {
        self.leader == Some(self.me)
    }
}

/// The last published status. Clones share it, and its receivers stay open while any clone exists.
#[derive(Clone, Default)]
pub(crate) struct StatusCell(watch::Sender<Status>);

impl StatusCell {
    pub(crate) fn new(me: MemberId) -> Self {
        Self(watch::Sender::new(Status { me, ..Status::default() }))
    }

    pub(crate) fn get(&self) -> Status {
        *self.0.borrow()
    }

    pub(crate) fn subscribe(&self) -> watch::Receiver<Status> {
        self.0.subscribe()
    }

    /// Stores `status`, notifies the receivers if it differs, and returns the previous status.
    pub(crate) fn publish(&self, status: Status) -> Status {
        let mut previous = status;
        self.0.send_if_modified(|current| {
            previous = mem::replace(current, status);
            previous != status
        });
        previous
    }
}
