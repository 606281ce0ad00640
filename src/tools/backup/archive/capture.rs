//! Collects a cluster's revisions into segments, for as long as its history continues the chain.

use std::convert::Infallible;
use std::time::Duration;

use futures::{StreamExt, stream};
use jiff::Timestamp;
use kvorum_client::Client;
use kvorum_core::transfer::{FailureReason as Reason, TransferError};
use kvorum_proto::etcdserverpb::LeaseTimeToLiveRequest;
use prost::Message;
use tokio::time::{MissedTickBehavior, interval, sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::segment::{self, Record, Segment};
use super::status::Activity;
use super::upload::Queue;
use super::{Archiver, RETRY_DELAY};
use crate::feed::{Change, Feed, FeedError, Position, Update};
use crate::layout::{SegmentName, Timeline};
use crate::member::{Member, access_denied};

/// A segment that takes this much memory is sealed before the flush interval ends.
const SEGMENT_BYTES: usize = 4 << 20;
const CONCURRENT_LEASE_READS: usize = 32;
const LEASE_READ_TIMEOUT: Duration = Duration::from_secs(1);

/// The end of a chain.
pub(super) struct Tip {
    pub revision: i64,
    pub time: Timestamp,
    pub digest: Vec<u8>,
}

enum Disconnect {
    Retry(TransferError),
    ChainEnded(String),
}

impl From<FeedError> for Disconnect {
    fn from(error: FeedError) -> Self {
        match error {
            FeedError::Denied(cause) => Disconnect::Retry(access_denied(cause)),
            _ => Disconnect::ChainEnded(error.to_string()),
        }
    }
}

pub(super) struct Capture<'a> {
    archiver: &'a Archiver,
    timeline: &'a Timeline,
    queue: Queue,
    /// The segment that is being filled, its name so far, and its size in memory.
    segment: Segment,
    name: SegmentName,
    bytes: usize,
    sealed_at: Timestamp,
}

impl<'a> Capture<'a> {
    pub(super) fn new(archiver: &'a Archiver, timeline: &'a Timeline, tip: Tip, queue: Queue) -> Self {
        let name = SegmentName { after: tip.revision, last: tip.revision, time: tip.time };
        let segment = Segment { last_digest: tip.digest, ..Default::default() };
        Self { archiver, timeline, queue, segment, name, bytes: 0, sealed_at: tip.time }
    }

    /// Returns why the chain cannot continue, or `None` if the archiver is stopping.
    pub(super) async fn run(mut self, stopping: &CancellationToken) -> Option<String> {
        loop {
            let result = stopping.run_until_cancelled(self.watch()).await;
            // If the cluster is lost, this is the only copy of its last writes.
            self.seal().await;
            match result? {
                Err(Disconnect::ChainEnded(cause)) => return Some(cause),
                Err(Disconnect::Retry(error)) => {
                    self.archiver.monitor.set_error(Activity::Capture, Some(error))
                }
            }
            sleep(RETRY_DELAY).await;
        }
    }

