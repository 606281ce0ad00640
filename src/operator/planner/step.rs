//! What a pass may do: exactly one [`Step`].
//!
//! Idempotent objects around the members go together in one [`Step::Apply`]. Whatever touches the
//! membership or a running member goes alone. Every step may be performed twice without harm.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::SocketAddr;
use std::time::Duration;

use kvorum_api::{OperationKind, RetentionPolicy};
use kvorum_core::types::MemberId;

use super::names::MemberName;
use super::observed::DiskMark;
use super::reason::{Reason, WaitingOn};
use super::settings::Settings;

/// What to do now, why, and what it waits for.
#[must_use = "a plan has no effect until it is performed and reported"]
#[derive(Clone, Debug, PartialEq)]
pub struct Plan {
    pub step: Step,
    pub reason: Reason,
    /// What must come to pass before the next step; `None` when nothing is waited for.
    pub waiting_on: Option<WaitingOn>,
    /// The operation that the step is part of; `None` when there is nothing to do.
    pub operation: Option<OperationKind>,
    /// The member that it is about.
    pub member: Option<MemberName>,
    /// When to look again even if nothing is heard.
    pub check_again_after: Duration,
}

/// One step.
#[derive(Clone, Debug, PartialEq)]
#[expect(clippy::large_enum_variant, reason = "each reconcile creates only one")]
pub enum Step {
    /// There is nothing to do, or what there is to do has to wait.
    Nothing,
    /// Bring the objects around the members to what they should be: Services, the disruption
    /// budget, labels of Pods, marks of disks. `drifted` names those that are not.
    Apply { surroundings: Surroundings, drifted: Vec<String> },
    /// Make all first members at once: the surroundings, then disk and process of each.
    Form { surroundings: Surroundings, launches: Vec<Launch> },
    /// Run a discovery service for the cluster, with this token for so many members in it.
    ServeDiscovery { token: String, size: usize },
    /// Nobody needs that service, or not with the token that it has.
    EndDiscovery,
    /// Give leave to found the cluster to these very disks; on each it is written down first.
    Grant { grants: Vec<Grant> },
    /// Make the member's process, and its disk if it has none. An ended process of that name is
    /// cleared away first.
    Start(Launch),
    /// Tell the member's process to stop, and let it hand over and close. The disk stays.
    Stop { member: MemberName },
    /// Add the member to the list, as a learner.
    AddLearner { member: MemberName, peer_url: String },
    /// Make the learner a voter.
    Promote { member: MemberName, id: MemberId },
    /// Have the leader hand over.
    MoveLeader { from: MemberName, to: MemberName, to_id: MemberId },
    /// Change the scheme of the member's peer URL.
    UpdatePeerUrl { member: MemberName, id: MemberId, peer_url: String },
    /// Take the member off the list.
    Remove { member: MemberName, id: MemberId },
    /// The disk of a member that has left: mark it retired, or delete it.
    ReleaseDisk { member: MemberName, policy: RetentionPolicy },
    /// Stop these processes together. All disks stay.
    Hibernate { members: Vec<MemberName> },
    /// Stop all processes; then delete the disks too, or leave them.
    Dismantle { policy: RetentionPolicy },
}

/// Leave for one disk.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Grant {
    pub member: MemberName,
    /// This life of its disk, as the member shows it.
    pub disk: String,
    /// What is to be written on the disk before.
    pub mark: DiskMark,
}

/// How to start a member.
#[derive(Clone, Debug, PartialEq)]
pub struct Launch {
    pub member: MemberName,
    pub birth: Birth,
    /// How it finds the others, should it found the cluster.
    pub way: Way,
    /// The members and their peer URLs, as `--initial-cluster`; a disk that holds data makes the
    /// server ignore it.
    pub initial_cluster: Vec<(String, String)>,
    /// As `--initial-cluster-token`.
    pub token: String,
    pub settings: Settings,
    /// It is only to say where its disk stands, and to take no part: `--kvorum-hold`.
    pub hold: bool,
    /// What is to be written on the disk before. Its token, if it has one, goes to the member as
    /// `--kvorum-recover`; a second start with it does nothing.
    pub mark: DiskMark,
}

/// What a member does with an empty disk, as `--initial-cluster-state`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Birth {
    /// Forms the cluster with the others: `new`.
    Found,
    /// Joins the cluster that it is already listed in: `existing`.
    Join,
}

/// How the members that found a cluster find each other.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Way {
    /// By [`Launch::initial_cluster`].
    List,
    /// By a token of v2 discovery: `--discovery`.
    Token { url: String },
    /// By a token in the keys of an etcd: `--discovery-endpoints`, `--discovery-token`.
    Keys { endpoints: Vec<String>, token: String },
    /// By the SRV records of a domain: `--discovery-srv`.
    Records {
        domain: String,
        /// Who is asked; `None`: whom the system's configuration names.
        server: Option<SocketAddr>,
    },
}

impl Launch {
    /// The value of `--initial-cluster`.
    pub fn initial_cluster_flag(&self) -> String {
        self.initial_cluster.iter().map(|(name, url)| format!("{name}={url}")).collect::<Vec<_>>().join(",")
    }

    /// The value of `--initial-cluster-state`.
    pub fn initial_cluster_state_flag(&self) -> &'static str {
        match self.birth {
            Birth::Found => "new",
            Birth::Join => "existing",
        }
    }
}

