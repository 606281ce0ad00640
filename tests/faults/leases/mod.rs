//! Clients that renew leases, compete for one lock, and then abandon their leases.
//!
//! Each client uses one member, so a deposed or isolated leader gets keep-alives too. No client revokes a lease,
//! so every lease ends by expiry.

mod check;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};

use kvorum::client::{Client, Error};
use kvorum::proto::mvccpb::event::EventType;
use kvorum::proto::{etcdserverpb as pb, mvccpb, v3lockpb};
use kvorum::types::LeaseId;
use kvorum_testkit::history::FIRST_REVISION;
use kvorum_testkit::load::{put_request, text, watch_request};
use kvorum_testkit::member::Member;
use kvorum_testkit::wait::{holds, until};
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use tokio::task::JoinSet;
use tokio::time::sleep;

use self::check::{Hold, Key, Keys, LOCK_NAME, Lease, Leases};
use crate::testbed::Testbed;

const PREFIX: &str = "leases/";
/// Written last, to show that a watch has caught up.
const END_KEY: &str = "leases/end";
const TTL_MAX: i64 = 5;
const CALL_TIMEOUT: Duration = Duration::from_secs(3);
const PAUSE: Duration = Duration::from_millis(200);
/// How long a healthy cluster may take to expire all abandoned leases.
const EXPIRY_TIMEOUT: Duration = Duration::from_secs(TTL_MAX as u64 + 10);

#[derive(Default)]
struct History {
    leases: Leases,
    /// The keys according to the watch on each member.
    watched: BTreeMap<String, Keys>,
    renewals: usize,
}

impl History {
    fn locks(&self) -> usize {
        self.leases.values().filter(|lease| lease.hold.is_some()).count()
    }
}

#[derive(Clone)]
struct Recorder {
    started: Instant,
    history: Arc<Mutex<History>>,
}

impl Recorder {
    fn now(&self) -> Duration {
        self.started.elapsed()
    }

    fn history(&self) -> MutexGuard<'_, History> {
        self.history.lock().expect("no client has panicked")
    }

    fn new_lease(&self) -> i64 {
        let leases = &mut self.history().leases;
        let id = leases.len() as i64 + 1;
        leases.insert(id, Lease::default());
        id
    }

    fn update(&self, id: i64, change: impl FnOnce(&mut Lease)) {
        change(self.history().leases.get_mut(&id).expect("a lease of this test"));
    }

    fn record_guarantee(&self, id: i64, sent: Duration, ttl: i64) {
        self.update(id, |lease| lease.guaranteed_until = sent + Duration::from_secs(ttl as u64));
    }

    fn record_expiry(&self, id: i64) {
        self.update(id, |lease| lease.seen_expired = lease.seen_expired.or(Some(self.now())));
    }

    fn record_event(&self, member: &str, kind: EventType, kv: &mvccpb::KeyValue) {
        let (name, mut history) = (text(&kv.key), self.history());
        let keys = history.watched.entry(member.to_owned()).or_default();
        if kind == EventType::Put {
            keys.insert(name, Key { lease: kv.lease, created: kv.create_revision, deleted: None });
            return;
        }
        let key = keys.get_mut(&name).expect("a key is put before it is deleted");
        key.deleted = Some(kv.mod_revision);
        let lease = key.lease;
        drop(history);
        if !name.starts_with(LOCK_NAME) {
            self.record_expiry(lease);
        }
    }
}

pub(crate) struct LeaseWorkload {
    recorder: Recorder,
    clients: JoinSet<()>,
    watchers: JoinSet<()>,
}

impl LeaseWorkload {
    pub(crate) fn new() -> LeaseWorkload {
        let recorder = Recorder { started: Instant::now(), history: Arc::default() };
        LeaseWorkload { recorder, clients: JoinSet::new(), watchers: JoinSet::new() }
    }

    pub(crate) fn start_clients(&mut self, member: &Member, seed: u64) {
        self.watchers.spawn(watch(self.recorder.clone(), member.name.clone(), member.client().clone()));
        for takes_lock in [true, false, false, false] {
            let client = member.client().clone().with_call_timeout(CALL_TIMEOUT);
            let random = StdRng::seed_from_u64((seed << 8) + self.clients.len() as u64);
            self.clients
                .spawn(LeaseClient { client, random, recorder: self.recorder.clone() }.run(takes_lock));
        }
    }

