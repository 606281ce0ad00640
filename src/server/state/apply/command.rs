//! What one entry of the log asks of the replicated state, and its encoding.
//!
//! The encoding is made once, by the member that proposes; the same bytes go to the log, to peers
//! and to apply. Everything that could differ between members (time, random numbers) is already in it.

use std::num::NonZeroU64;

use kvorum_core::feature::FeatureLevel;
use kvorum_core::membership::{Alarm, AlarmKind};
use kvorum_core::types::{MemberId, Revision};

use crate::auth::{self, AuthCommand, Identity};
use crate::import::Step;
use crate::lease::LeaseCommand;
use crate::mvcc::{CompareTarget, DeleteOp, KeyRange, Op, PutOp, TxnOp};
use crate::replicated::{AlarmCause, History, INCARNATION_FEATURE_LEVEL, Incarnation, ProposalId};
use crate::timeline::{Stamp, Timeline};

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Command {
    Put(PutOp),
    DeleteRange(DeleteOp),
    Txn(TxnOp),
    Compact {
        revision: Revision,
        physical: bool,
    },
    RaiseAlarm(Alarm),
    /// `kind` None clears nothing, as in etcd, whose clients clear alarm by alarm.
    ClearAlarm {
        member: MemberId,
        kind: Option<AlarmKind>,
    },
    /// A member says its name and client URLs after it started (etcd: publish).
    Publish {
        member: MemberId,
        name: String,
        client_urls: Vec<String>,
    },
    UpdateMember {
        member: MemberId,
        peer_urls: Vec<String>,
    },
    SetClusterVersion(String),
    /// Leaves out so many revisions and gives up all history before the next, after a recovery that may have
    /// lost writes: whoever saw them is told to read anew.
    BumpRevision {
        by: u64,
    },
    /// Raises the cluster feature level. A lower level changes nothing.
    RaiseFeatureLevel(FeatureLevel),
    Lease(LeaseCommand),
    Auth(Box<AuthCommand>),
    Standby(Box<Step>),
    /// Sets the history ID, unless the cluster already has one.
    AssignHistory(NonZeroU64),
    /// Raises a member's NOSPACE alarm with a cause, or ends such an alarm.
    SetShortage {
        member: MemberId,
        cause: Option<AlarmCause>,
    },
    Stamp(Stamp),
    Incarnate(Incarnation),
    SetTenant(Box<crate::tenant::Settings>),
    RemoveTenant(String),
    /// A client's command, which is applied only if the user still has permission. It cannot be nested.
    AsUser {
        identity: Identity,
        command: Box<Command>,
    },
}

impl Command {
    /// Returns the command that raises the alarm of a member's space quota at this feature level.
    pub fn raise_quota_alarm(member: MemberId, level: FeatureLevel) -> Self {
        match level >= AlarmCause::QUOTA_LEVEL {
            true => Self::SetShortage { member, cause: Some(AlarmCause::Quota) },
            false => Self::RaiseAlarm(Alarm { member, kind: AlarmKind::NoSpace }),
        }
    }

