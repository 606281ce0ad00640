//! openraft's log on the [WAL](kvorum_storage::wal). Votes and entries share one queue and reach the disk in order.
//!
//! On a leader, `append` only queues the entries. openraft replicates them while the local disk syncs, and
//! [`IOFlushed`] reports the sync. A follower has nothing else to do meanwhile, so it syncs a single entry on the Raft
//! thread if the disk is fast. Saving a vote waits for the sync.

use std::fmt::Debug;
use std::io;
use std::ops::{Bound, RangeBounds};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures::Stream;
use futures::stream;
use kvorum_core::feature::FeatureLevel;
use kvorum_state::apply::COMPRESSION_FEATURE_LEVEL;
use kvorum_state::engine::REPAIR_FEATURE_LEVEL;
use kvorum_storage::wal::{self, Record, Recovered, Wal};
use openraft::entry::RaftEntry;
use openraft::storage::{IOFlushed, LogState, RaftLogReader, RaftLogStorage};
use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio::time::sleep;

use super::disk_reads::DiskReads;
use super::placeholders::{self, is_placeholder, placeholder};
use super::sync_gate::SyncGate;
use crate::codec;
use crate::host::Host;
use crate::node::election_timer::ElectionTimer;
use crate::node::incarnations::Incarnations;
use crate::node::levels::LevelStore;
use crate::node::vote::LatestVote;
use crate::node::vote_floor::VoteFloor;
use crate::pending::traced::TracedProposals;
use crate::types::{Entry, LogId, Payload, TypeConfig, Vote};

/// One entry and a commit hint. Larger batches occur only under load.
const INLINE_SYNC_RECORDS_MAX: usize = 2;

/// Entries are read in chunks of about this size, for replication and for apply.
const READ_BYTES: usize = 1 << 20;

/// openraft repeats a read that returns no entries.
const DAMAGED_READ_PAUSE: Duration = Duration::from_millis(50);

/// The level from which a vote record may hold the vote floor.
const VOTE_FLOOR_LEVEL: FeatureLevel = FeatureLevel(2);
/// The level from which the WAL has a watermark, and its files end in `.kvwal`.
const WATERMARK_LEVEL: FeatureLevel = FeatureLevel(4);

/// The log. Its clones serve as readers, and share the latest vote.
#[derive(Clone)]
pub(crate) struct LogStore {
    host: Host,
    wal: Wal,
    levels: LevelStore,
    pub election_timer: ElectionTimer,
    pub votes: VoteStore,
    committed: Option<LogId>,
    pub commit_hint: CommitHint,
    pub sync_gate: SyncGate,
    pub disk_reads: DiskReads,
    pub traced: TracedProposals,
    purged: Option<LogId>,
    /// The entries before this index were in the log when the process started.
    recovered_end: Arc<AtomicU64>,
    /// The stored level for which the WAL's compression was last chosen.
    compression_level: FeatureLevel,
}

/// The last known commit position, up to which a restart applies the log. It is written with the next entries or by
/// [`CommitHint::write`], so that it does not wake the WAL thread after every write.
#[derive(Clone)]
pub(crate) struct CommitHint {
    wal: Wal,
    unwritten: Arc<Mutex<Option<LogId>>>,
}

impl CommitHint {
    fn new(wal: Wal) -> Self {
        Self { wal, unwritten: Arc::default() }
    }

    fn take(&self) -> Option<Record> {
        let committed = self.unwritten.lock().take()?;
        Some(Record::Committed(codec::position_bytes(&committed)))
    }

    /// Queues the hint, unless it has already been written with entries.
    pub(crate) fn write(&self) {
        if let Some(record) = self.take() {
            self.wal.append_lazily(record);
        }
    }

    /// Waits until the hint is durable. After a restart, the member then serves everything that it served before, even
    /// without a quorum.
    ///
    /// # Errors
    /// If the WAL cannot be written or synced.
    pub(crate) async fn sync(&self) -> io::Result<()> {
        // Even an empty batch syncs what `write` has queued.
        write(&self.wal, self.take().into_iter().collect()).await
    }
}

/// Writes the vote, the vote floor and the incarnation, which share one record.
#[derive(Clone)]
pub(crate) struct VoteStore {
    wal: Wal,
    levels: LevelStore,
    pub latest: LatestVote,
    pub floor: VoteFloor,
    stored_floor: VoteFloor,
    pub incarnations: Incarnations,
}

