//! The state machine, which is the only owner of the [`Applier`]. A proposal completes only after it has been applied.
//!
//! Committed entries arrive as a stream. Each batch ends by advancing the applied index, completing this member's
//! proposals, and requesting a checkpoint if one is due. An entry that takes long or reads the disk is applied on
//! another thread, so that no heartbeat waits for it.
//!
//! An entry waits if a damaged value decides it, if values pile up in memory on a member that has stepped aside, or if
//! the index has outgrown the memory. The member keeps voting and appending meanwhile.
//!
//! An entry that adopts a build waits until its files have been fetched. If the peers have released them, the member
//! fetches a peer's later state. openraft ignores a snapshot of entries that are already committed, so the state machine
//! installs that state itself, when the log has reached it.

use std::io;
use std::mem;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;

use futures::{Stream, StreamExt};
use kvorum_core::membership::Member;
use kvorum_core::types::{LogIndex, MemberId, Revision, Term};
use kvorum_state::apply::{
    AlarmCause, Applier, Checkpoint, Command, Envelope, Outcome, ProposalId, Rejection, State,
};
use kvorum_state::auth::ROOT;
use kvorum_state::engine::{REPAIR_FEATURE_LEVEL, Received};
use kvorum_state::mvcc::Event;
use kvorum_state::standby::{BuildId, Import, Phase};
use kvorum_storage::compression::Unpacked;
use kvorum_storage::wal;
use kvorum_telemetry::metrics::{Metrics, Timings};
use openraft::entry::EntryPayload;
use openraft::storage::{EntryResponder, RaftStateMachine};
use tokio::sync::watch;
use tokio::task::yield_now;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use super::checkpoint::{self, Builder, Progress, Snapshot, SnapshotData};
use super::placeholders::is_placeholder;
use super::store::{LogStore, PayloadReader};
use crate::codec;
use crate::error::Error;
use crate::host::Host;
use crate::lease::timers::LeaseTimers;
use crate::node::exit::ExitSignals;
use crate::node::fitness::{ApplyWait, FitnessCell};
use crate::node::leader_commit::LeaderCommit;
use crate::node::levels::LevelStore;
use crate::node::running_time::RunningClock;
use crate::pending::applied::AppliedIndex;
use crate::pending::proposals::{Proposals, Proposed, Response};
use crate::resources::capacity::Capacity;
use crate::resources::engine::AsyncEngine;
use crate::resources::flush::Flusher;
use crate::resources::wal_pressure::WalPressure;
use crate::transfer::Transfers;
use crate::types::{
    Entry, LogId, Membership, Proposal, SnapshotMeta, StoredMembership, TypeConfig, client_index,
};

/// Other tasks on the Raft thread, such as heartbeats, run after this many entries.
const YIELD_ENTRIES: usize = 128;
/// The WAL size is checked this many times per budget of applied bytes.
const SIZE_CHECKS_PER_BUDGET: u64 = 64;
/// A sole member's entries are compressed only lightly, so it limits its WAL with earlier checkpoints.
const SOLE_CHECKPOINT_BYTES_MAX: u64 = 64 << 20;
/// The index is measured this many times per memory limit of applied bytes. An entry can add 32 times its size.
const INDEX_CHECKS_PER_LIMIT: u64 = 1024;
/// A checkpoint is due after this time if any entry was applied.
const CHECKPOINT_INTERVAL: Duration = Duration::from_secs(30 * 60);
/// Values are flushed each time this many bytes of entries have been applied.
const FLUSH_BYTES: u64 = 1 << 20;
/// Applying waits for the disk while more values than this are only in memory.
const UNWRITTEN_BYTES_MAX: u64 = 8 << 20;
/// A checkpoint at feature level 0 rewrites all data. `--snapshot-count` then waits this many times its duration.
const CHECKPOINT_REST: u32 = 10;
/// An entry that waits for a repair or for space is tried again after this time.
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// Called for every applied change, usually on the Raft thread. It must be cheap and must never block.
pub type OnApplied = Box<dyn Fn(Revision, &[Event]) + Send + Sync>;

