//! The state machine: the only owner of the [`Applier`].
//!
//! Committed entries come as a stream; each batch ends with the applied index moving, the answers
//! going out to this member's own proposals, and, now and then, a checkpoint being asked for.
//! An entry that will take long or read the disk is applied on another thread: no heartbeat waits for it.

use std::io;
use std::mem;
use std::sync::Arc;
use std::time::Duration;

use futures::{Stream, StreamExt};
use kvorum_core::membership::Member;
use kvorum_core::types::{LogIndex, MemberId, Term};
use kvorum_state::apply::{Applier, Checkpoint, Envelope, Outcome, ProposalId, Rejection};
use kvorum_storage::wal;
use kvorum_telemetry::metrics::Timings;
use openraft::entry::EntryPayload;
use openraft::storage::{EntryResponder, RaftStateMachine};
use tokio::task::yield_now;
use tokio::time::Instant;

use crate::codec;
use crate::error::Error;
use crate::log::checkpoint;
use crate::log::checkpoint::{Builder, SnapshotData, Writing};
use crate::log::reclaim as maintenance;
use crate::membership::promotion as admit;
use crate::pending::proposals::{Answer, Proposed};
use crate::shared::{OnApplied, Shared};
use crate::types::{
    Entry, LogId, Membership, Proposal, Snapshot, SnapshotMeta, StoredMembership, TypeConfig, client_index,
};
use crate::{import_queue as standby, lease};

/// Entries applied before other tasks of the Raft thread get their turn (a heartbeat must not wait).
const TURN_ENTRIES: usize = 128;
/// The WAL size is checked this many times per budget of applied bytes.
const SIZE_CHECKS_PER_BUDGET: u64 = 64;
/// A checkpoint is due after this time if any entry was applied.
const CHECKPOINT_INTERVAL: Duration = Duration::from_secs(30 * 60);
/// Values are flushed each time this many bytes of entries have been applied.
const FLUSH_BYTES: u64 = 1 << 20;
/// Applying waits for the disk while more values than this are only in memory.
const UNWRITTEN_BYTES_MAX: u64 = 8 << 20;
/// A checkpoint at feature level 0 rewrites all data. `--snapshot-count` then waits this many times its duration.
const CHECKPOINT_REST: u32 = 10;

pub(crate) struct StateMachine {
    /// Away only while it works on another thread.
    worker: Option<Worker>,
    last: Option<LogId>,
    membership: StoredMembership,
    since_checkpoint: SinceCheckpoint,
    /// Applied since the WAL size was last checked.
    unchecked_bytes: u64,
    unflushed_bytes: u64,
    snapshot_count: u64,
    answers: Vec<(u64, Answer)>,
    shared: Arc<Shared>,
}

/// The applier, and whom it asks and tells about each proposal.
struct Worker {
    applier: Applier,
    shared: Arc<Shared>,
    on_applied: OnApplied,
    apply_seconds: Timings,
}

fn is_awaited(shared: &Shared, id: ProposalId) -> bool {
    id.origin == shared.me && shared.proposals.is_awaited(id.sequence)
}

impl Worker {
    fn may_block(&self, Envelope { id, command }: &Envelope) -> bool {
        self.applier.is_long(command) || self.applier.reads_values(command, &|| is_awaited(&self.shared, *id))
    }

    fn apply(&mut self, index: LogIndex, term: Term, envelope: Envelope) -> Result<Outcome, Rejection> {
        let (id, what, begun) = (envelope.id, envelope.command.name(), Instant::now());
        let applied = self.applier.apply(index, term, envelope, &|| is_awaited(&self.shared, id));
        let took = begun.elapsed();
        self.apply_seconds.observe(what, applied.outcome.is_ok(), took);
        self.shared.metrics.server.worked(what, took);
        if let Ok(Outcome::Standby { import, is_transition: true }) = &applied.outcome {
            standby::observe_transition(&self.shared, import);
        }
        if applied.events.first().is_some_and(|event| event.kv.mod_revision < applied.revision) {
            // A standby has replayed several revisions.
            for events in applied.events.chunk_by(|a, b| a.kv.mod_revision == b.kv.mod_revision) {
                (self.on_applied)(events[0].kv.mod_revision, events);
            }
        } else {
            (self.on_applied)(applied.revision, &applied.events);
        }
        applied.outcome.inspect(|outcome| lease::observe(&self.shared, outcome))
    }
}

struct SinceCheckpoint {
    entries: u64,
    bytes: u64,
    when: Instant,
    writing: Arc<Writing>,
}

impl SinceCheckpoint {
    fn new() -> Self {
        Self { entries: 0, bytes: 0, when: Instant::now(), writing: Arc::default() }
    }

    fn restart(&mut self) {
        (self.entries, self.bytes, self.when) = (0, 0, Instant::now());
    }

    fn is_due(&self, snapshot_count: u64, wal_budget: u64, is_incremental: bool) -> bool {
        let rest = CHECKPOINT_REST * self.writing.last_took();
        (self.entries > snapshot_count && (is_incremental || self.when.elapsed() >= rest))
            || self.bytes >= wal_budget / 2
            || (self.entries > 0 && self.when.elapsed() >= CHECKPOINT_INTERVAL)
    }
}

