//! Why a step is taken, and what the next one waits for. Users see the `Display` text of these enums.

use std::fmt;

use jiff::Timestamp;

use super::names::{MemberName, REPLACE};
pub use super::refusal::Refusal;
use crate::advice::Advice;
use crate::hold::Hold;
use kvorum_api::{ConditionReason, NextAction};
use kvorum_core::recovery;
use kvorum_core::types::{ClusterId, Release};

/// The format of times in messages.
pub(super) const TO_THE_SECOND: &str = "%Y-%m-%dT%H:%M:%SZ";

/// The reason for a plan.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reason {
    /// The cluster matches the spec.
    AsSpecified,
    /// The resource is being deleted.
    Deleting,
    /// `spec.paused` is true.
    Paused,
    /// Members deny the operator's requests.
    CredentialRejected { detail: String },
    /// `spec.hibernate` is true.
    Hibernated,
    /// `spec.hibernate` is false again.
    Waking,
    /// The cluster is not bootstrapped yet. Its initial members start together.
    Form { members: usize },
    /// An initial member cannot bootstrap, and waiting does not help.
    FoundingRefused { refusal: Refusal, detail: String },
    /// An initial member's node is gone, together with its volume, which held no data yet.
    InitialMemberNodeGone { member: MemberName, node: String },
    /// A volume was lost during bootstrap, which starts over with a new discovery token.
    RetryBootstrap { member: MemberName, attempt: u32 },
    /// The discovery service is no longer needed.
    DiscoveryOver,
    /// A quorum of the volumes of a previous cluster with this name exists.
    Adopt { members: usize },
    /// Only the user can decide how to go on.
    Held(Box<Hold>),
    /// All adopted volumes are empty, and a backup may replace them.
    EmptyVolumes,
    /// Owned resources differ from their desired state.
    Drift,
    /// Fewer than a quorum of the voters are healthy.
    QuorumLost { healthy: usize, voters: usize },
    /// A listed member has no Pod.
    MemberWithoutPod { member: MemberName },
    /// A member's Pod has terminated and must be recreated.
    PodTerminated { member: MemberName, detail: String },
    /// A member's Pod cannot start with its settings, and the spec has changed since it was created.
    PodOutdated { member: MemberName, detail: String },
    /// A Pod's member is not in the member list.
    PodWithoutMember { member: MemberName },
    /// A member's volume is missing.
    DiskMissing { member: MemberName },
    /// A removed member has left its volume.
    VolumeWithoutMember { member: MemberName },
    /// A learner has caught up.
    LearnerInSync { member: MemberName },
    /// A learner was added and has not caught up.
    LearnerCatchesUp { member: MemberName },
    /// Fewer members than `spec.replicas`.
    TooFew { have: usize, want: usize },
    /// More members than `spec.replicas`.
    TooMany { have: usize, want: usize },
    /// A member runs with other settings than the spec's.
    SettingsDiffer { member: MemberName, fields: Vec<String> },
    /// A rolling update is halted because of a problem with this member.
    Halted { member: MemberName, why: Halt },
    /// The next member to stop is the leader, so it transfers leadership first.
    LeaderGoesLast { member: MemberName },
    /// The member list has members that the operator did not create.
    ForeignMembers { names: Vec<String> },
    /// A member has failed and is being replaced.
    MemberFailed { member: MemberName, why: String },
    /// A member is being replaced, because its volume is bound to a drained node.
    NodeDrained { member: MemberName, node: String },
    /// The quarantine of a replaced member's volume has ended.
    QuarantineOver { member: MemberName, why: String },
    /// The user has asked to replace the member.
    ReplacementRequested { member: MemberName },
    /// Members are unhealthy, and there is no other work.
    MemberUnhealthy { members: Vec<MemberName> },
    /// The `lost` voters leave no quorum, or leave one only with members whose state is unknown.
    Recover {
        lost: Vec<String>,
        voters: usize,
        stage: RecoveryStage,
        /// Set from when a plan can be made until the rebuild has started.
        plan: Option<Box<recovery::Plan>>,
    },
    /// A member is in inspect-only mode, and could help to restore the quorum.
    EndInspection { member: MemberName },
    /// A new cluster replaces this one. If it `is_lost`, the user has confirmed the loss of its data.
    BeginEmpty { cluster: ClusterId, is_lost: bool },
    /// A previous resource has left a PVC on which no cluster was ever bootstrapped.
    UnusedVolume { member: MemberName },
    /// A PVC that never bound is outdated or no longer needed.
    UnboundClaim { member: MemberName },
    /// The member migrates to a PVC of the storage class in the spec.
    StorageClassChanged { member: MemberName, class: String },
    /// A learner's Pod holds ResourceQuota that a voter needs.
    VoterNeedsQuota { learner: MemberName, voter: MemberName },
    /// The Pod of a member that has not been added yet could take the capacity that a voter needs.
    VotersGoFirst { member: MemberName },
    /// The Pod or the PVC of a member that was never added is not needed, or cannot be used.
    ReservationUnused { member: MemberName },
    /// The members run without TLS, because their PVCs had outdated annotations.
    DataRequiresTls,
    /// Another program has created a Pod on a retired volume.
    VolumeRetired { member: MemberName },
    /// The Pod of a failed member may hold the capacity that its successor lacks.
    SuccessorNeedsRoom { member: MemberName, successor: MemberName },
    /// A learner that never started has no node or no volume.
    LearnerWithoutRoom { member: MemberName },
    /// The CORRUPT alarm is active.
    CorruptAlarm,
    /// TLS is being turned on or off.
    TlsChanged { enable: bool },
    /// A certificate problem makes other steps unsafe.
    Certificates { detail: String },
    /// A rolling update waits for its last member.
    Restarting { members: Vec<MemberName> },
    /// A rolling update is restarting a member of a cluster that has no voter to spare.
    RestartingForUpdate,
    /// A restore in place stops the old members.
    RestoringInPlace,
    /// A canceled restore in place deletes the new members.
    RevertingRestore,
    /// The member moves, because the loss of `domain`, a node or a zone, would cost the quorum.
    Misplaced { member: MemberName, domain: String },
    /// The volumes are copies of those of `origin`.
    Copied { origin: String },
    /// The member is listed at the address of the cluster that it was copied from.
    PeerUrlDiffers { member: MemberName },
    /// A PVC that the operator cannot identify by its annotations is being read.
    InspectingVolume { member: MemberName },
    /// Velero is filling the member's volume.
    FileRestore { member: MemberName },
    /// A copied Pod could join its original once Velero has filled its volume.
    UnsafeFileRestore { origin: String },
    /// The member migrates to a smaller PVC.
    VolumeTooLarge { member: MemberName, size: String },
    /// The leader runs outside the best of `spec.leader.preferredZones`.
    PreferredZone { zone: String },
    /// All voters run, none leads, and the spec has another timing.
    NoLeaderWithOldTiming,
    /// The Pod of a member without a PVC was deleted.
    PodDeleted { member: MemberName },
    /// A member without a PVC moves, because no drain could evict it.
    NodeCordoned { member: MemberName, node: String },
    /// The members that were to import the cluster's data have lost their volumes. New ones take their place.
    StandbyLost,
}