    /// As etcd's metrics call it, where it has it.
    pub fn name(&self) -> &'static str {
        match self {
            Command::Put(_) => "Put",
            Command::DeleteRange(_) => "DeleteRange",
            Command::Txn(_) => "Txn",
            Command::Compact { .. } => "Compaction",
            Command::RaiseAlarm(_) | Command::ClearAlarm { .. } | Command::SetShortage { .. } => "Alarm",
            Command::Publish { .. } | Command::UpdateMember { .. } => "ClusterMemberAttrSet",
            Command::SetClusterVersion(_) => "ClusterVersionSet",
            Command::BumpRevision { .. } => "BumpRevision",
            Command::RaiseFeatureLevel(_) => "RaiseFeatureLevel",
            Command::Lease(command) => command.name(),
            Command::Auth(command) => auth::command_name(command),
            Command::Standby(step) => step.name(),
            Command::AssignHistory(_) => "AssignHistory",
            Command::Stamp(_) => "Stamp",
            Command::Incarnate(_) => "Incarnate",
            Command::SetTenant(_) => "SetTenant",
            Command::RemoveTenant(_) => "RemoveTenant",
            Command::AsUser { command, .. } => command.name(),
        }
    }

    /// Returns the command inside [`Command::AsUser`], or else the command itself.
    pub fn without_identity(&self) -> &Command {
        match self {
            Command::AsUser { command, .. } => command,
            command => command,
        }
    }

    /// Returns whether the command can store a value or a lease, in any branch of a transaction.
    pub fn may_put(&self) -> bool {
        match self {
            Command::Put(_) | Command::Lease(LeaseCommand::Grant { .. }) => true,
            Command::Txn(op) => txn_puts(op, |_| true),
            Command::Standby(step) => step.may_put(),
            Command::AsUser { command, .. } => command.may_put(),
            _ => false,
        }
    }

    /// Returns whether the command can add a revision.
    pub fn may_add_revision(&self) -> bool {
        match self.without_identity() {
            Command::Put(_)
            | Command::DeleteRange(_)
            | Command::Txn(_)
            | Command::Lease(LeaseCommand::Revoke(_) | LeaseCommand::Expire { .. }) => true,
            Command::Standby(step) => step.may_put() || step.is_promotion(),
            _ => false,
        }
    }

    /// Returns the keys whose stored values any branch compares or copies.
    pub fn deciding_keys(&self) -> Vec<KeyRange> {
        match self.without_identity() {
            Command::Put(op) => copied_key(op),
            Command::Txn(op) => deciding_keys(op),
            _ => Vec::new(),
        }
    }

    /// Returns whether any branch puts the empty key, which a checkpoint cannot hold.
    pub fn puts_empty_key(&self) -> bool {
        match self.without_identity() {
            Command::Put(op) => op.key.is_empty(),
            Command::Txn(op) => txn_puts(op, |op| op.key.is_empty()),
            _ => false,
        }
    }

    /// Returns the feature level that a member must support to apply this command.
    pub fn feature_level(&self) -> FeatureLevel {
        // No wildcard: each new command must state its level.
        match self {
            Command::Put(_)
            | Command::DeleteRange(_)
            | Command::Txn(_)
            | Command::Compact { .. }
            | Command::RaiseAlarm(_)
            | Command::ClearAlarm { .. }
            | Command::Publish { .. }
            | Command::UpdateMember { .. }
            | Command::SetClusterVersion(_)
            | Command::BumpRevision { .. } => FeatureLevel::BASE,
            Command::RaiseFeatureLevel(level) => (*level).max(FeatureLevel(1)),
            Command::Lease(_) | Command::Auth(_) => FeatureLevel(1),
            Command::Standby(step) => step.feature_level(),
            Command::AssignHistory(_) => History::FEATURE_LEVEL,
            Command::Stamp(_) => Timeline::FEATURE_LEVEL,
            Command::Incarnate(_) => INCARNATION_FEATURE_LEVEL,
            Command::SetTenant(_) | Command::RemoveTenant(_) => kvorum_core::tenant::FEATURE_LEVEL,
            Command::SetShortage { cause: Some(AlarmCause::Quota), .. } => AlarmCause::QUOTA_LEVEL,
            Command::SetShortage { .. } => AlarmCause::FEATURE_LEVEL,
            Command::AsUser { command, .. } => command.feature_level().max(FeatureLevel(1)),
        }
    }
}

fn copied_key(op: &PutOp) -> Vec<KeyRange> {
    Vec::from_iter(op.ignore_value.then(|| KeyRange::One(op.key.clone())))
}

fn deciding_keys(op: &TxnOp) -> Vec<KeyRange> {
    let compared = op.compares.iter().filter(|compare| matches!(compare.target, CompareTarget::Value(_)));
    let in_steps = op.success.iter().chain(&op.failure).flat_map(|step| match step {
        Op::Put(op) => copied_key(op),
        Op::Txn(op) => deciding_keys(op),
        Op::Range(_) | Op::Delete(_) => Vec::new(),
    });
    compared.map(|compare| compare.range.clone()).chain(in_steps).collect()
}

fn txn_puts(op: &TxnOp, matches: fn(&PutOp) -> bool) -> bool {
    op.success.iter().chain(&op.failure).any(|step| match step {
        Op::Put(op) => matches(op),
        Op::Txn(op) => txn_puts(op, matches),
        Op::Range(_) | Op::Delete(_) => false,
    })
}

/// A command with its proposal's identity, as the log carries it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Envelope {
    pub id: ProposalId,
    pub command: Command,
}
