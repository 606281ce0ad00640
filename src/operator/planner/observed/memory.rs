//! What the planner remembers between reconciles.
//!
//! The operator can restart at any time, so its only memory is the status that it last published. Most of that status
//! is for users. [`Memory`] is the part that decisions read, and a tidy test keeps them from reading any other. The
//! model checker treats two states as equal by this type, so a new field does not compile until it is handled there.
//!
//! The phase, the conditions and all messages exist for display. If a decision needs what one of them shows, the report
//! also records that in `status.facts`.
//!
//! The status can be lost, or be restored from an old backup. What must survive that is also on the volumes.

use std::borrow::Cow;

use jiff::Timestamp;
use kvorum_api::{
    AcceptedLoss, AuthStatus, AutoGrowStatus, DefaultTls, DisabledProtection, Facts, Founding, HistoryPoint,
    ImportPhase, ImportStatus, InPlaceRestoreStatus, InPlaceResult, KvorumClusterStatus, LeaderMove,
    MemberRole, MemberStatus, MemoryStatus, MigrationStatus, Operation, OperationKind, PendingConfirmation,
    RecoveryStatus, Replaced, SpentConfirmation, StorageStatus, TimingStatus,
};

use super::{Observed, upgrade};
use crate::names::MemberName;

/// The part of the last status that decisions read.
#[derive(Clone, Copy, Debug)]
pub struct Memory<'a> {
    // The cluster's identity.
    pub cluster_id: Option<&'a str>,
    pub epoch: Option<&'a str>,
    /// The current bootstrap attempt, and the grants that it has issued.
    pub bootstrap: Option<&'a Founding>,
    /// No new member gets a lower ordinal, so a name is never used twice.
    pub next_ordinal: i32,

    // The members.
    pub members: RememberedMembers<'a>,
    pub leader: Option<&'a str>,
    /// The recent replacements, which count against `spec.replacement.maxPerHour`.
    pub replaced: &'a [Replaced],
    /// The last membership that had a quorum, and the progress of a recovery.
    pub recovery: Option<&'a RecoveryStatus>,
    pub leader_move: Option<&'a LeaderMove>,
    /// No member is moved to a better node before this time.
    pub rebalance_retry_time: Option<Timestamp>,

    // What the operator was doing.
    /// The operation of the last step.
    pub operation: Option<&'a Operation>,
    /// The operation that has begun and not ended. It lasts through other steps, such as the restart of a member.
    pub open_operation: Option<OperationKind>,
    /// Whether this resource has ever begun an operation.
    pub has_history: bool,
    pub pending_confirmation: Option<&'a PendingConfirmation>,
    pub spent_confirmation: Option<&'a SpentConfirmation>,
    /// Whether this resource has published a status.
    pub is_published: bool,

    // The last known values of settings and measurements, for when no member responds.
    pub feature_level: Option<i32>,
    /// The oldest release among the members.
    pub release: Option<&'a str>,
    pub timing: Option<&'a TimingStatus>,
    pub storage: Option<StorageStatus>,
    pub memory: Option<MemoryStatus>,
    pub auto_grow: Option<&'a AutoGrowStatus>,

    // What protects the data, so that an omission in the spec does not turn it off.
    pub protections: &'a [String],
    pub disabled_protections: &'a [DisabledProtection],
    pub default_tls: Option<DefaultTls>,
    pub auth: Option<&'a AuthStatus>,
    pub declared_tenants: &'a [String],

    // The progress of restores and migrations.
    pub restore: Option<&'a ImportStatus>,
    pub in_place_restore: Option<&'a InPlaceRestoreStatus>,
    pub migration: Option<&'a MigrationStatus>,
    pub revision_floor: Option<i64>,
    pub last_loss: Option<&'a AcceptedLoss>,
}

