//! Clients that write and read throughout a test, and record each call for [`crate::history`].

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use kvorum_client::{Client, Error, Timeouts};
use kvorum_proto::{etcdserverpb as pb, mvccpb};
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use crate::call::retry;
use crate::cluster::Cluster;
use crate::history::{self, Event, Operation, Outcome, Request, Summary};
use crate::wait::{WAIT_TIMEOUT, holds, until};

/// The prefix of all keys that the clients write.
pub const PREFIX: &str = "load/";
/// The key of the write that ends a history.
const END_KEY: &str = "load/~end";

const TIMEOUTS: Timeouts = Timeouts { dial: Duration::from_millis(300), call: Duration::from_secs(2) };
/// The pause after an error, and between calls while the test waits for something other than writes.
const PAUSE: Duration = Duration::from_millis(50);
/// The clients stay at full speed for this many writes after a wait, so that the test's next fault hits calls in flight.
const BURST_WRITES: u64 = 50;

/// Runs at full speed around [`Load::wait_for_writes`], and otherwise leaves the CPU to other tests.
pub struct Load {
    progress: Arc<Progress>,
    clients: Vec<JoinHandle<Vec<Operation>>>,
}

#[derive(Default)]
struct Progress {
    stop: CancellationToken,
    written: AtomicU64,
    /// The number of writes for which the test last waited.
    goal: AtomicU64,
    errors: Mutex<Vec<Error>>,
}

impl Load {
    /// Starts `writers` clients that each write their own key, and half as many that read all those keys.
    pub fn start(cluster: &Cluster, writers: usize) -> Load {
        let endpoints: Vec<String> = cluster.members.iter().map(|member| member.client_url.clone()).collect();
        Load::with_endpoints(&endpoints, writers)
    }

    pub fn with_endpoints(endpoints: &[String], writers: usize) -> Load {
        let connect = || Client::connect(endpoints, TIMEOUTS).expect("members' URLs are endpoints");
        Load::with_clients(writers, |_| watch::channel(connect()).1)
    }

    /// Takes each numbered client from a channel, so that the test can change its endpoints.
    pub fn with_clients(writers: usize, client: impl Fn(usize) -> watch::Receiver<Client>) -> Load {
        let progress = Arc::<Progress>::default();
        let start = |number: usize| {
            tokio::spawn(run_client(client(number), progress.clone(), move |serial| match number < writers {
                true => {
                    Request::Put { key: format!("{PREFIX}{number}"), value: format!("{number}-{serial}") }
                }
                false => Request::Get { key: format!("{PREFIX}{}", serial % writers) },
            }))
        };
        Load { clients: (0..writers + writers.div_ceil(2)).map(start).collect(), progress }
    }

    /// Waits until `count` more writes have been acknowledged. `timeout` applies to each hundred, so that a long wait
    /// demands no more speed than a short one.
    pub async fn wait_for_writes(&self, count: u64, timeout: Duration) {
        let goal = self.progress.written.load(Ordering::Relaxed) + count;
        self.progress.goal.store(goal, Ordering::Relaxed);
        until(&format!("{count} more writes"), timeout * count.div_ceil(100).max(1) as u32, async || {
            let written = self.progress.written.load(Ordering::Relaxed);
            holds(written >= goal, format!("{written} of {goal}"))
        })
        .await;
        self.progress.goal.store(self.progress.written.load(Ordering::Relaxed), Ordering::Relaxed);
    }

    /// Returns the errors of the requests that have failed since the last call.
    pub fn take_errors(&self) -> Vec<Error> {
        std::mem::take(&mut self.progress.errors.lock().expect("no holder of the lock panics"))
    }

    /// Stops the clients, and returns their operations.
    pub async fn stop(self) -> Vec<Operation> {
        self.progress.stop.cancel();
        let mut operations = Vec::new();
        for client in self.clients {
            operations.extend(client.await.expect("no client panics"));
        }
        operations
    }

    /// Stops the clients, and asserts that the history is linearizable and that all members have the same data.
    pub async fn verify(self, cluster: &mut Cluster) -> Summary {
        let summary = self.verify_with(&cluster.client()).await;
        cluster.assert_equal_stores().await;
        summary
    }

    /// Stops the clients, and checks their operations against the events that `client` reads.
    pub async fn verify_with(self, client: &Client) -> Summary {
        let mut operations = self.stop().await;
        let end = end_history(client, &mut operations).await;
        let log = events(client, PREFIX, 1, |event| event.revision >= end).await;
        history::check(&operations, &log).unwrap_or_else(|error| panic!("{error}"))
    }
}

/// Makes a last write, and returns its revision. A watch that has reached it has seen the whole history.
async fn end_history(client: &Client, operations: &mut Vec<Operation>) -> i64 {
    until("the last write", WAIT_TIMEOUT, async || {
        let request = Request::Put { key: END_KEY.to_owned(), value: format!("end-{}", operations.len()) };
        let (operation, _) = record(client, request).await;
        operations.push(operation.clone());
        match operation.outcome {
            Outcome::Written(revision) => Ok(revision),
            other => Err(format!("{other:?}")),
        }
    })
    .await
}

impl Cluster {
    /// Calls [`put`] with a client of all members.
    pub async fn put(&self, key: &str, value: &str) -> i64 {
        put(&self.client(), key, value).await
    }
}

