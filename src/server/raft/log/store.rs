//! openraft's log on [`storage::wal`](kvorum_storage::wal).
//!
//! A leader's `append` only queues: openraft goes on, replicates to the followers while our own disk syncs,
//! and is told by [`IOFlushed`] when it did. A follower has nothing to do meanwhile but to answer: a single
//! entry it syncs at once, if the disk is quick. Votes go through the same queue, so that a vote and entries
//! never change places on the disk; only their writer waits.

use std::fmt::Debug;
use std::io;
use std::ops::{Bound, RangeBounds};
use std::sync::Arc;

use futures::Stream;
use futures::stream;
use kvorum_storage::wal::{self, Record, Recovered, Wal};
use openraft::entry::RaftEntry;
use openraft::storage::{IOFlushed, LogState, RaftLogReader, RaftLogStorage};
use parking_lot::Mutex;
use tokio::sync::oneshot;

use crate::codec;
use crate::election::campaign::ElectionTimer;
use crate::host::Host;
use crate::log::sync_gate::Flushed;
use crate::node::levels::LevelStore;
use crate::requests::leadership::Promise;
use crate::types::{Entry, LogId, TypeConfig, Vote};

/// An entry, and perhaps what is committed. More come only when there is much to do.
const SYNCED_HERE_MAX: usize = 2;

/// Entries are read in pieces of about this size, for replication and for apply.
const READ_BYTES: usize = 1 << 20;

/// The log; clones are its readers and share the last vote.
#[derive(Clone)]
pub(crate) struct LogStore {
    host: Host,
    wal: Wal,
    levels: LevelStore,
    election_timer: ElectionTimer,
    promise: Promise,
    committed: Option<LogId>,
    hint: CommittedHint,
    flushed: Flushed,
    purged: Option<LogId>,
}

/// The last position known to be committed, which bounds re-apply after a restart. It goes to the disk
/// with the next entries, or when [`CommittedHint::write`] is called, so that the log's thread is not
/// woken for it alone after every write.
#[derive(Clone)]
pub(crate) struct CommittedHint {
    wal: Wal,
    waiting: Arc<Mutex<Option<LogId>>>,
}

impl CommittedHint {
    fn new(wal: Wal) -> Self {
        Self { wal, waiting: Arc::default() }
    }

    fn take(&self) -> Option<Record> {
        let committed = self.waiting.lock().take()?;
        Some(Record::Committed(codec::position_bytes(&committed)))
    }

    /// Queues it if no entries have taken it along.
    pub(crate) fn write(&self) {
        if let Some(record) = self.take() {
            self.wal.append_lazily(record);
        }
    }

    /// Resolves when it is durable, so that a member that was stopped serves after its next start all that
    /// it served before, whoever else is there.
    ///
    /// # Errors
    /// When the log cannot be written or synced.
    pub(crate) async fn settle(&self) -> io::Result<()> {
        // What `write` has queued goes out with this, also where there is nothing to add.
        write(&self.wal, self.take().into_iter().collect()).await
    }
}

/// Queues records and waits until they are durable.
async fn write(wal: &Wal, records: Vec<Record>) -> io::Result<()> {
    let (done, written) = oneshot::channel();
    wal.append(records, move |result| {
        // Nobody waits any more only when Raft is stopping.
        let _ = done.send(result);
    });
    written.await.map_err(|_| io::Error::other("the WAL writer has stopped"))?
}

impl LogStore {
    /// # Errors
    /// `InvalidData` when a record that the log recovered cannot be decoded.
    pub(crate) fn open(host: Host, wal: Wal, recovered: &Recovered, levels: LevelStore) -> io::Result<Self> {
        let position = |bytes: &Option<bytes::Bytes>| {
            bytes.clone().map(|mut bytes| codec::get_position(&mut bytes)).transpose()
        };
        let purged = position(&recovered.purged.as_ref().map(|(_, position)| position.clone()))?;
        let vote = recovered.vote.clone().map(|mut bytes| codec::get_vote(&mut bytes)).transpose()?;
        Ok(Self {
            host,
            hint: CommittedHint::new(wal.clone()),
            flushed: Flushed::default(),
            wal,
            levels,
            election_timer: ElectionTimer::default(),
            promise: Promise::new(vote),
            committed: position(&recovered.committed)?,
            purged,
        })
    }

    pub(crate) fn promise(&self) -> Promise {
        self.promise.clone()
    }

    pub(crate) fn election_timer(&self) -> ElectionTimer {
        self.election_timer.clone()
    }

    pub(crate) fn hint(&self) -> CommittedHint {
        self.hint.clone()
    }

    pub(crate) fn flushed(&self) -> Flushed {
        self.flushed.clone()
    }