/// What the state machine reads, and what it updates as entries are applied.
pub(crate) struct ApplyContext {
    pub me: MemberId,
    pub wal_budget: u64,
    pub levels: LevelStore,
    pub state: State,
    pub engine: AsyncEngine,
    pub transfers: Arc<Transfers>,
    pub leader_commit: LeaderCommit,
    pub applied: Arc<AppliedIndex>,
    pub applied_membership: watch::Sender<StoredMembership>,
    pub proposals: Arc<Proposals>,
    pub lease_timers: Arc<LeaseTimers>,
    pub flusher: Arc<Flusher>,
    pub capacity: Arc<Capacity>,
    pub wal_pressure: Arc<WalPressure>,
    pub exit: Arc<ExitSignals>,
    pub fitness: FitnessCell,
    pub running: RunningClock,
    pub stop: CancellationToken,
    pub metrics: Metrics,
    pub host: Host,
}

pub(crate) struct StateMachine {
    /// `None` while it runs on another thread, and after a storage fault.
    worker: Option<Worker>,
    payloads: PayloadReader,
    last: Option<LogId>,
    membership: StoredMembership,
    since_checkpoint: SinceCheckpoint,
    /// Applied since the WAL size was last checked.
    unchecked_bytes: u64,
    unflushed_bytes: u64,
    bytes_until_index_check: u64,
    snapshot_count: u64,
    /// The member has not started yet, so an entry cannot wait.
    is_replaying: bool,
    /// The feature level allows damaged values to be repaired.
    repairs_damage: bool,
    /// A fetched state that includes the next entries. Nothing is applied until its last one arrives.
    ahead: Option<(SnapshotMeta, Box<Received>)>,
    responses: Vec<(u64, Response)>,
    context: Arc<ApplyContext>,
}

/// A proposal, and the bytes that its keys and values are slices of.
type Decoded = (Envelope, Unpacked);

/// The applier and its observers, which move to another thread together.
struct Worker {
    applier: Applier,
    context: Arc<ApplyContext>,
    on_applied: OnApplied,
    apply_seconds: Timings,
}

#[derive(PartialEq, Eq)]
enum Effort {
    ReadsNothing,
    ReadsQuickly,
    MayBlock,
}

fn is_awaited(context: &ApplyContext, id: ProposalId) -> bool {
    id.origin == context.me && context.proposals.is_awaited(id.sequence)
}

impl Worker {
    fn effort(&self, Envelope { id, command }: &Envelope) -> Effort {
        let is_awaited = || is_awaited(&self.context, *id);
        if self.applier.is_long(command) {
            Effort::MayBlock
        } else if !self.applier.reads_values(command, &is_awaited) {
            Effort::ReadsNothing
        } else if self.applier.reads_quickly(command, is_awaited()) {
            Effort::ReadsQuickly
        } else {
            Effort::MayBlock
        }
    }

    fn can_read_values(&self, Envelope { id, command }: &Envelope) -> bool {
        self.applier.can_read_values(command, &|| is_awaited(&self.context, *id))
    }

    fn apply(
        &mut self,
        index: LogIndex,
        term: Term,
        (envelope, encoded): Decoded,
    ) -> Result<Outcome, Rejection> {
        let (id, what, started) = (envelope.id, envelope.command.name(), Instant::now());
        // The operator signs as root, so root counts only on the member that it calls. Without auth, the name is empty.
        if let Command::AsUser { identity, .. } = &envelope.command
            && !matches!(identity.user.as_str(), "" | ROOT)
        {
            let is_remote = id.origin != self.context.me;
            self.context.state.auth_enforcement().active_users.record_write(
                &identity.user,
                is_remote,
                started.into_std(),
            );
        }
        let apply = || self.applier.apply(index, term, envelope, &|| is_awaited(&self.context, id));
        let applied = self.context.state.store().with_frames(encoded, apply);
        let took = started.elapsed();
        self.apply_seconds.observe(what, applied.outcome.is_ok(), took);
        self.context.metrics.server.worked(what, took);
        if let Ok(Outcome::Standby { import, is_transition: true }) = &applied.outcome {
            // Restart the lease timers from the new lease table.
            self.context.lease_timers.reset();
            log_import_phase(import);
        }
        if applied.events.first().is_some_and(|event| event.kv.mod_revision < applied.revision) {
            // A standby has replayed several revisions.
            for events in applied.events.chunk_by(|a, b| a.kv.mod_revision == b.kv.mod_revision) {
                (self.on_applied)(events[0].kv.mod_revision, events);
            }
        } else {
            (self.on_applied)(applied.revision, &applied.events);
        }
        applied.outcome.inspect(|outcome| self.context.lease_timers.observe(outcome))
    }
}

