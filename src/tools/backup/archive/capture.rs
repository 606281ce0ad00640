//! Collects a cluster's revisions into segments, for as long as its history continues the chain.

use std::convert::Infallible;
use std::pin::pin;
use std::time::Duration;

use futures::{Stream, StreamExt, stream};
use jiff::{SignedDuration, Timestamp};
use kvorum_client::Client;
use kvorum_core::transfer::{FailureReason as Reason, TransferError};
use kvorum_proto::etcdserverpb::LeaseTimeToLiveRequest;
use kvorum_transfer::feed::{self, Change, Feed, FeedError, Position, Update};
use prost::Message;
use tokio::time::{Instant, MissedTickBehavior, interval, sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::auth::{AuthWatch, Reading};
use super::heads::Heads;
use super::status::Activity;
use super::upload::Queue;
use super::{Archiver, RETRY_DELAY, cluster_times};
use crate::format::ancestry::{Ancestry, ancestry};
use crate::format::layout::{SegmentName, Timeline};
use crate::format::segment::{self, Record, Segment, TIME_RESOLUTION};
use crate::format::witness::Witness;
use crate::member::{Member, access_denied};

/// A segment that takes this much memory is sealed before the flush interval ends.
const SEGMENT_BYTES: usize = 4 << 20;
const CONCURRENT_LEASE_READS: usize = 32;
const TIMELINE_READ_TIMEOUT: Duration = Duration::from_secs(1);
const LEASE_READ_TIMEOUT: Duration = Duration::from_secs(1);
/// How often the cluster's revision is read. It must be well below [`TIME_RESOLUTION`].
const PROBE_INTERVAL: Duration = Duration::from_millis(250);
/// Heartbeats slow down to this while the cluster is idle, because a versioned bucket keeps each of them.
const HEARTBEAT_INTERVAL_MAX: SignedDuration = SignedDuration::from_secs(30);
const IDLE_TIME_PER_HEARTBEAT: u32 = 10;

/// The end of a chain.
pub(super) struct Tip {
    pub revision: i64,
    pub time: Timestamp,
    pub digest: TipDigest,
    pub witness: Witness,
    /// The cluster had acknowledged no later revision at this time.
    pub complete_until: Timestamp,
}

/// The digest of a chain's last revision.
pub(super) enum TipDigest {
    /// Empty if the chain has no revision yet.
    Plain(Vec<u8>),
    /// From an encrypted segment.
    Keyed(Vec<u8>),
}

/// Why a chain cannot continue.
pub(super) struct ChainEnd {
    pub cause: String,
    pub clock_set_back_from: Option<Timestamp>,
}

impl From<String> for ChainEnd {
    fn from(cause: String) -> Self {
        Self { cause, clock_set_back_from: None }
    }
}

enum Disconnect {
    Retry(TransferError),
    ChainEnded(ChainEnd),
}

impl From<FeedError> for Disconnect {
    fn from(error: FeedError) -> Self {
        match error {
            FeedError::Denied(cause) => Disconnect::Retry(access_denied(cause)),
            _ => Disconnect::ChainEnded(error.to_string().into()),
        }
    }
}

pub(super) struct Capture<'a> {
    archiver: &'a Archiver,
    timeline: Timeline,
    away_at: Option<String>,
    witness: Witness,
    queue: Queue,
    auth: &'a AuthWatch,
    /// The segment that is being filled, its name so far, and its size in memory.
    segment: Segment,
    name: SegmentName,
    bytes: usize,
    /// Stands in for the segment's digests until the cluster has sent the tip's revision again.
    keyed_tip: Option<Vec<u8>>,
    sealed_at: Timestamp,
    heads: Heads,
    last_change: Instant,
}

