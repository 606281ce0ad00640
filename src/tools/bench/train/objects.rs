//! A training load in the manner of kube-apiserver: guarded writes of objects that compress, watches with previous
//! values, paged lists and compactions.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering::Relaxed};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use kvorum_client::{Client, WatchStream};
use kvorum_proto::etcdserverpb as pb;
use tokio::sync::Mutex;
use tokio::time::sleep;

use super::pace::Pace;
use crate::resources;
use crate::traffic::{
    delete_operation, guarded, operation, put, range_of, receive, receive_created, revision, watch_prefix,
};
use crate::wait::{SHORT_TIMEOUT, until};

const OBJECTS: usize = 700;
/// The resource and the length of each object in turn. Small objects are the most frequent.
const KINDS: [(&str, usize); 10] = [
    ("locks", 380),
    ("workloads", 11_000),
    ("locks", 620),
    ("routes", 3_200),
    ("workloads", 7_500),
    ("locks", 450),
    ("workloads", 18_000),
    ("routes", 1_700),
    ("workloads", 12_500),
    ("machines", 26_000),
];
/// One object in this many has [`LARGE_BYTES`] instead.
const LARGE_STRIDE: usize = 233;
const LARGE_BYTES: usize = 130_000;
/// One write in this many is a delete, follows a read, or follows a conflict.
const DELETE_STRIDE: usize = 23;
const READ_STRIDE: usize = 9;
const CONFLICT_STRIDE: usize = 31;
const LIST_INTERVAL: Duration = Duration::from_millis(1300);
const LISTS_PER_COMPACTION: usize = 3;

struct Objects {
    prefix: String,
    /// The revision of each object, or 0 if it does not exist. A writer holds the lock.
    revisions: Vec<Mutex<i64>>,
    last_write: AtomicI64,
}

/// Each client stands for one API server. `name` must be new to the cluster.
pub(super) async fn run(clients: &[Client], name: &str, pace: Pace) -> Result<()> {
    let objects = Arc::new(Objects {
        prefix: format!("/clusters/{name}/"),
        revisions: (0..OBJECTS).map(|_| Mutex::new(0)).collect(),
        last_write: AtomicI64::new(0),
    });
    let mut streams = Vec::new();
    for client in clients {
        let request = pb::WatchCreateRequest { prev_kv: true, ..watch_prefix(&objects.prefix) };
        let mut stream = client.watch(request).await?;
        receive_created(&mut stream).await?;
        streams.push(stream);
    }
    let delivered: Vec<_> = clients.iter().map(|_| AtomicI64::new(0)).collect();
    let slowest = || delivered.iter().map(|revision| revision.load(Relaxed)).min().unwrap_or_default();
    let watches = streams.into_iter().zip(&delivered).map(|(stream, last)| follow(stream, last));
    let writes = async {
        pace.send(clients, |client, number| Arc::clone(&objects).write(client, number)).await?;
        until("the watches", SHORT_TIMEOUT, async || {
            ensure!(
                slowest() == objects.last_write.load(Relaxed),
                "one has stopped at revision {}",
                slowest()
            );
            Ok(())
        })
        .await
    };
    // Only the writes end without an error.
    tokio::select! {
        outcome = writes => outcome,
        outcome = futures::future::try_join_all(watches) => outcome.map(drop),
        outcome = list_and_compact(clients, &objects.prefix, &slowest) => outcome,
    }
}

impl Objects {
    async fn write(self: Arc<Self>, client: Client, number: usize) -> Result<()> {
        let index = number % OBJECTS;
        let (resource, length) = KINDS[index % KINDS.len()];
        let length = if index % LARGE_STRIDE == 1 { LARGE_BYTES } else { length };
        let key = Bytes::from(format!("{}{resource}/zone-{}/{index:x}-object", self.prefix, index % 17));
        let mut stored = self.revisions[index].lock().await;
        if number.is_multiple_of(READ_STRIDE) {
            client.range(&pb::RangeRequest { key: key.clone(), ..Default::default() }).await?;
        }
        let is_delete = *stored != 0 && number.is_multiple_of(DELETE_STRIDE);
        let write = if is_delete {
            delete_operation(key.clone())
        } else {
            operation(put(key.clone(), resources::json(index, (number / OBJECTS) as u64, length)))
        };
        if number.is_multiple_of(CONFLICT_STRIDE) {
            let stale = guarded(key.clone(), *stored + 1, write.clone());
            ensure!(!client.txn(&stale).await?.succeeded, "a stale write succeeded");
        }
        let response = client.txn(&guarded(key, *stored, write)).await?;
        ensure!(response.succeeded, "a write conflicted although nothing else writes its key");
        let written = revision(response.header)?;
        *stored = if is_delete { 0 } else { written };
        self.last_write.fetch_max(written, Relaxed);
        Ok(())
    }
}

/// Keeps the revision of the last event in `delivered`, until the watch fails.
async fn follow(mut stream: WatchStream, delivered: &AtomicI64) -> Result<()> {
    loop {
        let response = receive(&mut stream).await?;
        ensure!(!response.canceled, "the server canceled a watch: {}", response.cancel_reason);
        if let Some(event) = response.events.last() {
            delivered.store(event.kv.as_ref().context("an event has no key")?.mod_revision, Relaxed);
        }
    }
}

/// Lists the objects at each client in turn, until a request fails. It compacts only what all watches have `delivered`.
async fn list_and_compact(clients: &[Client], prefix: &str, delivered: &impl Fn() -> i64) -> Result<()> {
    let mut compacted = 0;
    for (number, client) in clients.iter().cycle().enumerate() {
        let revision = delivered();
        sleep(LIST_INTERVAL).await;
        let mut pages = client.pages(range_of(prefix));
        while pages.next().await?.is_some() {}
        if number % LISTS_PER_COMPACTION == 1 && revision > compacted {
            client.compact(&pb::CompactionRequest { revision, physical: false }).await?;
            compacted = revision;
        }
    }
    Ok(())
}