fn log_import_phase(import: &Import) {
    let Import { session, source, revision, loaded_records, missing_leases, .. } = import;
    if let Some(switch) = import.switch.as_ref().filter(|_| import.phase != Phase::Loading) {
        let (phase, mode, cause) = (import.phase, switch.mode, &switch.message);
        return tracing::info!(session, %revision, ?phase, ?mode, cause, "changed the state of the switch");
    }
    match import.phase {
        Phase::Loading => tracing::info!(session, source, "started import"),
        Phase::Following => tracing::info!(session, %revision, loaded_records, "loaded imported snapshot"),
        Phase::Promoted => tracing::info!(session, %revision, missing_leases, "promoted standby cluster"),
    }
}

struct SinceCheckpoint {
    entries: u64,
    bytes: u64,
    when: Instant,
    progress: Arc<Progress>,
}

impl SinceCheckpoint {
    fn new() -> Self {
        Self { entries: 0, bytes: 0, when: Instant::now(), progress: Arc::default() }
    }

    fn restart(&mut self) {
        (self.entries, self.bytes, self.when) = (0, 0, Instant::now());
    }

    fn is_due(&self, snapshot_count: u64, wal_budget: u64, is_incremental: bool, is_sole: bool) -> bool {
        let rest = CHECKPOINT_REST * self.progress.last_duration();
        (self.entries > snapshot_count && (is_incremental || self.when.elapsed() >= rest))
            || self.bytes >= wal_budget / 2
            || (is_sole && is_incremental && self.bytes >= SOLE_CHECKPOINT_BYTES_MAX)
            || (self.entries > 0 && self.when.elapsed() >= CHECKPOINT_INTERVAL)
    }
}

impl StateMachine {
    /// `applier` must hold the engine's newest checkpoint.
    pub(crate) fn open(
        applier: Applier,
        log: LogStore,
        snapshot_count: u64,
        context: ApplyContext,
        on_applied: OnApplied,
    ) -> io::Result<Self> {
        let context = Arc::new(context);
        let meta = context.engine.latest().map(|saved| checkpoint::meta(&saved.file)).transpose()?;
        if meta.is_some() {
            on_applied(applier.state().store().revision(), &[]);
        }
        let SnapshotMeta { last_log_id, last_membership } = meta.unwrap_or_default();
        context.applied.advance(client_index(last_log_id));
        context.running.set(&context.state.timeline());
        context.applied_membership.send_replace(last_membership.clone());
        let apply_seconds = context.metrics.server.apply_seconds();
        let mut machine = Self {
            worker: Some(Worker { applier, context: Arc::clone(&context), on_applied, apply_seconds }),
            payloads: PayloadReader::new(log),
            last: last_log_id,
            membership: last_membership,
            since_checkpoint: SinceCheckpoint::new(),
            unchecked_bytes: 0,
            unflushed_bytes: 0,
            bytes_until_index_check: 0,
            snapshot_count,
            is_replaying: true,
            repairs_damage: false,
            ahead: None,
            responses: Vec::new(),
            context,
        };
        machine.follow_feature_level();
        Ok(machine)
    }

    pub(super) fn end_replay(&mut self) {
        self.is_replaying = false;
        self.end_batch();
    }

    fn follow_feature_level(&mut self) {
        if !self.repairs_damage && self.context.state.feature_level() >= REPAIR_FEATURE_LEVEL {
            self.repairs_damage = true;
            self.context.engine.segments().tolerate_damage();
        }
    }

