//! Rows on large Kubernetes objects. As in kube-apiserver, a write compares the key's revision, and one watch with
//! previous values receives it.

use anyhow::{Result, ensure};
use bytes::Bytes;
use kvorum_client::{Client, WatchStream};
use kvorum_proto::etcdserverpb::{self as pb, compare};
use tokio::sync::Mutex;

use super::keys::check_count;
use super::turn::{Cost, Turn};
use crate::pods;
use crate::traffic::{operation, put, receive, receive_created, revision, watch_prefix};

const CLIENTS: usize = 4;
/// The number of objects that are updated or read.
const OBJECTS: usize = 40;

/// Makes the value of a key at a version, with about the given length.
type Objects = fn(usize, u64, usize) -> Bytes;

pub(super) async fn create(turn: &Turn, objects: Objects) -> Result<Cost> {
    let watcher = Watcher::open(turn).await?;
    turn.repeat(&turn.connect(CLIENTS).await?, async |client: Client, key: usize| {
        write(&client, &watcher, key, objects(key, 0, turn.size), 0).await.map(drop)
    })
    .await
}

pub(super) async fn update(turn: &Turn, objects: Objects) -> Result<Cost> {
    let watcher = Watcher::open(turn).await?;
    let clients = turn.connect(CLIENTS).await?;
    let mut revisions = Vec::new();
    for key in 0..OBJECTS {
        revisions.push(Mutex::new(write(&clients[0], &watcher, key, objects(key, 0, turn.size), 0).await?));
    }
    turn.repeat(&clients, async |client: Client, number: usize| {
        let key = number % OBJECTS;
        let value = objects(key, 1 + (number / OBJECTS) as u64, turn.size);
        let mut revision = revisions[key].lock().await;
        *revision = write(&client, &watcher, key, value, *revision).await?;
        Ok(())
    })
    .await
}

pub(super) async fn get(turn: &Turn, objects: Objects) -> Result<Cost> {
    for version in 0..2 {
        turn.fill(OBJECTS, |key, version| objects(key, version, turn.size), version).await?;
    }
    turn.repeat(&turn.connect(CLIENTS).await?, async |client: Client, number: usize| {
        let request = pb::RangeRequest { key: pods::key(number % OBJECTS), ..Default::default() };
        check_count(client.range(&request).await?.kvs.len(), 1)
    })
    .await
}

/// Replaces the object at `last_revision`, and waits for the watch event. Returns the new revision.
async fn write(
    client: &Client,
    watcher: &Mutex<Watcher>,
    key: usize,
    value: Bytes,
    last_revision: i64,
) -> Result<i64> {
    let unchanged = pb::Compare {
        key: pods::key(key),
        target: compare::CompareTarget::Mod.into(),
        target_union: Some(compare::TargetUnion::ModRevision(last_revision)),
        ..Default::default()
    };
    let txn = pb::TxnRequest {
        compare: vec![unchanged],
        success: vec![operation(put(pods::key(key), value))],
        failure: Vec::new(),
    };
    let response = client.txn(&txn).await?;
    ensure!(response.succeeded, "a write conflicted although nothing else writes its key");
    let written = revision(response.header)?;
    watcher.lock().await.wait_for(written).await?;
    Ok(written)
}

struct Watcher {
    stream: WatchStream,
    /// The revision of the last event.
    revision: i64,
}

impl Watcher {
    async fn open(turn: &Turn) -> Result<Mutex<Watcher>> {
        let request = pb::WatchCreateRequest { prev_kv: true, ..watch_prefix(pods::PREFIX) };
        let mut stream = turn.member().connect().await?.watch(request).await?;
        receive_created(&mut stream).await?;
        Ok(Mutex::new(Watcher { stream, revision: 0 }))
    }

    async fn wait_for(&mut self, revision: i64) -> Result<()> {
        while self.revision < revision {
            let response = receive(&mut self.stream).await?;
            ensure!(!response.canceled, "the server canceled a watch: {}", response.cancel_reason);
            if let Some(pair) = response.events.last().and_then(|event| event.kv.as_ref()) {
                self.revision = pair.mod_revision;
            }
        }
        Ok(())
    }
}
