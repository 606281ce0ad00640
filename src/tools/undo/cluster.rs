//! Reads the revisions that a cluster has not compacted. It uses only ranges and watches of the selected keys, so
//! permission to read those keys is enough.

use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use jiff::Timestamp;
use kvorum_backup::past::{KeyRange, from_event};
use kvorum_client::{Client, Code, Error};
use kvorum_core::transfer::{FailureReason as Reason, TransferError};
use kvorum_proto::mvccpb::KeyValue;
use kvorum_proto::{etcdserverpb as pb, kvorumpb};
use kvorum_transfer::feed::{Position, is_denied};
use tokio::time::{Instant, sleep, timeout};

use crate::continuity::parse_start_time;
use crate::{Coverage, Result, Searched, Source, Version};

const PAGE_BYTES: usize = 4 << 20;
const PAGE_KEYS_FIRST: usize = 16;
const PAGE_KEYS_MAX: usize = 2000;
const SAMPLED_KEYS: i64 = 256;
/// A larger page is refused, and requested again with fewer keys.
const RESPONSE_BYTES_MAX: usize = 32 << 20;

/// etcd before 3.4.31 and 3.5.13 reports progress ahead of the events that it covers, and sends those within 100 ms.
/// So a watch must also stay silent for this long.
const SILENCE: Duration = Duration::from_millis(250);
const STALL_TIMEOUT: Duration = Duration::from_secs(60);
const RECONNECTS_MAX: usize = 5;
const MEMBER_TIMEOUT: Duration = Duration::from_secs(3);
pub(crate) const RETRY_DELAY: Duration = Duration::from_millis(250);
/// Outlasts an election or the restart of a member.
pub(crate) const RETRY_TIME: Duration = Duration::from_secs(30);

pub(crate) struct Cluster {
    pub client: Client,
    /// A key that the user may read.
    probe: Bytes,
    /// The position when the command started. It is what "now" means.
    pub start: Position,
}

/// Why a watch ended before its last revision.
enum Break {
    Compacted(i64),
    Failed(TransferError),
}

impl From<Error> for Break {
    fn from(error: Error) -> Self {
        Break::Failed(read_error(error))
    }
}

impl Cluster {
    /// Fails unless the user may read the whole range.
    pub(crate) async fn open(client: Client, range: &KeyRange) -> Result<Self> {
        let request = pb::RangeRequest { count_only: true, ..range_request(range, 0) };
        let start = position(client.range(&request).await.map_err(read_error)?);
        Ok(Self { client, probe: request.key, start })
    }

    pub(crate) async fn head(&self) -> Result<Position> {
        self.probe_at(0).await.map(position).map_err(read_error)
    }

    /// Returns a time since which one of the endpoints has run, if any serves its metrics.
    pub(crate) async fn read_start_time(&self) -> Option<Timestamp> {
        let request = pb::RangeRequest { key: self.probe.clone(), count_only: true, ..Default::default() };
        let read = async |member: Client| {
            // A member that was left over from before a rollback has no quorum for this read.
            self.start.check_precedes(position(member.range(&request).await.ok()?)).ok()?;
            parse_start_time(&String::from_utf8_lossy(&member.http_get("/metrics").await.ok()?.body))
        };
        let client = self.client.clone().patient(false).with_call_timeout(MEMBER_TIMEOUT);
        join_all(client.each().map(read)).await.into_iter().flatten().min()
    }

    async fn probe_at(&self, revision: i64) -> Result<pb::RangeResponse, Error> {
        let key = self.probe.clone();
        self.client.range(&pb::RangeRequest { key, revision, count_only: true, ..Default::default() }).await
    }

    /// Returns the first revision from `revision` on that can still be read.
    pub(crate) async fn first_readable(&self, revision: i64) -> Result<i64> {
        match self.probe_at(revision).await {
            Err(error) if is_compacted(&error) => {}
            result => return result.map(|_| revision).map_err(read_error),
        }
        let (range, mut reached) = (KeyRange { start: self.probe.to_vec(), end: Vec::new() }, revision - 1);
        match self.watch(&range, &mut reached, revision, &mut drop).await {
            Err(Break::Compacted(compacted)) => Ok(compacted),
            Err(Break::Failed(error)) => Err(error),
            Ok(()) => Err(unavailable("the members disagree about the last compaction")),
        }
    }