    /// Pauses before an entry is tried again. Fails with `WouldBlock` during the replay.
    async fn pause(&self, reason: ApplyWait) -> io::Result<()> {
        if self.is_replaying {
            let needs = match reason {
                ApplyWait::Repair => "a damaged value",
                ApplyWait::Space => "free disk space",
                ApplyWait::Memory => "more memory",
                ApplyWait::Files => "the files of an import",
            };
            return Err(io::Error::new(io::ErrorKind::WouldBlock, format!("an entry needs {needs}")));
        }
        self.context.fitness.update(|fitness| fitness.apply_wait = Some(reason));
        let paused = self.context.stop.run_until_cancelled(sleep(RETRY_PAUSE)).await;
        paused.ok_or_else(|| io::Error::other("the member stopped while an entry was waiting"))
    }

    fn resume(&self) {
        self.context
            .fitness
            .update(|fitness| (fitness.apply_wait, fitness.is_applying_long_entry) = (None, false));
    }

    /// Gives the applier the files for the entry at `index`, or else sets [`Self::ahead`].
    async fn obtain_build(&mut self, build: &BuildId, index: LogIndex) -> io::Result<()> {
        self.end_batch();
        let (context, mut last_error) = (Arc::clone(&self.context), String::new());
        loop {
            if let Some(files) = context.engine.claim_build(build, index) {
                self.worker()?.applier.provide_files(files);
                return Ok(());
            }
            self.pause(ApplyWait::Files).await?;
            match context.stop.run_until_cancelled(context.transfers.fetch_build(build, index)).await {
                Some(Ok(Some(state))) => {
                    let (last, last_membership) = codec::get_checkpoint_meta(state.meta.clone().into())?;
                    tracing::info!(
                        index = last.index + 1,
                        "fetched a later state in place of an import's files"
                    );
                    self.ahead = Some((SnapshotMeta { last_log_id: Some(last), last_membership }, state));
                    return Ok(());
                }
                Some(Err(error)) => {
                    if mem::replace(&mut last_error, error.to_string()) != last_error {
                        tracing::warn!(%error, "cannot fetch the files of an import yet");
                    }
                    context.stop.run_until_cancelled(sleep(context.transfers.dialer.timing.election)).await;
                }
                Some(Ok(None)) => tracing::info!(build = build.id, "fetched the files of an import"),
                None => {}
            }
        }
    }

    /// Installs the fetched state if it ends with this entry.
    async fn catch_up(&mut self, entry: LogId) -> io::Result<()> {
        match self.ahead.take_if(|(meta, _)| meta.last_log_id <= Some(entry)) {
            Some((meta, state)) if meta.last_log_id == Some(entry) => {
                self.install_snapshot(&meta, SnapshotData::Received(state)).await
            }
            Some(_) => Err(io::Error::other(format!("a peer's state is not part of the log up to {entry}"))),
            None => Ok(()),
        }
    }

    /// Applies an entry on another thread, once the values that it needs can be read.
    async fn apply_blocking(
        &mut self,
        index: LogIndex,
        term: Term,
        mut decoded: Decoded,
    ) -> io::Result<Result<Outcome, Rejection>> {
        let (may_wait, is_long) = (self.repairs_damage, self.worker()?.applier.is_long(&decoded.0.command));
        self.context.fitness.update(|fitness| fitness.is_applying_long_entry = is_long);
        loop {
            let attempt = move |worker: &mut Worker| match may_wait && !worker.can_read_values(&decoded.0) {
                true => ControlFlow::Continue(decoded),
                false => ControlFlow::Break(worker.apply(index, term, decoded)),
            };
            decoded = match self.run_blocking(attempt).await? {
                ControlFlow::Continue(decoded) => decoded,
                ControlFlow::Break(outcome) => {
                    self.resume();
                    return Ok(outcome);
                }
            };
            self.pause(ApplyWait::Repair).await?;
        }
    }

    /// Returns the last applied entry.
    pub(crate) fn last(&self) -> Option<LogId> {
        self.last
    }

    pub(crate) fn checkpoint(&self) -> Option<Checkpoint> {
        self.worker.as_ref().map(|worker| worker.applier.checkpoint())
    }

    fn worker(&mut self) -> io::Result<&mut Worker> {
        self.worker.as_mut().ok_or_else(worker_lost)
    }