/// Why a rolling update is halted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Halt {
    /// The member has been unhealthy since this time, and no healthy member has its settings.
    Unhealthy {
        since: Timestamp,
        /// The fields that differ from a Pod with older settings. Empty if there is no such Pod.
        fields: Vec<String>,
    },
    /// The member's release is older than `cluster`, the first that supports the cluster's feature level.
    Older { runs: Release, cluster: Release },
    /// The member runs a release that is too far ahead of what others run.
    Ahead { runs: Release, others: Release },
    /// The member's data needs this release, and the member runs an older one.
    TooOld { needs: String },
    /// The dry run of the member's new Pod failed, so the member was not stopped.
    Rejected { detail: String },
}

/// The progress of a recovery from quorum loss.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RecoveryStage {
    /// The quorum was lost recently, and the detection window has not ended.
    Suspected,
    /// The state of these members is unknown. With them, there could be a quorum.
    Unknown { members: Vec<String> },
    /// The survivors restart in inspect-only mode.
    Holding,
    /// A plan waits for the user's confirmation.
    Planned,
    /// A plan is published, and `spec.recovery.policy` is `Manual`.
    Manual,
    /// No plan can be made.
    Refused { detail: String },
    /// The plan is approved, and the old voters are being stopped.
    Fencing,
    /// The rebuild starts with this step.
    Begun {
        /// The plan runs without the user's confirmation.
        automatic: bool,
    },
    /// `AcceptLoss` reads the backups.
    Verifying,
    /// `AcceptLoss` begins a restore in place.
    Restoring,
    /// The source forces a new cluster.
    Rebuilding { plan: String, source: String },
}