impl StateMachine {
    /// `applier` must hold the engine's newest checkpoint.
    pub(crate) fn open(
        applier: Applier,
        snapshot_count: u64,
        shared: Arc<Shared>,
        on_applied: OnApplied,
    ) -> io::Result<Self> {
        let meta = shared.engine.latest().map(|saved| checkpoint::meta(&saved.file)).transpose()?;
        if meta.is_some() {
            on_applied(applier.state().store().revision(), &[]);
        }
        let SnapshotMeta { last_log_id, last_membership } = meta.unwrap_or_default();
        shared.applied.advance(client_index(last_log_id));
        shared.membership_applied(&last_membership);
        let apply_seconds = shared.metrics.server.apply_seconds();
        Ok(Self {
            worker: Some(Worker { applier, shared: Arc::clone(&shared), on_applied, apply_seconds }),
            last: last_log_id,
            membership: last_membership,
            since_checkpoint: SinceCheckpoint::new(),
            unchecked_bytes: 0,
            unflushed_bytes: 0,
            snapshot_count,
            answers: Vec::new(),
            shared,
        })
    }

    /// The last entry that is applied.
    pub(crate) fn last(&self) -> Option<LogId> {
        self.last
    }

    pub(crate) fn checkpoint(&self) -> Option<Checkpoint> {
        self.worker.as_ref().map(|worker| worker.applier.checkpoint())
    }

    fn worker(&mut self) -> io::Result<&mut Worker> {
        self.worker.as_mut().ok_or_else(worker_lost)
    }

    /// Does long work on another thread. The Raft thread goes on meanwhile, but for what is to be applied next.
    async fn run_blocking<T: Send + 'static>(
        &mut self,
        work: impl FnOnce(&mut Worker) -> T + Send + 'static,
    ) -> io::Result<T> {
        let mut worker = self.worker.take().ok_or_else(worker_lost)?;
        let done = self.shared.host.spawn_blocking(move || {
            let result = work(&mut worker);
            (worker, result)
        });
        let (worker, result) = done.await.map_err(io::Error::other)?;
        self.worker = Some(worker);
        Ok(result)
    }

    async fn apply_entry(&mut self, entry: Entry) -> io::Result<()> {
        let (term, index) = (entry.log_id.leader_id.term.0, entry.log_id.index);
        self.shared.led.applies(entry.log_id);
        let new_term = self.last.is_some_and(|last| last.leader_id.term.0 < term);
        self.since_checkpoint.entries += 1;
        match entry.payload {
            EntryPayload::Blank => self.worker()?.applier.apply_blank(LogIndex(index + 1), Term(term)),
            EntryPayload::Normal(proposal) => self.apply_proposal(term, index, &proposal).await?,
            EntryPayload::Membership(membership) => self.apply_membership(&entry.log_id, membership)?,
        }
        self.last = Some(entry.log_id);
        if new_term {
            // Everything met so far must be answered before what was not met is sent anew.
            self.shared.proposals.answer(self.answers.drain(..));
            self.shared.proposals.term_began(term);
        }
        if self.unflushed_bytes >= FLUSH_BYTES {
            self.flush_values().await?;
        }
        Ok(())
    }

    async fn apply_proposal(&mut self, term: u64, index: u64, proposal: &Proposal) -> io::Result<()> {
        let envelope = codec::decode_envelope(proposal)?;
        self.count_bytes(wal::stored_bytes(proposal.0.len()));
        let (id, term, index) = (envelope.id, Term(term), LogIndex(index + 1));
        let outcome = if self.worker()?.may_block(&envelope) {
            // A small entry can copy a large value.
            self.unflushed_bytes = self.unflushed_bytes.max(FLUSH_BYTES);
            // Whoever was served before it has its answer first.
            self.end_batch();
            self.run_blocking(move |worker| worker.apply(index, term, envelope)).await?
        } else {
            self.worker()?.apply(index, term, envelope)
        };
        if matches!(outcome, Err(Rejection::Storage)) {
            // The entry is half applied, so no checkpoint may follow.
            self.worker = None;
            return Err(maintenance::fault(&self.shared));
        }
        if id.origin == self.shared.me {
            let answer = match outcome {
                Ok(outcome) => Ok(Proposed { outcome, term, index }),
                Err(rejection) => Err(Error::Rejected(rejection)),
            };
            self.answers.push((id.sequence, answer));
        }
        Ok(())
    }

    fn apply_membership(&mut self, position: &LogId, membership: Membership) -> io::Result<()> {
        let members = members(&membership);
        let me = self.shared.me;
        let was_in = self.membership.get_node(&me).is_some();
        let (term, index) = (Term(position.leader_id.term.0), LogIndex(position.index + 1));
        self.worker()?.applier.apply_membership(index, term, members);
        let is_in = membership.get_node(&me).is_some();
        self.membership = StoredMembership::new(Some(*position), membership);
        self.shared.membership_applied(&self.membership);
        // A member that joins replays memberships from before its time; those say nothing.
        if was_in && !is_in {
            self.shared.removed();
        }
        Ok(())
    }

    fn count_bytes(&mut self, bytes: u64) {
        self.since_checkpoint.bytes += bytes;
        self.shared.capacity.count_applied(bytes);
        self.unchecked_bytes += bytes;
        self.unflushed_bytes += bytes;
        if self.unchecked_bytes >= self.shared.wal.budget_bytes() / SIZE_CHECKS_PER_BUDGET {
            self.unchecked_bytes = 0;
            self.shared.retention.grown.notify_one();
        }
    }

    fn end_batch(&mut self) {
        self.shared.applied.advance(client_index(self.last));
        self.shared.proposals.answer(self.answers.drain(..));
        if self.since_checkpoint.is_due(
            self.snapshot_count,
            self.shared.wal.budget_bytes(),
            self.shared.engine.uses_segments(),
        ) && !self.since_checkpoint.writing.is_busy()
        {
            self.shared.checkpoint_due.notify_one();
        }
    }

    /// Has the new values written in the background, and helps with that if they pile up in memory.
    async fn flush_values(&mut self) -> io::Result<()> {
        let applied = mem::take(&mut self.unflushed_bytes).max(FLUSH_BYTES);
        let unwritten = self.shared.state.store().unwritten_bytes();
        if unwritten >= FLUSH_BYTES / 2 {
            self.shared.maintenance.flush_due.notify_one();
        }
        if unwritten > UNWRITTEN_BYTES_MAX {
            self.end_batch();
            maintenance::flush(&self.shared, 4 * applied).await?;
        }
        Ok(())
    }

    /// Returns a builder for the current state.
    pub(crate) fn builder(&self, writing: Arc<Writing>) -> Builder {
        let (shared, membership) = (Arc::clone(&self.shared), self.membership.clone());
        Builder { shared, frozen: self.checkpoint(), last: self.last, membership, writing }
    }

    /// Replaces the state with a snapshot.
    async fn restore(&mut self, data: SnapshotData) -> io::Result<()> {
        let install = move |Worker { applier, shared, .. }: &mut Worker| {
            let received = match data {
                SnapshotData::Received(received) => *received,
                // The transport never passes this, but openraft's storage contract allows it.
                SnapshotData::Saved(saved) => {
                    let mut stream = Vec::new();
                    shared.engine.send(&saved, &mut stream)?;
                    shared.engine.receive(&mut &stream[..])?
                }
                SnapshotData::Nothing => return Err(io::Error::other("cannot install an empty snapshot")),
            };
            let (last, _) = codec::get_checkpoint_meta(received.meta.clone().into())?;
            shared.levels.raise(received.feature_level())?;
            shared.engine.install(checkpoint::position(&last), received, applier)
        };
        self.run_blocking(install).await?
    }
}