    /// Runs long work on another thread. The Raft thread continues meanwhile, but applies nothing else.
    async fn run_blocking<T: Send + 'static>(
        &mut self,
        work: impl FnOnce(&mut Worker) -> T + Send + 'static,
    ) -> io::Result<T> {
        let mut worker = self.worker.take().ok_or_else(worker_lost)?;
        let done = self.context.host.spawn_blocking(move || {
            let result = work(&mut worker);
            (worker, result)
        });
        let (worker, result) = done.await.map_err(io::Error::other)?;
        self.worker = Some(worker);
        Ok(result)
    }

    async fn apply_entry(&mut self, entry: Entry) -> io::Result<()> {
        let (term, index) = (entry.log_id.leader_id.term.0, entry.log_id.index);
        self.context.leader_commit.record_applied(entry.log_id);
        let new_term = self.last.is_some_and(|last| last.leader_id.term.0 < term);
        self.since_checkpoint.entries += 1;
        match entry.payload {
            _ if self.ahead.is_some() => {}
            EntryPayload::Blank => self.worker()?.applier.apply_blank(LogIndex(index + 1), Term(term)),
            EntryPayload::Normal(proposal) => self.apply_proposal(term, index, &proposal).await?,
            EntryPayload::Membership(membership) => self.apply_membership(&entry.log_id, membership)?,
        }
        if self.ahead.is_some() {
            return Box::pin(self.catch_up(entry.log_id)).await;
        }
        self.last = Some(entry.log_id);
        if new_term {
            // Complete the applied proposals first, so that only the others are sent again.
            self.context.proposals.complete(self.responses.drain(..));
            self.context.proposals.start_term(term);
        }
        if self.unflushed_bytes >= FLUSH_BYTES {
            self.flush_values().await?;
        }
        Ok(())
    }

    async fn apply_proposal(&mut self, term: u64, index: u64, proposal: &Proposal) -> io::Result<()> {
        if self.bytes_until_index_check == 0 {
            Box::pin(self.wait_for_memory()).await?;
        }
        let encoded = self.context.proposals.unpacked.take(proposal)?;
        let envelope = codec::decode_unpacked(&encoded)?;
        // Memory and the time to replay the log depend on the plain size.
        self.count_bytes(wal::stored_bytes(1 + encoded.data().len()));
        let (id, term, index) = (envelope.id, Term(term), LogIndex(index + 1));
        if let Some(build) = self.worker()?.applier.needed_build(&envelope.command) {
            Box::pin(self.obtain_build(&build, index)).await?;
            if self.ahead.is_some() {
                return Ok(());
            }
        }
        let is_stamp = matches!(envelope.command, Command::Stamp(_));
        let effort = self.worker()?.effort(&envelope);
        if effort != Effort::ReadsNothing {
            // A small entry can copy a large value.
            self.unflushed_bytes = self.unflushed_bytes.max(FLUSH_BYTES);
        }
        let outcome = if effort == Effort::MayBlock {
            // Earlier requests must not wait for this entry.
            self.end_batch();
            self.apply_blocking(index, term, (envelope, encoded)).await?
        } else {
            self.worker()?.apply(index, term, (envelope, encoded))
        };
        if matches!(outcome, Err(Rejection::Storage)) {
            // The entry is half applied, so no checkpoint may follow.
            self.worker = None;
            let damage = self.context.engine.segments().damaged().pop();
            damage.inspect(|(_, damage)| self.context.engine.segments().record_fault(damage));
            return Err(self.context.engine.fault());
        }
        if is_stamp {
            self.context.running.set(&self.context.state.timeline());
        }
        if id.origin == self.context.me {
            let response = match outcome {
                Ok(outcome) => Ok(Proposed { outcome, term, index }),
                Err(rejection) => Err(Error::Rejected(rejection)),
            };
            self.responses.push((id.sequence, response));
        }
        Ok(())
    }

    fn apply_membership(&mut self, position: &LogId, membership: Membership) -> io::Result<()> {
        let members = members(&membership);
        let me = self.context.me;
        let was_member = self.membership.get_node(&me).is_some();
        let (term, index) = (Term(position.leader_id.term.0), LogIndex(position.index + 1));
        self.worker()?.applier.apply_membership(index, term, members);
        let is_member = membership.get_node(&me).is_some();
        self.membership = StoredMembership::new(Some(*position), membership);
        self.context.applied_membership.send_replace(self.membership.clone());
        // A joining member also replays memberships from before it was added, which do not remove it.
        if was_member && !is_member {
            self.context.exit.set_removed();
        }
        Ok(())
    }

    fn count_bytes(&mut self, bytes: u64) {
        self.since_checkpoint.bytes += bytes;
        self.context.capacity.count_applied(bytes);
        self.unchecked_bytes += bytes;
        self.unflushed_bytes += bytes;
        self.bytes_until_index_check = self.bytes_until_index_check.saturating_sub(bytes);
        if self.unchecked_bytes >= self.context.wal_budget / SIZE_CHECKS_PER_BUDGET {
            self.unchecked_bytes = 0;
            self.context.wal_pressure.grown.notify_one();
        }
    }

    /// Counts an applied entry, and lets other tasks run after every [`YIELD_ENTRIES`].
    async fn yield_if_due(&mut self, count: &mut usize) {
        *count += 1;
        if count.is_multiple_of(YIELD_ENTRIES) {
            self.end_batch();
            yield_now().await;
        }
    }

    fn end_batch(&mut self) {
        self.follow_feature_level();
        self.context.applied.advance(client_index(self.last));
        if !self.responses.is_empty() {
            self.context.proposals.complete(self.responses.drain(..));
        }
        if self.since_checkpoint.is_due(
            self.snapshot_count,
            self.context.wal_budget,
            self.context.engine.uses_segments(),
            self.membership.nodes().count() == 1,
        ) && !self.since_checkpoint.progress.is_busy()
        {
            self.context.wal_pressure.checkpoint_due.notify_one();
        }
    }

    /// Requests a background flush, and flushes here as well if values pile up in memory.
    async fn flush_values(&mut self) -> io::Result<()> {
        let applied = mem::take(&mut self.unflushed_bytes).max(FLUSH_BYTES);
        let unwritten = self.context.state.store().unwritten_bytes();
        if unwritten >= FLUSH_BYTES / 2 {
            self.context.flusher.request_flush();
        }
        if unwritten > UNWRITTEN_BYTES_MAX {
            self.end_batch();
            self.context.flusher.flush(4 * applied).await?;
            while self.context.flusher.is_disk_full() && self.may_wait_for_space() {
                self.pause(ApplyWait::Space).await?;
            }
            self.resume();
        }
        Ok(())
    }

    /// Waits while the index has no room to grow (see [`crate::resources::small_voter`]).
    async fn wait_for_memory(&mut self) -> io::Result<()> {
        let context = Arc::clone(&self.context);
        let ApplyContext { capacity, state, engine, flusher, me, .. } = &*context;
        while state.feature_level() >= AlarmCause::FEATURE_LEVEL
            && capacity.index_memory(state, engine, flusher).is_exhausted()
            && !capacity.is_among_largest()
            && self.membership.voter_ids().any(|voter| voter != *me)
        {
            self.end_batch();
            self.pause(ApplyWait::Memory).await?;
        }
        self.resume();
        self.bytes_until_index_check =
            capacity.resources.memory_bytes.unwrap_or(u64::MAX) / INDEX_CHECKS_PER_LIMIT;
        Ok(())
    }

    /// A member that has not stepped aside must go on, to apply the alarm and the deletes that free its space.
    fn may_wait_for_space(&self) -> bool {
        match self.is_replaying {
            true => self.repairs_damage && self.membership.voter_ids().count() > 2,
            false => self.context.fitness.get().has_stepped_aside,
        }
    }

    /// Returns a builder for the current state.
    pub(crate) fn builder(&self, progress: Arc<Progress>) -> Builder {
        Builder {
            engine: self.context.engine.clone(),
            metrics: self.context.metrics.clone(),
            wal_pressure: Arc::clone(&self.context.wal_pressure),
            frozen: self.checkpoint(),
            last: self.last,
            membership: self.membership.clone(),
            progress,
        }
    }

    /// Replaces the state with a snapshot.
    async fn restore(&mut self, data: SnapshotData) -> io::Result<()> {
        let install = move |Worker { applier, context, .. }: &mut Worker| {
            let received = match data {
                SnapshotData::Received(received) => *received,
                // The transport never passes this, but openraft's storage contract allows it.
                SnapshotData::Saved(saved) => {
                    let mut stream = Vec::new();
                    context.engine.send(&saved, &mut stream)?;
                    context.engine.receive(&mut &stream[..])?
                }
                SnapshotData::Nothing => return Err(io::Error::other("cannot install an empty snapshot")),
            };
            let (last, _) = codec::get_checkpoint_meta(received.meta.clone().into())?;
            context.levels.raise(received.feature_level())?;
            context.engine.install(checkpoint::position(&last), received, applier)
        };
        self.run_blocking(install).await?
    }
}

