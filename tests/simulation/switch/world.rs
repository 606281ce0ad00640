//! The state of one run: both clusters, the links to them, and what the checks remember.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use kvorum_proto::kvorumpb::{SwitchRequest, switch_request::Action};
use kvorum_proto::mvccpb::Event;
use kvorum_state::apply::Command;
use kvorum_state::standby::{Import, Mode, Phase, Request, Step};
use parking_lot::Mutex;
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use tokio::time::{Instant, sleep, sleep_until};

use crate::cluster::{Cluster, History};
use crate::members::Member;

pub(crate) type Shared = Arc<Mutex<World>>;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Side {
    Source,
    Target,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Actor {
    Follower(usize),
    Command(usize),
    Member(usize),
    Client(usize),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Way {
    Request,
    Response,
}

/// What a command's last line may claim.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Situation {
    pub(crate) is_promoted: bool,
    pub(crate) mode: Mode,
    pub(crate) is_locked: bool,
}

pub(crate) struct World {
    pub(crate) source: Cluster,
    pub(crate) target: Cluster,
    pub(crate) members: [Member; 3],
    pub(crate) rng: StdRng,
    started: Instant,
    /// Messages on these links wait until the time.
    pub(crate) stalls: BTreeMap<(Actor, Side, Way), Instant>,
    /// The chance that a follower's or a command's change arrives many seconds late.
    pub(crate) late_chance: f64,
    /// The clients that have been moved to the target.
    pub(crate) moved: BTreeSet<usize>,
    pub(crate) clients_run: bool,
    /// The user has given up the target, which may lose writes.
    pub(crate) is_emergency: bool,
    /// The highest compaction that a client has asked for.
    pub(crate) requested_compaction: i64,
    /// The histories that restores have undone.
    pub(crate) undone: Vec<History>,
    /// Each acknowledged write by its revision, and when it was acknowledged.
    pub(crate) acknowledged: BTreeMap<i64, (Vec<Event>, Instant)>,
    /// Until when each client believes that it holds the lock.
    pub(crate) holders: BTreeMap<usize, Instant>,
    pub(crate) situations: Vec<Situation>,
    /// The processes whose promotion has taken effect.
    pub(crate) promoters: BTreeSet<u64>,
    pub(crate) events: BTreeSet<&'static str>,
    pub(crate) trace: Vec<String>,
    pub(crate) failure: Option<String>,
}

impl World {
    pub(crate) fn new(seed: u64) -> Shared {
        Arc::new(Mutex::new(World {
            source: Cluster::new(0xe7cd),
            target: Cluster::new(0x4b56),
            members: Default::default(),
            rng: StdRng::seed_from_u64(seed),
            started: Instant::now(),
            stalls: BTreeMap::new(),
            late_chance: 0.0,
            moved: BTreeSet::new(),
            clients_run: true,
            is_emergency: false,
            requested_compaction: 0,
            undone: Vec::new(),
            acknowledged: BTreeMap::new(),
            holders: BTreeMap::new(),
            situations: Vec::new(),
            promoters: BTreeSet::new(),
            events: BTreeSet::new(),
            trace: Vec::new(),
            failure: None,
        }))
    }

    pub(crate) fn cluster(&mut self, side: Side) -> &mut Cluster {
        if side == Side::Source { &mut self.source } else { &mut self.target }
    }

    pub(crate) fn import(&self) -> Import {
        self.target.state.import().unwrap_or_default()
    }

    pub(crate) fn log(&mut self, line: impl std::fmt::Display) {
        if self.failure.is_none() {
            self.trace.push(format!("{:8.3} {line}", self.started.elapsed().as_secs_f64()));
        }
    }

    pub(crate) fn check(&mut self, holds: bool, name: &str, describe: impl FnOnce(&World) -> String) {
        if !holds && self.failure.is_none() {
            self.failure = Some(format!("{name}: {}", describe(self)));
        }
    }

    pub(crate) fn millis(&mut self, range: Range<u64>) -> Duration {
        Duration::from_millis(self.rng.random_range(range))
    }

    /// Must be called after each change to the mode or to the fences.
    pub(crate) fn note_situation(&mut self) -> Situation {
        let import = self.import();
        let is_locked = !self.source.fences().is_empty();
        let now = Situation { is_promoted: import.phase == Phase::Promoted, mode: import.mode(), is_locked };
        if self.situations.last() != Some(&now) {
            let message = import.switch.map(|switch| switch.message).unwrap_or_default();
            self.log(format!(
                "{now:?} at {} and {} {message}",
                self.source.revision(),
                self.target.revision()
            ));
            self.situations.push(now);
        }
        now
    }

    /// Proposes a step as a member does.
    pub(crate) fn propose(&mut self, epoch: u64, action: Action) {
        let request =
            SwitchRequest { session: self.import().session, epoch, action: Some(action), follower: 0 };
        let _ = self.target.apply(Command::Standby(Box::new(Step(Request::Switch(request)))));
        self.note_situation();
    }
}

/// Waits for as long as a message takes on a link.
pub(crate) async fn travel(world: &Shared, actor: Actor, side: Side, way: Way) {
    let (delay, stall) = {
        let mut world = world.lock();
        (world.millis(1..4), world.stalls.get(&(actor, side, way)).copied())
    };
    sleep_until(stall.unwrap_or_else(Instant::now)).await;
    sleep(delay).await;
}

/// Runs `work` at a cluster, even if the caller has given up by the time that the request arrives.
pub(crate) async fn exchange<T: Send + 'static>(
    world: &Shared,
    actor: Actor,
    side: Side,
    lateness: Duration,
    work: impl FnOnce(&mut World) -> T + Send + 'static,
) -> T {
    let remote = world.clone();
    let request = tokio::spawn(async move {
        travel(&remote, actor, side, Way::Request).await;
        sleep(lateness).await;
        work(&mut remote.lock())
    });
    let result = match request.await {
        Ok(result) => result,
        Err(error) => {
            world.lock().check(false, "panic", |_| error.to_string());
            std::future::pending().await
        }
    };
    travel(world, actor, side, Way::Response).await;
    result
}

pub(crate) async fn pause(world: &Shared, millis: Range<u64>) {
    let delay = world.lock().millis(millis);
    sleep(delay).await;
}

pub(crate) fn chance(world: &Shared, probability: f64) -> bool {
    world.lock().rng.random_bool(probability)
}
