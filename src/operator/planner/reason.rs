//! Why a step is taken and what the next one waits for. Closed enums whose text users see.

use std::fmt;

use jiff::Timestamp;

use super::names::{MemberName, REPLACE};
pub use super::refusal::Refusal;
use kvorum_api::ConditionReason;
use kvorum_core::recovery;
use kvorum_core::types::{ClusterId, Release};

/// How times are told to people.
pub(super) const TO_THE_SECOND: &str = "%Y-%m-%dT%H:%M:%SZ";

/// Why the plan is what it is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reason {
    /// All is as the spec says.
    AsSpecified,
    /// The resource is being deleted.
    Deleting,
    /// `spec.paused` is true.
    Paused,
    /// `spec.hibernate` is true.
    Hibernated,
    /// `spec.hibernate` is false again.
    Waking,
    /// The cluster has not formed: its first members start together.
    Form { members: usize },
    /// A founder cannot come to a cluster by waiting.
    FoundingRefused { refusal: Refusal, detail: String },
    /// So many disks were lost since they were given leave that a cluster may have been formed and lost.
    FoundingDiskLost { members: Vec<MemberName> },
    /// The node of a founder is gone, and with it the disk, which held nothing.
    FounderNodeGone { member: MemberName, node: String },
    /// A disk was lost on the way, so that the formation begins again with a new token.
    BeginAgain { member: MemberName, attempt: u32 },
    /// The disks of a formed cluster are empty or not to be trusted.
    DataLost { members: Vec<String>, voters: usize },
    /// Nobody needs the discovery service any more.
    DiscoveryOver,
    /// Disks of an earlier cluster of this name are there and make up the whole of it.
    Adopt { members: usize },
    /// Disks of an earlier cluster are there and do not make up the whole of it.
    ForeignDisks { detail: String },
    /// Objects around the members are not what they should be.
    Drift,
    /// Fewer voters serve than it takes to decide anything.
    QuorumLost { healthy: usize, voters: usize },
    /// Members answer for more than one cluster.
    SplitIdentity { detail: String },
    /// A member of the list has no process.
    MemberWithoutProcess { member: MemberName },
    /// A member's process is over and has to be made again.
    ProcessEnded { member: MemberName, detail: String },
    /// A member's process does not come to run with what it was started with, and the spec has
    /// changed since.
    ProcessOutdated { member: MemberName, detail: String },
    /// A process runs whose member is not on the list.
    ProcessWithoutMember { member: MemberName },
    /// The disk of a member is not there.
    DiskMissing { member: MemberName },
    /// A disk is left of a member that has gone.
    DiskWithoutMember { member: MemberName },
    /// A learner has caught up.
    LearnerInStep { member: MemberName },
    /// A learner was added and has not caught up.
    LearnerCatchesUp { member: MemberName },
    /// Fewer members than `spec.replicas`.
    TooFew { have: usize, want: usize },
    /// More members than `spec.replicas`.
    TooMany { have: usize, want: usize },
    /// A member runs with other settings than the spec's.
    SettingsDiffer { member: MemberName, fields: Vec<String> },
    /// A change of settings is not carried on, for it does not do the first member good.
    Halted { member: MemberName, why: Halt },
    /// The member to be changed next leads, and hands over first.
    LeaderGoesLast { member: MemberName },
    /// The list has members that the operator did not make.
    ForeignMembers { names: Vec<String> },
    /// A member has failed and gives way to a new one.
    MemberFailed { member: MemberName, why: String },
    /// The node of a member is drained, and the spec has the member move.
    NodeDrained { member: MemberName, node: String },
    /// The disk of a member that was replaced has been kept for as long as the spec says.
    QuarantineOver { member: MemberName, why: String },
    /// A person asks for a member to be moved to a new name and a new disk.
    AskedToMove { member: MemberName },
    /// A member does not serve; nothing else is to be done.
    MemberUnhealthy { members: Vec<MemberName> },
    /// So many of the voters are lost, by name, that no majority can come together, or only with
    /// members of whom nobody knows.
    Recover {
        lost: Vec<String>,
        voters: usize,
        stage: RecoveryStage,
        /// From the time it can be made until it is begun.
        plan: Option<Box<recovery::Plan>>,
    },
    /// A member holds still, and a majority may come together with it.
    HoldOver { member: MemberName },
    /// A person has given up that cluster for an empty one.
    BeginEmpty { cluster: ClusterId },
}

