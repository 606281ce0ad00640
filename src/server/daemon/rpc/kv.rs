//! The KV service: reads, writes, transactions, compaction.
//!
//! A write checks the quota and is proposed. A read waits for a read index unless it is serializable. A read that
//! may be large runs on the blocking pool, so that it does not delay other requests.

use std::num::NonZero;
use std::sync::Arc;
use std::time::Instant;

use futures::{Stream, StreamExt, stream};
use kvorum_core::types::Revision;
use kvorum_proto::etcdserverpb as pb;
use kvorum_state::apply::{Command, Outcome};
use kvorum_state::mvcc::{self, KeyRange, Op, RangeOp, RangeResult, Store, TxnOp, TxnResult};
use kvorum_telemetry::metrics::Metrics;
use prost::Message;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tonic::{Response, Status};

use super::consensus::{Consensus, wrong_outcome};
use super::dispatch::Call;
use super::encoding::offload_if_large;
use super::header::Headers;
use super::quota::{self, Quota};
use super::{answer, parse, status};

/// So few keys are read in place, which takes a tenth of a millisecond at most, ...
const KEYS_READ_IN_PLACE: usize = 500;
/// ... unless they may be large.
const BYTES_READ_IN_PLACE: u64 = 4 << 20;
/// Keys in the first message of a RangeStream, as in etcd.
const FIRST_CHUNK_KEYS: i64 = 10;

pub(super) struct Kv {
    headers: Headers,
    consensus: Consensus,
    store: Store,
    quota: Quota,
    metrics: Metrics,
    txn_ops_max: usize,
    request_bytes_max: usize,
    /// Large reads at a time: more would only share the processors.
    large_reads: Arc<Semaphore>,
}

impl Kv {
    pub(super) fn new(
        headers: Headers,
        quota: Quota,
        consensus: Consensus,
        txn_ops_max: usize,
        request_bytes_max: usize,
    ) -> Self {
        let metrics = consensus.metrics.clone();
        let store = headers.state.store().clone();
        let processors = std::thread::available_parallelism().map_or(1, NonZero::get);
        let large_reads = Arc::new(Semaphore::new(processors));
        Kv { headers, consensus, store, quota, metrics, txn_ops_max, request_bytes_max, large_reads }
    }

    pub(super) async fn range(
        self: Arc<Self>,
        call: Call<pb::RangeRequest>,
    ) -> Result<Response<pb::RangeResponse>, Status> {
        let op = parse::range(call.message).map_err(status::of_invalid)?;
        if !op.serializable {
            self.consensus.read_index().await?;
        }
        if !self.may_be_large(&op.range) {
            let result = self.read(&op, Store::range)?;
            return Ok(answer::range(self.headers.at(result.revision), result).into());
        }
        let this = self.clone();
        self.run_large_read(move |permit| {
            let result = this.read(&op, Store::range)?;
            offload_if_large(answer::range(this.headers.at(result.revision), result), Some(permit))
        })
        .await
    }

    pub(super) async fn range_stream(
        self: Arc<Self>,
        call: Call<pb::RangeRequest>,
    ) -> Result<impl Stream<Item = Result<pb::RangeStreamResponse, Status>>, Status> {
        let op = parse::range(call.message).map_err(status::of_invalid)?;
        parse::range_is_streamable(&op).map_err(Status::unimplemented)?;
        if !op.serializable {
            self.consensus.read_index().await?;
        }
        let mut chunks = stream::try_unfold(Chunks::new(self, op), Chunks::next).boxed();
        // The first chunk fixes the revision, so it must be read before the dispatcher's second access check.
        let first = chunks.next().await;
        Ok(stream::iter(first).chain(chunks))
    }

    pub(super) async fn put(self: Arc<Self>, call: Call<pb::PutRequest>) -> Result<pb::PutResponse, Status> {
        self.quota.admit(quota::cost_of_put(&call.message)).await?;
        let op = parse::put(call.message).map_err(status::of_invalid)?;
        match self.consensus.propose(&call.caller, Command::Put(op)).await? {
            Outcome::Put(result) => Ok(answer::put(self.headers.at(result.revision), result)),
            _ => Err(wrong_outcome("put")),
        }
    }

