//! The KV service: reads, writes, transactions, compaction.
//!
//! A write checks the quota and is proposed. A read waits for a read index unless it is serializable.
//! It runs on the API thread only if it is short and its values are cached; see `reads` for the other case.

use std::sync::Arc;
use std::time::Instant;

use futures::{Stream, StreamExt, TryStreamExt, stream};
use kvorum_core::types::Revision;
use kvorum_proto::etcdserverpb as pb;
use kvorum_state::apply::{Command, Outcome};
use kvorum_state::mvcc::{
    self, DeleteResult, Entry, KeyRange, Op, PlannedDelete, PlannedRange, RangeOp, SortTarget, Store, TxnOp,
    TxnResult,
};
use kvorum_telemetry::metrics::Metrics;
use prost::Message;
use tonic::{Response, Status};

use super::consensus::{Consensus, wrong_outcome};
use super::quota::{self, Quota};
use super::range_stream::Cursor;
use super::tenant_quota::Write;
use crate::rpc::limits::memory::pressure;
use crate::rpc::limits::reads::{Frames, LazyMessage, Plan, Reads, Reservation, SMALL_BYTES};
use crate::rpc::limits::shares::Line;
use crate::rpc::pipeline::admission::Kind;
use crate::rpc::pipeline::dispatch::Call;
use crate::rpc::pipeline::encoding::{Outgoing, offload_if_large, summarized_frames, unary_from_frames};
use crate::rpc::wire::header::Headers;
use crate::rpc::wire::{parse, responses, status};

pub(super) struct Kv {
    headers: Headers,
    consensus: Consensus,
    store: Store,
    quota: Quota,
    metrics: Metrics,
    txn_ops_max: usize,
    request_bytes_max: usize,
    reads: Arc<Reads>,
}

impl Kv {
    pub(super) fn new(
        headers: Headers,
        quota: Quota,
        consensus: Consensus,
        reads: Arc<Reads>,
        txn_ops_max: usize,
        request_bytes_max: usize,
    ) -> Self {
        let metrics = consensus.metrics.clone();
        let store = headers.state.store().clone();
        Kv { headers, consensus, store, quota, metrics, txn_ops_max, request_bytes_max, reads }
    }

    pub(super) async fn range(
        self: Arc<Self>,
        call: Call<pb::RangeRequest>,
    ) -> Result<Response<pb::RangeResponse>, Status> {
        let op = parse::range(call.message).map_err(status::of_invalid)?;
        if !op.serializable {
            self.consensus.read_index().await?;
        }
        // One read index releases many reads at once.
        pressure::pace().await;
        let started = Instant::now();
        let planned = self.try_plan(&op, true, started)?;
        if let Some(result) =
            planned.as_ref().filter(|planned| is_small(&planned.entries)).and_then(PlannedRange::load_cached)
        {
            self.record_range(true, started);
            return Ok(responses::range(self.headers.at(result.revision), result).into());
        }
        let sending = self.send_range(call.caller.line(), op, true, planned, started, |kv, planned| {
            Ok((vec![LazyMessage::range(kv.headers.at(planned.revision), planned, false)?], ()))
        });
        let (frames, ()) = Box::pin(sending).await?;
        Ok(unary_from_frames(frames))
    }

    pub(super) async fn range_stream(
        self: Arc<Self>,
        call: Call<pb::RangeRequest>,
    ) -> Result<impl Stream<Item = Result<Outgoing<pb::RangeStreamResponse>, Status>>, Status> {
        let op = parse::range(call.message).map_err(status::of_invalid)?;
        parse::range_is_streamable(&op).map_err(Status::unimplemented)?;
        if !op.serializable {
            self.consensus.read_index().await?;
        }
        let line = call.caller.line();
        let mut chunks = stream::try_unfold(Some(Cursor::new(op)), move |cursor| {
            let this = self.clone();
            async move {
                let Some(cursor) = cursor else { return Ok(None) };
                let (frames, next) = this.send_chunk(line, cursor).await?;
                Ok(Some((Outgoing::Encoded(frames), next)))
            }
        })
        .boxed();
        // The first chunk fixes the revision, so it must be read before the dispatcher's second access check.
        let first = chunks.next().await;
        Ok(stream::iter(first).chain(chunks))
    }