/// What must happen before the next step.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum WaitingOn {
    /// These members have to start.
    Starting { members: Vec<MemberName> },
    /// These members' Pods have to be gone.
    Stopping { members: Vec<MemberName> },
    /// These members have to be removed from the client Service's endpoints.
    EndpointRemoval { members: Vec<MemberName> },
    /// The learner has to catch up.
    CatchUp { member: MemberName },
    /// These members have to be healthy, so that the step leaves enough of them.
    Health { members: Vec<MemberName>, healthy: usize, needed: usize },
    /// These members have to be connected for long enough to be counted by the servers.
    Settled { members: Vec<MemberName>, counted: usize, needed: usize },
    /// The member has to recover, or it is replaced at this time.
    Return { member: MemberName, replaced_at: Timestamp },
    /// The node has to be uncordoned, so that the member can start.
    Node { member: MemberName, node: String },
    /// The node has to be uncordoned, or the member could not return after a restart.
    NodeOpen { member: MemberName, node: String },
    /// The replacements of the last hour have reached `spec.replacement.maxPerHour`.
    Budget { per_hour: i32, again_at: Timestamp },
    /// The quorum has to return.
    Quorum,
    /// A member has to return the member list.
    Responses,
    /// A leader has to be elected.
    Leader,
    /// A voter has to be able to take over leadership.
    Successor { leader: MemberName },
    /// The quorum may return until this time. Then recovery planning starts.
    DetectionWindow { at: Timestamp },
    /// The Pod has to run. `detail` says why it does not.
    Pod { member: MemberName, detail: String },
    /// An initial member has to discover its peers.
    Search { member: MemberName, detail: String },
    /// The members with a grant have to complete the bootstrap.
    Formation { members: Vec<MemberName> },
    /// The discovery service has to be ready.
    Discovery { detail: String },
    /// The operator retries at this time. `what` is the text of the advice.
    Retry { at: Timestamp, what: String },
    /// The volume has to be deleted.
    VolumeTerminating { member: MemberName },
    /// The user must act. `what` is the text of the advice.
    ManualAction { what: String, advice: Advice },
    /// A damaged member is repairing its files.
    Repair { member: MemberName },
    /// A voter that serves has to respond to the request for its state.
    State { member: MemberName, error: String },
    /// A member has stepped aside because its volume is full.
    FreeSpace { member: MemberName },
    /// A new member needs a node and a volume. `detail` says what is missing.
    Room { member: MemberName, detail: String },
    /// The backup stores have to be read.
    Stores,
}

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::AsSpecified => f.write_str("the cluster matches the spec"),
            Self::Deleting => f.write_str("the resource is being deleted"),
            Self::CredentialRejected { detail } => f.write_str(detail),
            Self::Paused => f.write_str("reconciliation is paused because spec.paused is true"),
            Self::Hibernated => {
                f.write_str("spec.hibernate is true: members are stopped and their volumes are kept")
            }
            Self::Waking => f.write_str("starting the stopped members on their volumes"),
            Self::Form { members: 1 } => f.write_str("bootstrapping a cluster of 1 member"),
            Self::Form { members } => {
                write!(f, "bootstrapping a cluster of {members} members")
            }
            Self::FoundingRefused { detail, .. } => f.write_str(detail),
            Self::InitialMemberNodeGone { member, node } => write!(
                f,
                "node {node} was lost with the volume of {member} before bootstrap completed; \
                 recreating the volume on another node"
            ),
            Self::RetryBootstrap { member, attempt } => write!(
                f,
                "{member} lost its volume during bootstrap; restarting with a new discovery token \
                 (attempt {attempt})"
            ),
            Self::DiscoveryOver => f.write_str("bootstrap is complete"),
            Self::Adopt { members } => {
                write!(f, "adopting the volumes of {members} members of a previous cluster with this name")
            }
            Self::Held(hold) => f.write_str(&hold.detail),
            Self::EmptyVolumes => f.write_str("all adopted volumes are empty"),
            Self::UnusedVolume { member } => write!(f, "PVC {member} of a previous resource was never used"),
            Self::TlsChanged { enable: true } => f.write_str("enabling TLS"),
            Self::TlsChanged { enable: false } => f.write_str("disabling TLS"),
            Self::Certificates { detail } => f.write_str(detail),
            Self::Restarting { members } => {
                write!(f, "rolling update: {} is restarting", join_names(members))
            }
            Self::RestartingForUpdate => f.write_str(
                "rolling update: a cluster of one or two members is unavailable while one restarts",
            ),
            Self::RestoringInPlace => f.write_str("restoring in place: stopping the old members"),
            Self::RevertingRestore => {
                f.write_str("the restore in place was canceled: returning to the old volumes")
            }
            Self::Misplaced { member, domain } => {
                write!(f, "moving {member}, because the loss of {domain} would cost the quorum")
            }
            Self::Copied { origin } => write!(
                f,
                "the volumes are copies from {origin}; no member serves, because it could reach that cluster"
            ),
            Self::PeerUrlDiffers { member } => write!(f, "{member} is listed at another cluster's address"),
            Self::FileRestore { member } => write!(f, "Velero is restoring the files of {member}"),
            Self::UnsafeFileRestore { origin } => write!(
                f,
                "the Pods that Velero is restoring lack strict peer URLs and could join {origin}; their volumes \
                 stay incomplete, so restore a KvorumBackup instead"
            ),
            Self::InspectingVolume { member } => write!(f, "inspecting the existing volume {member}"),
            Self::VolumeTooLarge { member, size } => write!(f, "migrating {member} to a volume of {size}"),
            Self::PreferredZone { zone } => write!(f, "spec.leader.preferredZones prefers zone {zone}"),
            Self::NoLeaderWithOldTiming => {
                f.write_str("no leader is elected: applying spec.timing to one member at a time")
            }
            Self::PodDeleted { member } => write!(f, "the Pod of {member} was deleted, and its data with it"),
            Self::NodeCordoned { member, node } => write!(f, "moving {member} off the cordoned node {node}"),
            Self::StandbyLost => {
                f.write_str("the members were lost before they had their data; bootstrapping again")
            }
            Self::Drift => f.write_str("owned resources are out of date"),
            Self::QuorumLost { voters: 0, .. } => {
                f.write_str("quorum lost: no member reports the membership")
            }
            Self::QuorumLost { healthy, voters } => {
                write!(
                    f,
                    "quorum lost: {healthy} of {voters} voters are healthy, {} required",
                    voters / 2 + 1
                )
            }
            Self::MemberWithoutPod { member } => write!(f, "{member} is not running"),
            Self::PodTerminated { member, detail } => write!(f, "{member} terminated: {detail}"),
            Self::PodOutdated { member, detail } => {
                write!(f, "{member} cannot start ({detail}) and the spec has changed")
            }
            Self::PodWithoutMember { member } => write!(f, "{member} is no longer a member"),
            Self::DiskMissing { member } => write!(f, "the volume of {member} is missing"),
            Self::VolumeWithoutMember { member } => write!(f, "{member} was removed from the cluster"),
            Self::LearnerInSync { member } => write!(f, "learner {member} is in sync"),
            Self::LearnerCatchesUp { member } => write!(f, "learner {member} is catching up"),
            Self::TooFew { have, want } | Self::TooMany { have, want } => {
                let plural = if *have == 1 { "" } else { "s" };
                write!(f, "the cluster has {have} member{plural}, spec.replicas is {want}")
            }
            Self::SettingsDiffer { member, fields } => {
                write!(f, "rolling update: {member} has an outdated {}", fields.join(", "))
            }
            Self::Halted { member, why } => why.describe(member, f),
            Self::LeaderGoesLast { member } => write!(f, "{member} is the leader and is about to stop"),
            Self::ForeignMembers { names } => {
                write!(
                    f,
                    "found unmanaged members: {}; until you remove them, the operator adds no members \
                     and removes only members that lost their volume",
                    names.join(", ")
                )
            }
            Self::MemberFailed { member, why } => write!(f, "{member} has failed: {why}"),
            Self::NodeDrained { member, node } => {
                write!(f, "migrating {member}: its volume is bound to drained node {node}")
            }
            Self::QuarantineOver { member, why } => {
                write!(f, "the quarantine of volume {member} has ended: {why}")
            }
            Self::ReplacementRequested { member } => write!(f, "{REPLACE} requests replacement of {member}"),
            Self::MemberUnhealthy { members } => write!(f, "unhealthy members: {}", join_names(members)),
            Self::Recover { lost, voters, stage, plan } => {
                if !lost.is_empty() {
                    let left = voters - lost.len().min(*voters);
                    let verb = if lost.len() == 1 { "is" } else { "are" };
                    write!(f, "{} {verb} lost, at most {left} of {voters} voters remain; ", lost.join(", "))?;
                }
                stage.fmt(f)?;
                plan.as_ref().map_or(Ok(()), |plan| {
                    write!(f, "; plan {}, source {}, {}", plan.id, plan.source.name, plan.verdict)
                })
            }
            Self::EndInspection { member } => {
                write!(f, "{member} is in inspect-only mode and can help restore quorum")
            }
            Self::UnboundClaim { member } => write!(f, "PVC {member} never bound and is out of date"),
            Self::StorageClassChanged { member, class } => {
                write!(f, "migrating {member} to storage class {class:?}")
            }
            Self::VoterNeedsQuota { learner, voter } => {
                write!(f, "voter {voter} needs the ResourceQuota that learner {learner} uses")
            }
            Self::VotersGoFirst { member } => {
                write!(f, "{member} is not a member yet, and must not take the room of a voter")
            }
            Self::ReservationUnused { member } => write!(f, "{member} was never added and is not needed now"),
            Self::DataRequiresTls => {
                f.write_str("the data requires TLS, but the annotations of its PVCs were outdated")
            }
            Self::VolumeRetired { member } => {
                write!(f, "the volume of {member} is retired, and must not serve again")
            }
            Self::SuccessorNeedsRoom { member, successor } => {
                write!(f, "{member} has failed, and its Pod may hold the room that {successor} needs")
            }
            Self::LearnerWithoutRoom { member } => {
                write!(f, "learner {member} never started, and has no node or no volume")
            }
            Self::CorruptAlarm => f.write_str("the CORRUPT alarm is active and the cluster rejects writes"),
            Self::BeginEmpty { cluster, is_lost: false } => write!(
                f,
                "the volumes of cluster {cluster} do not have the data that the spec asks for; quarantining them \
                 and bootstrapping again"
            ),
            Self::BeginEmpty { cluster, is_lost: true } => {
                write!(f, "cluster {cluster} lost all volumes; starting an empty cluster as confirmed")
            }
        }
    }
}

