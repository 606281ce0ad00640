//! The JSON messages that forward a membership change to the leader. Field and variant names are part of the peer
//! protocol.

use kvorum_core::membership::{Change, Member, Refusal};
use kvorum_core::types::MemberId;
use serde::{Deserialize, Serialize};

/// The conditions under which a membership change may be made.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Condition {
    /// The [`crate::Status::membership_index`] on which the caller based its decision. The change is refused if the
    /// membership has changed since.
    pub expected: Option<u64>,
    /// Whether the strict reconfiguration rules apply (`--strict-reconfig-check`).
    pub strict: bool,
    /// The maximum number of learners (`--max-learners`).
    pub max_learners: usize,
    /// The caller manages the membership.
    #[serde(default)]
    pub by_manager: bool,
}

#[derive(Serialize, Deserialize)]
pub(super) struct ChangeRequest {
    pub change: ChangeDocument,
    pub on: Condition,
}

/// The wire form of [`Change`].
#[derive(Serialize, Deserialize)]
pub(super) enum ChangeDocument {
    Add(Member),
    Promote(MemberId),
    Remove(MemberId),
}

#[derive(Serialize, Deserialize)]
pub(super) enum ChangeResponse {
    Changed { members: Vec<Member>, index: u64 },
    Refused(RefusalDocument),
    NotLeader,
    LeaderChanged,
    Timeout,
}

/// The wire form of [`Refusal`].
#[derive(Serialize, Deserialize)]
pub(super) enum RefusalDocument {
    NotFound,
    IdExists,
    PeerUrlsExist,
    NotEnoughStarted,
    Unhealthy,
    NotLearner,
    LearnerNotReady,
    TooManyLearners,
    Moved { seen: u64, now: u64 },
    Managed,
}

impl From<&Change> for ChangeDocument {
    fn from(change: &Change) -> Self {
        match change {
            Change::Add(member) => Self::Add(member.clone()),
            Change::Promote(id) => Self::Promote(*id),
            Change::Remove(id) => Self::Remove(*id),
        }
    }
}

impl From<ChangeDocument> for Change {
    fn from(document: ChangeDocument) -> Self {
        match document {
            ChangeDocument::Add(member) => Self::Add(member),
            ChangeDocument::Promote(id) => Self::Promote(id),
            ChangeDocument::Remove(id) => Self::Remove(id),
        }
    }
}

impl From<Refusal> for RefusalDocument {
    fn from(refusal: Refusal) -> Self {
        match refusal {
            Refusal::NotFound => Self::NotFound,
            Refusal::IdExists => Self::IdExists,
            Refusal::PeerUrlsExist => Self::PeerUrlsExist,
            Refusal::NotEnoughStarted => Self::NotEnoughStarted,
            Refusal::Unhealthy => Self::Unhealthy,
            Refusal::NotLearner => Self::NotLearner,
            Refusal::LearnerNotReady => Self::LearnerNotReady,
            Refusal::TooManyLearners => Self::TooManyLearners,
            Refusal::Moved { seen, now } => Self::Moved { seen, now },
            Refusal::Managed => Self::Managed,
        }
    }
}

impl From<RefusalDocument> for Refusal {
    fn from(document: RefusalDocument) -> Self {
        match document {
            RefusalDocument::NotFound => Self::NotFound,
            RefusalDocument::IdExists => Self::IdExists,
            RefusalDocument::PeerUrlsExist => Self::PeerUrlsExist,
            RefusalDocument::NotEnoughStarted => Self::NotEnoughStarted,
            RefusalDocument::Unhealthy => Self::Unhealthy,
            RefusalDocument::NotLearner => Self::NotLearner,
            RefusalDocument::LearnerNotReady => Self::LearnerNotReady,
            RefusalDocument::TooManyLearners => Self::TooManyLearners,
            RefusalDocument::Moved { seen, now } => Self::Moved { seen, now },
            RefusalDocument::Managed => Self::Managed,
        }
    }
}