    pub(super) async fn put(
        self: Arc<Self>,
        call: Call<pb::PutRequest>,
    ) -> Result<Response<pb::PutResponse>, Status> {
        let (cost, op) = (quota::cost_of_put(&call.message), parse::put(call.message));
        let _reserved = self.quota.admit(op.as_ref().ok().map(Write::Put), cost).await?;
        let op = op.map_err(status::of_invalid)?;
        let reservation =
            if op.prev_kv { Some(self.admit(call.caller.line(), Op::Put(op.clone())).await?) } else { None };
        match self.consensus.propose(&call.caller, Command::Put(op)).await? {
            Outcome::Put(result) => {
                offload_if_large(responses::put(self.headers.at(result.revision), result), reservation)
            }
            Outcome::ResponseUnreadable { revision } => Err(status::applied_with_damaged_response(revision)),
            Outcome::ResponseTooLarge { revision } => Err(status::applied_without_response(revision)),
            _ => Err(wrong_outcome("put")),
        }
    }

    pub(super) async fn delete_range(
        self: Arc<Self>,
        call: Call<pb::DeleteRangeRequest>,
    ) -> Result<Response<pb::DeleteRangeResponse>, Status> {
        let op = parse::delete_range(call.message).map_err(status::of_invalid)?;
        let Outcome::DeleteRange(planned) =
            self.consensus.propose(&call.caller, Command::DeleteRange(op)).await?
        else {
            return Err(wrong_outcome("delete range"));
        };
        let PlannedDelete { revision, deleted, .. } = planned;
        let header = self.headers.at(revision);
        if is_small(&planned.previous)
            && let Some(prev_kvs) = Entry::load_cached(&planned.previous)
        {
            return Ok(responses::delete_range(header, DeleteResult { revision, deleted, prev_kvs }).into());
        }
        let summary = pb::DeleteRangeResponse { header, deleted, prev_kvs: Vec::new() };
        let applied = move |error| status::applied_but(revision, &error);
        let frames =
            Box::pin(self.send_deleted(call.caller.line(), header, planned)).await.map_err(applied)?;
        Ok(summarized_frames(&summary, frames.map_err(applied).boxed()))
    }

    /// Streams the previous values of a delete. It verifies them first, because etcd's client does not show the error of a
    /// message that breaks off.
    async fn send_deleted(
        &self,
        line: Line,
        header: Option<pb::ResponseHeader>,
        planned: PlannedDelete,
    ) -> Result<Frames, Status> {
        let reads = self.reads.in_line(line);
        let verify = move || {
            Entry::verify(&planned.previous).map_err(status::of_store)?;
            LazyMessage::delete(header, planned)
        };
        let message = reads.load(verify).await?;
        Ok(reads.send_only_once(message).await)
    }

    pub(super) async fn txn(
        self: Arc<Self>,
        call: Call<pb::TxnRequest>,
    ) -> Result<Response<pb::TxnResponse>, Status> {
        let cost = quota::cost_of_txn(&call.message);
        let is_read_only = parse::txn_is_read_only(&call.message);
        // A request near the limit stays whole, because the size of its log entry decides whether it is too large.
        let may_shrink = call.message.encoded_len() <= self.request_bytes_max / 2;
        let op = parse::txn(call.message, self.txn_ops_max);
        let _reserved = self.quota.admit(op.as_ref().ok().map(Write::Txn), cost).await?;
        let mut op = op.map_err(status::of_invalid)?;
        let (result, reservation) = if is_read_only {
            self.read_txn(call.caller.line(), op).await?
        } else {
            let reservation = self.admit_write(call.caller.line(), &op).await?;
            if may_shrink {
                self.store.shrink_if_stale(&mut op);
            }
            match self.consensus.propose(&call.caller, Command::Txn(op)).await? {
                Outcome::Txn(result) => (result, reservation),
                Outcome::ResponseUnreadable { revision } => {
                    return Err(status::applied_with_damaged_response(revision));
                }
                Outcome::ResponseTooLarge { revision } => {
                    return Err(status::applied_without_response(revision));
                }
                _ => return Err(wrong_outcome("txn")),
            }
        };
        offload_if_large(responses::txn(self.headers.at(result.revision), result), Some(reservation))
    }

