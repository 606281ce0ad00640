//! Decides what a user may do while auth is enabled.

use std::collections::BTreeSet;

use bytes::Bytes;
use kvorum_core::types::LeaseId;

use super::command::Command;
use crate::auth::{AuthCommand, AuthError, AuthStore, KeySet, Mode, ROOT, User, ensure};
use crate::lease::LeaseCommand;
use crate::mvcc::{KeyRange, Op, TxnOp};
use crate::replicated::State;

/// The permissions of one caller in one version of the auth store.
pub struct Policy<'a> {
    store: &'a AuthStore,
    /// Provides the keys of leases.
    state: &'a State,
    name: &'a str,
    user: Option<&'a User>,
    revision: u64,
}

impl<'a> Policy<'a> {
    /// `revision` is the auth revision at which the credentials were valid. An anonymous caller has an empty name
    /// and revision 0.
    pub fn new(store: &'a AuthStore, state: &'a State, name: &'a str, revision: u64) -> Self {
        Policy { store, state, name, user: store.user(name), revision }
    }

    pub fn require_credentials(&self) -> Result<(), AuthError> {
        ensure(self.revision != 0, AuthError::UserEmpty)
    }

    /// As in etcd, this accepts credentials from an older auth revision, so one JWT can make several changes.
    pub fn require_root(&self) -> Result<(), AuthError> {
        ensure(!self.name.is_empty(), AuthError::UserEmpty)?;
        ensure(self.user.ok_or(AuthError::UserNotFound)?.has_role(ROOT), AuthError::PermissionDenied)
    }

    pub fn require_user_or_root(&self, name: &str) -> Result<(), AuthError> {
        if self.name == name { self.require_credentials() } else { self.require_root() }
    }

    pub fn require_role_or_root(&self, role: &str) -> Result<(), AuthError> {
        if self.has_role(role) { Ok(()) } else { self.require_root() }
    }

    pub fn check_range(&self, mode: Mode, range: &KeyRange) -> Result<(), AuthError> {
        self.check_keys(mode, |permitted| permitted.covers(range))
    }

    /// Checks a put or a delete. Returning the previous values is a read.
    pub fn check_write(&self, range: &KeyRange, prev_kv: bool) -> Result<(), AuthError> {
        self.check_range(Mode::Write, range)?;
        if prev_kv { self.check_range(Mode::Read, range) } else { Ok(()) }
    }

    pub fn check_put(&self, key: &Bytes, lease: LeaseId, prev_kv: bool) -> Result<(), AuthError> {
        self.check_write(&KeyRange::One(key.clone()), prev_kv)?;
        self.check_lease(Mode::Write, lease)
    }

    /// Requires permission on every key that is attached to the lease.
    pub fn check_lease(&self, mode: Mode, id: LeaseId) -> Result<(), AuthError> {
        self.require_credentials()?;
        if id == LeaseId(0) || self.has_role(ROOT) {
            return Ok(());
        }
        self.state.leases().get(id).map_or(Ok(()), |lease| self.check_attached(mode, &lease.keys()))
    }

    /// Requires read permission on every key that is attached to any lease.
    pub fn check_lease_list(&self) -> Result<(), AuthError> {
        self.require_credentials()?;
        if self.has_role(ROOT) {
            return Ok(());
        }
        self.state.leases().iter().try_for_each(|(_, lease)| self.check_attached(Mode::Read, &lease.keys()))
    }

    /// Checks a log entry against the state that it is about to be applied to.
    pub(crate) fn check_entry(state: &State, command: &Command) -> Result<(), AuthError> {
        let store = state.auth();
        match command {
            _ if !store.is_enabled() => Ok(()),
            Command::AsUser { identity, command } => {
                Policy::new(&store, state, &identity.user, identity.revision).check_command(command)
            }
            _ if is_internal(command) => Ok(()),
            _ => Err(AuthError::UserEmpty),
        }
    }