    /// Returns the version of a key at a revision, or at the current one for 0.
    pub(crate) async fn get(&self, key: &Bytes, revision: i64) -> Result<Option<Version>, Error> {
        let request = pb::RangeRequest { key: key.clone(), revision, ..Default::default() };
        Ok(self.client.range(&request).await?.kvs.first().map(Version::of))
    }

    /// Returns a key that existed at `revision`, and preferably was written shortly before it. It looks only at the
    /// first keys, because etcd loads every value for a filtered range. It finds none without permission for all keys.
    pub(crate) async fn find_key_older_than(&self, revision: i64) -> Result<Option<Version>> {
        let all = range_request(&KeyRange { start: vec![0], end: vec![0] }, 0);
        let request = pb::RangeRequest { limit: SAMPLED_KEYS, keys_only: true, ..all };
        let pairs = match self.client.range(&request).await {
            Err(error) if is_denied(&error) => return Ok(None),
            page => page.map_err(read_error)?.kvs,
        };
        let old = pairs.iter().filter(|pair| pair.create_revision <= revision);
        match old.max_by_key(|pair| (pair.mod_revision <= revision, pair.mod_revision)) {
            Some(pair) => self.get(&pair.key, 0).await.map_err(read_error),
            None => Ok(None),
        }
    }

    /// Visits the keys at a revision, or the current ones for 0. Returns false if the revision is compacted, which can
    /// happen after some keys.
    pub(crate) async fn read(
        &self,
        range: &KeyRange,
        revision: i64,
        mut visit: impl FnMut(&KeyValue) -> Result<()>,
    ) -> Result<bool> {
        let client = self.client.clone().with_message_limits(RESPONSE_BYTES_MAX, RESPONSE_BYTES_MAX);
        let (mut request, mut limit) = (range_request(range, revision), PAGE_KEYS_FIRST);
        loop {
            request.limit = limit as i64;
            let reader = if limit == 1 { &self.client } else { &client };
            let page = match reader.range(&request).await {
                Err(error) if is_compacted(&error) => return Ok(false),
                Err(error) if is_too_large(&error) && limit > 1 => {
                    limit = limit.div_ceil(8);
                    continue;
                }
                page => page.map_err(read_error)?,
            };
            page.kvs.iter().try_for_each(&mut visit)?;
            let Some(last) = page.kvs.last().filter(|_| page.more) else { return Ok(true) };
            request.key = [&last.key[..], &[0]].concat().into();
            let bytes: usize = page.kvs.iter().map(|pair| pair.key.len() + pair.value.len()).sum();
            limit = (PAGE_BYTES * page.kvs.len() / bytes.max(1)).clamp(1, PAGE_KEYS_MAX.min(4 * limit));
        }
    }

    /// Visits the changes in the requested revisions in order, as far as the cluster has them.
    pub(crate) async fn search(
        &self,
        range: &KeyRange,
        coverage: &mut Coverage,
        visit: &mut impl FnMut(Version),
    ) -> Result<()> {
        let (first, last) = (coverage.requested.first, coverage.requested.last);
        if first > last {
            return Ok(());
        }
        // A compaction removes the deletions of its own revision, so the watch starts after that.
        let (mut reached, mut failures) = (self.first_readable(first - 1).await?, 0);
        while reached < last {
            let first = reached + 1;
            let result = self.watch(range, &mut reached, last, visit).await;
            coverage.add([Searched { source: Source::Cluster, first, last: reached }]);
            match result {
                Ok(()) => {}
                Err(Break::Compacted(compacted)) => reached = compacted.max(first),
                Err(Break::Failed(error)) if error.reason.is_transient() && failures < RECONNECTS_MAX => {
                    failures += 1;
                    sleep(SILENCE).await;
                }
                Err(Break::Failed(error)) => return Err(error),
            }
        }
        Ok(())
    }

