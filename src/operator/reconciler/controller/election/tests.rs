//! Leader election against a mock API server, on a manual clock.

use clap::{Args, FromArgMatches};
use http::{Method, Request, Response};
use jiff::fmt::rfc2822::DateTimePrinter;
use jiff::{SignedDuration, Timestamp};
use kube::Client;
use kube::client::Body;
use kvorum_core::clock::ManualClock;
use parking_lot::Mutex;
use rand::SeedableRng;
use rand::rngs::StdRng;
use serde_json::{Value, json};

use super::*;

const SECOND: Duration = Duration::from_secs(1);

/// A mock API server that stores one Lease, and rejects a write with a stale resource version.
#[derive(Clone, Default)]
struct World {
    clock: ManualClock,
    /// Null if the Lease does not exist.
    lease: Arc<Mutex<Value>>,
    is_down: Arc<Mutex<bool>>,
    /// A request takes effect after half of this time.
    latency: Duration,
}

impl World {
    /// Returns a replica whose wall clock is `hours_ahead` hours ahead.
    async fn replica(&self, identity: &str, hours_ahead: i64) -> Election {
        let command = Options::augment_args(clap::Command::new("run")).get_matches_from(["run"]);
        let mut options = Options::from_arg_matches(&command).expect("all options have defaults");
        options.identity = identity.to_owned();
        let server_clock = ServerClock::default();
        let now = Timestamp::now() + SignedDuration::from_hours(hours_ahead);
        let date = DateTimePrinter::new().timestamp_to_rfc9110_string(&now).expect("the date is valid");
        server_clock.record_date(date.as_bytes());
        let server = ApiServer::new(self.client(), server_clock);
        let metrics = Metrics::new().expect("metric names are unique");
        let clock = Arc::new(self.clock.clone());
        Election::enter(&server, &options, clock, metrics).await.expect("the Lease is readable")
    }

    fn client(&self) -> Client {
        let world = self.clone();
        let service = tower::service_fn(move |request: Request<Body>| {
            let world = world.clone();
            async move {
                let (head, body) = request.into_parts();
                let sent = serde_json::from_slice(&body.collect_bytes().await?).unwrap_or_default();
                world.clock.advance(world.latency / 2);
                let (code, response) = match *world.is_down.lock() {
                    true => refusal(503, "ServiceUnavailable"),
                    false => respond(&mut world.lease.lock(), &head.method, sent),
                };
                world.clock.advance(world.latency / 2);
                let body = Body::from(response.to_string().into_bytes());
                Ok::<_, kube::Error>(
                    Response::builder().status(code).body(body).expect("the response is valid"),
                )
            }
        });
        Client::new(service, "kvorum-system")
    }

    /// Returns whether the replica may act now.
    fn may_act(&self, replica: &Election) -> bool {
        replica.leader_lease().holds_at(self.clock.now())
    }

    fn record(&self, field: &str) -> Value {
        self.lease.lock()["spec"][field].clone()
    }
}

fn respond(lease: &mut Value, method: &Method, sent: Value) -> (u16, Value) {
    let version = lease["metadata"]["resourceVersion"].as_str().map(ToOwned::to_owned);
    match (method, &version) {
        (&Method::GET, Some(_)) => return (200, lease.clone()),
        (&Method::POST, None) => *lease = sent,
        (&Method::POST, Some(_)) => return refusal(409, "AlreadyExists"),
        (&Method::PATCH, Some(version)) if sent["metadata"]["resourceVersion"] == **version => {
            for (field, value) in sent["spec"].as_object().expect("the patch has a spec") {
                lease["spec"][field] = value.clone();
            }
        }
        (&Method::PATCH, Some(_)) => return refusal(409, "Conflict"),
        _ => return refusal(404, "NotFound"),
    }
    let version = version.map_or(0, |version| version.parse().expect("the version is a number"));
    lease["metadata"]["resourceVersion"] = json!((version + 1).to_string());
    (200, lease.clone())
}

fn refusal(code: u16, reason: &str) -> (u16, Value) {
    (code, json!({ "status": "Failure", "code": code, "reason": reason, "message": reason }))
}

#[tokio::test]
async fn a_lease_expires_15_seconds_after_its_last_renewal_despite_clock_skew() {
    for hours_ahead in [-3, 0, 3] {
        let world = World::default();
        let mut first = world.replica("first", hours_ahead).await;
        let mut second = world.replica("second", 0).await;
        first.won().await;
        assert!(world.may_act(&first));
        assert_eq!(second.poll().await, Some(LOOK_EVERY));
        world.clock.advance(SECOND * 14);
        assert_eq!(second.poll().await, Some(SECOND), "{hours_ahead}");
        assert!(!world.may_act(&first) && !world.may_act(&second));
        world.clock.advance(SECOND);
        second.poll().await;
        assert!(world.may_act(&second), "{hours_ahead}");
        assert_eq!(world.record("holderIdentity"), "second");
        assert_eq!(world.record("leaseTransitions"), 2);
        assert_eq!(world.record("leaseDurationSeconds"), 15);
        assert_eq!(world.record("acquireTime"), world.record("renewTime"));
    }
}

#[tokio::test]
async fn a_renewed_lease_is_not_taken_over_despite_clock_skew() {
    for hours_ahead in [-3, 0, 3] {
        let world = World::default();
        let mut first = world.replica("first", hours_ahead).await;
        let mut second = world.replica("second", 0).await;
        first.won().await;
        let acquired = world.record("acquireTime");
        for _ in 0..20 {
            assert_eq!(second.poll().await, Some(LOOK_EVERY), "{hours_ahead}");
            world.clock.advance(RENEW_EVERY);
            assert_eq!(first.poll().await, Some(RENEW_EVERY));
            assert!(world.may_act(&first) && !world.may_act(&second));
        }
        assert_eq!(world.record("leaseTransitions"), 1);
        assert_eq!(world.record("acquireTime"), acquired);
    }
}