impl From<Advice> for WaitingOn {
    fn from(advice: Advice) -> Self {
        Self::ManualAction { what: advice.to_string(), advice }
    }
}

impl WaitingOn {
    /// Returns what the user must do, if only the user can end the wait.
    pub(crate) fn manual_action(&self) -> Option<String> {
        match self {
            Self::ManualAction { what, .. } => Some(what.clone()),
            Self::Retry { at, what } => Some(format!("{what}; next retry at {}", at.strftime(TO_THE_SECOND))),
            _ => None,
        }
    }

    /// Returns a short form for `status.operation.step`, which kubectl shows in a column.
    pub(crate) fn summary(&self) -> &'static str {
        match self {
            Self::Starting { .. } | Self::Pod { .. } => "wait for members to start",
            Self::Stopping { .. } => "wait for members to stop",
            Self::EndpointRemoval { .. } => "wait for Service endpoints",
            Self::CatchUp { .. } => "wait for the learner",
            Self::Repair { .. } => "wait for a repair",
            Self::State { .. } => "wait for a member's state",
            Self::Room { .. } => "wait for a node and a volume",
            Self::FreeSpace { .. } => "wait for free space",
            Self::Health { .. } | Self::Return { .. } | Self::Successor { .. } | Self::Responses => {
                "wait for healthy members"
            }
            Self::Settled { .. } => "wait for stable connections",
            Self::Node { .. } | Self::NodeOpen { .. } => "wait for a cordoned node",
            Self::Budget { .. } => "wait for the replacement rate limit",
            Self::Quorum | Self::DetectionWindow { .. } => "wait for quorum",
            Self::Leader => "wait for leader election",
            Self::Stores => "wait for the backup stores",
            Self::Search { .. } | Self::Discovery { .. } => "wait for discovery",
            Self::Formation { .. } => "wait for bootstrap",
            Self::VolumeTerminating { .. } => "wait for volume deletion",
            Self::Retry { .. } | Self::ManualAction { .. } => "wait for manual action",
        }
    }
}

