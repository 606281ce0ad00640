//! Clients that record every call and watch event. Each uses one member, so isolated members get requests too.

use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};

use kvorum::client::{Client, Error};
use kvorum_testkit::history::{Event, FIRST_REVISION, Operation, Outcome, Request};
use kvorum_testkit::load::{PREFIX, send, text, watch_request};
use kvorum_testkit::member::Member;
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use tokio::time::sleep;

const KEYS: u32 = 3;
/// The pause between calls, which keeps the CPU load from causing elections.
const PAUSE: Range<Duration> = Duration::from_millis(10)..Duration::from_millis(200);

/// The operations of all clients.
#[derive(Default)]
pub(crate) struct Recorder {
    next_value: AtomicU64,
    operations: Mutex<Vec<Operation>>,
}

impl Recorder {
    pub(crate) fn operations(&self) -> MutexGuard<'_, Vec<Operation>> {
        self.operations.lock().expect("no client has panicked")
    }

    fn unique_value(&self) -> String {
        self.next_value.fetch_add(1, Ordering::Relaxed).to_string()
    }
}

pub(crate) struct RecordingClient {
    client: Client,
    recorder: Arc<Recorder>,
}

impl RecordingClient {
    pub(crate) fn new(recorder: &Arc<Recorder>, member: &Member, timeout: Duration) -> RecordingClient {
        let client = member.client().clone().with_call_timeout(timeout);
        RecordingClient { client, recorder: recorder.clone() }
    }

    pub(crate) async fn get(&self, key: u32) -> Result<Outcome, Error> {
        self.call(Request::Get { key: format!("{PREFIX}{key}") }).await
    }

    pub(crate) async fn put(&self, key: u32) -> Result<Outcome, Error> {
        self.call(Request::Put { key: format!("{PREFIX}{key}"), value: self.recorder.unique_value() }).await
    }

    async fn read_modify_write(&self, key: u32) -> Result<Outcome, Error> {
        let mod_revision = match self.get(key).await? {
            Outcome::Read(_, Some((_, mod_revision))) => mod_revision,
            _ => 0,
        };
        let (key, value) = (format!("{PREFIX}{key}"), self.recorder.unique_value());
        self.call(Request::CompareAndSwap { key, value, mod_revision }).await
    }

    /// Makes random calls until the task is aborted.
    pub(crate) async fn run(self, seed: u64, read_only: bool) {
        let mut random = StdRng::seed_from_u64(seed);
        loop {
            let key = random.random_range(0..KEYS);
            // Errors are expected during faults. The recorder has the outcome.
            let _ = match (read_only, random.random()) {
                (true, _) => self.get(key).await,
                (false, true) => self.put(key).await,
                (false, false) => self.read_modify_write(key).await,
            };
            sleep(random.random_range(PAUSE)).await;
        }
    }

    /// Records the request before sending it, because a canceled write can still take effect.
    async fn call(&self, request: Request) -> Result<Outcome, Error> {
        let index = {
            let (start, mut operations) = (Instant::now(), self.recorder.operations());
            operations.push(Operation {
                start,
                end: start,
                request: request.clone(),
                outcome: Outcome::Unknown,
            });
            operations.len() - 1
        };
        let outcome = send(&self.client, &request).await?;
        let operation = &mut self.recorder.operations()[index];
        (operation.end, operation.outcome) = (Instant::now(), outcome.clone());
        Ok(outcome)
    }
}

/// Watches all keys until the task is aborted. If the stream breaks, resumes after the last event.
pub(crate) async fn record_watch(client: Client, events: tokio::sync::watch::Sender<Vec<Event>>) {
    loop {
        let next = events.borrow().last().map_or(FIRST_REVISION, |event| event.revision + 1);
        if let Ok(mut stream) = client.watch(watch_request(PREFIX, next)).await {
            while let Some(Ok(response)) = stream.next().await {
                assert!(!response.canceled, "the server canceled a watch: {response:?}");
                for event in response.events {
                    let kv = event.kv.expect("an event has a key");
                    let event =
                        Event { revision: kv.mod_revision, key: text(&kv.key), value: text(&kv.value) };
                    events.send_modify(|events| events.push(event));
                }
            }
        }
        sleep(PAUSE.end).await;
    }
}