    /// Stops the clients, waits for all leases to expire and checks the history. The cluster must be healthy.
    pub(crate) async fn verify(mut self, mut testbed: Testbed<'_>) {
        // An abandoned key can block the lock through all faults, because each election restarts its TTL.
        let wanted = self.recorder.history().locks() + 2;
        until("two more holders of the lock", 2 * EXPIRY_TIMEOUT, async || {
            let locks = self.recorder.history().locks();
            holds(locks >= wanted, locks)
        })
        .await;
        assert!(self.clients.try_join_next().is_none(), "a client panicked");
        self.clients.shutdown().await;
        for member in &testbed.cluster.members {
            until(
                &format!("the abandoned leases to expire on {}", member.name),
                EXPIRY_TIMEOUT,
                async || {
                    let list = member.client().call(&pb::LeaseLeasesRequest {}).await;
                    holds(list.as_ref().is_ok_and(|list| list.leases.is_empty()), list)
                },
            )
            .await;
        }
        testbed.cluster.put(END_KEY, "").await;
        for member in &testbed.cluster.members {
            let keys = until(&format!("the watch on {}", member.name), EXPIRY_TIMEOUT, async || {
                let keys = self.recorder.history().watched.get(&member.name).cloned();
                keys.filter(|keys| keys.contains_key(END_KEY)).ok_or(format!("no event for {END_KEY}"))
            })
            .await;
            let result = check::check(&self.recorder.history().leases, &keys);
            result.unwrap_or_else(|error| panic!("{}: {error}", member.name));
        }
        assert!(self.watchers.try_join_next().is_none(), "a watcher panicked");
        testbed.cluster.assert_equal_stores().await;

        let history = self.recorder.history();
        let expired = history.leases.values().filter(|lease| lease.seen_expired.is_some()).count();
        let locks = history.locks();
        let summary = format!("{expired} expired leases, {} keep-alives and {locks} locks", history.renewals);
        assert!(expired.min(locks).min(history.renewals) > 1, "too little to verify: {summary}");
        testbed.ctx.note(&format!("verified {summary}"));
    }
}

struct LeaseClient {
    client: Client,
    random: StdRng,
    recorder: Recorder,
}

impl LeaseClient {
    async fn run(mut self, takes_lock: bool) {
        loop {
            let id = self.recorder.new_lease();
            // Other errors are expected during faults, and say nothing about the lease.
            if self
                .use_lease(id, takes_lock)
                .await
                .is_err_and(|error| error.to_string().contains("lease not found"))
            {
                self.recorder.record_expiry(id);
            }
            sleep(PAUSE).await;
        }
    }

    async fn use_lease(&mut self, id: i64, takes_lock: bool) -> Result<(), Error> {
        let (sent, ttl) = (self.recorder.now(), self.random.random_range(2..=TTL_MAX));
        let granted = self.client.call(&pb::LeaseGrantRequest { id, ttl }).await?;
        self.recorder.record_guarantee(id, sent, granted.ttl);
        for number in 0..2 {
            let key = format!("{PREFIX}{id}/{number}");
            self.client.put(&pb::PutRequest { lease: id, ..put_request(&key, "") }).await?;
            self.recorder.update(id, |lease| lease.keys.push(key));
        }
        if takes_lock {
            return self.hold_lock(id).await;
        }
        for _ in 0..self.random.random_range(0..10) {
            // Some keep-alives race with the expiry.
            let fraction = if self.random.random_bool(0.15) { 0.95..1.05 } else { 0.0..0.3 };
            sleep(Duration::from_secs_f64(ttl as f64 * self.random.random_range(fraction))).await;
            if !self.renew(id).await {
                break;
            }
        }
        Ok(())
    }

    /// Returns false if the lease has expired.
    async fn renew(&self, id: i64) -> bool {
        let sent = self.recorder.now();
        let Ok(response) = self.client.keep_alive_once(LeaseId(id)).await else { return true };
        if response.ttl > 0 {
            self.recorder.record_guarantee(id, sent, response.ttl);
            self.recorder.history().renewals += 1;
        } else {
            self.recorder.record_expiry(id);
        }
        response.ttl > 0
    }

    async fn hold_lock(&mut self, id: i64) -> Result<(), Error> {
        let lock = self.client.call(&v3lockpb::LockRequest { name: LOCK_NAME.into(), lease: id }).await?;
        let revision = lock.header.unwrap_or_default().revision;
        let hold = Hold { key: text(&lock.key), revision, acquired: self.recorder.now(), released: None };
        self.recorder.update(id, |lease| lease.hold = Some(hold.clone()));
        self.renew(id).await;
        sleep(self.random.random_range(Duration::ZERO..PAUSE)).await;
        if self.random.random_bool(0.95) {
            self.recorder
                .update(id, |lease| lease.hold = Some(Hold { released: Some(self.recorder.now()), ..hold }));
            self.client.call(&v3lockpb::UnlockRequest { key: lock.key }).await?;
        }
        Ok(())
    }
}

/// Records one member's events until the task is aborted. If the stream breaks, resumes at the next revision.
async fn watch(recorder: Recorder, member: String, client: Client) {
    let mut next = FIRST_REVISION;
    loop {
        if let Ok(mut stream) = client.watch(watch_request(PREFIX, next)).await {
            while let Some(Ok(response)) = stream.next().await {
                assert!(!response.canceled, "the server canceled a watch: {response:?}");
                for event in &response.events {
                    let kv = event.kv.as_ref().expect("an event has a key");
                    recorder.record_event(&member, event.r#type(), kv);
                    next = kv.mod_revision + 1;
                }
            }
        }
        sleep(PAUSE).await;
    }
}