impl fmt::Display for WaitingOn {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Starting { members } => write!(f, "{} to start", join_names(members)),
            Self::Stopping { members } => write!(f, "{} to stop", join_names(members)),
            Self::EndpointRemoval { members } => {
                write!(f, "{} to be removed from the Service endpoints", join_names(members))
            }
            Self::CatchUp { member } => write!(f, "{member} to catch up"),
            Self::Repair { member } => write!(f, "{member} to repair its files"),
            Self::State { member, error } => write!(
                f,
                "{member} to report whether its volume is intact ({error}); if that lasts, annotate the resource with \
                 {REPLACE}={member}"
            ),
            Self::Room { member, detail } => write!(f, "room for {member}: {detail}"),
            Self::FreeSpace { member } => write!(f, "free space on the volume of {member}"),
            Self::Health { members, healthy, needed } => {
                write!(
                    f,
                    "{} to be healthy (healthy voters: {healthy}, required: {needed})",
                    join_names(members)
                )
            }
            Self::Settled { members, .. } => {
                let members = join_names(members);
                write!(f, "{members} to stay connected to the leader for 5 s")
            }
            Self::Return { member, replaced_at } => {
                write!(
                    f,
                    "{member} to recover; it will be replaced at {}",
                    replaced_at.strftime(TO_THE_SECOND)
                )
            }
            Self::Node { member, node } => write!(
                f,
                "node {node} to be uncordoned so that {member} can start; set spec.replacement.onDrain \
                 to Migrate to replace the member instead"
            ),
            Self::NodeOpen { member, node } => {
                write!(f, "node {node} to be uncordoned so that {member} can be restarted")
            }
            Self::Budget { per_hour, again_at } => {
                let again_at = again_at.strftime(TO_THE_SECOND);
                write!(
                    f,
                    "the replacement rate limit to reset at {again_at} (spec.replacement.maxPerHour is \
                     {per_hour})"
                )
            }
            Self::Quorum => f.write_str("quorum to be restored"),
            Self::Responses => f.write_str("a member to return the member list"),
            Self::Successor { leader } => {
                write!(f, "a healthy, in-sync voter to take over leadership from {leader}")
            }
            Self::Leader => f.write_str("a leader to be elected"),
            Self::Stores => f.write_str("the backup stores to be read"),
            Self::DetectionWindow { at } => {
                write!(f, "quorum to be restored; recovery planning starts at {}", at.strftime(TO_THE_SECOND))
            }
            Self::Pod { member, detail } => write!(f, "{member} to run: {detail}"),
            Self::Search { member, detail } => write!(f, "{member} to discover its peers: {detail}"),
            Self::Formation { members } => write!(f, "{} to complete bootstrap", join_names(members)),
            Self::Discovery { detail } => write!(f, "the discovery service: {detail}"),
            Self::VolumeTerminating { member } => write!(f, "the volume of {member} to be deleted"),
            Self::Retry { .. } | Self::ManualAction { .. } => {
                write!(f, "manual action: {}", self.manual_action().unwrap_or_default())
            }
        }
    }
}

