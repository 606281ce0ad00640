//! The actions of a reconcile. Each reconcile performs at most one [`Step`], and every step is idempotent.
//!
//! One [`Step::Apply`] syncs all owned resources. A change to the membership or to a running member is a step of its own.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::SocketAddr;
use std::time::Duration;

use kvorum_api::{OperationKind, RetentionPolicy};
use kvorum_core::types::MemberId;

use super::names::MemberName;
use super::observed::{Avoid, VolumeAnnotations};
use super::reason::{Reason, WaitingOn};
use super::settings::Settings;
use crate::hold::Hold;
use crate::reported::EventReason;

/// The next step, its reason, and what the operation waits for.
#[must_use = "a plan has no effect until it is performed and reported"]
#[derive(Clone, Debug, PartialEq)]
pub struct Plan {
    pub step: Step,
    pub reason: Reason,
    /// What must happen before the next step.
    pub waiting_on: Option<WaitingOn>,
    /// The operation that the step belongs to. `None` if there is nothing to do.
    pub operation: Option<OperationKind>,
    /// The member that it is about.
    pub member: Option<MemberName>,
    /// When to reconcile again if no watch event arrives.
    pub check_again_after: Duration,
}

/// One step.
#[derive(Clone, Debug, PartialEq)]
#[expect(clippy::large_enum_variant, reason = "each reconcile creates only one")]
pub enum Step {
    /// There is nothing to do, or the next step has to wait.
    Nothing,
    /// Syncs the owned resources: Services, the PodDisruptionBudget, Pod labels and PVC annotations. `drifted` names
    /// those that differ.
    Apply { owned_resources: OwnedResources, drifted: Vec<String> },
    /// Writes the annotations of these PVCs, and changes nothing else.
    Annotate { volume_annotations: BTreeMap<MemberName, VolumeAnnotations> },
    /// Creates the owned resources, and then the PVCs and Pods of all initial members.
    Form { owned_resources: OwnedResources, initial_members: Vec<StartOptions> },
    /// Starts a discovery service that registers this token and cluster size.
    ServeDiscovery { token: String, size: usize },
    /// Stops the discovery service.
    EndDiscovery,
    /// Records bootstrap grants on the PVCs, and then issues them.
    Grant { grants: Vec<Grant> },
    /// Creates the member's Pod, and its PVC if it has none. Deletes a terminated Pod first.
    Start(StartOptions),
    /// Deletes the member's Pod gracefully, and keeps its PVC.
    Stop { member: MemberName, basis: Basis },
    /// Writes the annotations of a member without a PVC, and restarts its server in the same Pod. `hold` and the token in
    /// the annotations have the same meaning as in [`StartOptions`].
    Restart { member: MemberName, hold: bool, annotations: Box<VolumeAnnotations> },
    /// Adds the member as a learner.
    AddLearner { member: MemberName, peer_url: String },
    /// Promotes the learner.
    Promote { member: MemberName, id: MemberId },
    /// Transfers leadership.
    MoveLeader { from: MemberName, to: MemberName, to_id: MemberId },
    /// Changes the scheme of the member's peer URL.
    UpdatePeerUrl { member: MemberName, id: MemberId, peer_url: String },
    /// Removes the member.
    Remove { member: MemberName, id: MemberId },
    /// Retires or deletes the PVC of a removed member.
    ReleaseVolume { member: MemberName, policy: RetentionPolicy },
    /// Stops these members together, and keeps their PVCs.
    Hibernate { members: Vec<MemberName>, basis: Basis },
    /// Stops all members, and then deletes or keeps their PVCs.
    Dismantle { policy: RetentionPolicy },
}

/// Why it is safe to stop a member. `plan::stops` checks it for every step that does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Basis {
    /// The cluster can do without this voter for a while.
    Spare,
    /// It is a learner, or is not in the member list.
    NotVoter,
    /// It serves no client, and takes no part in a quorum.
    NotServing,
    /// The cluster has no quorum to lose.
    NoQuorum,
    /// The user has asked for something that stops all members: hibernation, a restore in place or a new cluster. With
    /// `AcceptLoss`, a loss does.
    Requested,
    /// Its volume is retired or is a copy, so it must not serve.
    WrongVolume,
    /// It runs without the TLS that its data requires.
    WithoutTls,
}

/// A bootstrap grant for one data directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Grant {
    pub member: MemberName,
    /// The ID of the data directory.
    pub directory_id: String,
    /// The annotations to write on the PVC first.
    pub annotations: VolumeAnnotations,
}