    async fn read_txn(&self, line: Line, op: TxnOp) -> Result<(TxnResult, Reservation), Status> {
        if !parse::txn_is_serializable(&op) {
            self.consensus.read_index().await?;
        }
        pressure::pace().await;
        self.metrics.mvcc.range.inc_by((op.success.len() + op.failure.len()) as u64);
        // The store limits each range, but not their sum.
        if !self.store.is_long_txn(&op)
            && let Some(result) = self.store.try_read_txn(&op)
        {
            return Ok((result.map_err(status::of_store)?, Reservation::default()));
        }
        let (reservation, store) = (self.reads.admit(line, &op).await?, self.store.clone());
        self.reads
            .in_line(line)
            .load(move || Ok((store.read_txn(&op).map_err(status::of_store)?, reservation)))
            .await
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

    async fn admit(&self, line: Line, op: Op) -> Result<Reservation, Status> {
        self.admit_write(line, &TxnOp { success: vec![op], ..TxnOp::default() }).await
    }

    async fn admit_write(&self, line: Line, op: &TxnOp) -> Result<Reservation, Status> {
        // A member that lags would estimate from old data.
        if self.reads.is_limited() && returns_unlimited_range(op) {
            self.consensus.read_index().await?;
        }
        self.reads.admit(line, op).await
    }

    /// Returns the frames of a RangeStream's next message, and the cursor for the one after it.
    async fn send_chunk(
        self: Arc<Self>,
        line: Line,
        cursor: Cursor,
    ) -> Result<(Frames, Option<Cursor>), Status> {
        // The dispatcher can interrupt a stream only while it is pending.
        tokio::task::yield_now().await;
        let (op, counts_all, started) = (cursor.op.clone(), cursor.counts_all(), Instant::now());
        let planned = self.try_plan(&op, counts_all, started)?;
        let sending = self.send_range(line, op, counts_all, planned, started, move |kv, mut planned| {
            let next = cursor.advance(&mut planned, kv.request_bytes_max);
            let header = if next.is_none() { kv.headers.at(planned.revision) } else { None };
            Ok((vec![LazyMessage::range(header, planned, true)?], next))
        });
        sending.await
    }

    /// Returns `None` if the range is too long to plan on an API thread.
    fn try_plan(
        &self,
        op: &RangeOp,
        counts_all: bool,
        started: Instant,
    ) -> Result<Option<PlannedRange>, Status> {
        self.store.try_plan_range(op, counts_all).transpose().map_err(|error| self.fail_range(error, started))
    }

    /// Sends the message that `build` makes of a range. Plans it on the blocking pool unless it is `planned`.
    async fn send_range<T: Send + 'static>(
        self: Arc<Self>,
        line: Line,
        op: RangeOp,
        counts_all: bool,
        planned: Option<PlannedRange>,
        started: Instant,
        build: impl Fn(&Self, PlannedRange) -> Result<Plan<T>, Status> + Send + Sync + 'static,
    ) -> Result<(Frames, T), Status> {
        let sending = if let Some(planned) = planned {
            let (messages, found) = build(&self, planned)?;
            (self.reads.in_line(line).send(messages), found)
        } else {
            let reservation = match op.sort {
                Some(sort) if sort.target == SortTarget::Value => {
                    self.admit(line, Op::Range(op.clone())).await?
                }
                _ => Reservation::default(),
            };
            let (this, plan) =
                (self.clone(), if counts_all { Store::plan_range } else { Store::plan_range_piece });
            let search = move || {
                build(&this, plan(&this.store, &op).map_err(|error| this.fail_range(error, started))?)
            };
            self.reads.in_line(line).search_and_send(reservation, search).await?
        };
        self.record_range(true, started);
        Ok(sending)
    }

    fn fail_range(&self, error: mvcc::Error, started: Instant) -> Status {
        self.record_range(false, started);
        status::of_store(error)
    }

    fn record_range(&self, is_ok: bool, started: Instant) {
        let took = started.elapsed();
        self.metrics.mvcc.ranged(is_ok, took);
        self.metrics.server.worked("read-only range", took);
    }
}

/// Returns whether the entries can be encoded in one go.
fn is_small(entries: &[Entry]) -> bool {
    entries.iter().map(Entry::stored_len).try_fold(SMALL_BYTES, usize::checked_sub).is_some()
}

fn returns_unlimited_range(txn: &TxnOp) -> bool {
    txn.success.iter().chain(&txn.failure).any(|op| match op {
        Op::Range(op) => !op.count_only && op.limit <= 0 && !matches!(op.range, KeyRange::One(_)),
        Op::Delete(op) => op.prev_kv && !matches!(op.range, KeyRange::One(_)),
        Op::Txn(op) => returns_unlimited_range(op),
        Op::Put(_) => false,
    })
}

pub(super) fn txn_kind(request: &pb::TxnRequest) -> Kind {
    if parse::txn_is_read_only(request) { Kind::Read } else { Kind::Action }
}