/// What should stand around the members.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Surroundings {
    /// Deletion of the resource has to wait for the operator, because disks go with it.
    pub finalizer: bool,
    /// Somebody may look members up by their names.
    pub names: bool,
    /// The members that vote, as Pods are to be labelled.
    pub voters: BTreeSet<MemberName>,
    /// Of the voters, those that are about to leave: clients are led to the others.
    pub leaving: BTreeSet<MemberName>,
    /// Of the voters' Pods, how many must stay in a voluntary disruption.
    pub min_available: u32,
    /// What each disk should carry.
    pub marks: BTreeMap<MemberName, DiskMark>,
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Nothing => f.write_str("nothing"),
            Self::Apply { drifted, .. } => write!(f, "update {}", drifted.join(", ")),
            Self::Form { launches, .. } => {
                let names: Vec<_> = launches.iter().map(|launch| launch.member.to_string()).collect();
                write!(f, "start initial members {}", names.join(", "))
            }
            Self::ServeDiscovery { size, .. } => {
                write!(f, "start a discovery service for {size} members")
            }
            Self::EndDiscovery => f.write_str("stop the discovery service"),
            Self::Grant { grants } => {
                let names: Vec<_> = grants.iter().map(|grant| grant.member.to_string()).collect();
                write!(f, "issue bootstrap grants to {}", names.join(", "))
            }
            Self::Start(launch) => write!(f, "start {}", launch.member),
            Self::Stop { member } => write!(f, "stop {member}"),
            Self::AddLearner { member, .. } => write!(f, "add {member} as learner"),
            Self::Promote { member, .. } => write!(f, "promote {member}"),
            Self::MoveLeader { from, to, .. } => write!(f, "transfer leadership from {from} to {to}"),
            Self::UpdatePeerUrl { member, peer_url, .. } => {
                write!(f, "set the peer URL of {member} to {peer_url}")
            }
            Self::Remove { member, .. } => write!(f, "remove member {member}"),
            Self::ReleaseDisk { member, policy: RetentionPolicy::Retain } => {
                write!(f, "retain the volume of {member}")
            }
            Self::ReleaseDisk { member, policy: RetentionPolicy::Delete } => {
                write!(f, "delete the volume of {member}")
            }
            Self::Hibernate { members } => {
                let names: Vec<_> = members.iter().map(MemberName::to_string).collect();
                write!(f, "stop {} and keep the volumes", names.join(", "))
            }
            Self::Dismantle { policy: RetentionPolicy::Retain } => {
                f.write_str("stop all members and keep their volumes")
            }
            Self::Dismantle { policy: RetentionPolicy::Delete } => {
                f.write_str("stop all members and delete their volumes")
            }
        }
    }
}

impl Plan {
    /// It only brings back what was there before, or writes down what came to be. To take over disks that somebody
    /// else has left is more.
    pub fn is_upkeep(&self) -> bool {
        self.reason == Reason::Drift
    }
}

impl Step {
    /// It changes who belongs to the cluster.
    pub fn changes_membership(&self) -> bool {
        matches!(self, Self::AddLearner { .. } | Self::Promote { .. } | Self::Remove { .. })
    }

    /// Returns whether both steps do the same thing to the same objects, even if their settings differ.
    #[doc(hidden)]
    pub fn is_same_action(&self, other: &Step) -> bool {
        self.to_string() == other.to_string()
    }

    /// The members whose processes it makes.
    pub fn starts(&self) -> Vec<&MemberName> {
        match self {
            Self::Form { launches, .. } => launches.iter().map(|launch| &launch.member).collect(),
            Self::Start(launch) => vec![&launch.member],
            _ => Vec::new(),
        }
    }

    /// What is waited for once it is done, as the next pass will find it: told with the step, it needs no telling of
    /// its own.
    pub fn leads_to(&self) -> Option<WaitingOn> {
        match self {
            Self::Form { .. } | Self::Start(_) => {
                Some(WaitingOn::Starting { members: self.starts().into_iter().cloned().collect() })
            }
            Self::Grant { grants } => {
                let members = grants.iter().map(|grant| grant.member.clone()).collect();
                Some(WaitingOn::Formation { members })
            }
            _ => None,
        }
    }

    /// The step's kind in one word, for events and metrics.
    pub fn kind(&self) -> &'static str {
        match self {
            Self::Nothing => "Nothing",
            Self::Apply { .. } => "Apply",
            Self::Form { .. } => "Form",
            Self::ServeDiscovery { .. } => "ServeDiscovery",
            Self::EndDiscovery => "EndDiscovery",
            Self::Grant { .. } => "Grant",
            Self::Start(_) => "Start",
            Self::Stop { .. } => "Stop",
            Self::AddLearner { .. } => "AddLearner",
            Self::Promote { .. } => "Promote",
            Self::MoveLeader { .. } => "MoveLeader",
            Self::UpdatePeerUrl { .. } => "UpdatePeerUrl",
            Self::Remove { .. } => "Remove",
            Self::ReleaseDisk { .. } => "ReleaseDisk",
            Self::Hibernate { .. } => "Hibernate",
            Self::Dismantle { .. } => "Dismantle",
        }
    }
}