/// How to start a member.
#[derive(Clone, Debug, PartialEq)]
pub struct StartOptions {
    pub member: MemberName,
    pub initial_cluster_state: InitialClusterState,
    /// How it finds its peers if it bootstraps the cluster.
    pub peer_discovery: PeerDiscovery,
    /// The value of `--initial-cluster`. A member that has data ignores it.
    pub initial_cluster: Vec<(String, String)>,
    /// The value of `--initial-cluster-token`.
    pub token: String,
    pub settings: Settings,
    /// Whether it runs in inspect-only mode (`--kvorum-hold`).
    pub hold: bool,
    /// Where its Pod must not be scheduled.
    pub avoid: Avoid,
    /// The annotations to write on the PVC first. Their token becomes `--kvorum-recover`, which takes effect only once.
    pub annotations: VolumeAnnotations,
}

/// What a member does with an empty volume, as `--initial-cluster-state`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum InitialClusterState {
    /// Bootstraps the cluster with its peers: `new`.
    New,
    /// Joins the cluster that it is already listed in: `existing`.
    Existing,
}

/// How the initial members find each other.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PeerDiscovery {
    /// The static list in [`StartOptions::initial_cluster`].
    List,
    /// v2 discovery: `--discovery`.
    Token { url: String },
    /// v3 discovery, through the keys of another etcd: `--discovery-endpoints` and `--discovery-token`.
    Keys { endpoints: Vec<String>, token: String },
    /// The SRV records of a domain: `--discovery-srv`.
    Records {
        domain: String,
        /// The DNS server. `None` uses the system's resolver.
        server: Option<SocketAddr>,
    },
}

impl StartOptions {
    /// Returns the annotations to write before the Pod starts. An unidentified volume gets none.
    pub fn annotations_to_write(&self) -> Option<&VolumeAnnotations> {
        Some(&self.annotations).filter(|annotations| !self.hold || annotations.cluster_id.is_some())
    }

    /// The value of `--initial-cluster`.
    pub fn initial_cluster_flag(&self) -> String {
        self.initial_cluster.iter().map(|(name, url)| format!("{name}={url}")).collect::<Vec<_>>().join(",")
    }

    /// The value of `--initial-cluster-state`.
    pub fn initial_cluster_state_flag(&self) -> &'static str {
        match self.initial_cluster_state {
            InitialClusterState::New => "new",
            InitialClusterState::Existing => "existing",
        }
    }
}