impl<'a> Memory<'a> {
    pub fn of(status: &'a KvorumClusterStatus) -> Self {
        Self {
            cluster_id: status.cluster_id.as_deref(),
            epoch: status.epoch.as_deref(),
            bootstrap: status.founding.as_ref(),
            next_ordinal: status.next_ordinal,
            members: RememberedMembers(&status.members),
            leader: status.leader.as_deref(),
            replaced: &status.replaced,
            recovery: status.recovery.as_ref(),
            leader_move: status.leader_move.as_ref(),
            rebalance_retry_time: status.rebalance_retry_time.as_ref().map(|time| time.0),
            operation: status.operation.as_ref(),
            open_operation: status.history.first().filter(|last| last.ended.is_none()).map(|last| last.kind),
            has_history: !status.history.is_empty(),
            pending_confirmation: status.pending_confirmation.as_ref(),
            spent_confirmation: status.spent_confirmation.as_ref(),
            is_published: status.observed_generation > 0,
            feature_level: status.feature_level,
            release: status.kvorum_version.as_deref(),
            timing: status.timing.as_ref(),
            storage: status.storage,
            memory: status.memory,
            auto_grow: status.auto_grow.as_ref(),
            protections: &status.protections,
            disabled_protections: &status.disabled_protections,
            default_tls: status.default_tls,
            auth: status.auth.as_ref(),
            declared_tenants: &status.declared_tenants,
            restore: status.restore.as_ref(),
            in_place_restore: status.in_place_restore.as_ref(),
            migration: status.migration.as_ref(),
            revision_floor: status.revision_floor,
            last_loss: status.last_loss.as_ref(),
        }
    }

    /// Returns a time at which `revision_floor` was current: the end of the last restore in place or loss.
    pub fn floor_time(self) -> Option<Timestamp> {
        let last = self.in_place_restore.and_then(|status| status.last.as_ref());
        let restored =
            last.filter(|last| last.result == InPlaceResult::Succeeded).map(|last| last.completion_time.0);
        restored.max(self.last_loss.map(|loss| loss.time.0))
    }

    /// Returns the point in the backups that the cluster was restored to.
    pub fn restored_point(self) -> Option<HistoryPoint> {
        if let Some(in_place) = self.in_place_restore.filter(|status| status.first_ordinal.is_some()) {
            return in_place.restored.clone();
        }
        let import = self.restore.filter(|import| import.phase == ImportPhase::Completed)?;
        Some(HistoryPoint { history: import.history.clone()?, revision: import.revision? })
    }

    /// Returns the last step's operation if it is of this kind.
    pub(crate) fn operation_of(self, kind: OperationKind) -> Option<&'a Operation> {
        self.operation.filter(|operation| operation.kind == kind)
    }

    pub(crate) fn was_doing(self, kind: OperationKind) -> bool {
        self.operation_of(kind).is_some()
    }

    /// Returns whether a rolling update has begun and not ended.
    pub(crate) fn is_rolling(self) -> bool {
        self.open_operation == Some(OperationKind::Roll)
    }
}

#[derive(Clone, Copy, Debug)]
pub struct RememberedMembers<'a>(&'a [MemberStatus]);

/// What decisions read of one entry of `status.members`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RememberedMember<'a> {
    pub(crate) name: &'a str,
    /// In hexadecimal.
    pub(crate) id: Option<&'a str>,
    pub(crate) role: MemberRole,
    pub(crate) unhealthy_since: Option<Timestamp>,
    /// The start of the failure detector's timer.
    pub(crate) unreachable_since: Option<Timestamp>,
}

impl<'a> RememberedMembers<'a> {
    pub(crate) fn iter(self) -> impl Iterator<Item = RememberedMember<'a>> {
        self.0.iter().map(|member| RememberedMember {
            name: &member.name,
            id: member.id.as_deref(),
            role: member.role,
            unhealthy_since: member.unhealthy_since.as_ref().map(|since| since.0),
            unreachable_since: member.unreachable_since.as_ref().map(|since| since.0),
        })
    }

    pub(crate) fn get(self, name: &MemberName) -> Option<RememberedMember<'a>> {
        let name = name.to_string();
        self.iter().find(|member| member.name == name)
    }

    pub(crate) fn voter_names(self) -> impl Iterator<Item = &'a str> {
        self.iter().filter(|member| member.role == MemberRole::Voter).map(|member| member.name)
    }
}

impl Observed {
    pub fn memory(&self) -> Memory<'_> {
        Memory::of(&self.last_status)
    }

    /// Returns what earlier reconciles have found. The model checker does not tell states apart by these.
    pub(crate) fn facts(&self) -> Cow<'_, Facts> {
        let status = &self.last_status;
        status.facts.as_ref().map_or_else(|| Cow::Owned(upgrade::facts_of(status)), Cow::Borrowed)
    }
}