    /// Returns an upper bound on the number of lease keys that [`Policy::check_entry`] visits.
    pub(crate) fn lease_check_cost(store: &AuthStore, user: &str, command: &Command) -> usize {
        let leases = match command {
            Command::Put(op) => usize::from(op.lease != LeaseId(0)),
            Command::Txn(op) => count_leased_puts(op),
            Command::Lease(LeaseCommand::Revoke(_)) => 1,
            _ => 0,
        };
        if leases == 0 {
            return 0;
        }
        store.user(user).map_or(0, |user| leases * store.permitted_keys(user, Mode::Write).interval_count())
    }

    fn check_command(&self, command: &Command) -> Result<(), AuthError> {
        match command {
            Command::Put(op) => self.check_put(&op.key, op.lease, op.prev_kv),
            Command::DeleteRange(op) => self.check_write(&op.range, op.prev_kv),
            Command::Txn(op) => self.check_txn(op),
            Command::Lease(LeaseCommand::Grant { .. }) => self.require_credentials(),
            Command::Lease(LeaseCommand::Revoke(id)) => self.check_lease(Mode::Write, *id),
            _ => self.require_root(),
        }
    }

    /// Checks both branches, whichever runs.
    fn check_txn(&self, txn: &TxnOp) -> Result<(), AuthError> {
        txn.compares.iter().try_for_each(|compare| self.check_range(Mode::Read, &compare.range))?;
        txn.success.iter().chain(&txn.failure).try_for_each(|op| match op {
            Op::Range(op) => self.check_range(Mode::Read, &op.range),
            Op::Put(op) => self.check_put(&op.key, op.lease, op.prev_kv),
            Op::Delete(op) => self.check_write(&op.range, op.prev_kv),
            Op::Txn(op) => self.check_txn(op),
        })
    }

    fn check_attached(&self, mode: Mode, keys: &BTreeSet<Bytes>) -> Result<(), AuthError> {
        if keys.is_empty() { Ok(()) } else { self.check_keys(mode, |permitted| permitted.covers_all(keys)) }
    }

    fn check_keys(&self, mode: Mode, is_covered: impl FnOnce(&KeySet) -> bool) -> Result<(), AuthError> {
        self.require_credentials()?;
        ensure(self.revision >= self.store.revision(), AuthError::OldRevision)?;
        let is_permitted =
            |user: &User| user.has_role(ROOT) || is_covered(self.store.permitted_keys(user, mode));
        ensure(self.user.is_some_and(is_permitted), AuthError::PermissionDenied)
    }

    fn has_role(&self, role: &str) -> bool {
        self.user.is_some_and(|user| user.has_role(role))
    }
}

/// Returns whether members propose this command on their own behalf, without an identity.
fn is_internal(command: &Command) -> bool {
    match command {
        Command::Put(_) | Command::DeleteRange(_) | Command::Txn(_) | Command::AsUser { .. } => false,
        Command::Standby(_) | Command::SetTenant(_) | Command::RemoveTenant(_) => false,
        Command::Lease(command) => command.leader_term().is_some(),
        Command::Auth(command) => matches!(**command, AuthCommand::Login(_)),
        Command::Compact { .. }
        | Command::RaiseAlarm(_)
        | Command::ClearAlarm { .. }
        | Command::SetShortage { .. }
        | Command::Publish { .. }
        | Command::UpdateMember { .. }
        | Command::SetClusterVersion(_)
        | Command::BumpRevision { .. }
        | Command::RaiseFeatureLevel(_)
        | Command::Stamp(_)
        | Command::Incarnate(_)
        | Command::AssignHistory(_) => true,
    }
}

fn count_leased_puts(txn: &TxnOp) -> usize {
    let count = |op: &Op| match op {
        Op::Put(op) => usize::from(op.lease != LeaseId(0)),
        Op::Txn(op) => count_leased_puts(op),
        Op::Range(_) | Op::Delete(_) => 0,
    };
    txn.success.iter().chain(&txn.failure).map(count).sum()
}