/// Why a change of settings is not carried on.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Halt {
    /// The member has not served since then, and nobody does with its settings.
    NotBack {
        since: Timestamp,
        /// Those that differ from what others run with; none where there are no others.
        fields: Vec<String>,
    },
    /// The member runs an older release than the cluster has run as a whole.
    Older { runs: Release, cluster: Release },
    /// The member runs a release that is too far ahead of what others run.
    Ahead { runs: Release, others: Release },
    /// The disk of the member needs this release, and it runs an older one.
    TooOld { needs: String },
}

/// How far the way back is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RecoveryStage {
    /// It is not long since a majority served.
    Suspected,
    /// With these, of whom nobody knows, there could be a majority.
    Unknown { members: Vec<String> },
    /// Those that are left are made to hold still.
    Holding,
    /// A plan waits for a person's leave.
    Planned,
    /// A plan is told, and the spec leaves it to people.
    Manual,
    /// There is no plan.
    Refused { detail: String },
    /// The plan may be carried out; old members are kept from taking part.
    Fencing,
    /// From here on the plan is carried out.
    Begun {
        /// Nobody was asked.
        automatic: bool,
    },
    /// The source begins the cluster anew.
    Rebuilding { plan: String, source: String },
}

/// What has to come to pass first.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum WaitingOn {
    /// These members have to start.
    Starting { members: Vec<MemberName> },
    /// These members' processes have to be gone.
    Stopping { members: Vec<MemberName> },
    /// Clients have to be led to others than these members.
    LedAway { members: Vec<MemberName> },
    /// The learner has to catch up.
    CatchUp { member: MemberName },
    /// These members have to be healthy, so that the step leaves enough of them.
    Health { members: Vec<MemberName>, healthy: usize, needed: usize },
    /// These members have to be connected for long enough to be counted by the servers.
    Settled { members: Vec<MemberName>, counted: usize, needed: usize },
    /// The member has to come back, or it is replaced then.
    Return { member: MemberName, replaced_at: Timestamp },
    /// The node has to take the member again.
    Node { member: MemberName, node: String },
    /// The node has to take Pods again, or the member could not come back to it.
    NodeOpen { member: MemberName, node: String },
    /// As many members as may be were replaced within the last hour.
    Budget { per_hour: i32, again_at: Timestamp },
    /// A majority has to come back.
    Quorum,
    /// A member has to answer.
    Answers,
    /// A leader has to be elected.
    Leader,
    /// A member has to be fit to lead in the leader's place.
    Successor { leader: MemberName },
    /// So long a majority may come back before members are judged.
    Judgement { at: Timestamp },
    /// The process has to come to run; it says why it does not.
    Process { member: MemberName, detail: String },
    /// A founder that does not know yet who the others are.
    Search { member: MemberName, detail: String },
    /// The cluster has to be formed by those who have leave.
    Formation { members: Vec<MemberName> },
    /// The discovery service has to answer.
    Discovery { detail: String },
    /// It is tried again then.
    Retry { at: Timestamp, what: String },
    /// The disk has to be gone.
    DiskLeaving { member: MemberName },
    /// A person has to do something.
    Person { what: String },
}

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::AsSpecified => f.write_str("the cluster is as the spec says"),
            Self::Deleting => f.write_str("the resource is being deleted"),
            Self::Paused => f.write_str("spec.paused is true: nothing is changed until it is false"),
            Self::Hibernated => {
                f.write_str("spec.hibernate is true: no member runs until it is false; their disks are kept")
            }
            Self::Waking => f.write_str("spec.hibernate is false again: the members start on their disks"),
            Self::Form { members: 1 } => f.write_str("the cluster has not formed: its first member starts"),
            Self::Form { members } => {
                write!(f, "the cluster has not formed: its {members} first members start together")
            }
            Self::FoundingRefused { detail, .. } => f.write_str(detail),
            Self::FoundingDiskLost { members } => write!(
                f,
                "the disk of {} was lost after it had leave to found the cluster, and nothing tells whether it held \
                 data: an empty disk founds nothing by itself",
                listing(members)
            ),
            Self::FounderNodeGone { member, node } => write!(
                f,
                "{node} is gone, and with it the disk of {member}, on which no cluster was formed: it is made again \
                 elsewhere"
            ),
            Self::BeginAgain { member, attempt } => write!(
                f,
                "{member} has lost its disk before the cluster was formed: all begin again with a new token (attempt \
                 {attempt})"
            ),
            Self::DataLost { members, voters } => write!(
                f,
                "the cluster is formed, and of its {voters} voters the disks of {} are empty or cannot be trusted: \
                 no new cluster is founded in its place",
                members.join(", ")
            ),
            Self::DiscoveryOver => {
                f.write_str("the cluster is formed, and nobody needs the discovery service any more")
            }
            Self::Adopt { members } => {
                write!(
                    f,
                    "the disks of all {members} members of an earlier cluster of this name are taken over"
                )
            }
            Self::ForeignDisks { detail } => f.write_str(detail),
            Self::Drift => f.write_str("objects around the members are not what they should be"),
            Self::QuorumLost { healthy, voters } => {
                write!(f, "{healthy} of {voters} voters serve, {} are needed", voters / 2 + 1)
            }
            Self::SplitIdentity { detail } => f.write_str(detail),
            Self::MemberWithoutProcess { member } => write!(f, "{member} is a member and has no process"),
            Self::ProcessEnded { member, detail } => write!(f, "the process of {member} is over: {detail}"),
            Self::ProcessOutdated { member, detail } => {
                write!(f, "{member} does not run ({detail}) and the spec has changed since it was made")
            }
            Self::ProcessWithoutMember { member } => write!(f, "{member} runs and is not a member"),
            Self::DiskMissing { member } => write!(f, "the disk of {member} is not there"),
            Self::DiskWithoutMember { member } => write!(f, "{member} has left and its disk is still there"),
            Self::LearnerInStep { member } => write!(f, "learner {member} is in step"),
            Self::LearnerCatchesUp { member } => write!(f, "learner {member} catches up"),
            Self::TooFew { have, want } => {
                write!(f, "the cluster has {have} members, spec.replicas is {want}")
            }
            Self::TooMany { have, want } => {
                write!(f, "the cluster has {have} members, spec.replicas is {want}")
            }
            Self::SettingsDiffer { member, fields } => {
                write!(f, "{member} runs with another {}", fields.join(", "))
            }
            Self::Halted { member, why } => why.tell(member, f),
            Self::LeaderGoesLast { member } => write!(f, "{member} is next and leads: it hands over first"),
            Self::ForeignMembers { names } => {
                write!(
                    f,
                    "members that the operator did not make are counted and left alone, and until they are gone \
                     it adds none, and removes only who has lost its disk: {}",
                    names.join(", ")
                )
            }
            Self::MemberFailed { member, why } => write!(f, "{member} has failed: {why}"),
            Self::NodeDrained { member, node } => {
                write!(f, "{member} moves: {node} is drained, and its disk can be used nowhere else")
            }
            Self::QuarantineOver { member, why } => write!(f, "the disk of {member} was kept, {why}"),
            Self::AskedToMove { member } => write!(f, "{REPLACE} asks for {member} to be moved"),
            Self::MemberUnhealthy { members } => write!(f, "not healthy: {}", listing(members)),
            Self::Recover { lost, voters, stage, plan } => {
                if !lost.is_empty() {
                    let left = voters - lost.len().min(*voters);
                    let verb = if lost.len() == 1 { "is" } else { "are" };
                    write!(f, "{} {verb} lost, {left} of {voters} voters may be left; ", lost.join(", "))?;
                }
                stage.fmt(f)?;
                plan.as_ref().map_or(Ok(()), |plan| {
                    write!(f, "; plan {}, source {}, {}", plan.id, plan.source.name, plan.verdict)
                })
            }
            Self::HoldOver { member } => {
                write!(f, "{member} holds still, and a majority may come together with it")
            }
            Self::BeginEmpty { cluster } => {
                write!(f, "cluster {cluster}, whose disks are all lost, was given up for an empty one")
            }
        }
    }
}

