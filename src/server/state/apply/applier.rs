//! Applies the log, entry by entry: the only writer of the replicated state.
//!
//! Every entry ends in an outcome or in a rejection, the same on every member. The exception is
//! [`Rejection::Storage`], after which the caller must stop the member.
//! Of an outcome only that may differ which nobody is told: what a write read, where nobody waits for it.

use std::io;
use std::sync::Arc;

use kvorum_core::membership::{AlarmKind, Member, Members};
use kvorum_core::reason::ReasonCode;
use kvorum_core::types::{LeaseId, LogIndex, Revision, Term};

use super::checkpoint::{Checkpoint, RestoreError, Restored};
use super::command::{Command, Envelope};
use super::outcome::{Outcome, Rejection};
use super::policy::Policy;
use crate::auth::AuthCommand;
use crate::import::{BuildId, Import, Mode, Phase, Refusal, Request, Step};
use crate::lease::{LeaseCommand, TTL_MAX};
use crate::mvcc::{
    BlockList, CheckedValues, Event, IsAwaited, LeaseChange, QuickReads, SOON_DONE_KEYS, WriteTxn,
};
use crate::replicated::{Cluster, History, Proposals, State};
use crate::standby;
use crate::tenant::Tenants;
use crate::timeline::Timeline;

/// A command is long if it edits more users than this, or checks more lease keys.
const MAX_INLINE_AUTH_STEPS: usize = 1000;

/// What applying one entry came to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Applied {
    pub outcome: Result<Outcome, Rejection>,
    /// What changed in the key space, in order. Only a standby's replay has events before `revision`. It is
    /// empty if the store limits events and the write exceeds that limit.
    pub events: Vec<Event>,
    /// The store's revision now.
    pub revision: Revision,
}

/// The state machine. Owned by the thread that applies; readers hold [`State`].
pub struct Applier {
    state: State,
    /// For the next entry.
    files: Option<BlockList>,
    /// What the checks of the next entry have read.
    checked: CheckedValues,
}

impl State {
    /// Returns whether applying a command takes so long that it must not hold up a thread that others share.
    pub fn is_long(&self, command: &Command) -> bool {
        match command {
            Command::DeleteRange(op) => self.store().is_long_delete(op),
            Command::Txn(op) => self.store().is_long_txn(op),
            Command::Lease(LeaseCommand::Revoke(id) | LeaseCommand::Expire { id, .. }) => {
                self.leases().get(*id).is_some_and(|lease| lease.keys().len() > SOON_DONE_KEYS)
            }
            Command::Auth(command) => self.auth().edits_more_users_than(command, MAX_INLINE_AUTH_STEPS),
            Command::Standby(_) => true,
            Command::AsUser { identity, command } => {
                self.is_long(command)
                    || Policy::lease_check_cost(&self.auth(), &identity.user, command) > MAX_INLINE_AUTH_STEPS
            }
            _ => false,
        }
    }
}

impl Default for Applier {
    fn default() -> Self {
        Self::new()
    }
}

impl Applier {
    /// An empty store at revision 1, and nobody in the cluster.
    pub fn new() -> Self {
        Applier { state: State::new(), files: None, checked: CheckedValues::default() }
    }

    /// A handle for readers; it stays valid across [`Applier::restore`].
    pub fn state(&self) -> State {
        self.state.clone()
    }

    /// See [`State::is_long`].
    pub fn is_long(&self, command: &Command) -> bool {
        self.state.is_long(command)
    }

    /// Returns whether applying a command that is not long may read a value from disk.
    pub fn reads_values(&self, command: &Command, is_awaited: IsAwaited<'_>) -> bool {
        match command.without_identity() {
            Command::Put(op) => op.reads_value(is_awaited),
            Command::Txn(op) => self.state.store().txn_reads_values(op, is_awaited),
            _ => false,
        }
    }

    /// Returns whether the values that a command reads are small, intact and cached. The command must not be long.
    pub fn reads_quickly(&self, command: &Command, is_awaited: bool) -> bool {
        let mut reads = QuickReads::new(self.state.store(), &self.checked, is_awaited);
        match command.without_identity() {
            Command::Put(op) => reads.put(op),
            Command::Txn(op) => reads.txn(op),
            _ => true,
        }
    }