    /// Reads about [`READ_BYTES`] of entries. The disk is read on another thread, so that heartbeats continue.
    async fn read(&self, start: u64, end: u64) -> io::Result<Vec<Entry>> {
        // The entries are located now, so that a later truncation cannot substitute another leader's.
        let located = self.wal.locate(start..end, READ_BYTES);
        let loaded = if located.is_cached() {
            located.load()
        } else {
            self.host.spawn_blocking(|| located.load()).await?
        };
        match loaded {
            // A concurrent purge has recycled the segment.
            Err(_) if self.wal.bounds().0.is_none_or(|first| first > start) => Ok(Vec::new()),
            loaded => loaded?.into_iter().map(entry).collect(),
        }
    }
}

fn entry(read: wal::Entry) -> io::Result<Entry> {
    Ok(Entry::new(codec::position(read.term, read.index), codec::payload(read.payload)?))
}

fn record(entry: &Entry) -> Record {
    let payload = codec::payload_bytes(&entry.payload);
    Record::Entry(wal::Entry { index: entry.log_id.index, term: entry.log_id.leader_id.term.0, payload })
}

/// Start (inclusive) and end (exclusive) of a range of indexes.
fn ends(range: &impl RangeBounds<u64>) -> (u64, u64) {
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
    async fn try_get_log_entries<RB: RangeBounds<u64> + Clone + Debug + Send>(
        &mut self,
        range: RB,
    ) -> io::Result<Vec<Entry>> {
        let (mut start, end) = ends(&range);
        let mut entries = Vec::new();
        while start < end {
            let piece = self.read(start, end).await?;
            let Some(last) = piece.last() else { break };
            start = last.log_id.index + 1;
            entries.extend(piece);
        }
        Ok(entries)
    }

    /// What apply reads: piece by piece, so that a long replay is never in memory whole.
    async fn entries_stream<RB>(&mut self, range: RB) -> impl Stream<Item = io::Result<Entry>> + Send
    where
        RB: RangeBounds<u64> + Clone + Debug + Send,
    {
        let (start, end) = ends(&range);
        let first = Vec::new().into_iter();
        let unfold =
            stream::unfold((self.clone(), start, first), move |(log, mut next, mut piece)| async move {
                if piece.len() == 0 && next < end {
                    piece = match log.read(next, end).await {
                        Ok(piece) => piece.into_iter(),
                        // The end of the range is put behind us, so that the error is the last item.
                        Err(error) => return Some((Err(error), (log, end, Vec::new().into_iter()))),
                    };
                }
                let entry = piece.next()?;
                next = entry.log_id.index + 1;
                Some((Ok(entry), (log, next, piece)))
            });
        Box::pin(unfold)
    }

    async fn read_vote(&mut self) -> io::Result<Option<Vote>> {
        Ok(self.promise.get())
    }

    /// What replication reads: one frame's worth.
    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> io::Result<Vec<Entry>> {
        self.read(start, end).await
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
        self.promise.set(*vote);
        self.election_timer.pause_during(write(&self.wal, vec![Record::Vote(codec::vote_bytes(vote))])).await
    }

    /// A hint that bounds re-apply after a restart; nobody waits for it and nothing syncs for it.
    async fn save_committed(&mut self, committed: Option<LogId>) -> io::Result<()> {
        self.committed = committed;
        *self.hint.waiting.lock() = committed;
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
        records.extend(self.hint.take());
        for entry in entries {
            if let Some(level) = codec::raised_level(&entry.payload)? {
                let levels = self.levels.clone();
                self.host.spawn_blocking(move || levels.raise(level)).await??;
            }
            records.push(record(&entry));
        }
        let last = match records.last() {
            Some(Record::Entry(last)) => last.index,
            _ => 0,
        };
        let flushed = self.flushed.clone();
        let has_time = records.len() <= SYNCED_HERE_MAX && !flushed.are_others_needed();
        let done = move |result| flushed.here(last, result, callback);
        if has_time {
            self.wal.append_here(records, done);
        } else {
            self.wal.append(records, done);
        }
        Ok(())
    }

    async fn truncate_after(&mut self, last: Option<LogId>) -> io::Result<()> {
        // Waited for: a checkpoint that is taken in next may be on another disk, and durable before it.
        write(&self.wal, vec![Record::TruncateAfter(last.map(|last| last.index))]).await
    }

    async fn purge(&mut self, through: LogId) -> io::Result<()> {
        self.purged = self.purged.max(Some(through));
        // A purge that is lost in a crash is done again at the next checkpoint.
        self.wal.append_lazily(Record::Purged {
            through: through.index,
            position: codec::position_bytes(&through),
        });
        Ok(())
    }
}
