//! Replicas at one Lease, told as stories. Time stands still until a story moves it.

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

/// An API server that holds one Lease and refuses what is written to another version of it.
#[derive(Clone, Default)]
struct World {
    clock: ManualClock,
    /// Null where there is none.
    lease: Arc<Mutex<Value>>,
    is_away: Arc<Mutex<bool>>,
    /// Half of it goes by before a call takes effect.
    call_takes: Duration,
}

impl World {
    /// A replica on a node whose clock is so many hours ahead of others.
    async fn replica(&self, identity: &str, hours_ahead: i64) -> Election {
        let command = Options::augment_args(clap::Command::new("run")).get_matches_from(["run"]);
        let mut options = Options::from_arg_matches(&command).expect("there are defaults");
        options.identity = identity.to_owned();
        let time_of_day = ServerClock::default();
        let status = Timestamp::now() + SignedDuration::from_hours(hours_ahead);
        let status = DateTimePrinter::new().timestamp_to_rfc9110_string(&status).expect("it can be written");
        time_of_day.heard(status.as_bytes());
        let server = ApiServer::new(self.client(), time_of_day);
        let metrics = Metrics::new().expect("no name is there twice");
        let clock = Arc::new(self.clock.clone());
        Election::enter(&server, &options, clock, metrics).await.expect("the Lease can be looked at")
    }

    fn client(&self) -> Client {
        let world = self.clone();
        let service = tower::service_fn(move |request: Request<Body>| {
            let world = world.clone();
            async move {
                let (head, body) = request.into_parts();
                let sent = serde_json::from_slice(&body.collect_bytes().await?).unwrap_or_default();
                world.clock.advance(world.call_takes / 2);
                let (code, response) = match *world.is_away.lock() {
                    true => refusal(503, "ServiceUnavailable"),
                    false => respond(&mut world.lease.lock(), &head.method, sent),
                };
                world.clock.advance(world.call_takes / 2);
                let body = Body::from(response.to_string().into_bytes());
                Ok::<_, kube::Error>(Response::builder().status(code).body(body).expect("it is an answer"))
            }
        });
        Client::new(service, "kvorum-system")
    }

    /// Who acts now.
    fn acts(&self, replica: &Election) -> bool {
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
            for (field, value) in sent["spec"].as_object().expect("the record is written") {
                lease["spec"][field] = value.clone();
            }
        }
        (&Method::PATCH, Some(_)) => return refusal(409, "Conflict"),
        _ => return refusal(404, "NotFound"),
    }
    let version = version.map_or(0, |version| version.parse().expect("it is a number"));
    lease["metadata"]["resourceVersion"] = json!((version + 1).to_string());
    (200, lease.clone())
}

fn refusal(code: u16, reason: &str) -> (u16, Value) {
    (code, json!({ "status": "Failure", "code": code, "reason": reason, "message": reason }))
}

#[tokio::test]
async fn the_next_takes_over_15_seconds_after_the_holder_fell_silent_whatever_clocks_say() {
    for hours_ahead in [-3, 0, 3] {
        let world = World::default();
        let mut first = world.replica("first", hours_ahead).await;
        let mut second = world.replica("second", 0).await;
        first.won().await;
        assert!(world.acts(&first));
        assert_eq!(second.turn().await, Some(LOOK_EVERY));
        world.clock.advance(SECOND * 14);
        assert_eq!(second.turn().await, Some(SECOND), "{hours_ahead}");
        assert!(!world.acts(&first) && !world.acts(&second));
        world.clock.advance(SECOND);
        second.turn().await;
        assert!(world.acts(&second), "{hours_ahead}");
        assert_eq!(world.record("holderIdentity"), "second");
        assert_eq!(world.record("leaseTransitions"), 2);
        assert_eq!(world.record("leaseDurationSeconds"), 15);
        assert_eq!(world.record("acquireTime"), world.record("renewTime"));
    }
}

#[tokio::test]
async fn nobody_takes_a_lease_that_is_renewed_whatever_clocks_say() {
    for hours_ahead in [-3, 0, 3] {
        let world = World::default();
        let mut first = world.replica("first", hours_ahead).await;
        let mut second = world.replica("second", 0).await;
        first.won().await;
        let acquired = world.record("acquireTime");
        for _ in 0..20 {
            assert_eq!(second.turn().await, Some(LOOK_EVERY), "{hours_ahead}");
            world.clock.advance(RENEW_EVERY);
            assert_eq!(first.turn().await, Some(RENEW_EVERY));
            assert!(world.acts(&first) && !world.acts(&second));
        }
        assert_eq!(world.record("leaseTransitions"), 1);
        assert_eq!(world.record("acquireTime"), acquired);
    }
}