    /// Returns whether the stored values that decide a command can be read. May wait for the disk. A value that only the
    /// response needs does not count, whether or not it is awaited.
    pub fn can_read_values(&self, command: &Command, _is_awaited: IsAwaited<'_>) -> bool {
        let store = self.state.store();
        match command.without_identity() {
            Command::Put(op) => store.can_decide_put(op, &self.checked),
            Command::Txn(op) => command.deciding_keys().is_empty() || store.can_decide_txn(op, &self.checked),
            _ => true,
        }
    }

    /// Returns the build whose files the caller must [provide](Self::provide_files) before it applies a command.
    pub fn needed_build(&self, command: &Command) -> Option<BuildId> {
        let Command::Standby(step) = command.without_identity() else { return None };
        let Step(Request::Adopt(adoption)) = &**step else { return None };
        let build = standby::check_adoption(&self.state, &self.state.import()?, adoption).ok()?;
        Some(BuildId { id: build.id, digest: adoption.digest.clone() })
    }

    pub fn provide_files(&mut self, files: BlockList) {
        self.files = Some(files);
    }

    /// Applies a command. Entries come in the order of the log, each once. Where nobody waits for the answer, the
    /// keys that a transaction reads and the previous values that a delete is to tell are left out of it.
    pub fn apply(
        &mut self,
        index: LogIndex,
        term: Term,
        envelope: Envelope,
        is_awaited: IsAwaited<'_>,
    ) -> Applied {
        let state = self.state.clone();
        let mut applying = state.lock_applying();
        self.begin(index, term);
        let result = match self.admit(&mut applying.proposals, &envelope) {
            Ok(()) if self.files.is_none() && self.needed_build(&envelope.command).is_some() => {
                Err(Rejection::Storage)
            }
            Ok(()) => self.execute(index, term, envelope.command, is_awaited),
            Err(rejection) => Err(rejection),
        };
        self.files = None;
        self.checked.clear();
        if !matches!(result, Err(Rejection::Storage)) {
            self.state.set_applied(index, term);
        } else {
            applying.is_torn = true;
        }
        let (outcome, revision, events) = match result {
            Ok(done) => (Ok(done.outcome), done.revision, done.events),
            Err(rejection) => (Err(rejection), self.state.store().revision(), Vec::new()),
        };
        Applied { outcome, events, revision }
    }

    /// An entry without a command was applied: only the position moves.
    pub fn apply_blank(&mut self, index: LogIndex, term: Term) {
        let _applying = self.state.lock_applying();
        self.begin(index, term);
        self.state.set_applied(index, term);
    }

    /// A membership entry was applied: `members` is the whole membership now. What is known of a member
    /// already, its name and URLs, is kept; its role is taken from the list.
    pub fn apply_membership(&mut self, index: LogIndex, term: Term, members: Vec<Member>) {
        let _applying = self.state.lock_applying();
        self.begin(index, term);
        self.change_members(|list| {
            list.replace(index, members);
            Ok::<_, Rejection>(())
        })
        .expect("a membership entry cannot be rejected any more");
        self.state.set_applied(index, term);
    }

    /// A consistent view of everything at this position; cheap to take, to be written by another thread.
    pub fn checkpoint(&self) -> Checkpoint {
        self.state.freeze(&self.state.lock_applying())
    }

    /// Replaces everything by what a checkpoint holds. Reads all of it before anything is replaced.
    ///
    /// # Errors
    /// What is wrong with the checkpoint; then nothing has changed.
    pub fn restore(&mut self, from: &mut dyn io::Read) -> Result<(), RestoreError> {
        self.install(Restored::read_to_end(from, None)?);
        Ok(())
    }

    pub(crate) fn install(&mut self, restored: Restored) {
        self.checked.clear();
        let mut applying = self.state.lock_applying();
        // A reader takes the revision first, and must not find an older timeline afterwards.
        self.state.set_timeline(restored.timeline);
        if let Some(import) = &restored.cluster.import {
            self.state.enter_session(import);
        }
        // The skipped entries may have revoked tokens. Permissions change first, because they guard the new keys.
        self.state.sessions().clear();
        self.state.install_auth(Arc::new(restored.auth));
        self.state.store().install(restored.space);
        let mut leases = restored.leases;
        if !leases.is_empty() {
            self.state.store().visit_leased_keys(|lease, key| leases.attach(lease, key));
        }
        *self.state.leases_mut() = leases;
        self.state.set_cluster(restored.cluster);
        self.state.set_applied(restored.index, restored.term);
        (applying.proposals, applying.is_torn) = (restored.proposals, false);
    }