    pub(super) async fn delete_range(
        self: Arc<Self>,
        call: Call<pb::DeleteRangeRequest>,
    ) -> Result<Response<pb::DeleteRangeResponse>, Status> {
        let op = parse::delete_range(call.message).map_err(status::of_invalid)?;
        match self.consensus.propose(&call.caller, Command::DeleteRange(op)).await? {
            Outcome::DeleteRange(result) => {
                offload_if_large(answer::delete_range(self.headers.at(result.revision), result), None)
            }
            _ => Err(wrong_outcome("delete range")),
        }
    }

    pub(super) async fn txn(
        self: Arc<Self>,
        call: Call<pb::TxnRequest>,
    ) -> Result<Response<pb::TxnResponse>, Status> {
        self.quota.admit(quota::cost_of_txn(&call.message)).await?;
        let is_read_only = parse::txn_is_read_only(&call.message);
        let op = parse::txn(call.message, self.txn_ops_max).map_err(status::of_invalid)?;
        let result = if is_read_only {
            self.read_txn(op).await?
        } else {
            match self.consensus.propose(&call.caller, Command::Txn(op)).await? {
                Outcome::Txn(result) => result,
                _ => return Err(wrong_outcome("txn")),
            }
        };
        offload_if_large(answer::txn(self.headers.at(result.revision), result), None)
    }

    async fn read_txn(self: &Arc<Self>, op: TxnOp) -> Result<TxnResult, Status> {
        if !parse::txn_is_serializable(&op) {
            self.consensus.read_index().await?;
        }
        let ranges = op.success.iter().chain(&op.failure).filter_map(|op| match op {
            Op::Range(range) => Some(&range.range),
            Op::Put(_) | Op::Delete(_) | Op::Txn(_) => None,
        });
        self.metrics.mvcc.range.inc_by(ranges.clone().count() as u64);
        let mut ranges = ranges.chain(op.compares.iter().map(|compare| &compare.range));
        if !ranges.any(|range| self.may_be_large(range)) {
            return self.store.read_txn(&op).map_err(status::of_store);
        }
        let this = self.clone();
        self.run_large_read(move |_permit| this.store.read_txn(&op).map_err(status::of_store)).await
    }

    pub(super) async fn compact(
        self: Arc<Self>,
        call: Call<pb::CompactionRequest>,
    ) -> Result<pb::CompactionResponse, Status> {
        let revision = Revision(call.message.revision);
        let physical = call.message.physical;
        self.consensus.propose(&call.caller, Command::Compact { revision, physical }).await?;
        if physical {
            let store = self.store.clone();
            // Waits for running reads; a panic of it has been reported where it happened.
            let _ = tokio::task::spawn_blocking(move || store.finish_compaction()).await;
        }
        Ok(pb::CompactionResponse { header: self.headers.now() })
    }

    /// `range` is [`Store::range`] or [`Store::range_piece`].
    fn read(
        &self,
        op: &RangeOp,
        range: fn(&Store, &RangeOp) -> Result<RangeResult, mvcc::Error>,
    ) -> Result<RangeResult, Status> {
        let begun = Instant::now();
        let result = range(&self.store, op);
        let took = begun.elapsed();
        self.metrics.mvcc.ranged(result.is_ok(), took);
        self.metrics.server.worked("read-only range", took);
        result.map_err(status::of_store)
    }

    fn may_be_large(&self, range: &KeyRange) -> bool {
        let store = &self.store;
        !matches!(range, KeyRange::One(_))
            && (store.size_in_use_in_bytes() > BYTES_READ_IN_PLACE
                || store.looks_at_more(range, KEYS_READ_IN_PLACE))
    }