    /// Visits every change after `reached` in order, and returns only if it cannot.
    pub(crate) async fn follow(
        &self,
        range: &KeyRange,
        mut reached: i64,
        mut visit: impl FnMut(Version),
    ) -> TransferError {
        let mut outage: Option<(i64, Instant)> = None;
        loop {
            // A compaction removes the deletions of its own revision, and a watch from there does not report that.
            let result = match self.probe_at(reached).await {
                Ok(_) => self.watch(range, &mut reached, i64::MAX, &mut visit).await,
                Err(error) if is_compacted(&error) => Err(Break::Compacted(reached)),
                Err(error) => Err(error.into()),
            };
            let Err(Break::Failed(error)) = result else {
                return unavailable(format!("revision {reached} has been compacted"));
            };
            outage = outage.filter(|(revision, _)| *revision == reached);
            let (_, since) = outage.get_or_insert((reached, Instant::now()));
            if !error.reason.is_transient() || since.elapsed() > RETRY_TIME {
                return error;
            }
            sleep(RETRY_DELAY).await;
        }
    }

    /// Visits whole revisions after `reached`, and advances it up to `last`.
    async fn watch(
        &self,
        range: &KeyRange,
        reached: &mut i64,
        last: i64,
        visit: &mut impl FnMut(Version),
    ) -> Result<(), Break> {
        let request = pb::WatchCreateRequest {
            key: range.start.clone().into(),
            range_end: range.end.clone().into(),
            start_revision: *reached + 1,
            fragment: !self.is_etcd().await,
            ..Default::default()
        };
        let stalled =
            || Break::Failed(unavailable(format!("the watch made no progress for {STALL_TIMEOUT:?}")));
        let mut stream =
            timeout(STALL_TIMEOUT, self.client.watch(request)).await.map_err(|_| stalled())??;
        let (mut pending, mut is_in_sync, mut last_event) = (Vec::new(), false, Instant::now());
        while *reached < last {
            let Ok(response) = timeout(SILENCE, stream.next()).await else {
                if is_in_sync {
                    *reached = last;
                } else if last_event.elapsed() > STALL_TIMEOUT {
                    return Err(stalled());
                }
                // A member ignores the request while the watch is behind.
                stream.progress();
                continue;
            };
            let response =
                response.ok_or_else(|| Break::Failed(unavailable("the member closed the watch")))??;
            check_canceled(&response)?;
            if response.events.is_empty() && !response.created {
                is_in_sync = pending.is_empty() && response.header.unwrap_or_default().revision >= last;
                continue;
            }
            (is_in_sync, last_event) = (false, Instant::now());
            pending.extend(response.events.into_iter().filter_map(from_event).map(|pair| Version::of(&pair)));
            if !response.fragment {
                *reached = pending.last().map_or(*reached, |version| version.revision.min(last));
                pending.drain(..).filter(|version| version.revision <= last).for_each(&mut *visit);
                stream.progress();
            }
        }
        Ok(())
    }

    /// etcd has no standby service. It needs minutes to fragment a large deletion, so it is not asked to.
    async fn is_etcd(&self) -> bool {
        let status = self.client.call(&kvorumpb::StatusRequest {}).await;
        status.is_err_and(|error| error.code() == Some(Code::Unimplemented))
    }
}

fn check_canceled(response: &pb::WatchResponse) -> Result<(), Break> {
    if response.compact_revision > 0 {
        Err(Break::Compacted(response.compact_revision))
    } else if response.canceled {
        Err(Break::Failed(unavailable(format!("the member canceled the watch: {}", response.cancel_reason))))
    } else {
        Ok(())
    }
}

fn range_request(range: &KeyRange, revision: i64) -> pb::RangeRequest {
    let (key, range_end) = (range.start.clone().into(), range.end.clone().into());
    pb::RangeRequest { key, range_end, revision, ..Default::default() }
}

fn position(response: pb::RangeResponse) -> Position {
    let header = response.header.unwrap_or_default();
    Position { cluster_id: header.cluster_id, revision: header.revision }
}

pub(crate) fn is_compacted(error: &Error) -> bool {
    error.text().is_some_and(|text| text.contains("required revision has been compacted"))
}

/// Returns whether the client, gRPC or the server refused a message because of its size.
pub(crate) fn is_too_large(error: &Error) -> bool {
    matches!(error, Error::TooLarge { .. })
        || error.text().is_some_and(|text| text.contains("too large") || text.contains("larger than max"))
}

pub(crate) fn read_error(error: Error) -> TransferError {
    if is_denied(&error) {
        return Reason::ClusterAccessDenied
            .error(format!("cannot read the keys: {error}; use a user who may read all of them"));
    }
    unavailable(error)
}

fn unavailable(cause: impl std::fmt::Display) -> TransferError {
    Reason::ClusterUnavailable.error(format!("cannot read from the cluster: {cause}"))
}
