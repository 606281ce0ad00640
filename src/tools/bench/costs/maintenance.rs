//! Rows that work on the whole store.

use anyhow::{Result, ensure};
use kvorum_client::Client;
use kvorum_proto::etcdserverpb as pb;

use super::keys::{all_keys, check_count};
use super::turn::{Cost, Turn};
use crate::pods;
use crate::traffic::put;

pub(super) async fn hash(turn: &Turn) -> Result<Cost> {
    turn.fill(turn.size, pods::tiny, 0).await?;
    turn.repeat(&turn.connect(1).await?, async |client: Client, _: usize| {
        // A new revision keeps a server from returning its previous hash.
        client.put(&put("/filler".into(), "v".into())).await?;
        client.call(&pb::HashRequest {}).await?;
        Ok(())
    })
    .await
}

pub(super) async fn snapshot(turn: &Turn) -> Result<Cost> {
    turn.write_pods().await?;
    let least_bytes = turn.size * pods::pod(0, 0).len();
    turn.repeat(&turn.connect(1).await?, async |client: Client, _: usize| {
        let mut stream = client.snapshot().await?;
        let mut bytes = 0;
        while let Some(part) = stream.next().await {
            bytes += part?.blob.len();
        }
        ensure!(bytes > least_bytes, "a snapshot of {} Pods has only {bytes} bytes", turn.size);
        Ok(())
    })
    .await
}

pub(super) async fn defragment(turn: &mut Turn) -> Result<Cost> {
    let client = turn.member().connect().await?;
    let free_space = async |turn: &mut Turn| {
        let revision = turn.write_pods().await?;
        client.compact(&pb::CompactionRequest { revision, physical: true }).await?;
        anyhow::Ok(())
    };
    turn.repeat_prepared(free_space, async |_: &mut Turn| Ok(client.defragment().await.map(drop)?)).await
}

pub(super) async fn restore(turn: &mut Turn) -> Result<Cost> {
    turn.write_pods().await?;
    let backup = turn.path("backup");
    turn.tools.back_up(turn.member(), &backup).await?;
    let flags = turn.tools.restore_flags();
    let cost = turn
        .repeat_prepared(
            async |turn: &mut Turn| turn.replace_cluster(flags),
            async |turn: &mut Turn| turn.tools.restore(&mut turn.cluster, &backup).await,
        )
        .await?;
    check_count(turn.member().connect().await?.range(&all_keys()).await?.kvs.len(), turn.size)?;
    Ok(cost)
}
