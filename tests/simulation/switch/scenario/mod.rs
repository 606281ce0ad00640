//! What the user does, what goes wrong meanwhile, and what must hold at the end.

mod outage;

use std::sync::Arc;
use std::time::Duration;

use kvorum_core::transfer::migration::MigrationStatus;
use kvorum_core::transfer::{FailureReason, TransferError};
use kvorum_migrate::{
    Assurance, Console, FollowOptions, Migration, Question, ReturnOptions, SwitchOptions, emergency_return,
};
use kvorum_state::apply::Command;
use kvorum_state::auth::AuthCommand;
use kvorum_state::standby::{Mode, Phase};
use rand::Rng;
use rand::seq::IndexedRandom;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout};

use crate::clients::{self, CONTENDERS, WRITERS};
use crate::world::{Actor, Shared, Side, Situation, Way, World, chance, pause};
use crate::{members, rpc};

const SECOND: Duration = Duration::from_secs(1);
const SWITCH: SwitchOptions = SwitchOptions { limit: Duration::from_secs(3), quiet_period: SECOND };

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Verb {
    Guide,
    Forward,
    Promote,
    Unlock,
    Mirror,
    Return,
    Finish,
    Emergency,
}

#[derive(Clone)]
struct Run {
    world: Shared,
    /// Kills a follower or a command.
    kills: Arc<[Notify; 4]>,
    /// Stops a follower in order.
    stops: Arc<[Notify; 2]>,
    /// Followers run only while this is true.
    follows: Arc<tokio::sync::watch::Sender<bool>>,
    /// The processes that have said that they promoted nothing.
    deniers: Arc<parking_lot::Mutex<Vec<u64>>>,
}

pub(crate) async fn run(seed: u64) -> Shared {
    let world = World::new(seed);
    let follows = Arc::new(tokio::sync::watch::Sender::new(true));
    let run = Run {
        world: world.clone(),
        kills: Arc::default(),
        stops: Arc::default(),
        follows,
        deniers: Arc::default(),
    };
    for client in WRITERS {
        tokio::spawn(clients::write(world.clone(), client));
    }
    for client in CONTENDERS {
        tokio::spawn(clients::contend(world.clone(), client));
    }
    for member in 0..3 {
        tokio::spawn(members::supervise(world.clone(), member));
    }
    tokio::spawn(clients::watch(world.clone()));
    let user = async {
        match seed % 7 {
            4 => run.restore_the_source().await,
            5 => run.return_in_an_emergency().await,
            6 => match seed / 7 % 3 {
                0 => run.outlast_an_outage().await,
                1 => run.return_past_a_follower().await,
                _ => run.give_up_during_an_outage().await,
            },
            // Half of these leave the members' links alone, so that the way back must last.
            _ => run.switch_and_return(seed.is_multiple_of(2)).await,
        }
    };
    tokio::select! {
        result = timeout(1200 * SECOND, user) => world.lock().check(result.is_ok(), "liveness", |_| "the run does not end".into()),
        () = keep_time(&world) => {}
    }
    world
}

/// Expires leases, and returns at the first failure.
async fn keep_time(world: &Shared) {
    while world.lock().failure.is_none() {
        sleep(SECOND / 20).await;
        let mut world = world.lock();
        world.source.expire_leases();
        world.target.expire_leases();
        let holders = world.holders.values().filter(|until| **until > Instant::now()).count();
        let is_exempt = world.is_emergency || !world.undone.is_empty();
        world.check(holders <= 1 || is_exempt, "lock", |_| "two clients hold the lock".into());
    }
}

struct Yes;

impl Console for Yes {
    fn say(&self, _: &str) {}

    async fn ask(&self, _: Question) -> Result<(), TransferError> {
        Ok(())
    }
}

impl Run {
    fn start(&self, actor: Actor) -> (u64, Migration) {
        let process = self.world.lock().rng.random();
        let [source, target] =
            [Side::Source, Side::Target].map(|side| rpc::connect(&self.world, actor, process, side));
        // The model has no HTTP, addresses or auto-compaction.
        let accepted =
            ["DirectWatches", "V2Data", "Endpoints", "Compaction"].map(|name| name.parse().unwrap()).into();
        let (scratch_dir, warn) = (std::env::temp_dir(), Arc::new(|_: &_| {}));
        (process, Migration { source, target, scratch_dir, has_credentials: false, accepted, warn })
    }