#[tokio::test]
async fn a_stalled_leader_stops_acting_and_detects_the_lost_lease() {
    let world = World::default();
    let mut first = world.replica("first", 0).await;
    let mut second = world.replica("second", 0).await;
    first.won().await;
    second.poll().await;
    world.clock.advance(SECOND * 15);
    assert!(!world.may_act(&first), "even before it reads the Lease");
    second.won().await;
    // The Lease is lost even if the second replica has released it, because that replica may have acted.
    second.resign().await;
    let explain_waking = world.clock.clone();
    tokio::join!(first.lost(), async { explain_waking.advance(RENEW_EVERY * 2) });
    assert!(!world.may_act(&first));
    assert_eq!(world.record("holderIdentity"), "");
}

#[tokio::test]
async fn a_released_lease_is_acquired_at_once() {
    let world = World::default();
    let mut first = world.replica("first", 0).await;
    let mut second = world.replica("second", 0).await;
    first.won().await;
    second.poll().await;
    first.resign().await;
    second.won().await;
    assert!(world.may_act(&second));
    // A former holder cannot release the Lease.
    world.replica("first", 0).await.resign().await;
    assert_eq!(world.record("holderIdentity"), "second");
}

#[tokio::test]
async fn a_restarted_leader_resumes_at_once() {
    let world = World::default();
    world.replica("first", 0).await.won().await;
    world.clock.advance(SECOND);
    let mut restarted = world.replica("first", 0).await;
    assert!(!world.may_act(&restarted));
    restarted.won().await;
    assert!(world.may_act(&restarted));
    assert_eq!(world.record("leaseTransitions"), 1);
}

#[tokio::test]
async fn the_leader_stops_acting_during_an_api_server_outage_and_then_resumes() {
    let world = World::default();
    let mut first = world.replica("first", 0).await;
    first.won().await;
    *world.is_down.lock() = true;
    for _ in 0..5 {
        world.clock.advance(LOOK_EVERY);
        assert_eq!(first.poll().await, Some(LOOK_EVERY));
    }
    assert!(!world.may_act(&first));
    let metrics = |replica: &Election| String::from_utf8(replica.metrics.text().unwrap()).unwrap();
    assert!(metrics(&first).contains("leader_election_master_status{name=\"kvorum-operator\"} 0"));
    *world.is_down.lock() = false;
    assert_eq!(first.poll().await, Some(RENEW_EVERY));
    assert!(world.may_act(&first));
    assert!(metrics(&first).contains("leader_election_master_status{name=\"kvorum-operator\"} 1"));
}

#[tokio::test]
async fn only_one_of_two_concurrent_claims_succeeds() {
    let world = World::default();
    let mut first = world.replica("first", 0).await;
    let mut second = world.replica("second", 0).await;
    let claim = |replica: &Election| replica.seen.claimed(&replica.identity, Timestamp::now());
    for _ in 0..2 {
        // The first round creates the Lease, and the second updates it.
        first.fetch().await.expect("the Lease is readable");
        second.fetch().await.expect("the Lease is readable");
        first.write(claim(&first)).await.expect("the first write has no conflict");
        let refused = second.write(claim(&second)).await;
        assert!(matches!(refused, Err(kube::Error::Api(status)) if status.code == 409));
        assert_eq!(world.record("holderIdentity"), "first");
    }
}

#[tokio::test]
async fn a_deleted_lease_is_lost() {
    let world = World::default();
    let mut first = world.replica("first", 0).await;
    first.won().await;
    *world.lease.lock() = Value::Null;
    assert_eq!(first.poll().await, None);
}

/// Three replicas pause at random, sometimes for longer than the Lease lasts. The API server is slow or down.
#[tokio::test]
async fn two_replicas_never_act_at_once() {
    let (mut acted, mut taken) = (0, 0);
    for seed in 0..20 {
        let mut rng = StdRng::seed_from_u64(seed);
        let latency = Duration::from_millis(rng.random_range(0..1_000));
        let world = World { latency, ..World::default() };
        let mut replicas = Vec::new();
        for identity in ["first", "second", "third"] {
            replicas.push((world.replica(identity, rng.random_range(-3..=3)).await, world.clock.now()));
        }
        for _ in 0..300 {
            let index = rng.random_range(0..replicas.len());
            let (replica, due) = &mut replicas[index];
            if *due <= world.clock.now() {
                *world.is_down.lock() = rng.random_bool(0.1);
                let wait = replica.poll().await;
                *world.is_down.lock() = false;
                if wait.is_none() {
                    // The process exits, and the kubelet restarts it.
                    *replica = world.replica(&replica.identity, 0).await;
                }
                let pause = if rng.random_bool(0.1) { SECOND * 30 } else { Duration::ZERO };
                *due = world.clock.now() + wait.unwrap_or_default() + pause;
            }
            let acting = replicas.iter().filter(|(replica, _)| world.may_act(replica)).count();
            assert!(acting <= 1, "seed {seed}");
            acted += acting;
            world.clock.advance(SECOND / 2);
        }
        taken += world.record("leaseTransitions").as_i64().unwrap_or_default();
    }
    // The test proves nothing unless replicas act and the Lease changes hands.
    assert!(acted > 20 * 30 && taken > 20 * 2, "acted {acted} times, taken {taken} times");
}
