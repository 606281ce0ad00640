//! The clients that run throughout: writers, a reader, two watchers, and holders of leases.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use kvorum::client::{Client, KeepAlive, WatchOptions, WatchUpdate};
use kvorum::proto::etcdserverpb as pb;
use kvorum::proto::mvccpb::{Event, KeyValue};
use kvorum::types::LeaseId;
use kvorum_testkit::call::{range, retry};
use kvorum_testkit::history::{self, FIRST_REVISION, Operation, Summary};
use kvorum_testkit::load::{self, Load, PREFIX, put_request, watch_request};
use kvorum_testkit::wait::{WAIT_TIMEOUT, holds, until};
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::sleep;

use crate::access::{Access, Login};

/// Longer than any fault.
const LEASE_SECONDS: i64 = 60;
pub(crate) const LEASED_KEY: &str = "app/leader";
const SESSION_INTERVAL: Duration = Duration::from_secs(1);

/// One of the writers goes through the balancer.
pub(crate) fn start_load(access: &Access) -> Load {
    Load::with_clients(2, |number| match number {
        0 => watch::channel(access.balanced(Login::Load)).1,
        _ => access.direct(Login::Load),
    })
}

/// Attaches [`LEASED_KEY`] to a lease, and renews it through the balancer.
pub(crate) async fn hold_lease(access: &Access) -> (LeaseId, KeepAlive) {
    let client = access.balanced(Login::App);
    let lease = retry(async || put_with_lease(&client, LEASED_KEY, LEASE_SECONDS).await).await.unwrap();
    (lease, client.keep_alive(lease))
}

pub(crate) async fn check_lease(client: &Client, lease: LeaseId) -> Result<(), String> {
    let found = range(client, &pb::RangeRequest { key: LEASED_KEY.into(), ..Default::default() }).await.kvs;
    holds(found.iter().any(|kv| kv.lease == lease.0), "the lease has ended although it was renewed")
}

/// Runs short clients that leave a connection, a watch and a lease behind, for the members to clean up.
pub(crate) fn start_sessions(access: &Access) {
    let access = access.clone();
    tokio::spawn(async move {
        for number in 0_u64.. {
            let client = access.balanced(Login::App);
            let _watch = client.watch(watch_request("app/", 0)).await;
            let _ = put_with_lease(&client, &format!("app/session/{number}"), 5).await;
            sleep(SESSION_INTERVAL).await;
        }
    });
}

async fn put_with_lease(client: &Client, key: &str, ttl: i64) -> Result<LeaseId, kvorum::client::Error> {
    let lease = client.call(&pb::LeaseGrantRequest { ttl, id: 0 }).await?.id;
    client.put(&pb::PutRequest { lease, ..put_request(key, "held") }).await.map(|_| LeaseId(lease))
}

/// Records every event as it happens, because compaction soon removes it.
pub(crate) struct Watcher {
    events: Arc<Mutex<Vec<Event>>>,
    task: JoinHandle<()>,
}

impl Watcher {
    pub(crate) fn start(client: watch::Receiver<Client>) -> Watcher {
        let events = Arc::default();
        Watcher { task: tokio::spawn(record(client, Arc::clone(&events))), events }
    }

    pub(crate) fn events(&self) -> MutexGuard<'_, Vec<Event>> {
        self.events.lock().unwrap()
    }

    pub(crate) fn revision(&self) -> i64 {
        last_revision(&self.events())
    }

    pub(crate) async fn reach(&self, revision: i64) {
        until(&format!("a watch to reach revision {revision}"), WAIT_TIMEOUT, async || {
            assert!(!self.task.is_finished(), "the watch has ended");
            holds(self.revision() >= revision, self.revision())
        })
        .await;
    }

    /// Returns the keys that the cluster had at `revision`, in order.
    pub(crate) fn state_at(&self, revision: i64) -> Vec<KeyValue> {
        let events = self.events();
        let changes = events.iter().flat_map(|event| &event.kv).take_while(|kv| kv.mod_revision <= revision);
        let latest: BTreeMap<_, _> = changes.map(|kv| (&kv.key, kv)).collect();
        latest.into_values().filter(|kv| kv.version > 0).cloned().collect()
    }

    pub(crate) fn check_history(&self, operations: &[Operation]) -> Result<Summary, String> {
        let events = self.events();
        let log = events.iter().filter_map(load::event).filter(|event| event.key.starts_with(PREFIX));
        history::check(operations, &Vec::from_iter(log))
    }

    /// Checks that no revision is missing or out of order, and that both watchers have the same events.
    pub(crate) fn check_against(&self, other: &Watcher) -> Result<(), String> {
        let events = self.events();
        let revisions = events.chunk_by(|a, b| revision_of(a) == revision_of(b)).map(last_revision);
        if let Some((expected, found)) = (FIRST_REVISION..).zip(revisions).find(|(a, b)| a != b) {
            return Err(format!("expected revision {expected}, received {found}"));
        }
        let others = other.events();
        let difference = events.iter().zip(&*others).find(|(a, b)| a != b);
        difference.map_or(Ok(()), |pair| Err(format!("the watchers differ: {pair:?}")))
    }
}

fn revision_of(event: &Event) -> i64 {
    event.kv.as_ref().unwrap().mod_revision
}

fn last_revision(events: &[Event]) -> i64 {
    events.last().map_or(FIRST_REVISION - 1, revision_of)
}

async fn record(mut client: watch::Receiver<Client>, log: Arc<Mutex<Vec<Event>>>) {
    loop {
        let start_revision = last_revision(&log.lock().unwrap()) + 1;
        let request = pb::WatchCreateRequest {
            key: "\0".into(),
            range_end: "\0".into(),
            start_revision,
            ..Default::default()
        };
        let mut watch = client.borrow_and_update().resuming_watch(request, WatchOptions::default());
        loop {
            match watch.next().await.expect("the watch continues") {
                WatchUpdate::Events { events, .. } => log.lock().unwrap().extend(events),
                WatchUpdate::Interrupted(_) if client.has_changed().unwrap_or(false) => break,
                _ => {}
            }
        }
    }
}