    fn begin(&self, index: LogIndex, term: Term) {
        let (applied, last_term) = self.state.applied();
        assert!(index > applied, "entry {index} is applied after entry {applied}");
        if term != last_term {
            let revision = self.state.store().revision();
            self.state.update_timeline(|timeline| timeline.begin_term(index, term, revision));
        }
    }

    fn admit(&self, proposals: &mut Proposals, envelope: &Envelope) -> Result<(), Rejection> {
        if !proposals.admit(envelope.id) {
            return Err(Rejection::AlreadyApplied);
        }
        let cluster = self.state.cluster();
        let command = envelope.command.without_identity();
        if cluster.standby_phase().is_some_and(|phase| !is_allowed_on_standby(command, phase)) {
            return Err(Refusal::not_promoted().into());
        }
        if let Some(import) = &cluster.import {
            check_switch(import, command)?;
        }
        if cluster.alarms.has(AlarmKind::Corrupt) && touches_keys(command) {
            return Err(Rejection::Corrupt);
        }
        if cluster.alarms.has(AlarmKind::NoSpace) && command.may_put() {
            return Err(Rejection::NoSpace);
        }
        Ok(Policy::check_entry(&self.state, &envelope.command)?)
    }

    fn execute(
        &mut self,
        index: LogIndex,
        term: Term,
        command: Command,
        is_awaited: IsAwaited<'_>,
    ) -> Result<Done, Rejection> {
        match command {
            Command::Put(op) => self.write(|txn| {
                txn.check_put(&op, &self.state)?;
                Ok(Outcome::Put(txn.put(&op, is_awaited)?))
            }),
            Command::DeleteRange(op) => {
                self.write(|txn| Ok(Outcome::DeleteRange(txn.plan_delete(&op, is_awaited))))
            }
            Command::Txn(op) => self.write(|txn| Ok(Outcome::Txn(txn.txn(&op, &self.state, is_awaited)?))),
            Command::Lease(command) => self.execute_lease(index, term, command),
            Command::Auth(command) => self.execute_auth(&command),
            Command::Standby(step) => self.execute_standby(index, *step),
            Command::AsUser { identity, command } => {
                let done = self.execute(index, term, *command, is_awaited)?;
                if let Outcome::LeaseGranted { id, .. } = done.outcome
                    && let Some(tenant) = self.state.tenant_of_user(&identity.user)
                {
                    self.state.leases_mut().assign(id, tenant.id);
                }
                Ok(done)
            }
            Command::SetTenant(settings) => {
                Ok(self.set_tenants(self.state.tenants().with(*settings, index)?))
            }
            Command::RemoveTenant(name) => Ok(self.set_tenants(self.state.tenants().without(&name)?)),
            Command::Compact { revision, .. } => {
                if let Some(import) = standby::defer_compaction(&self.state, revision)? {
                    return Ok(self.alter(|cluster| {
                        cluster.import = Some(import);
                        Outcome::Compact { revision: self.state.store().revision() }
                    }));
                }
                let done = self.write(|txn| {
                    txn.compact(revision)?;
                    Ok(Outcome::Compact { revision: txn.revision() })
                })?;
                self.state.store().compaction_decided();
                Ok(done)
            }
            Command::BumpRevision { by } => {
                let done = self.write(|txn| {
                    txn.bump(by)?;
                    Ok(Outcome::Applied)
                })?;
                self.state.store().compaction_decided();
                Ok(done)
            }
            Command::RaiseAlarm(alarm) => {
                Ok(self.alter(|cluster| Outcome::Alarms(cluster.raise_alarm(alarm))))
            }
            Command::ClearAlarm { member, kind } => {
                Ok(self.alter(|cluster| Outcome::Alarms(cluster.clear_alarm(member, kind))))
            }
            Command::SetShortage { member, cause } => Ok(self.alter(|cluster| {
                cluster.set_shortage(member, cause);
                Outcome::Applied
            })),
            Command::Publish { member, name, client_urls } => {
                self.change_members(|list| list.publish(member, name, client_urls))
            }
            Command::UpdateMember { member, peer_urls } => {
                self.change_members(|list| list.update(index, member, peer_urls))
            }
            Command::RaiseFeatureLevel(level) => Ok(self.alter(|cluster| {
                cluster.feature_level = cluster.feature_level.max(level);
                Outcome::Applied
            })),
            Command::AssignHistory(id) => Ok(self.alter(|cluster| {
                // A checkpoint of a lower level must stay readable by older releases.
                if cluster.feature_level >= History::FEATURE_LEVEL {
                    cluster
                        .history
                        .get_or_insert(History { id, since_revision: self.state.store().revision() });
                }
                Outcome::Applied
            })),
            Command::Stamp(stamp) => {
                let (revision, compacted) =
                    (self.state.store().revision(), self.state.store().compacted_revision());
                self.state.update_timeline(|timeline| {
                    timeline.compact(compacted);
                    timeline.stamp(index, term, revision, &stamp);
                });
                Ok(Done { outcome: Outcome::Applied, revision, events: Vec::new() })
            }
            Command::Incarnate(incarnation) => Ok(self.alter(|cluster| {
                cluster.incarnate(incarnation);
                Outcome::Applied
            })),
            Command::SetClusterVersion(version) => Ok(self.alter(|cluster| {
                cluster.version = Some(version);
                Outcome::Applied
            })),
        }
    }