    /// Restarts a follower whenever it ends, as a service manager does.
    async fn follow(self, index: usize, standby: bool) {
        let (world, mut follows) = (&self.world, self.follows.subscribe());
        loop {
            follows.wait_for(|follows| *follows).await.unwrap();
            let ((_, migration), report) =
                (self.start(Actor::Follower(index)), tokio::sync::watch::Sender::default());
            let options = FollowOptions { standby, ..Default::default() };
            let result = tokio::select! {
                result = migration.follow_until(options, &report, self.stops[index].notified()) => result.err(),
                () = self.kills[index].notified() => None,
                _ = follows.wait_for(|follows| !*follows) => None,
            };
            if let Some(error) = result {
                let mut world = world.lock();
                world.log(format!("follower {index} exits: {error}"));
                world
                    .events
                    .extend(error.message.contains("restored from a snapshot").then_some("another history"));
                let is_expected = error.reason.is_transient()
                    || error.message.contains("the way back has ended")
                        && world.import().mode() == Mode::Finished
                    || error.message.contains("another process restarted the import")
                    || error.reason == FailureReason::SourceChanged && !world.undone.is_empty();
                world.check(is_expected, "follower", |_| format!("{error:?}"));
            }
            pause(world, 500..4000).await;
        }
    }

    async fn start_followers(&self, standby: bool) {
        tokio::task::spawn_local(self.clone().follow(0, standby));
        self.until(60, |world| world.import().phase == Phase::Following).await;
        tokio::task::spawn_local(self.clone().follow(1, standby));
    }

    async fn until(&self, seconds: u32, holds: impl Fn(&mut World) -> bool) -> bool {
        for _ in 0..4 * seconds {
            if holds(&mut self.world.lock()) {
                return true;
            }
            sleep(SECOND / 4).await;
        }
        false
    }

    async fn perform(migration: &Migration, verb: Verb) -> Result<MigrationStatus, TransferError> {
        let back =
            ReturnOptions { hold_limit: SWITCH.limit, wait: 20 * SECOND, discards_auth_changes: false };
        match verb {
            Verb::Guide => migration.guide(SWITCH, &Yes).await,
            Verb::Forward => migration.forward(false).await,
            Verb::Promote => migration.promote_fenced(SWITCH).await,
            Verb::Unlock => migration.unlock(None).await,
            Verb::Mirror => migration.start_mirror(true, 20 * SECOND).await,
            Verb::Return => migration.return_to_source(back).await,
            Verb::Finish => migration.finish(false).await,
            Verb::Emergency => emergency_return(&migration.source, None, Assurance::TargetStopped).await,
        }
    }

    /// Runs a command, and checks its last line against what has happened meanwhile. Returns whether it succeeded.
    async fn command(&self, index: usize, verb: Verb) -> bool {
        let (process, migration) = self.start(Actor::Command(index));
        let first = {
            let mut world = self.world.lock();
            world.log(format!("command {index} runs {verb:?}"));
            world.note_situation();
            world.situations.len() - 1
        };
        let result = tokio::select! {
            Ok(result) = timeout(60 * SECOND, Self::perform(&migration, verb)) => result.map(drop),
            () = sleep(61 * SECOND) => return false,
            () = self.kills[2 + index].notified() => return false,
        };
        let mut world = self.world.lock();
        world.log(format!("command {index} ends {verb:?} with {result:?}"));
        let seen = |holds: fn(&Situation) -> bool| world.situations[first..].iter().any(holds);
        let is_true = match (verb, result.as_ref().map_err(|error| error.reason)) {
            (Verb::Forward | Verb::Return, Ok(())) => seen(|it| it.mode == Mode::Forwarding),
            (Verb::Promote, Ok(())) => seen(|it| it.is_promoted),
            (Verb::Promote, Err(FailureReason::SwitchAborted)) => seen(|it| !it.is_promoted && !it.is_locked),
            (Verb::Unlock | Verb::Emergency, Ok(())) => seen(|it| !it.is_locked),
            (Verb::Guide | Verb::Mirror, Ok(())) => seen(|it| it.mode.is_mirroring() && !it.is_locked),
            (Verb::Return, Err(FailureReason::SwitchAborted)) => seen(|it| it.mode == Mode::Mirroring),
            (Verb::Finish, Ok(())) => seen(|it| it.mode == Mode::Finished && it.is_locked),
            _ => true,
        };
        world.check(is_true, "last-line", |_| format!("{verb:?} ended with {result:?}"));
        match (verb, &result) {
            (Verb::Promote, Ok(())) => drop(world.events.insert("promote succeeded")),
            (Verb::Return, Ok(())) => drop(world.events.insert("return succeeded")),
            (Verb::Emergency, Err(error)) if error.message.contains("--target-deleted") => {
                world.events.insert("emergency refused");
            }
            (Verb::Guide, Ok(())) => drop(world.events.insert("guide succeeded")),
            (Verb::Promote, Err(error)) if error.message.contains("accept=Direct") => {
                world.events.extend(error.message.contains("DirectLeases").then_some("refused a lease"));
                self.deniers.lock().push(process);
                world.moved.extend(WRITERS.into_iter().chain(CONTENDERS));
            }
            (Verb::Promote, Err(error)) if error.reason == FailureReason::SwitchAborted => {
                self.deniers.lock().push(process)
            }
            _ => {}
        }
        result.is_ok()
    }