impl fmt::Display for RecoveryStage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Suspected => f.write_str("the cluster has no quorum"),
            Self::Unknown { members } => {
                write!(f, "the state of {} is unknown", members.join(", "))
            }
            Self::Holding => f.write_str("inspecting the surviving volumes"),
            Self::Planned => f.write_str("the recovery plan needs your confirmation"),
            Self::Manual => f.write_str("spec.recovery.policy is Manual"),
            Self::Refused { detail } => write!(f, "cannot plan a recovery: {detail}"),
            Self::Verifying => f.write_str("looking for the latest backup"),
            Self::Restoring => f.write_str("accepting the loss"),
            Self::Fencing => f.write_str("fencing the old members"),
            Self::Begun { .. } => f.write_str("starting the recovery"),
            Self::Rebuilding { plan, source } => {
                write!(f, "rebuilding the cluster from {source} with plan {plan}")
            }
        }
    }
}

impl Halt {
    /// Returns what the user must do to end the halt, if there is a specific fix.
    pub fn describe_fix(&self) -> Option<String> {
        match self {
            Self::Unhealthy { .. } => None,
            Self::Rejected { .. } => Some("fix the cause of the rejection, or revert the change".to_owned()),
            Self::Older { cluster, .. } => Some(format!("set spec.image to Kvorum {cluster} or later")),
            Self::Ahead { others, .. } if crate::old_members::is_old_release(*others) => Some(
                "stop all members at once to upgrade them; see the condition FeatureLevelReady".to_owned(),
            ),
            Self::Ahead { others, .. } => {
                let next = others.minor + 1;
                Some(format!(
                    "upgrade to Kvorum {}.{next} first, or revert spec.image to {others}",
                    others.major
                ))
            }
            Self::TooOld { needs } => Some(format!("set spec.image to Kvorum {needs} or later")),
        }
    }