fn worker_lost() -> io::Error {
    io::Error::other("the apply task did not finish")
}

/// Converts openraft's membership to the member list. A member that was added as a voter is listed as one even before
/// it gets its vote.
pub(crate) fn members(membership: &Membership) -> Vec<Member> {
    let member = |(_, node): (&MemberId, &Member)| Member {
        is_learner: node.is_learner && !membership.voter_ids().any(|voter| voter == node.id),
        ..node.clone()
    };
    membership.nodes().map(member).collect()
}

impl RaftStateMachine<TypeConfig> for StateMachine {
    type SnapshotData = SnapshotData;
    type SnapshotBuilder = Builder;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, StoredMembership)> {
        Ok((self.last, self.membership.clone()))
    }

    async fn apply<S>(&mut self, mut entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<TypeConfig>>> + Unpin + Send,
    {
        let mut count = 0;
        let mut after_placeholder = None;
        while let Some(item) = entries.next().await {
            let (entry, responder) = item?;
            if is_placeholder(&entry) {
                // The entries between two placeholders are applied too.
                let end = entry.log_id.index;
                for index in after_placeholder.replace(end + 1).unwrap_or(end)..end {
                    let omitted = self.payloads.read(index, end).await?;
                    self.apply_entry(omitted).await?;
                    self.yield_if_due(&mut count).await;
                }
            }
            let entry = self.payloads.load(entry, entries.size_hint().0).await?;
            self.apply_entry(entry).await?;
            if let Some(responder) = responder {
                responder.send(());
            }
            self.yield_if_due(&mut count).await;
        }
        self.end_batch();
        Ok(())
    }

    async fn try_create_snapshot_builder(&mut self, force: bool) -> Option<Builder> {
        if !force && self.since_checkpoint.progress.is_busy() {
            return None;
        }
        Some(self.get_snapshot_builder().await)
    }

    async fn get_snapshot_builder(&mut self) -> Builder {
        self.since_checkpoint.progress.begin();
        self.since_checkpoint.restart();
        self.builder(Arc::clone(&self.since_checkpoint.progress))
    }

    async fn install_snapshot(&mut self, meta: &SnapshotMeta, snapshot: SnapshotData) -> io::Result<()> {
        let was_member = self.membership.get_node(&self.context.me).is_some();
        let installing = self.context.metrics.server.snapshot_installing.clone();
        installing.set(1);
        let restored = self.restore(snapshot).await;
        installing.set(0);
        restored?;
        self.ahead = None;
        self.context.running.set(&self.context.state.timeline());
        self.resume();
        self.last = meta.last_log_id;
        self.membership = meta.last_membership.clone();
        self.since_checkpoint.restart();
        self.context.proposals.fail_sent();
        let worker = self.worker()?;
        (worker.on_applied)(worker.applier.state().store().revision(), &[]);
        self.context.applied_membership.send_replace(self.membership.clone());
        if was_member && self.membership.get_node(&self.context.me).is_none() {
            self.context.exit.set_removed();
        }
        mem::take(&mut self.responses);
        self.end_batch();
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<Snapshot>> {
        self.context.engine.latest().map(checkpoint::snapshot).transpose()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_sole_member_with_incremental_checkpoints_saves_one_after_64_mib() {
        for (mebibytes, is_incremental, is_sole, is_due) in [
            (63, true, true, false),
            (64, true, true, true),
            (255, false, true, false),
            (255, true, false, false),
            (256, true, false, true),
        ] {
            let since = SinceCheckpoint { entries: 1, bytes: mebibytes << 20, ..SinceCheckpoint::new() };
            assert_eq!(since.is_due(10_000, 512 << 20, is_incremental, is_sole), is_due, "{mebibytes} MiB");
        }
    }
}
