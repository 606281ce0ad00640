//! What the operator asks the user to do. The status, events, the plugin and the runbook link all derive from it.
//!
//! The planner's model has a user who follows each [`NextAction`]. It checks that this leads to a serving cluster, and
//! that no advice discards data while an intact volume is left.

use std::collections::BTreeSet;
use std::fmt;

use kvorum_api::{NextAction, NextStep};

use crate::condition::bounded;
use crate::names::{CONFIRM_RECOVERY, MemberName, REPLACE};
use crate::refusal::Refusal;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Advice {
    FixBootstrap {
        refusal: Refusal,
        size: usize,
    },
    RecreateCluster,
    ChooseCluster,
    /// The status was lost during a restore in place.
    ChooseOldOrRestored,
    /// An inspection has found no member's data on a PVC that has a member's name.
    RemoveVolume {
        member: MemberName,
    },
    ReplaceMember {
        member: MemberName,
        volume: VolumeProblem,
    },
    ChooseData,
    DisarmCorruptAlarm,
    /// `cause` is empty, or the platform's explanation in parentheses.
    RestoreElection {
        cause: String,
    },
    ReturnMembers {
        members: Vec<String>,
        cause: String,
    },
    /// `nodes` have the Pods that were deleted, but have not stopped.
    FenceMembers {
        members: Vec<String>,
        nodes: BTreeSet<String>,
    },
    /// `caveat` is what the user must know first.
    ConfirmRecovery {
        plan: String,
        caveat: Option<String>,
    },
    RecoverManually,
    FixOrRecoverManually,
    ChooseManagedSource,
    SaveSource {
        member: MemberName,
    },
    ReturnSource {
        member: MemberName,
        node: String,
    },
    /// The source's Pod runs, but does not respond.
    ReachSource {
        member: MemberName,
    },
    RemovePlan {
        token: String,
    },
    /// `restore` is the way to the backup that loses least, and `discard` the way to confirm an empty cluster.
    RestoreOrDiscard {
        restore: String,
        discard: String,
        /// The operator restores by itself as soon as it can use the backups.
        is_retried: bool,
    },
    /// A problem whose own message names the fix, such as an invalid spec.
    Reported {
        action: NextAction,
        message: String,
    },
}

/// Why only the user may decide to replace a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum VolumeProblem {
    Missing,
    Terminating,
    Diverged,
    Copied,
}

impl Advice {
    pub fn action(&self) -> NextAction {
        match self {
            Self::FixBootstrap { .. } => NextAction::FixBootstrap,
            Self::RecreateCluster => NextAction::RecreateCluster,
            Self::ChooseCluster | Self::ChooseOldOrRestored => NextAction::ChooseCluster,
            Self::RemoveVolume { .. } => NextAction::RemoveVolume,
            Self::ReplaceMember { .. } => NextAction::ReplaceMember,
            Self::ChooseData => NextAction::ChooseData,
            Self::DisarmCorruptAlarm => NextAction::DisarmAlarm,
            Self::RestoreElection { .. } => NextAction::RestoreElection,
            Self::ReturnMembers { .. } => NextAction::ReturnMembers,
            Self::FenceMembers { .. } => NextAction::FenceMembers,
            Self::ConfirmRecovery { .. } => NextAction::ConfirmRecovery,
            Self::RecoverManually | Self::FixOrRecoverManually => NextAction::RecoverManually,
            Self::ChooseManagedSource | Self::SaveSource { .. } => NextAction::ChooseSource,
            Self::ReturnSource { .. } | Self::ReachSource { .. } => NextAction::ReturnSource,
            Self::RemovePlan { .. } => NextAction::RemovePlan,
            Self::RestoreOrDiscard { .. } => NextAction::RestoreOrDiscard,
            Self::Reported { action, .. } => *action,
        }
    }

    pub(crate) fn to_status(&self) -> NextStep {
        let action = self.action();
        NextStep { action, message: bounded(self.to_string()), runbook: action.runbook().to_owned() }
    }
}