impl<'a> Capture<'a> {
    pub(super) fn new(
        archiver: &'a Archiver,
        member: &Member,
        tip: Tip,
        queue: Queue,
        auth: &'a AuthWatch,
    ) -> Self {
        let (digest, keyed_tip) = match tip.digest {
            TipDigest::Plain(digest) => (digest, None),
            TipDigest::Keyed(digest) => (Vec::new(), Some(digest)),
        };
        Self {
            archiver,
            timeline: member.timeline.clone(),
            away_at: member.away_at.clone(),
            witness: tip.witness,
            queue,
            auth,
            segment: Segment { previous_digest: digest.clone(), last_digest: digest, ..Default::default() },
            name: SegmentName { after: tip.revision, last: tip.revision, time: tip.time },
            bytes: 0,
            keyed_tip,
            sealed_at: tip.time,
            heads: Heads::new(tip.complete_until),
            last_change: Instant::now(),
        }
    }

    /// Returns why the chain cannot continue, or `None` if the archiver is stopping. `first` is the member from
    /// which the tip was read or with which it was compared.
    pub(super) async fn run(mut self, first: Member, stopping: &CancellationToken) -> Option<ChainEnd> {
        let mut first = Some(first);
        loop {
            let result = stopping.run_until_cancelled(self.watch(first.take())).await;
            // If the cluster is lost, this is the only copy of its last writes.
            self.seal(&self.archiver.client).await;
            match result? {
                Err(Disconnect::ChainEnded(end)) => return Some(end),
                Err(Disconnect::Retry(error)) => {
                    self.archiver.monitor.set_error(Activity::Capture, Some(error))
                }
            }
            sleep(RETRY_DELAY).await;
        }
    }