    /// Takes the next step again and again, and sometimes any step.
    async fn operate(&self, index: usize, until: Instant) {
        use Verb::*;
        while Instant::now() < until {
            pause(&self.world, if index == 0 { 1000..9000 } else { 3000..25_000 }).await;
            let verb = {
                let mut world = self.world.lock();
                let any = *[Forward, Promote, Unlock, Mirror, Return].choose(&mut world.rng).unwrap();
                match world.import().mode() {
                    _ if index == 1 && world.rng.random_bool(0.5) => any,
                    Mode::Idle => Forward,
                    Mode::Forwarding | Mode::Switching => Promote,
                    Mode::Locked => Mirror,
                    _ => Return,
                }
            };
            // Without forwarding, a fence locks clients out on purpose.
            if verb != Promote || self.world.lock().import().mode() != Mode::Idle {
                self.command(index, verb).await;
            }
        }
    }

    async fn cause_faults(&self, until: Instant, spares_members: bool) {
        self.world.lock().late_chance = 0.03;
        while Instant::now() < until {
            pause(&self.world, 1500..7000).await;
            let mut world = self.world.lock();
            let (index, member) = (world.rng.random_range(0..2), world.rng.random_range(0..3));
            match world.rng.random_range(0..10) {
                0 => {
                    let victim = world.rng.random_range(0..4);
                    world.log(format!("process {victim} is killed"));
                    self.kills[victim].notify_waiters();
                }
                1..=4 => {
                    let actors = [
                        Actor::Follower(index),
                        Actor::Follower(index),
                        Actor::Command(index),
                        Actor::Client(member + 1),
                        Actor::Member(member),
                    ];
                    let actor = *actors[..5 - usize::from(spares_members)].choose(&mut world.rng).unwrap();
                    let side = *[Side::Source, Side::Source, Side::Target].choose(&mut world.rng).unwrap();
                    let (way, duration) = (
                        *[Way::Request, Way::Response].choose(&mut world.rng).unwrap(),
                        world.millis(500..10_000),
                    );
                    world.log(format!("{actor:?} to {side:?} stalls its {way:?} for {duration:?}"));
                    world.stalls.insert((actor, side, way), Instant::now() + duration);
                }
                5 | 6 => {
                    let side = if index == 0 || spares_members { Side::Source } else { Side::Target };
                    let cluster = world.cluster(side);
                    cluster.isolated = cluster.isolated.is_none().then_some(member);
                    let isolated = cluster.isolated;
                    world.log(format!("{side:?} isolates {isolated:?}"));
                }
                7 => {
                    world.log("the source elects a leader");
                    world.source.elect();
                }
                8 => {
                    world.log(format!("follower {index} is stopped"));
                    self.stops[index].notify_waiters();
                }
                _ => {
                    let name = format!("role-{}", world.rng.random::<u32>());
                    world.log("the source gets a role");
                    world.source.apply(Command::Auth(Box::new(AuthCommand::AddRole(name)))).unwrap();
                }
            }
        }
        let mut world = self.world.lock();
        (world.late_chance, world.source.isolated, world.target.isolated) = (0.0, None, None);
        world.log("the faults stop");
    }

    /// Moves the clients once the target forwards. One contender may be forgotten until a command names it.
    async fn move_clients(&self) {
        self.until(120, |world| world.import().mode() != Mode::Idle).await;
        let (is_forgotten, mut world) = (chance(&self.world, 0.7), self.world.lock());
        let forgotten = world.holders.keys().next().copied().filter(|_| is_forgotten);
        world.moved.extend(WRITERS.into_iter().chain(CONTENDERS).filter(|client| Some(*client) != forgotten));
    }