impl fmt::Display for WaitingOn {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Starting { members } => write!(f, "{} to start", listing(members)),
            Self::Stopping { members } => write!(f, "{} to stop", listing(members)),
            Self::LedAway { members } => write!(f, "clients to be led away from {}", listing(members)),
            Self::CatchUp { member } => write!(f, "{member} to catch up"),
            Self::Health { members, healthy, needed } => {
                write!(f, "{} to be healthy: {healthy} voters are, {needed} are needed", listing(members))
            }
            Self::Settled { members, counted, needed } => {
                let members = listing(members);
                write!(
                    f,
                    "{members} to have been connected to the leader for 5 s: until then the servers count \
                     {counted} voters and need {needed} for a change"
                )
            }
            Self::Return { member, replaced_at } => {
                write!(f, "{member} to come back; it is replaced at {}", replaced_at.strftime(TO_THE_SECOND))
            }
            Self::Node { member, node } => write!(
                f,
                "{node}, which is cordoned, to take {member} again; with spec.replacement.onDrain Migrate \
                 another would take its place"
            ),
            Self::NodeOpen { member, node } => {
                write!(
                    f,
                    "{node}, which is cordoned, to be open again: {member} could not come back to it now"
                )
            }
            Self::Budget { per_hour, again_at } => {
                let again_at = again_at.strftime(TO_THE_SECOND);
                write!(f, "{again_at}: no more than {per_hour} members are replaced within an hour")
            }
            Self::Quorum => f.write_str("a majority of the voters to serve again"),
            Self::Answers => f.write_str("a member to answer with the list of members"),
            Self::Successor { leader } => {
                write!(f, "a healthy voter in step that can lead in place of {leader}")
            }
            Self::Leader => f.write_str("a leader to be elected"),
            Self::Judgement { at } => {
                write!(f, "a majority to come back; members are judged at {}", at.strftime(TO_THE_SECOND))
            }
            Self::Process { member, detail } => write!(f, "{member} to run: {detail}"),
            Self::Search { member, detail } => write!(f, "{member} to learn who the others are: {detail}"),
            Self::Formation { members } => write!(f, "{} to form the cluster", listing(members)),
            Self::Discovery { detail } => write!(f, "the discovery service: {detail}"),
            Self::Retry { at, what } => {
                write!(f, "a person: {what}; the members try again at {}", at.strftime(TO_THE_SECOND))
            }
            Self::DiskLeaving { member } => write!(f, "the disk of {member} to be gone"),
            Self::Person { what } => write!(f, "a person: {what}"),
        }
    }
}

