//! Rows that read, compare, write or delete keys through gRPC.

use anyhow::{Result, ensure};
use kvorum_client::Client;
use kvorum_proto::etcdserverpb::{self as pb, compare};

use super::turn::{Cost, Turn};
use crate::pods;
use crate::traffic::{count_keys, operation, put, range_of};

const PUT_KEYS: usize = 10_000;
const TXN_CLIENTS: usize = 4;
/// After this many transactions, the compared or the updated keys repeat.
const COMPARE_CYCLE: usize = 100;
const UPDATE_CYCLE: usize = 10;

pub(super) fn all_keys() -> pb::RangeRequest {
    range_of(pods::PREFIX)
}

pub(super) fn check_count(found: usize, expected: usize) -> Result<()> {
    ensure!(found == expected, "the response has {found} keys instead of {expected}");
    Ok(())
}

pub(super) async fn range(turn: &Turn) -> Result<Cost> {
    turn.fill(turn.size, pods::tiny, 0).await?;
    turn.repeat(&turn.connect(1).await?, async |client: Client, _: usize| {
        check_count(client.range(&all_keys()).await?.kvs.len(), turn.size)
    })
    .await
}

pub(super) async fn range_stream(turn: &Turn) -> Result<Cost> {
    turn.fill(turn.size, pods::tiny, 0).await?;
    turn.repeat(&turn.connect(1).await?, async |client: Client, _: usize| {
        check_count(client.range_stream(&all_keys()).await?.kvs.len(), turn.size)
    })
    .await
}

pub(super) async fn delete(turn: &mut Turn) -> Result<Cost> {
    let client = turn.member().connect().await?;
    let pb::RangeRequest { key, range_end, .. } = all_keys();
    let request = pb::DeleteRangeRequest { key, range_end, prev_kv: true };
    turn.repeat_prepared(
        async |turn: &mut Turn| turn.write_pods().await.map(drop),
        async |turn: &mut Turn| check_count(client.delete_range(&request).await?.prev_kvs.len(), turn.size),
    )
    .await
}

pub(super) async fn compare_values(turn: &Turn) -> Result<Cost> {
    turn.fill(turn.size * COMPARE_CYCLE, pods::tiny, 0).await?;
    let is_live = |key: usize| pb::Compare {
        key: pods::key(key),
        target: compare::CompareTarget::Value.into(),
        result: compare::CompareResult::NotEqual.into(),
        target_union: Some(compare::TargetUnion::Value("deleted".into())),
        ..Default::default()
    };
    turn.repeat(&turn.connect(TXN_CLIENTS).await?, async |client: Client, number: usize| {
        let first = number % COMPARE_CYCLE * turn.size;
        let txn = pb::TxnRequest {
            compare: (first..first + turn.size).map(is_live).collect(),
            success: vec![operation(put("/filler".into(), "v".into()))],
            failure: Vec::new(),
        };
        ensure!(client.txn(&txn).await?.succeeded, "a compare with the stored values failed");
        Ok(())
    })
    .await
}

pub(super) async fn update_pods(turn: &Turn) -> Result<Cost> {
    turn.fill(turn.size * UPDATE_CYCLE, pods::pod, 0).await?;
    turn.repeat(&turn.connect(TXN_CLIENTS).await?, async |client: Client, number: usize| {
        let first = number % UPDATE_CYCLE * turn.size;
        let version = 1 + (number / UPDATE_CYCLE) as u64;
        let puts =
            (first..first + turn.size).map(|pod| operation(put(pods::key(pod), pods::pod(pod, version))));
        let txn = pb::TxnRequest { success: puts.collect(), ..Default::default() };
        check_count(client.txn(&txn).await?.responses.len(), turn.size)
    })
    .await
}

/// The size is the number of clients.
pub(super) async fn put_small(turn: &Turn) -> Result<Cost> {
    let clients = turn.connect(turn.size).await?;
    let cost = turn
        .repeat(&clients, async |client: Client, number: usize| {
            client.put(&put(pods::key(number % PUT_KEYS), pods::tiny(number, 0))).await?;
            Ok(())
        })
        .await?;
    check_count(count_keys(&clients[0], pods::PREFIX).await?, cost.requests.min(PUT_KEYS))?;
    Ok(cost)
}