    fn execute_lease(&self, index: LogIndex, term: Term, command: LeaseCommand) -> Result<Done, Rejection> {
        let revision = self.state.store().revision();
        let mut outcome = Outcome::Applied;
        match command {
            _ if command.leader_term().is_some_and(|decided_in| decided_in != term) => {}
            LeaseCommand::Grant { id: LeaseId(0), .. } => return Err(Rejection::LeaseNotFound),
            LeaseCommand::Grant { ttl, .. } if ttl > TTL_MAX => return Err(Rejection::LeaseTtlTooLarge),
            LeaseCommand::Grant { id, ttl } => {
                if self.state.leases().get(id).is_some() {
                    return Err(Rejection::LeaseExists);
                }
                let ttl = ttl.max(1);
                self.state.leases_mut().grant(id, ttl, index);
                outcome = Outcome::LeaseGranted { id, ttl, revision };
            }
            LeaseCommand::Revoke(id) => return self.revoke(id),
            LeaseCommand::Expire { id, granted_at, .. } => {
                if self.state.leases().get(id).is_some_and(|lease| lease.granted_at == granted_at) {
                    return self.revoke(id);
                }
            }
            LeaseCommand::Renew { ids, .. } => self.state.leases_mut().renew(term, &ids),
            LeaseCommand::Tick { elapsed, .. } => self.state.leases_mut().tick(term, elapsed),
        }
        Ok(Done { outcome, revision, events: Vec::new() })
    }

    fn set_tenants(&self, tenants: Tenants) -> Done {
        self.alter(|cluster| {
            cluster.tenants = Arc::new(tenants);
            Outcome::Applied
        })
    }

    fn execute_auth(&self, command: &AuthCommand) -> Result<Done, Rejection> {
        let store = self.state.auth().apply(command)?;
        // Revoke tokens first, so that no request pairs a revoked token with the new revision.
        self.state.sessions().apply(command);
        self.state.set_auth(store);
        Ok(Done { outcome: Outcome::Applied, revision: self.state.store().revision(), events: Vec::new() })
    }

    fn execute_standby(&mut self, index: LogIndex, step: Step) -> Result<Done, Rejection> {
        let before = self.state.cluster().import.as_ref().map(|import| (import.phase, import.epoch()));
        let revision_before = self.state.store().revision();
        let (import, events) =
            standby::apply(&self.state, index, step.0, &self.files.take().unwrap_or_default())?;
        let has_begun = import.session == index.0;
        let revision = self.state.store().revision();
        if has_begun || before.is_some_and(|(phase, _)| phase == Phase::Loading) {
            self.state.update_timeline(|timeline| timeline.note_load(revision));
        } else if revision != revision_before {
            self.state.update_timeline(Timeline::note_replay);
        }
        if import.phase == Phase::Promoted && before.is_some_and(|(phase, _)| phase != Phase::Promoted) {
            self.state.update_timeline(|timeline| timeline.note_promotion(revision));
        }
        let done = self.alter(|cluster| {
            if has_begun {
                // The data that filled the disk is gone. A member that is still full raises its alarm again.
                for alarm in cluster.alarms.to_vec() {
                    cluster.clear_alarm(alarm.member, Some(AlarmKind::NoSpace));
                }
            }
            cluster.import = Some(import.clone());
            Outcome::Standby {
                is_transition: has_begun || before != Some((import.phase, import.epoch())),
                import: Box::new(import),
            }
        });
        Ok(Done { events, ..done })
    }