impl VoteStore {
    fn open(wal: Wal, recovered: &Recovered, levels: LevelStore) -> io::Result<Self> {
        let record = recovered.vote.clone().map(codec::get_vote_record).transpose()?;
        let (vote, floor, own) =
            record.map(|(vote, floor, own)| (Some(vote), floor, own)).unwrap_or_default();
        let ([floor, stored_floor], incarnations) = ([floor; 2].map(VoteFloor::new), Incarnations::default());
        incarnations.set_own(own);
        Ok(Self { wal, levels, latest: LatestVote::new(vote), floor, stored_floor, incarnations })
    }

    /// Makes this directory's incarnation durable. The directory must be marked with its feature level.
    pub(crate) async fn save_incarnation(&self, own: codec::OwnIncarnation) -> io::Result<()> {
        self.incarnations.set_own(own);
        self.save(&self.latest.get().ok_or_else(|| io::Error::other("this member has no vote yet"))?).await
    }

    async fn save(&self, vote: &Vote) -> io::Result<()> {
        write(
            &self.wal,
            vec![Record::Vote(codec::vote_record(vote, self.stored_floor.get(), self.incarnations.own()))],
        )
        .await
    }

    /// Makes the floor durable, unless a log that ends with `last` reaches it.
    pub(crate) async fn save_floor(&self, last: Option<LogId>) -> io::Result<()> {
        let is_needed = !self.floor.admits(last) && self.levels.get().stored >= VOTE_FLOOR_LEVEL;
        let Some(vote) = self.latest.get().filter(|_| is_needed) else { return Ok(()) };
        self.stored_floor.raise(self.floor.get());
        self.save(&vote).await
    }
}

/// Queues records and waits until they are durable.
pub(crate) async fn write(wal: &Wal, records: Vec<Record>) -> io::Result<()> {
    let (done, written) = oneshot::channel();
    wal.append(records, move |result| {
        // The receiver is gone only if Raft is stopping.
        let _ = done.send(result);
    });
    written.await.map_err(|_| io::Error::other("the WAL writer has stopped"))?
}

impl LogStore {
    /// # Errors
    /// `InvalidData` if a recovered record cannot be decoded.
    pub(crate) fn open(host: Host, wal: Wal, recovered: &Recovered, levels: LevelStore) -> io::Result<Self> {
        let position = |bytes: &Option<bytes::Bytes>| {
            bytes.clone().map(|mut bytes| codec::get_position(&mut bytes)).transpose()
        };
        let purged = position(&recovered.purged.as_ref().map(|(_, position)| position.clone()))?;
        if levels.get().stored >= WATERMARK_LEVEL {
            wal.upgrade();
        }
        Ok(Self {
            host,
            commit_hint: CommitHint::new(wal.clone()),
            sync_gate: SyncGate::default(),
            disk_reads: DiskReads::default(),
            traced: TracedProposals::default(),
            votes: VoteStore::open(wal.clone(), recovered, levels.clone())?,
            wal,
            levels,
            election_timer: ElectionTimer::default(),
            committed: position(&recovered.committed)?,
            purged,
            recovered_end: Arc::new(recovered.last.map_or(0, |last| last + 1).into()),
            compression_level: FeatureLevel::BASE,
        })
    }

    /// Makes openraft assume at its start that only the entries up to `last` are committed.
    pub(super) fn forget_commits_after(&mut self, last: Option<LogId>) {
        self.committed = last;
    }

    fn record_incarnation(&self, entry: &Entry) {
        if let Some(incarnation) = codec::incarnation_in(&entry.payload) {
            self.votes.incarnations.record_entry(entry.log_id.index, incarnation);
        }
    }

    /// Finds the incarnations in the entries from `start` on, which are not applied yet.
    pub(super) async fn load_incarnations(&self, mut start: u64) -> io::Result<()> {
        while let entries @ [.., last] = &self.read(start, u64::MAX).await?[..] {
            entries.iter().for_each(|entry| self.record_incarnation(entry));
            start = last.log_id.index + 1;
        }
        Ok(())
    }

