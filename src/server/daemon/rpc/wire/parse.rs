//! Requests become checked operations; every check, its order and its answer are etcd's
//! (its `v3rpc/key.go`). After this file no field is doubtful.

use bytes::Bytes;
use kvorum_core::host_url::HostUrl;
use kvorum_core::types::Revision;
use kvorum_proto::etcdserverpb as pb;
use kvorum_state::apply::codec;
use kvorum_state::mvcc::{DeleteOp, KeyRange, Op, PutOp, RangeOp, Sort, SortTarget, TxnOp};
use kvorum_state::watch;

use super::overlaps;

/// Why a request is refused before anything is done for it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(in crate::rpc) enum Invalid {
    #[error("key is not provided")]
    EmptyKey,
    #[error("value is provided")]
    ValueProvided,
    #[error("lease is provided")]
    LeaseProvided,
    #[error("too many operations in txn request")]
    TooManyOps,
    #[error("duplicate key given in txn request")]
    DuplicateKey,
    #[error("invalid sort option")]
    SortOption,
    /// An operation of a transaction that says nothing; etcd's words for it.
    #[error("key not found")]
    EmptyOp,
    /// Ours: etcd takes a comparison with a result it does not know for true.
    #[error("invalid compare option")]
    CompareOption,
    #[error("given member URLs are invalid")]
    MemberUrls,
}

pub(in crate::rpc) fn range(request: pb::RangeRequest) -> Result<RangeOp, Invalid> {
    check_key(&request.key)?;
    codec::range_from_proto(request).map_err(|_| Invalid::SortOption)
}

/// RangeStream serves keys in order and nothing else.
pub(in crate::rpc) fn range_is_streamable(op: &RangeOp) -> Result<(), &'static str> {
    let in_key_order = |sort: &Sort| sort.after_limit || sort.target == SortTarget::Key && !sort.descending;
    if !op.sort.as_ref().is_none_or(in_key_order) {
        return Err("RangeStream does not support custom sort orders");
    }
    let filters = [op.min_mod_revision, op.max_mod_revision, op.min_create_revision, op.max_create_revision];
    if filters.iter().any(|revision| *revision != Revision(0)) {
        return Err("RangeStream does not support revision filters");
    }
    Ok(())
}

pub(in crate::rpc) fn put(request: pb::PutRequest) -> Result<PutOp, Invalid> {
    check_key(&request.key)?;
    if request.ignore_value && !request.value.is_empty() {
        return Err(Invalid::ValueProvided);
    }
    if request.ignore_lease && request.lease != 0 {
        return Err(Invalid::LeaseProvided);
    }
    Ok(codec::put_from_proto(request))
}

pub(in crate::rpc) fn delete_range(request: pb::DeleteRangeRequest) -> Result<DeleteOp, Invalid> {
    check_key(&request.key)?;
    Ok(codec::delete_from_proto(request))
}

/// `ops_max` bounds the longest of the three lists; what they leave of it bounds nested transactions.
pub(in crate::rpc) fn txn(request: pb::TxnRequest, ops_max: usize) -> Result<TxnOp, Invalid> {
    let txn = txn_parts(request, ops_max)?;
    for branch in [&txn.success, &txn.failure] {
        overlaps::check(branch).map_err(|overlaps::Overlap| Invalid::DuplicateKey)?;
    }
    Ok(txn)
}

fn txn_parts(request: pb::TxnRequest, ops_max: usize) -> Result<TxnOp, Invalid> {
    let ops = request.compare.len().max(request.success.len()).max(request.failure.len());
    let left = ops_max.checked_sub(ops).ok_or(Invalid::TooManyOps)?;
    for compare in &request.compare {
        check_key(&compare.key)?;
    }
    let branch = |ops: Vec<pb::RequestOp>| -> Result<Vec<Op>, Invalid> {
        ops.into_iter().map(|op| self::op(op, left)).collect()
    };
    let success = branch(request.success)?;
    let failure = branch(request.failure)?;
    let compares = request.compare.into_iter().map(codec::compare_from_proto);
    let compares = compares.collect::<Result<_, _>>().map_err(|_| Invalid::CompareOption)?;
    Ok(TxnOp { compares, success, failure })
}

fn op(op: pb::RequestOp, ops_max: usize) -> Result<Op, Invalid> {
    use pb::request_op::Request;
    match op.request {
        Some(Request::RequestRange(request)) => range(request).map(Op::Range),
        Some(Request::RequestPut(request)) => put(request).map(Op::Put),
        Some(Request::RequestDeleteRange(request)) => delete_range(request).map(Op::Delete),
        Some(Request::RequestTxn(request)) => txn_parts(request, ops_max).map(Op::Txn),
        None => Err(Invalid::EmptyOp),
    }
}

fn check_key(key: &Bytes) -> Result<(), Invalid> {
    if key.is_empty() { Err(Invalid::EmptyKey) } else { Ok(()) }
}

/// Only ranges, so that nothing has to go through the log. A nested transaction counts as a write.
pub(in crate::rpc) fn txn_is_read_only(txn: &pb::TxnRequest) -> bool {
    let is_range = |op: &pb::RequestOp| matches!(op.request, Some(pb::request_op::Request::RequestRange(_)));
    txn.success.iter().chain(&txn.failure).all(is_range)
}

/// For a read-only transaction: every part of it may be answered locally.
pub(in crate::rpc) fn txn_is_serializable(txn: &TxnOp) -> bool {
    let local = |op: &Op| matches!(op, Op::Range(range) if range.serializable);
    txn.success.iter().chain(&txn.failure).all(local)
}

/// An empty key means the lowest one. The keys are copied, because a slice would keep the stream's buffer in memory.
pub(in crate::rpc) fn watch_create(request: pb::WatchCreateRequest) -> watch::Create {
    use pb::watch_create_request::FilterType;
    let key =
        if request.key.is_empty() { Bytes::from_static(&[0]) } else { Bytes::copy_from_slice(&request.key) };
    let has = |filter: FilterType| request.filters.contains(&(filter as i32));
    watch::Create {
        id: watch::WatchId(request.watch_id),
        range: KeyRange::of(key, Bytes::copy_from_slice(&request.range_end)),
        start: Revision(request.start_revision),
        filters: watch::Filters { no_put: has(FilterType::Noput), no_delete: has(FilterType::Nodelete) },
        prev_kv: request.prev_kv,
        progress_notify: request.progress_notify,
        fragment: request.fragment,
    }
}

/// The peer URLs of a member to be added, sorted.
pub(in crate::rpc) fn peer_urls(urls: &[String]) -> Result<Vec<HostUrl>, Invalid> {
    let mut urls: Vec<HostUrl> = urls
        .iter()
        .map(|url| HostUrl::parse(url))
        .collect::<Result<_, _>>()
        .map_err(|_| Invalid::MemberUrls)?;
    if urls.is_empty() {
        return Err(Invalid::MemberUrls);
    }
    urls.sort();
    Ok(urls)
}