#[tokio::test]
async fn who_slept_does_not_act_and_hears_that_the_lease_is_lost() {
    let world = World::default();
    let mut first = world.replica("first", 0).await;
    let mut second = world.replica("second", 0).await;
    first.won().await;
    second.turn().await;
    world.clock.advance(SECOND * 15);
    assert!(!world.acts(&first), "before it has looked");
    second.won().await;
    // Even if the other one is gone again: it may have done something.
    second.resign().await;
    let woken = world.clock.clone();
    tokio::join!(first.lost(), async { woken.advance(RENEW_EVERY * 2) });
    assert!(!world.acts(&first));
    assert_eq!(world.record("holderIdentity"), "");
}

#[tokio::test]
async fn a_lease_that_is_given_back_is_taken_at_once() {
    let world = World::default();
    let mut first = world.replica("first", 0).await;
    let mut second = world.replica("second", 0).await;
    first.won().await;
    second.turn().await;
    first.resign().await;
    second.won().await;
    assert!(world.acts(&second));
    // It is not the first one's to give any more.
    world.replica("first", 0).await.resign().await;
    assert_eq!(world.record("holderIdentity"), "second");
}

#[tokio::test]
async fn a_pod_whose_operator_is_started_again_goes_on_at_once() {
    let world = World::default();
    world.replica("first", 0).await.won().await;
    world.clock.advance(SECOND);
    let mut again = world.replica("first", 0).await;
    assert!(!world.acts(&again));
    again.won().await;
    assert!(world.acts(&again));
    assert_eq!(world.record("leaseTransitions"), 1);
}

#[tokio::test]
async fn without_the_api_server_nobody_acts_and_afterwards_the_holder_goes_on() {
    let world = World::default();
    let mut first = world.replica("first", 0).await;
    first.won().await;
    *world.is_away.lock() = true;
    for _ in 0..5 {
        world.clock.advance(LOOK_EVERY);
        assert_eq!(first.turn().await, Some(LOOK_EVERY));
    }
    assert!(!world.acts(&first));
    let metrics = |replica: &Election| String::from_utf8(replica.metrics.text().unwrap()).unwrap();
    assert!(metrics(&first).contains("leader_election_master_status{name=\"kvorum-operator\"} 0"));
    *world.is_away.lock() = false;
    assert_eq!(first.turn().await, Some(RENEW_EVERY));
    assert!(world.acts(&first));
    assert!(metrics(&first).contains("leader_election_master_status{name=\"kvorum-operator\"} 1"));
}

#[tokio::test]
async fn of_two_that_reach_for_the_lease_one_gets_it() {
    let world = World::default();
    let mut first = world.replica("first", 0).await;
    let mut second = world.replica("second", 0).await;
    let claim = |replica: &Election| replica.seen.claimed(&replica.identity, Timestamp::now());
    for _ in 0..2 {
        // Once there is none yet, once there is one.
        first.look().await.expect("it can be looked at");
        second.look().await.expect("it can be looked at");
        first.write(claim(&first)).await.expect("nobody has written before");
        let refused = second.write(claim(&second)).await;
        assert!(matches!(refused, Err(kube::Error::Api(status)) if status.code == 409));
        assert_eq!(world.record("holderIdentity"), "first");
    }
}

#[tokio::test]
async fn a_lease_that_somebody_deleted_is_lost() {
    let world = World::default();
    let mut first = world.replica("first", 0).await;
    first.won().await;
    *world.lease.lock() = Value::Null;
    assert_eq!(first.turn().await, None);
}

/// Three replicas that sleep now and then, some longer than the Lease holds, at an API server that is slow or away.
#[tokio::test]
async fn never_do_two_act_at_once() {
    let (mut acted, mut taken) = (0, 0);
    for seed in 0..20 {
        let mut dice = StdRng::seed_from_u64(seed);
        let call_takes = Duration::from_millis(dice.random_range(0..1_000));
        let world = World { call_takes, ..World::default() };
        let mut replicas = Vec::new();
        for identity in ["first", "second", "third"] {
            replicas.push((world.replica(identity, dice.random_range(-3..=3)).await, world.clock.now()));
        }
        for _ in 0..300 {
            let which = dice.random_range(0..replicas.len());
            let (replica, due) = &mut replicas[which];
            if *due <= world.clock.now() {
                *world.is_away.lock() = dice.random_bool(0.1);
                let wait = replica.turn().await;
                *world.is_away.lock() = false;
                if wait.is_none() {
                    // It ends, and its node starts it again.
                    *replica = world.replica(&replica.identity, 0).await;
                }
                let sleeps = if dice.random_bool(0.1) { SECOND * 30 } else { Duration::ZERO };
                *due = world.clock.now() + wait.unwrap_or_default() + sleeps;
            }
            let acting = replicas.iter().filter(|(replica, _)| world.acts(replica)).count();
            assert!(acting <= 1, "seed {seed}");
            acted += acting;
            world.clock.advance(SECOND / 2);
        }
        taken += world.record("leaseTransitions").as_i64().unwrap_or_default();
    }
    // Or it would show nothing.
    assert!(acted > 20 * 30 && taken > 20 * 2, "acted {acted} times, taken {taken} times");
}