/// Makes a put that must succeed, and returns its revision. After a transient error, it may be applied twice.
pub async fn put(client: &Client, key: &str, value: &str) -> i64 {
    let request = put_request(key, value);
    let result = retry(async || client.put(&request).await).await;
    result.unwrap_or_else(|error| panic!("put {key}: {error}")).header.unwrap_or_default().revision
}

pub fn put_request(key: &str, value: &str) -> pb::PutRequest {
    pb::PutRequest { key: key.to_owned().into(), value: value.to_owned().into(), ..Default::default() }
}

async fn run_client(
    client: watch::Receiver<Client>,
    progress: Arc<Progress>,
    request: impl Fn(usize) -> Request,
) -> Vec<Operation> {
    let mut operations = Vec::new();
    while !progress.stop.is_cancelled() {
        let client = client.borrow().clone();
        let (operation, error) = record(&client, request(operations.len())).await;
        progress.errors.lock().expect("no holder of the lock panics").extend(error);
        let is_written = matches!(operation.outcome, Outcome::Written(_));
        let written = progress.written.fetch_add(is_written.into(), Ordering::Relaxed);
        if written > progress.goal.load(Ordering::Relaxed) + BURST_WRITES
            || matches!(operation.outcome, Outcome::Unsent | Outcome::Unknown)
        {
            tokio::time::sleep(PAUSE).await;
        }
        operations.push(operation);
    }
    operations
}

async fn record(client: &Client, request: Request) -> (Operation, Option<Error>) {
    let start = Instant::now();
    let result = send(client, &request).await;
    let outcome = match &result {
        Ok(outcome) => outcome.clone(),
        Err(error) if error.is_unsent() => Outcome::Unsent,
        Err(_) => Outcome::Unknown,
    };
    (Operation { start, end: Instant::now(), request, outcome }, result.err())
}

/// Sends a request once, and converts its response.
pub async fn send(client: &Client, request: &Request) -> Result<Outcome, Error> {
    let revision = |header: Option<pb::ResponseHeader>| header.expect("a response has a header").revision;
    Ok(match request {
        Request::Get { key } => {
            let range =
                client.range(&pb::RangeRequest { key: key.clone().into(), ..Default::default() }).await?;
            Outcome::Read(
                revision(range.header),
                range.kvs.first().map(|kv| (text(&kv.value), kv.mod_revision)),
            )
        }
        Request::Put { key, value } => {
            Outcome::Written(revision(client.put(&put_request(key, value)).await?.header))
        }
        Request::CompareAndSwap { key, value, mod_revision } => {
            let put = pb::request_op::Request::RequestPut(put_request(key, value));
            let compare = vec![pb::Compare {
                key: key.clone().into(),
                target: pb::compare::CompareTarget::Mod.into(),
                target_union: Some(pb::compare::TargetUnion::ModRevision(*mod_revision)),
                ..Default::default()
            }];
            let success = vec![pb::RequestOp { request: Some(put) }];
            let txn = client.txn(&pb::TxnRequest { compare, success, failure: Vec::new() }).await?;
            let outcome = if txn.succeeded { Outcome::Written } else { Outcome::CompareFailed };
            outcome(revision(txn.header))
        }
    })
}

/// Watches `prefix` from revision `from`, and returns the events up to the first for which `is_last` holds.
pub async fn events(
    client: &Client,
    prefix: &str,
    from: i64,
    is_last: impl Fn(&Event) -> bool,
) -> Vec<Event> {
    let mut events: Vec<Event> = Vec::new();
    let mut last_event = Instant::now();
    // A stream breaks if its member stops or loses its leader. The next one resumes after the last event.
    while last_event.elapsed() < WAIT_TIMEOUT {
        let next = events.last().map_or(from, |event| event.revision + 1);
        let Ok(Ok(mut stream)) = timeout(WAIT_TIMEOUT, client.watch(watch_request(prefix, next))).await
        else {
            tokio::time::sleep(PAUSE).await;
            continue;
        };
        while let Ok(Some(Ok(response))) = timeout(WAIT_TIMEOUT, stream.next()).await {
            assert!(!response.canceled, "the watcher was canceled: {response:?}");
            for event in response.events.iter().filter_map(event) {
                last_event = Instant::now();
                let ends = is_last(&event);
                events.push(event);
                if ends {
                    return events;
                }
            }
        }
    }
    panic!(
        "nothing new within {WAIT_TIMEOUT:?} after {} events, and the last one was not seen",
        events.len()
    );
}

/// Returns a request to watch `prefix` from revision `from`.
pub fn watch_request(prefix: &str, from: i64) -> pb::WatchCreateRequest {
    pb::WatchCreateRequest {
        key: prefix.to_owned().into(),
        range_end: prefix_end(prefix).into(),
        start_revision: from,
        ..Default::default()
    }
}

/// Returns the end of the key range with this prefix.
pub fn prefix_end(prefix: &str) -> Vec<u8> {
    let mut end = prefix.as_bytes().to_vec();
    *end.last_mut().expect("a prefix is not empty") += 1;
    end
}

pub fn event(event: &mvccpb::Event) -> Option<Event> {
    let kv = event.kv.as_ref()?;
    Some(Event { revision: kv.mod_revision, key: text(&kv.key), value: text(&kv.value) })
}

pub fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}