impl fmt::Display for Advice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::FixBootstrap { refusal, size } => f.write_str(&refusal.describe_fix(*size)),
            Self::RecreateCluster => f.write_str("if the data is not needed, delete the KvorumCluster and its volumes, then recreate it"),
            Self::ChooseCluster => f.write_str("decide which cluster to keep, and stop the members of the other"),
            Self::ChooseOldOrRestored => f.write_str(
                "keep the new members only if they have served clients; delete the PVCs of the other cluster, \
                 and then its Pods"),
            Self::RemoveVolume { member } => write!(f, "give the KvorumCluster another name, or delete PVC {member} if nothing else needs it"),
            Self::ReplaceMember { member, volume } => f.write_str(&volume.describe_fix(member)),
            Self::ChooseData => write!(f,
                "determine which members have the correct data (see condition DataDiffers), then annotate \
                 the resource with {REPLACE}=MEMBER for one that does not"),
            Self::DisarmCorruptAlarm => write!(f,
                "replace any corrupt member with {REPLACE}=MEMBER, then clear the CORRUPT alarm with etcdctl \
                 alarm disarm, unless a promoted standby has raised it"),
            Self::RestoreElection { cause } => write!(f,
                "check the members' logs and the network between their peer ports{cause}; if the network or \
                 the disks are slow, raise spec.timing.electionTimeoutMs"),
            Self::ReturnMembers { members, cause } => write!(f, "bring {} back{cause}, or list permanently lost members in spec.recovery.treatAsLost", members.join(", ")),
            Self::FenceMembers { members, nodes } => {
                write!(f, "make sure that {} cannot run again", members.join(", "))?;
                if nodes.is_empty() {
                    return f.write_str(", and delete any remaining Pods");
                }
                nodes.iter().try_for_each(|node| write!(f,
                    "; if node {node} has failed, power it off and run `kubectl taint node {node} \
                     node.kubernetes.io/out-of-service=nodeshutdown:NoExecute`"))
            }
            Self::ConfirmRecovery { plan, caveat } => {
                caveat.iter().try_for_each(|caveat| write!(f, "{caveat}, "))?;
                write!(f, "annotate the resource with {CONFIRM_RECOVERY}={plan}")
            }
            Self::RecoverManually => f.write_str("recover manually with kvorumctl recover, or change spec.recovery.policy"),
            Self::FixOrRecoverManually => f.write_str("fix the reported problem, or recover manually with kvorumctl recover"),
            Self::ChooseManagedSource => f.write_str("set spec.recovery.source to a member that the operator manages"),
            Self::SaveSource { member } => write!(f,
                "back up the data of {member}, or set spec.recovery.source to another member; its PVC is \
                 Terminating and will be deleted when it stops"),
            Self::ReturnSource { member, node } => write!(f, "bring node {node} back, or delete the volume of {member} if the node is permanently lost"),
            Self::ReachSource { member } => write!(f, "check the logs, the node and the network of {member}; the recovery continues when it responds"),
            Self::RemovePlan { token } => write!(f, "remove status.recovery.plan, because its token {token} is invalid"),
            Self::RestoreOrDiscard { restore, discard, is_retried: true } => write!(f,
                "fix what keeps the operator from using the backups, and it continues by itself; to choose the source \
                 yourself, {restore}; to give up the backups and start an empty cluster, {discard}"),
            Self::RestoreOrDiscard { restore, discard, .. } => write!(f,
                "restore a volume, or {restore}; to discard all data and start an empty cluster, {discard}"),
            Self::Reported { message, .. } => f.write_str(message),
        }
    }
}

impl VolumeProblem {
    fn describe_fix(self, member: &MemberName) -> String {
        let replace = format!("annotate the resource with {REPLACE}={member}");
        match self {
            Self::Missing => format!("restore the volume of {member}, or {replace}"),
            Self::Terminating => {
                format!("{replace}; its PVC is Terminating and will be deleted when it stops")
            }
            Self::Diverged => format!("save the writes that only this volume holds, then {replace}"),
            Self::Copied => {
                format!("check that no second cluster uses copies of these volumes, then {replace}")
            }
        }
    }
}