    async fn switch_and_return(&self, spares_members: bool) {
        let world = &self.world;
        self.start_followers(false).await;
        let until = Instant::now() + 90 * SECOND;
        tokio::join!(
            self.operate(0, until),
            self.operate(1, until),
            self.cause_faults(until, spares_members),
            self.move_clients()
        );
        world.lock().moved.extend(WRITERS.into_iter().chain(CONTENDERS));
        // Every late request arrives.
        sleep(20 * SECOND).await;
        let (message, mode) =
            world.lock().import().switch.map(|switch| (switch.message, switch.mode)).unwrap_or_default();
        world.lock().check(mode != Mode::Finished || !spares_members, "way-back", |_| message);
        if mode != Mode::Finished {
            let mut is_done = false;
            for _ in 0..3 {
                is_done = is_done || self.command(0, Verb::Guide).await;
            }
            let ends = chance(world, 0.5);
            is_done = is_done && self.command(0, if ends { Verb::Finish } else { Verb::Return }).await;
            // Under other faults, a lease may have expired at the source unnoticed.
            world.lock().check(is_done || !spares_members, "liveness", |_| {
                "the steps fail after the faults have stopped".into()
            });
            if !ends && chance(world, 0.3) {
                self.follows.send_replace(false);
                sleep(30 * SECOND).await;
            }
        }
        self.conclude().await;
    }

    async fn conclude(&self) {
        let world = &self.world;
        world.lock().clients_run = false;
        sleep(8 * SECOND).await;
        let last = clients::send(world, WRITERS[0], clients::put(world, "last".into())).await.map(drop);
        let mut world = world.lock();
        world.check(last.is_ok(), "liveness", |_| format!("the last write gets {last:?}"));
        let primary = if world.import().phase == Phase::Promoted { &world.target } else { &world.source };
        // A target that has loaded a snapshot lacks the events before it.
        let is_kept = |revision: &i64, events| {
            let loaded =
                world.source.history.get(revision).filter(|_| *revision <= world.import().revision.0);
            primary.history.get(revision).or(loaded) == Some(events)
        };
        let lost = world
            .acknowledged
            .iter()
            .find(|(revision, (events, _))| !is_kept(revision, events))
            .map(|(revision, _)| *revision);
        world.check(lost.is_none(), "durability", |_| format!("the primary lacks revision {lost:?}"));
        let has_lied = self.deniers.lock().iter().any(|process| world.promoters.contains(process));
        world.check(!has_lied, "last-line", |_| {
            "a promotion took effect after its command had denied that".into()
        });
    }

    async fn restore_the_source(&self) {
        let world = &self.world;
        self.start_followers(true).await;
        let restore = async {
            pause(world, 3000..8000).await;
            let saved = world.lock().source.save();
            pause(world, 2000..6000).await;
            self.follows.send_replace(false);
            {
                let mut world = world.lock();
                let undone = world.source.restore(&saved);
                world.undone.push(undone);
                world.log("the source is restored");
            }
            pause(world, 3000..12_000).await;
            self.follows.send_replace(true);
        };
        tokio::join!(restore, self.cause_faults(Instant::now() + 30 * SECOND, true));
        sleep(20 * SECOND).await;
    }

    /// This loses writes on purpose. Only the end counts: the source serves and the target refuses, unless the command
    /// has refused because the migration was finished first.
    async fn return_in_an_emergency(&self) {
        let world = &self.world;
        self.start_followers(false).await;
        world.lock().moved.extend(WRITERS.into_iter().chain(CONTENDERS));
        let mut is_switched = self.command(0, Verb::Forward).await && self.command(0, Verb::Promote).await;
        if chance(world, 0.6) {
            is_switched = is_switched && self.command(0, Verb::Mirror).await;
        }
        world.lock().check(is_switched, "liveness", |_| "an undisturbed switch fails".into());
        pause(world, 1000..5000).await;
        if chance(world, 0.4) {
            let run = self.clone();
            tokio::task::spawn_local(async move { run.command(1, Verb::Finish).await });
            pause(world, 0..400).await;
        }
        // The target is stopped, or only cut off from its clients.
        let is_stopped = chance(world, 0.6);
        {
            let mut world = world.lock();
            (world.is_emergency, world.target.is_down) = (true, is_stopped);
            world.target.boot += u64::from(is_stopped);
        }
        let user = async {
            while !self.command(0, Verb::Emergency).await
                && !world.lock().events.contains("emergency refused")
            {}
            world.lock().moved.clear();
            pause(world, 0..8000).await;
            world.lock().target.is_down = false;
        };
        tokio::join!(user, self.cause_faults(Instant::now() + 20 * SECOND, false));
        sleep(25 * SECOND).await;
        let write = clients::send(world, WRITERS[0], clients::put(world, "last".into())).await.map(drop);
        let mut world = world.lock();
        let import = world.import();
        world.events.extend(import.is_abandoned().then_some("abandoned"));
        let target_serves = !import.is_abandoned() && import.phase == Phase::Promoted;
        let is_refused = world.events.contains("emergency refused");
        world.check(write.is_ok() || is_refused && target_serves, "emergency", |_| {
            format!("a write at the source gets {write:?}")
        });
        world.check(write.is_err() || !target_serves, "emergency", |_| "both clusters serve".into());
    }
}