    /// Reads about [`READ_BYTES`] of entries. The disk is read on another thread, so that heartbeats continue.
    async fn read(&self, start: u64, end: u64) -> io::Result<Vec<Entry>> {
        // The entries are located now, so that a later truncation cannot substitute another leader's.
        let located = self.wal.locate(start..end, READ_BYTES);
        let loaded = if located.is_cached() {
            located.load()
        } else {
            let _read = self.disk_reads.begin();
            self.host.spawn_blocking(|| located.load()).await?
        };
        match loaded {
            // A concurrent purge has recycled the segment.
            Err(_) if self.wal.bounds().0.is_none_or(|first| first > start) => Ok(Vec::new()),
            loaded => loaded?.into_iter().map(entry).collect(),
        }
    }
}

/// Replaces placeholders with their entries, which it reads one chunk at a time.
pub(crate) struct PayloadReader {
    log: LogStore,
    chunk: std::vec::IntoIter<Entry>,
}

impl PayloadReader {
    pub(super) fn new(log: LogStore) -> Self {
        Self { log, chunk: Default::default() }
    }

    /// Replaces a placeholder. `following` is the number of entries that will be applied right after this one.
    pub(super) async fn load(&mut self, entry: Entry, following: usize) -> io::Result<Entry> {
        if !is_placeholder(&entry) {
            return Ok(entry);
        }
        let id = entry.log_id;
        let loaded = self.read(id.index, id.index + 1 + following as u64).await?;
        if loaded.log_id != id {
            return Err(io::Error::other(format!("the committed entry {id} is not in the log")));
        }
        Ok(loaded)
    }

    /// Returns the entry at `index`. It may read ahead up to `end`, so those entries must be committed too.
    pub(super) async fn read(&mut self, index: u64, end: u64) -> io::Result<Entry> {
        if self.chunk.as_slice().first().is_none_or(|next| next.log_id.index != index) {
            self.chunk = self.log.read(index, end).await?.into_iter();
        }
        let loaded = self.chunk.next().filter(|loaded| loaded.log_id.index == index);
        loaded.ok_or_else(|| io::Error::other(format!("the committed entry {index} is not in the log")))
    }
}

fn entry(read: wal::Entry) -> io::Result<Entry> {
    Ok(Entry::new(codec::position(read.term, read.index), codec::payload(read.payload)?))
}

fn record(entry: &Entry) -> Record {
    let payload = codec::payload_bytes(&entry.payload);
    Record::Entry(wal::Entry { index: entry.log_id.index, term: entry.log_id.leader_id.term.0, payload })
}

/// Returns the inclusive start and the exclusive end of a range.
fn bounds(range: &impl RangeBounds<u64>) -> (u64, u64) {
    let start = match range.start_bound() {
        Bound::Included(start) => *start,
        Bound::Excluded(before) => before + 1,
        Bound::Unbounded => 0,
    };
    let end = match range.end_bound() {
        Bound::Included(last) => last + 1,
        Bound::Excluded(end) => *end,
        Bound::Unbounded => u64::MAX,
    };
    (start, end)
}

impl RaftLogReader<TypeConfig> for LogStore {
    /// openraft calls this at its start to find terms and memberships, with 64 entries at a time. That many large
    /// proposals could exceed the memory limit, so it gets their placeholders.
    async fn try_get_log_entries<RB: RangeBounds<u64> + Clone + Debug + Send>(
        &mut self,
        range: RB,
    ) -> io::Result<Vec<Entry>> {
        let (mut start, end) = bounds(&range);
        let mut entries = Vec::new();
        while start < end {
            let chunk = self.read(start, end).await?;
            let Some(last) = chunk.last() else { break };
            start = last.log_id.index + 1;
            entries.extend(chunk.into_iter().map(|entry| match entry.payload {
                Payload::Normal(_) => placeholder(entry.log_id),
                _ => entry,
            }));
        }
        Ok(entries)
    }

    /// openraft holds this whole range in memory until it is applied, so it gets only placeholders.
    async fn entries_stream<RB>(&mut self, range: RB) -> impl Stream<Item = io::Result<Entry>> + Send
    where
        RB: RangeBounds<u64> + Clone + Debug + Send,
    {
        let (start, end) = bounds(&range);
        stream::iter(placeholders::for_range(
            &self.wal,
            start..end,
            self.recovered_end.load(Ordering::Relaxed),
        ))
    }

    async fn read_vote(&mut self) -> io::Result<Option<Vote>> {
        Ok(self.votes.latest.get())
    }