    /// Follows one member until the connection ends.
    async fn watch(&mut self) -> Result<Infallible, Disconnect> {
        let member = Member::choose(&self.archiver.client).await.map_err(Disconnect::Retry)?;
        Position { revision: self.name.last, ..member.position }.check_precedes(member.position)?;
        // The last archived revision is read again, to detect a recreated cluster with the same ID.
        let overlap = i64::from(!self.segment.last_digest.is_empty());
        let mut feed =
            Feed::after(&member.client, Position { revision: self.name.last - overlap, ..member.position });
        let mut flush = interval(self.archiver.flush_interval);
        flush.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            tokio::select! {
                _ = flush.tick() => self.seal().await,
                update = feed.next() => self.apply(&member.client, update?).await?,
            }
        }
    }

    async fn apply(&mut self, member: &Client, update: Update) -> Result<(), Disconnect> {
        match update {
            // The epoch changes only with a restart, so this check holds until the connection ends.
            Update::Connected { .. } => return self.check_timeline(member).await,
            Update::Interrupted(cause) => {
                return Err(Disconnect::Retry(
                    Reason::ClusterUnavailable.error(format!("the watch failed: {cause}")),
                ));
            }
            Update::Progress { at, .. } => self.advance_time(at),
            Update::Changes { changes, received_at } => {
                let leases = self.append(changes, received_at)?;
                self.read_ttls(member, leases).await;
            }
        }
        self.archiver.monitor.set_error(Activity::Capture, None);
        // The first window opens only after two uploads, which must not take two long intervals.
        let is_awaited = self.archiver.monitor.is_upload_awaited()
            && self.name.time.as_second() > self.sealed_at.as_second();
        if self.bytes >= SEGMENT_BYTES || is_awaited {
            self.seal().await;
        }
        Ok(())
    }

    async fn check_timeline(&self, member: &Client) -> Result<(), Disconnect> {
        let found = Member::probe(member.clone()).await.map_err(Disconnect::Retry)?.timeline;
        if found == *self.timeline {
            return Ok(());
        }
        Err(Disconnect::ChainEnded(format!(
            "the cluster now has ID {} and epoch {:?}",
            found.cluster_id, found.epoch
        )))
    }

    /// Times in a chain increase even if the clock steps back.
    fn advance_time(&mut self, now: Timestamp) {
        let time = now.as_microsecond().max(self.name.time.as_microsecond() + 1);
        self.name.time = Timestamp::from_microsecond(time).unwrap_or(now);
    }

    /// Adds revisions, and returns the leases that are new to the segment.
    fn append(&mut self, mut changes: Vec<Change>, received_at: Timestamp) -> Result<Vec<i64>, Disconnect> {
        if changes.first().is_some_and(|change| change.revision == self.name.last)
            && segment::digest(&changes.remove(0).events) != self.segment.last_digest
        {
            return Err(Disconnect::ChainEnded(format!(
                "revision {} differs from the archived one",
                self.name.last
            )));
        }
        let mut leases = Vec::new();
        let Some(last) = changes.last() else { return Ok(leases) };
        (self.name.last, self.segment.last_digest) = (last.revision, segment::digest(&last.events));
        self.advance_time(received_at);
        for Change { revision, mut events } in changes {
            for pair in events.iter().filter_map(|event| event.kv.as_ref()).filter(|pair| pair.lease != 0) {
                self.segment.lease_ttls.entry(pair.lease).or_insert_with(|| {
                    leases.push(pair.lease);
                    0
                });
            }
            events.shrink_to_fit();
            let record = Record { revision, received: self.name.time.as_microsecond(), events };
            self.bytes += record.encoded_len() + size_of_val(record.events.as_slice());
            self.segment.records.push(record);
        }
        Ok(leases)
    }

    /// Gives up at the first failure, because the revisions matter more than the TTLs.
    async fn read_ttls(&mut self, client: &Client, leases: Vec<i64>) {
        let mut responses = stream::iter(leases)
            .map(async |id| client.call(&LeaseTimeToLiveRequest { id, keys: false }).await)
            .buffer_unordered(CONCURRENT_LEASE_READS);
        while let Ok(Some(Ok(lease))) = timeout(LEASE_READ_TIMEOUT, responses.next()).await {
            self.segment
                .lease_ttls
                .insert(lease.id, if lease.granted_ttl > 0 { lease.granted_ttl } else { -1 });
        }
    }

    /// Queues the segment if it extends the chain. It is cancel-safe, and waits while the queue is full.
    async fn seal(&mut self) {
        if self.name.time == self.sealed_at {
            return;
        }
        let unknown =
            self.segment.lease_ttls.iter().filter(|(_, ttl)| **ttl == 0).map(|(id, _)| *id).collect();
        self.read_ttls(&self.archiver.client, unknown).await;
        self.queue.push(self.name, self.segment.compress()).await;
        self.segment.records.clear();
        self.segment.lease_ttls.clear();
        (self.name.after, self.sealed_at, self.bytes) = (self.name.last, self.name.time, 0);
    }
}
