//! `status.nextStep`: what the user should do.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The one thing that you should do next.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct NextStep {
    /// Kind of step in CamelCase, such as `ConfirmRecovery`. Later releases may add kinds.
    #[schemars(with = "String", length(max = 64))]
    pub action: NextAction,

    /// What to do.
    #[schemars(length(max = 1024))]
    pub message: String,

    /// Page of the manual that describes the step, as a path in Kvorum's repository.
    #[schemars(length(max = 256))]
    pub runbook: String,
}

/// The kind of a [`NextStep`].
#[derive(Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum NextAction {
    /// Set `spec.paused` to false.
    Resume,
    /// Correct an invalid spec.
    FixSpec,
    /// Add an omitted section again, or list it in `spec.disable`.
    StateProtection,
    /// Fix or revert the change that has halted a rolling update.
    FixUpdate,
    /// Remove what keeps a Pod from starting.
    FixPod,
    /// Provide or renew a certificate.
    FixCertificate,
    /// Provide or correct a password or a service credential.
    FixCredentials,
    /// Remove what keeps the initial members from creating the cluster.
    FixBootstrap,
    /// Correct the source of a restore or migration.
    FixSource,
    /// Remove what keeps the volumes from being resized.
    FixVolumes,
    /// Create the resource again, because its bootstrap has lost volumes.
    RecreateCluster,
    /// Decide between two clusters that have members here.
    ChooseCluster,
    /// Resolve a clash with a PVC that holds no member's data.
    RemoveVolume,
    /// Remove the members that the operator did not create.
    RemoveMembers,
    /// Ask for the replacement of a member.
    ReplaceMember,
    /// Let a member's node accept Pods again.
    UncordonNode,
    /// Decide which members hold the correct data.
    ChooseData,
    /// Disarm the CORRUPT alarm.
    DisarmAlarm,
    /// Reduce the data, or raise the limit that it fills.
    FreeSpace,
    /// Set `spec.autoCompaction`.
    EnableCompaction,
    /// Fix the network, the disks or the timing, because all members run and none leads.
    RestoreElection,
    /// Bring members back, or declare them lost.
    ReturnMembers,
    /// Make sure that members no longer run.
    FenceMembers,
    /// Review and confirm `status.recovery.plan`.
    ConfirmRecovery,
    /// Recover with kvorumctl.
    RecoverManually,
    /// Name another member in `spec.recovery.source`.
    ChooseSource,
    /// Bring the source of a recovery back, or give it up.
    ReturnSource,
    /// Remove a damaged `status.recovery.plan`.
    RemovePlan,
    /// Restore a volume or a backup, or start an empty cluster.
    RestoreOrDiscard,
    /// Decide on `status.pendingConfirmation`.
    Confirm,
    /// Raise or revert a lower quota or memory limit that the data does not fit.
    FixLimit,
    /// Correct `spec.leader.preferredZones`, or let a member run there.
    FixLeaderZone,
    /// Restore a backup into the new cluster, or let it start empty.
    RestoreOrStartEmpty,
    /// Keep the data on retained volumes, or restore the point in the spec instead.
    KeepOrDiscardVolumes,
    /// Restore in place, because `spec.bootstrap.restore` does not apply to a cluster with data.
    RestoreInPlace,
}

impl NextAction {
    /// Returns the page of the manual that describes the step.
    pub fn runbook(self) -> &'static str {
        match self {
            Self::Resume => "docs/kubernetes/pause-and-delete.md#pause-reconciliation",
            Self::FixSpec => "docs/reference/api-reference.md",
            Self::StateProtection => "docs/kubernetes/tls.md#turn-a-protection-off",
            Self::FixUpdate => "docs/fix/operator-stuck.md",
            Self::FixPod => "docs/fix/member.md#a-member-cannot-start",
            Self::FixCertificate => "docs/fix/certificates.md",
            Self::FixCredentials => "docs/kubernetes/users.md",
            Self::FixBootstrap | Self::RecreateCluster => "docs/fix/operator-stuck.md#bootstrap-fails",
            Self::FixSource => "docs/fix/restore.md",
            Self::RestoreOrStartEmpty => "docs/fix/restore.md#a-new-cluster-finds-backups",
            Self::KeepOrDiscardVolumes | Self::RestoreInPlace => "docs/fix/restore.md#correct-a-restore",
            Self::FixVolumes => "docs/kubernetes/volumes.md#expand-volumes",
            Self::FixLimit => "docs/kubernetes/volumes.md#lower-a-limit",
            Self::FixLeaderZone => "docs/fix/nodes.md#keep-the-leader-near-its-clients",
            Self::ChooseCluster | Self::RemoveMembers => "docs/fix/operator-stuck.md#unmanaged-members",
            Self::RemoveVolume => "docs/kubernetes/pause-and-delete.md#use-retained-volumes-again",
            Self::ReplaceMember => "docs/kubernetes/members.md#replace-a-member",
            Self::UncordonNode => "docs/fix/nodes.md",
            Self::ChooseData | Self::DisarmAlarm => "docs/fix/damaged-data.md",
            Self::FreeSpace => "docs/fix/full.md",
            Self::EnableCompaction => "docs/operate/sizing.md",
            Self::RestoreElection => "docs/fix/slow.md",
            Self::ReturnMembers => "docs/fix/quorum-on-kubernetes.md#declare-a-member-lost",
            Self::FenceMembers => "docs/fix/quorum-on-kubernetes.md#find-the-stage",
            Self::ConfirmRecovery | Self::ChooseSource => "docs/fix/quorum-on-kubernetes.md#confirm-the-plan",
            Self::RecoverManually => "docs/fix/quorum-on-kubernetes.md#by-hand-under-the-operator",
            Self::ReturnSource | Self::RemovePlan => {
                "docs/fix/quorum-on-kubernetes.md#if-the-source-does-not-start"
            }
            Self::RestoreOrDiscard => "docs/fix/quorum-on-kubernetes.md#if-all-volumes-are-lost",
            Self::Confirm => "docs/kubernetes/plugin.md#confirm-a-decision",
        }
    }
}
