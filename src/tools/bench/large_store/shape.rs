//! The two kinds of data that fill a large store, and the writes that go on during its maintenance.

use std::sync::LazyLock;

use anyhow::{Context, Result};
use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use kvorum_client::Client;
use kvorum_proto::etcdserverpb as pb;
use rand::rngs::SmallRng;
use rand::{Rng, SeedableRng};
use tokio_util::sync::CancellationToken;

use crate::pods;
use crate::traffic::{LIGHT_RATE, Latencies, at_rate, fill, operation, put};

const OBJECTS_PER_GB: f64 = 100_000.0;
const UPDATES_PER_OBJECT: usize = 4;
const OBJECTS_PER_TRANSACTION: usize = 128;

/// Making an object takes longer than storing it. Keys never share a frame, so repeating these saves no space.
static OBJECTS: LazyLock<Vec<Bytes>> =
    LazyLock::new(|| Vec::from_iter((0..1009).map(|key| pods::small(key, 0))));

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Shape {
    /// Two versions of each Pod.
    Pods,
    /// Objects of 2 kB, with four times as many updates of random ones. A compaction then leaves scattered records.
    Objects,
}

impl Shape {
    pub(super) fn keys(self, gigabytes: f64) -> usize {
        match self {
            Self::Pods => (gigabytes * 1e9 / 2.0 / pods::pod(0, 0).len() as f64) as usize,
            Self::Objects => (gigabytes * OBJECTS_PER_GB) as usize,
        }
    }

    /// Follows docs/operate/sizing.md.
    pub(super) fn memory_limit(self, gigabytes: f64) -> u64 {
        let mebibytes_per_gigabyte = if self == Self::Pods { 60.0 } else { 240.0 };
        ((gigabytes * mebibytes_per_gigabyte) as u64).max(2048) << 20
    }

    pub(super) fn describe(self, keys: usize) -> String {
        match self {
            Self::Pods => format!("{keys} Pods in two versions"),
            Self::Objects => {
                format!("{keys} objects of 2 kB in {} versions", keys * (1 + UPDATES_PER_OBJECT))
            }
        }
    }

    pub(super) fn final_value_of_last_key(self, keys: usize) -> Bytes {
        if self == Self::Pods { pods::pod(keys - 1, 1) } else { object(keys - 1, 0) }
    }

    pub(super) async fn fill(self, clients: &[Client], keys: usize) -> Result<()> {
        if self == Self::Pods {
            for version in 0..2 {
                fill(clients, keys, 32, pods::pod, version).await?;
            }
            return Ok(());
        }
        fill(clients, keys, OBJECTS_PER_TRANSACTION, object, 0).await?;
        // Each put of a transaction has its own stripe of the keys, because it must not repeat one.
        let stripe = (keys - 1) / OBJECTS_PER_TRANSACTION;
        let update = async |(number, client): (u64, &Client)| {
            let mut random = SmallRng::seed_from_u64(number);
            let keys =
                (0..OBJECTS_PER_TRANSACTION).map(|index| index * stripe + random.random_range(0..stripe));
            let puts = keys.map(|key| operation(put(pods::key(key), object(key, number))));
            let txn = pb::TxnRequest { success: puts.collect(), ..Default::default() };
            client.txn(&txn).await.map(drop).context("an update of the initial load failed")
        };
        let transactions = (keys * UPDATES_PER_OBJECT / OBJECTS_PER_TRANSACTION) as u64;
        stream::iter((1..=transactions).zip(clients.iter().cycle()))
            .map(update)
            .buffered(clients.len())
            .try_collect()
            .await
    }
}

fn object(key: usize, version: u64) -> Bytes {
    let mut value = OBJECTS[key % OBJECTS.len()].to_vec();
    value[..16].copy_from_slice(format!("{key:08x}{version:08x}").as_bytes());
    value.into()
}

/// Creates 200 keys of 2 kB a second. It overwrites none, so a compaction just before any of its revisions leaves exactly
/// the keys that are live at that revision.
pub(super) async fn create_keys(clients: &[Client], stop: &CancellationToken) -> Result<Latencies> {
    let run = rand::random::<u32>();
    at_rate(clients, LIGHT_RATE, stop, |client, number| {
        let request = put(format!("/light/{run}/{number}").into(), object(number, 0));
        async move { client.put(&request).await.map(drop).map_err(Into::into) }
    })
    .await
}