/// The desired state of the owned resources.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct OwnedResources {
    /// Deletion of the resource has to wait for the operator, because it deletes the PVCs.
    pub finalizer: bool,
    /// Whether the headless Service may exist, so that member names resolve.
    pub names: bool,
    /// The members whose Pods are labelled as voters.
    pub voters: BTreeSet<MemberName>,
    /// The voters that are about to be removed. The client Service does not select them.
    pub leaving: BTreeSet<MemberName>,
    /// The PodDisruptionBudget's `minAvailable`.
    pub min_available: u32,
    /// The budget also selects learners, because one without a PVC must be protected from the moment of its promotion.
    pub budgets_learners: bool,
    /// A voter has been down for longer than a restart takes, so the budget allows no eviction for now.
    pub has_voter_down: bool,
    /// The annotations of each PVC.
    pub volume_annotations: BTreeMap<MemberName, VolumeAnnotations>,
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Nothing => f.write_str("nothing"),
            Self::Apply { drifted, .. } => write!(f, "update {}", drifted.join(", ")),
            Self::Annotate { volume_annotations } => {
                let names: Vec<_> = volume_annotations.keys().map(MemberName::to_string).collect();
                write!(f, "annotate the volumes of {}", names.join(", "))
            }
            Self::Form { initial_members, .. } => {
                let names: Vec<_> =
                    initial_members.iter().map(|start_options| start_options.member.to_string()).collect();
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
            Self::Start(start_options) => write!(f, "start {}", start_options.member),
            Self::Stop { member, .. } => write!(f, "stop {member}"),
            Self::Restart { member, .. } => write!(f, "restart {member} in its Pod"),
            Self::AddLearner { member, .. } => write!(f, "add {member} as learner"),
            Self::Promote { member, .. } => write!(f, "promote {member}"),
            Self::MoveLeader { from, to, .. } => write!(f, "transfer leadership from {from} to {to}"),
            Self::UpdatePeerUrl { member, peer_url, .. } => {
                write!(f, "set the peer URL of {member} to {peer_url}")
            }
            Self::Remove { member, .. } => write!(f, "remove member {member}"),
            Self::ReleaseVolume { member, policy: RetentionPolicy::Retain } => {
                write!(f, "retain the volume of {member}")
            }
            Self::ReleaseVolume { member, policy: RetentionPolicy::Delete } => {
                write!(f, "delete the volume of {member}")
            }
            Self::Hibernate { members, .. } => {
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

/// What a step acts on.
#[derive(PartialEq)]
enum Target<'a> {
    Cluster,
    Objects(&'a [String]),
    Members(Vec<&'a MemberName>),
}

impl Plan {
    pub(crate) fn hold(&self) -> Option<&Hold> {
        match &self.reason {
            Reason::Held(hold) => Some(hold),
            _ => None,
        }
    }

    /// Returns whether nothing is left of the members that are being discarded, so that the status can forget them.
    pub(crate) fn has_discarded(&self) -> bool {
        matches!(self.reason, Reason::BeginEmpty { .. } | Reason::StandbyLost)
            && self.step == Step::Nothing
            && self.waiting_on.is_none()
    }

    /// Returns whether the plan only syncs owned resources. Adopting volumes does not count.
    pub fn is_sync(&self) -> bool {
        self.reason == Reason::Drift
    }
}

impl Step {
    /// Returns whether the step adds, promotes or removes a member.
    pub fn changes_membership(&self) -> bool {
        matches!(self, Self::AddLearner { .. } | Self::Promote { .. } | Self::Remove { .. })
    }

    /// Returns whether both steps do the same thing to the same objects, even if their settings differ.
    pub fn is_same_action(&self, other: &Step) -> bool {
        self.kind() == other.kind() && self.target() == other.target()
    }

    fn target(&self) -> Target<'_> {
        match self {
            Self::Nothing | Self::EndDiscovery | Self::ServeDiscovery { .. } | Self::Dismantle { .. } => {
                Target::Cluster
            }
            Self::Apply { drifted, .. } => Target::Objects(drifted),
            Self::Annotate { volume_annotations } => Target::Members(volume_annotations.keys().collect()),
            Self::Form { .. } | Self::Start(_) => Target::Members(self.starts()),
            Self::Grant { grants } => Target::Members(grants.iter().map(|grant| &grant.member).collect()),
            Self::MoveLeader { from, to, .. } => Target::Members(vec![from, to]),
            Self::Hibernate { members, .. } => Target::Members(members.iter().collect()),
            Self::Stop { member, .. }
            | Self::Restart { member, .. }
            | Self::AddLearner { member, .. }
            | Self::Promote { member, .. }
            | Self::UpdatePeerUrl { member, .. }
            | Self::Remove { member, .. }
            | Self::ReleaseVolume { member, .. } => Target::Members(vec![member]),
        }
    }

    /// Returns the members whose Pods the step creates.
    pub fn starts(&self) -> Vec<&MemberName> {
        match self {
            Self::Form { initial_members, .. } => {
                initial_members.iter().map(|start_options| &start_options.member).collect()
            }
            Self::Start(start_options) => vec![&start_options.member],
            _ => Vec::new(),
        }
    }

    /// Returns the wait that follows the step. It is published with the step, so it causes no event of its own.
    pub fn leads_to(&self) -> Option<WaitingOn> {
        match self {
            Self::Form { .. } | Self::Start(_) => {
                Some(WaitingOn::Starting { members: self.starts().into_iter().cloned().collect() })
            }
            Self::AddLearner { member, .. } => Some(WaitingOn::Starting { members: vec![member.clone()] }),
            Self::Grant { grants } => {
                let members = grants.iter().map(|grant| grant.member.clone()).collect();
                Some(WaitingOn::Formation { members })
            }
            _ => None,
        }
    }

    /// Returns the step's kind, for events and metrics.
    pub fn kind(&self) -> &'static str {
        let reason = match self {
            Self::Nothing => return "Nothing",
            Self::Apply { .. } => EventReason::Apply,
            Self::Annotate { .. } => EventReason::Annotate,
            Self::Form { .. } => EventReason::Form,
            Self::ServeDiscovery { .. } => EventReason::ServeDiscovery,
            Self::EndDiscovery => EventReason::EndDiscovery,
            Self::Grant { .. } => EventReason::Grant,
            Self::Start(_) | Self::Restart { .. } => EventReason::Start,
            Self::Stop { .. } => EventReason::Stop,
            Self::AddLearner { .. } => EventReason::AddLearner,
            Self::Promote { .. } => EventReason::Promote,
            Self::MoveLeader { .. } => EventReason::MoveLeader,
            Self::UpdatePeerUrl { .. } => EventReason::UpdatePeerUrl,
            Self::Remove { .. } => EventReason::Remove,
            Self::ReleaseVolume { .. } => EventReason::ReleaseDisk,
            Self::Hibernate { .. } => EventReason::Hibernate,
            Self::Dismantle { .. } => EventReason::Dismantle,
        };
        reason.name()
    }
}