    /// Returns the manual action that ends the halt, if one is required.
    pub(crate) fn manual_action(&self) -> Option<WaitingOn> {
        self.describe_fix().map(|message| Advice::Reported { action: NextAction::FixUpdate, message }.into())
    }

    /// Returns the reason that the conditions report.
    pub fn condition(&self) -> ConditionReason {
        match self {
            Self::Unhealthy { .. } | Self::Rejected { .. } => ConditionReason::Halted,
            Self::Older { .. } | Self::TooOld { .. } => ConditionReason::DowngradeRefused,
            Self::Ahead { .. } => ConditionReason::VersionSkew,
        }
    }

    fn describe(&self, member: &MemberName, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unhealthy { since, fields } => {
                let since = since.strftime(TO_THE_SECOND);
                let fields = if fields.is_empty() { "spec".to_owned() } else { fields.join(", ") };
                write!(
                    f,
                    "rolling update halted: {member} has been unhealthy since {since} with the new \
                     {fields}; fix or revert the change to continue"
                )
            }
            Self::Rejected { detail } => write!(
                f,
                "rolling update halted: {member} keeps running because the dry run of its new Pod failed: \
                 {detail}"
            ),
            Self::Older { runs, cluster } => write!(
                f,
                "rollback halted: {member} runs Kvorum {runs}, but the cluster's feature level requires \
                 {cluster} or later, so its peers refuse it"
            ),
            Self::Ahead { runs, others } => write!(
                f,
                "rolling update halted: {member} runs Kvorum {runs} and other members run {others}; \
                 members may differ by at most one minor release"
            ),
            Self::TooOld { needs } => write!(
                f,
                "rollback halted: the data of {member} requires Kvorum {needs} or later, but its image \
                 is older; the data is unchanged"
            ),
        }
    }
}

pub(crate) fn join_names(members: &[MemberName]) -> String {
    members.iter().map(MemberName::to_string).collect::<Vec<_>>().join(", ")
}