fn worker_lost() -> io::Error {
    io::Error::other("the apply task did not finish")
}

/// The member list that a membership of openraft stands for.
pub(crate) fn members(membership: &Membership) -> Vec<Member> {
    let member = |(_, node): (&MemberId, &Member)| Member {
        is_learner: admit::is_learner(membership, node),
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
        while let Some(item) = entries.next().await {
            let (entry, responder) = item?;
            self.apply_entry(entry).await?;
            if let Some(responder) = responder {
                responder.send(());
            }
            count += 1;
            if count % TURN_ENTRIES == 0 {
                self.end_batch();
                yield_now().await;
            }
        }
        self.end_batch();
        Ok(())
    }

    async fn try_create_snapshot_builder(&mut self, force: bool) -> Option<Builder> {
        if !force && self.since_checkpoint.writing.is_busy() {
            return None;
        }
        Some(self.get_snapshot_builder().await)
    }

    async fn get_snapshot_builder(&mut self) -> Builder {
        self.since_checkpoint.writing.begin();
        self.since_checkpoint.restart();
        self.builder(Arc::clone(&self.since_checkpoint.writing))
    }

    async fn install_snapshot(&mut self, meta: &SnapshotMeta, snapshot: SnapshotData) -> io::Result<()> {
        let was_in = self.membership.get_node(&self.shared.me).is_some();
        let installing = self.shared.metrics.server.snapshot_installing.clone();
        installing.set(1);
        let restored = self.restore(snapshot).await;
        installing.set(0);
        restored?;
        self.last = meta.last_log_id;
        self.membership = meta.last_membership.clone();
        self.since_checkpoint.restart();
        self.shared.proposals.lose_track();
        let worker = self.worker()?;
        (worker.on_applied)(worker.applier.state().store().revision(), &[]);
        self.shared.membership_applied(&self.membership);
        if was_in && self.membership.get_node(&self.shared.me).is_none() {
            self.shared.removed();
        }
        mem::take(&mut self.answers);
        self.end_batch();
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<Snapshot>> {
        self.shared.engine.latest().map(checkpoint::snapshot).transpose()
    }
}