impl fmt::Display for RecoveryStage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Suspected => f.write_str("no majority serves"),
            Self::Unknown { members } => {
                write!(f, "nobody knows whether {} will come back", members.join(", "))
            }
            Self::Holding => f.write_str("those that are left hold still and say where their disks stand"),
            Self::Planned => f.write_str("a person has to agree to the plan"),
            Self::Manual => f.write_str("spec.recovery.policy leaves it to people"),
            Self::Refused { detail } => write!(f, "there is no plan: {detail}"),
            Self::Fencing => f.write_str("old members are kept from taking part any more"),
            Self::Begun { .. } => f.write_str("the plan is carried out"),
            Self::Rebuilding { plan, source } => {
                write!(f, "{source} begins the cluster anew, by plan {plan}")
            }
        }
    }
}

impl Halt {
    /// What ends it, where that is a person's to do.
    pub fn way_out(&self) -> Option<String> {
        match self {
            Self::NotBack { .. } => None,
            Self::Older { cluster, .. } => Some(format!("set an image of Kvorum {cluster} or later")),
            Self::Ahead { others, .. } => {
                let next = others.minor + 1;
                Some(format!("set an image of Kvorum {}.{next} first, or of {others} again", others.major))
            }
            Self::TooOld { needs } => {
                Some(format!("set the image that was there before, or another of Kvorum {needs} or later"))
            }
        }
    }

    /// Which condition says it.
    pub fn condition(&self) -> ConditionReason {
        match self {
            Self::NotBack { .. } => ConditionReason::Halted,
            Self::Older { .. } | Self::TooOld { .. } => ConditionReason::DowngradeRefused,
            Self::Ahead { .. } => ConditionReason::VersionSkew,
        }
    }

    fn tell(&self, member: &MemberName, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NotBack { since, fields } => {
                let since = since.strftime(TO_THE_SECOND);
                let fields = if fields.is_empty() { "spec".to_owned() } else { fields.join(", ") };
                write!(
                    f,
                    "halted: {member} has not served since {since}, and nobody serves with the new {fields}; no other \
                     member is restarted for it. Correct it or take it back: {member} is then made again at once"
                )
            }
            Self::Older { runs, cluster } => write!(
                f,
                "halted: {member} runs Kvorum {runs}, and the cluster as a whole has run {cluster}: no other member is \
                 taken back to an older release"
            ),
            Self::Ahead { runs, others } => write!(
                f,
                "halted: {member} runs Kvorum {runs}, and others run {others}: members are never more than one minor \
                 release apart, and no other member is taken there"
            ),
            Self::TooOld { needs } => write!(
                f,
                "halted: the disk of {member} needs Kvorum {needs} or later, and {member} runs an older release: it is \
                 refused, the data stay as they are, and no other member is taken back"
            ),
        }
    }
}

fn listing(members: &[MemberName]) -> String {
    members.iter().map(MemberName::to_string).collect::<Vec<_>>().join(", ")
}