    /// Follows one member until the connection ends.
    async fn watch(&mut self, first: Option<Member>) -> Result<Infallible, Disconnect> {
        let member = match first {
            Some(member) => member,
            None => self.reconnect().await?,
        };
        // Without its leadership ID, the last archived revision is read again, to detect another cluster with the same ID.
        let overlap = i64::from(self.has_digest() && !self.witness.covers(self.name.last));
        let mut feed =
            Feed::after(&member.client, Position { revision: self.name.last - overlap, ..member.position });
        let mut probes = pin!(probe_heads(&member.client));
        let auth = self.auth;
        let mut auth_probes = pin!(auth.probe(&member.client));
        let mut flush = interval(self.archiver.flush_interval);
        flush.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            tokio::select! {
                _ = flush.tick() => if self.is_due() { self.seal(&member.client).await },
                Some((revision, time)) = probes.next() => self.heads.record(revision, time),
                Some(reading) = auth_probes.next() => self.record_auth(reading),
                update = feed.next() => self.apply(&member.client, update?).await?,
            }
        }
    }

    fn has_digest(&self) -> bool {
        !self.segment.last_digest.is_empty() || self.keyed_tip.is_some()
    }

    /// Returns whether this is the digest of the last archived revision.
    fn confirm_last(&mut self, digest: Vec<u8>) -> bool {
        let Some(expected) = self.keyed_tip.take() else { return digest == self.segment.last_digest };
        let is_same =
            self.archiver.store.keys.digest_key().is_some_and(|key| key.of_revision(&digest) == expected);
        if is_same {
            (self.segment.previous_digest, self.segment.last_digest) = (digest.clone(), digest);
        }
        is_same
    }

    async fn reconnect(&mut self) -> Result<Member, Disconnect> {
        let chosen = Member::choose(&self.archiver.client).await;
        // A restore must know of the change that has locked the archiver out.
        if chosen.as_ref().is_err_and(|error| error.reason == Reason::ClusterAccessDenied)
            && let Some(reading) = self.auth.read(&self.archiver.client).await
        {
            self.record_auth(reading);
        }
        let member = chosen.map_err(Disconnect::Retry)?;
        Position { revision: self.name.last, ..member.position }.check_precedes(member.position)?;
        self.check_continuity(&member).await?;
        Ok(member)
    }

    /// A member that may be a clone starts another history.
    fn has_moved(&self, member: &Member) -> bool {
        member.away_at.is_some() && member.away_at != self.away_at
    }

    async fn check_continuity(&mut self, member: &Member) -> Result<(), Disconnect> {
        if self.has_moved(member) {
            let cause = "the member has left its registered peer URL, so it may be a clone".to_owned();
            return Err(Disconnect::ChainEnded(cause.into()));
        }
        self.check_timeline(member.timeline.clone())?;
        let now = Witness::read(&self.archiver.client, member.leaderships.clone()).await;
        let confirmed =
            self.witness.confirm(self.archiver, member, now, self.name.last, self.name.time).await;
        self.witness =
            confirmed.map_err(Disconnect::Retry)?.map_err(|cause| Disconnect::ChainEnded(cause.into()))?;
        Ok(())
    }

    /// Learns who wrote the last revisions. The watch may have died unnoticed, so the response is checked like a new connection.
    async fn update_witness(&mut self, client: &Client) {
        let SegmentName { last, time, .. } = self.name;
        let is_idle_without_ids = self.witness.leaderships.is_none() && self.name.is_heartbeat();
        if self.timeline.epoch.is_empty() || is_idle_without_ids || self.witness.covers(last) {
            return;
        }
        let Ok(Ok(member)) = timeout(TIMELINE_READ_TIMEOUT, Member::choose(client)).await else { return };
        if member.leaderships.is_none()
            || !member.timeline.may_equal(&self.timeline)
            || self.has_moved(&member)
        {
            return;
        }
        let found = member.leaderships;
        if ancestry(found.as_ref(), self.witness.leaderships.as_ref(), last) == Ancestry::Yes {
            self.witness.leaderships = found;
            return;
        }
        let now = Witness::read(&self.archiver.client, found).await;
        if self.witness.check(&now, last, time).is_ok() {
            self.witness = now;
        }
    }

    async fn apply(&mut self, member: &Client, update: Update) -> Result<(), Disconnect> {
        match update {
            // The epoch changes only with a restart, so this check holds until the connection ends.
            Update::Connected { .. } => {
                let found = Member::probe(member.clone()).await.map_err(Disconnect::Retry)?;
                // The start times were compared a moment ago, and an etcd may show none.
                if ancestry(found.leaderships.as_ref(), self.witness.leaderships.as_ref(), self.name.last)
                    == Ancestry::No
                {
                    return self.check_continuity(&found).await;
                }
                return self.check_timeline(found.timeline);
            }
            Update::Interrupted(cause) => {
                return Err(Disconnect::Retry(
                    Reason::ClusterUnavailable.error(format!("the watch failed: {cause}")),
                ));
            }
            Update::Progress { revision, at } => {
                self.advance_time(at)?;
                self.heads.record(revision, self.name.time);
            }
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
            self.seal(member).await;
        }
        Ok(())
    }

    fn check_timeline(&mut self, found: Timeline) -> Result<(), Disconnect> {
        // An upgraded cluster gains an incarnation, but no cluster loses one.
        if self.timeline.may_equal(&found) && found.incarnation.len() >= self.timeline.incarnation.len() {
            self.timeline = found;
            return Ok(());
        }
        let Timeline { cluster_id, epoch, .. } = found;
        let cause =
            format!("the cluster was recreated or recovered, and has ID {cluster_id} and epoch {epoch:?}");
        Err(Disconnect::ChainEnded(cause.into()))
    }

    /// Times in a chain increase. A clock that steps back by more than they can absorb ends the chain.
    fn advance_time(&mut self, now: Timestamp) -> Result<(), Disconnect> {
        if self.name.time.duration_since(now) > TIME_RESOLUTION {
            let cause = format!("the clock went back from {} to {now}", self.name.time);
            return Err(Disconnect::ChainEnded(ChainEnd {
                cause,
                clock_set_back_from: Some(self.name.time),
            }));
        }
        self.name.time = segment::from_micros(now.as_microsecond().max(self.name.time.as_microsecond() + 1));
        Ok(())
    }

    /// Adds revisions, and returns the leases that are new to the segment.
    fn append(&mut self, mut changes: Vec<Change>, received_at: Timestamp) -> Result<Vec<i64>, Disconnect> {
        if changes.first().is_some_and(|change| change.revision == self.name.last)
            && !self.confirm_last(segment::digest(&changes.remove(0).events))
        {
            let cause = format!("revision {} differs from the archived one", self.name.last);
            return Err(Disconnect::ChainEnded(cause.into()));
        }
        let mut leases = Vec::new();
        let Some(last) = changes.last() else { return Ok(leases) };
        self.advance_time(received_at)?;
        (self.name.last, self.segment.last_digest) = (last.revision, segment::digest(&last.events));
        (self.last_change, self.keyed_tip) = (Instant::now(), None);
        for Change { revision, mut events } in changes {
            for pair in events.iter().filter_map(|event| event.kv.as_ref()).filter(|pair| pair.lease != 0) {
                self.segment.lease_ttls.entry(pair.lease).or_insert_with(|| {
                    leases.push(pair.lease);
                    0
                });
            }
            events.shrink_to_fit();
            let not_before = self.heads.not_before(revision).as_microsecond();
            let record = Record { revision, received: self.name.time.as_microsecond(), events, not_before };
            self.bytes += record.encoded_len() + size_of_val(record.events.as_slice());
            self.segment.records.push(record);
        }
        Ok(leases)
    }

    fn is_due(&self) -> bool {
        let idle = SignedDuration::try_from(self.last_change.elapsed() / IDLE_TIME_PER_HEARTBEAT);
        let pause = idle.unwrap_or(SignedDuration::MAX).min(HEARTBEAT_INTERVAL_MAX);
        !self.name.is_heartbeat() || self.name.time.duration_since(self.sealed_at) >= pause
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

    fn record_auth(&self, Reading { version, has_new_rules }: Reading) {
        if has_new_rules {
            self.queue.push_rules();
        }
        if self.auth.advance(version) {
            self.queue.push_auth(version);
        }
    }

    /// Queues the segment if it extends the chain. It is cancel-safe, and waits while the queue is full.
    async fn seal(&mut self, client: &Client) {
        if self.name.time == self.sealed_at {
            return;
        }
        if (!self.name.is_heartbeat() || self.auth.get().is_none())
            && let Some(reading) = self.auth.read(client).await
        {
            self.record_auth(reading);
        }
        let unknown =
            self.segment.lease_ttls.iter().filter(|(_, ttl)| **ttl == 0).map(|(id, _)| *id).collect();
        self.read_ttls(client, unknown).await;
        self.update_witness(client).await;
        cluster_times::fill_gaps(client, &self.witness, &mut self.segment).await;
        self.witness.update_tail(&self.segment.records, self.name.last, &self.archiver.store.keys);
        self.segment.witness = Some(self.witness.up_to(self.name.last));
        self.segment.complete_until = self.heads.not_before(self.name.last + 1).as_microsecond();
        let bytes = self.segment.encode_for(self.name, &self.archiver.store.keys);
        self.queue.push(self.name, bytes, self.segment.gaps()).await;
        self.segment.previous_digest.clone_from(&self.segment.last_digest);
        self.segment.records.clear();
        self.segment.lease_ttls.clear();
        (self.name.after, self.sealed_at, self.bytes) = (self.name.last, self.name.time, 0);
    }
}

/// Yields the cluster's revision with the time before it was read. The feed reports a failing member.
fn probe_heads(member: &Client) -> impl Stream<Item = (i64, Timestamp)> {
    stream::repeat(()).filter_map(move |()| async move {
        sleep(PROBE_INTERVAL).await;
        let time = Timestamp::now();
        Some((feed::head(member).await.ok()?.revision, time))
    })
}