    /// Runs a read on the blocking pool. The next large read may start when `read` drops its permit.
    async fn run_large_read<T: Send + 'static>(
        &self,
        read: impl FnOnce(OwnedSemaphorePermit) -> Result<T, Status> + Send + 'static,
    ) -> Result<T, Status> {
        let permit = self.large_reads.clone().acquire_owned().await.map_err(|_| status::stopped())?;
        let result = tokio::task::spawn_blocking(move || read(permit)).await;
        result.unwrap_or_else(|_| Err(status::broken("reading the range")))
    }
}

/// A range that is read and sent piece by piece, all of it at the first piece's revision.
struct Chunks {
    kv: Arc<Kv>,
    /// What is left to read; None when all is sent.
    rest: Option<RangeOp>,
    /// Keys that were sent, and that may still be sent.
    sent: i64,
    left: i64,
    /// The store's revision when the stream began.
    begun: Option<Revision>,
}

impl Chunks {
    fn new(kv: Arc<Kv>, mut op: RangeOp) -> Self {
        let left = if op.limit > 0 { op.limit } else { i64::MAX };
        // A chunk resumes after the last key sent, so a range that is not in key order goes in one message.
        op.sort = op.sort.filter(|sort| sort.target != mvcc::SortTarget::Key);
        op.limit = if op.sort.is_some() { left } else { FIRST_CHUNK_KEYS.min(left) };
        Chunks { kv, rest: Some(op), sent: 0, left, begun: None }
    }

    async fn next(mut self) -> Result<Option<(pb::RangeStreamResponse, Self)>, Status> {
        let Some(op) = self.rest.take() else { return Ok(None) };
        let kv = self.kv.clone();
        // Only where the client's limit cuts are there keys to be counted that are never sent.
        let range = if op.limit == self.left { Store::range } else { Store::range_piece };
        let (op, result) = if kv.may_be_large(&op.range) {
            let this = kv.clone();
            kv.run_large_read(move |_permit| this.read(&op, range).map(|result| (op, result))).await?
        } else {
            let result = kv.read(&op, range)?;
            (op, result)
        };
        let message = self.advance(op, result);
        Ok(Some((pb::RangeStreamResponse { range_response: Some(message) }, self)))
    }

    fn advance(&mut self, mut op: RangeOp, result: RangeResult) -> pb::RangeResponse {
        let revision = *self.begun.get_or_insert(result.revision);
        let count = self.sent + result.count;
        self.sent += result.kvs.len() as i64;
        self.left -= result.kvs.len() as i64;
        let is_last = !result.more || self.left == 0 || op.count_only;
        let last_key = result.kvs.last().map(|kv| kv.key.clone());
        let mut message = answer::range(None, result);
        message.count = 0;
        if let (false, Some(last_key)) = (is_last, last_key) {
            message.more = false;
            op.limit = chunk_limit(op.limit, message.encoded_len(), self.kv.request_bytes_max).min(self.left);
            op.range = after(op.range, &last_key);
            if op.revision <= Revision(0) {
                op.revision = revision;
            }
            self.rest = Some(op);
        } else {
            message.header = self.kv.headers.at(revision);
            message.count = count;
        }
        message
    }
}

/// Keeps a message within half to double the size that one request may have.
fn chunk_limit(limit: i64, bytes: usize, target_bytes: usize) -> i64 {
    let limit = if bytes < target_bytes / 2 {
        limit.saturating_mul(2)
    } else if bytes > target_bytes.saturating_mul(2) {
        limit / 2
    } else {
        limit
    };
    limit.max(1)
}

/// The part of `range` behind `key`.
fn after(range: KeyRange, key: &[u8]) -> KeyRange {
    let mut next = Vec::with_capacity(key.len() + 1);
    next.extend_from_slice(key);
    next.push(0);
    match range {
        KeyRange::One(_) => KeyRange::Span(next.clone().into(), next.into()),
        KeyRange::Span(_, end) => KeyRange::Span(next.into(), end),
        KeyRange::From(_) => KeyRange::From(next.into()),
    }
}