    fn revoke(&self, id: LeaseId) -> Result<Done, Rejection> {
        let lease = self.state.leases_mut().remove(id).ok_or(Rejection::LeaseNotFound)?;
        self.write(|txn| {
            txn.delete_keys(lease.into_keys());
            Ok(Outcome::LeaseRevoked { id, revision: txn.revision() })
        })
    }

    /// Runs one write to the key space. An error means that nothing was written.
    fn write(
        &self,
        change: impl FnOnce(&mut WriteTxn<'_>) -> Result<Outcome, Rejection>,
    ) -> Result<Done, Rejection> {
        let move_keys = |changes: Vec<LeaseChange>| {
            for change in changes {
                let mut leases = self.state.leases_mut();
                leases.detach(change.from, &change.key);
                leases.attach(change.to, &change.key);
            }
        };
        let mut txn = self.state.store().write().on_lease_changes(&move_keys).with_checked(&self.checked);
        let outcome = change(&mut txn)?;
        let outcome = match txn.is_response_truncated() {
            true if txn.is_response_unreadable() => Outcome::ResponseUnreadable { revision: txn.revision() },
            true => Outcome::ResponseTooLarge { revision: txn.revision() },
            false => outcome,
        };
        let (revision, events) = txn.commit();
        Ok(Done { outcome, revision, events })
    }

    /// Changes what lies beside the key space.
    fn alter(&self, change: impl FnOnce(&mut Cluster) -> Outcome) -> Done {
        let mut cluster = Cluster::clone(&self.state.cluster());
        let outcome = change(&mut cluster);
        self.state.set_cluster(cluster);
        Done { outcome, revision: self.state.store().revision(), events: Vec::new() }
    }

    fn change_members<E>(&self, change: impl FnOnce(&mut Members) -> Result<(), E>) -> Result<Done, Rejection>
    where
        Rejection: From<E>,
    {
        let mut members = Members::clone(&self.state.members());
        change(&mut members)?;
        Ok(self.alter(|cluster| {
            cluster.members = Arc::new(members);
            cluster.end_shortages_of_removed();
            Outcome::Members(cluster.members.to_vec())
        }))
    }
}

impl Drop for Applier {
    fn drop(&mut self) {
        self.state.store().close();
    }
}

struct Done {
    outcome: Outcome,
    revision: Revision,
    events: Vec<Event>,
}

fn is_allowed_on_standby(command: &Command, phase: Phase) -> bool {
    match command {
        Command::Standby(_) => true,
        // Auto-compaction. A client's request does not get this far.
        Command::Compact { .. } => phase == Phase::Following,
        // After a quorum-loss recovery, the importer sends the lost revisions again.
        Command::BumpRevision { .. } => false,
        _ => !touches_keys(command),
    }
}

/// Refuses what would make this cluster differ from a source that serves its clients, or is about to.
fn check_switch(import: &Import, command: &Command) -> Result<(), Refusal> {
    let Some(switch) = &import.switch else { return Ok(()) };
    let message = match command {
        Command::Standby(_) => return Ok(()),
        _ if import.is_abandoned() && touches_keys(command) => return Err(Refusal::abandoned()),
        Command::Auth(change) if !matches!(**change, AuthCommand::Login(_)) => match switch.mode {
            Mode::Draining | Mode::Holding => {
                "users and roles cannot change while clients return to the source"
            }
            _ if import.phase != Phase::Promoted && switch.source_auth.is_some() => {
                "users and roles are copied from the source until the promotion; change them at the source"
            }
            _ => return Ok(()),
        },
        _ if switch.mode == Mode::Holding && touches_keys(command) => {
            "writes are held while clients return to the source"
        }
        _ => return Ok(()),
    };
    Err(Refusal::new(ReasonCode::Standby, message))
}

/// What the alarm CORRUPT forbids.
fn touches_keys(command: &Command) -> bool {
    matches!(
        command,
        Command::Put(_)
            | Command::DeleteRange(_)
            | Command::Txn(_)
            | Command::Compact { .. }
            | Command::Standby(_)
            | Command::Lease(
                LeaseCommand::Grant { .. } | LeaseCommand::Revoke(_) | LeaseCommand::Expire { .. }
            )
    )
}