    /// Replication reads through this, one frame at a time.
    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> io::Result<Vec<Entry>> {
        match self.read(start, end).await {
            // An error would stop the member. The repair purges the entry, and the follower then gets a snapshot.
            Err(error) if self.levels.get().stored >= REPAIR_FEATURE_LEVEL => {
                self.wal.report_damage(&error);
                sleep(DAMAGED_READ_PAUSE).await;
                Ok(Vec::new())
            }
            result => result,
        }
    }
}

impl RaftLogStorage<TypeConfig> for LogStore {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> io::Result<LogState<TypeConfig>> {
        let last = self.wal.bounds().1.zip(self.wal.terms().pop());
        let last = last.map(|(index, (term, _))| codec::position(term, index));
        Ok(LogState { last_purged_log_id: self.purged, last_log_id: last.max(self.purged) })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> io::Result<()> {
        self.votes.latest.set(*vote);
        self.election_timer.pause_during(self.votes.save(vote)).await
    }

    /// This is only a hint for the next restart, so it is neither awaited nor synced.
    async fn save_committed(&mut self, committed: Option<LogId>) -> io::Result<()> {
        self.committed = committed;
        *self.commit_hint.unwritten.lock() = committed;
        if let Some(traced) = self.traced.if_active()
            && let Some(committed) = committed
        {
            traced.on_commit(committed.index);
        }
        Ok(())
    }

    async fn read_committed(&mut self) -> io::Result<Option<LogId>> {
        Ok(self.committed)
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<TypeConfig>) -> io::Result<()>
    where
        I: IntoIterator<Item = Entry> + Send,
        I::IntoIter: Send,
    {
        let entries = entries.into_iter();
        let mut records = Vec::with_capacity(entries.size_hint().0 + 1);
        records.extend(self.commit_hint.take());
        let mut first = None;
        let traced = self.traced.if_active().cloned();
        for entry in entries {
            if let Some(level) = codec::raised_level(&entry.payload)? {
                let levels = self.levels.clone();
                self.host.spawn_blocking(move || levels.raise(level)).await??;
            }
            self.record_incarnation(&entry);
            if let Some(traced) = &traced
                && let Payload::Normal(proposal) = &entry.payload
            {
                traced.on_append(proposal, entry.log_id.index);
            }
            first.get_or_insert(entry.log_id.index);
            records.push(record(&entry));
        }
        // The data directory is marked by now, so no older release opens this WAL.
        let level = self.levels.get().stored;
        if std::mem::replace(&mut self.compression_level, level) < level && level >= COMPRESSION_FEATURE_LEVEL
        {
            if level >= WATERMARK_LEVEL {
                self.wal.upgrade();
            }
            self.wal.start_compressing(codec::compressible_values);
        }
        let last = match records.last() {
            Some(Record::Entry(last)) => last.index,
            _ => 0,
        };
        let sync_gate = self.sync_gate.clone();
        first.inspect(|first| sync_gate.on_append(*first, last));
        let may_sync_inline = records.len() <= INLINE_SYNC_RECORDS_MAX && !sync_gate.needs_followers();
        let done = move |result: io::Result<()>| {
            if let Some(traced) = traced
                && result.is_ok()
            {
                traced.on_sync(last);
            }
            sync_gate.on_local_sync(last, result, callback);
        };
        if may_sync_inline {
            self.wal.append_here(records, done);
        } else {
            self.wal.append(records, done);
        }
        Ok(())
    }

    async fn truncate_after(&mut self, last: Option<LogId>) -> io::Result<()> {
        self.votes.incarnations.truncate_after(last.map(|last| last.index));
        self.traced.on_truncate(last.map(|last| last.index));
        self.recovered_end.fetch_min(last.map_or(0, |last| last.index + 1), Ordering::Relaxed);
        // Wait for the sync. A snapshot that is installed next may be on another disk, and could become durable first.
        write(&self.wal, vec![Record::TruncateAfter(last.map(|last| last.index))]).await
    }

    async fn purge(&mut self, through: LogId) -> io::Result<()> {
        self.purged = self.purged.max(Some(through));
        // A purge that is lost in a crash is repeated at the next checkpoint.
        self.wal.append_lazily(Record::Purged {
            through: through.index,
            position: codec::position_bytes(&through),
        });
        Ok(())
    }
}
