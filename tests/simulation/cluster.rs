//! Steps turmoil, and supervises the members' processes between the steps.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::Duration;

use futures::future::LocalBoxFuture;
use kvorum_core::types::{Revision, Term};
use kvorum_raft::Role;

use crate::network::{self, PathFault};
use crate::synced::SyncCheck;
use crate::trace::{self, count, fail, log};
use crate::world::{Config, Exit, Id, World, machine, millis, random, world};
use crate::{copies, damage, space};

const HASH_INTERVAL: Duration = millis(2000);

/// The program that each machine runs.
pub(crate) type Process = fn(Id) -> LocalBoxFuture<'static, turmoil::Result>;

pub(crate) struct Cluster {
    process: Process,
    sim: turmoil::Sim<'static>,
    config: Config,
    /// The addresses that turmoil knows.
    registered: BTreeSet<IpAddr>,
    term: Term,
    hashed_at: Duration,
    sync_check: SyncCheck,
}

impl Cluster {
    pub(crate) fn new(config: Config, seed: u64, process: Process) -> Self {
        let sim = turmoil::Builder::new()
            .rng_seed(seed)
            .enable_random_order()
            .simulation_duration(Duration::MAX)
            .tick_duration(config.tick)
            .min_message_latency(config.tick)
            .max_message_latency(config.latency_max)
            // turmoil does not wake a blocked writer when its connection is reset.
            .tcp_capacity(1 << 16)
            .build();
        let (registered, sync_check) = Default::default();
        Self { process, sim, config, registered, term: Term(0), hashed_at: Duration::ZERO, sync_check }
    }

    pub(crate) fn run_for(&mut self, time: Duration) {
        self.run_until(time, |_| false);
    }

    /// Returns false if `limit` passes first.
    pub(crate) fn run_until(&mut self, limit: Duration, is_done: impl Fn(&World) -> bool) -> bool {
        let deadline = trace::now() + limit;
        while !world(|world| is_done(world)) {
            if trace::now() >= deadline {
                return false;
            }
            self.step();
        }
        true
    }

    fn step(&mut self) {
        for id in world(|world| world.machines.keys().copied().collect::<Vec<_>>()) {
            self.supervise(id);
        }
        if let Err(error) = self.sim.step() {
            fail("simulator", error);
        }
        trace::end_step(self.sim.elapsed());
        world(|world| self.observe(world));
        if trace::now() >= self.hashed_at + HASH_INTERVAL {
            self.compare_hashes();
        }
    }

    fn observe(&mut self, world: &mut World) {
        let (mut has_leader, mut running) = (false, 0);
        for (id, machine) in &world.machines {
            let Some(status) = machine.status() else { continue };
            if status.role == Role::Leader || machine.is_paused {
                world.history.release_unsent(*id);
            }
            if status.is_leader() && status.term > self.term {
                self.term = status.term;
                count("leader elected");
            }
            world.history.compacted = machine
                .state()
                .map_or(Revision(0), |state| state.store().compacted_revision())
                .max(world.history.compacted);
            has_leader |= status.is_leader();
            running += u64::from(!machine.is_paused);
        }
        space::observe(world);
        self.sync_check.observe(world);
        world.history.expire_unsent();
        world.leases.tick(&self.config, has_leader, running > self.config.size / 2);
        world.network.time_out_connections(3 * self.config.link_unit());
    }

    /// Compares the state of each member with that of any member that was hashed at the same log index.
    pub(crate) fn compare_hashes(&mut self) {
        self.hashed_at = trace::now();
        for id in world(|world| world.members()) {
            // A hash reads every value, so it would find the damage before the scrub or a request can.
            let Some(state) =
                machine(id, |machine| machine.state().cloned()).filter(|_| !damage::is_latent(id))
            else {
                continue;
            };
            match state.store().hash_anew(Revision(0)) {
                Ok((kv, _)) => {
                    let hash = state.hash_leases_and_auth(kv.hash);
                    world(|world| world.history.check_hash(id, state.applied().0, hash));
                    damage::note_values_intact(id);
                }
                Err(_) if machine(id, |machine| machine.damage.is_some()) => {}
                Err(error) => fail("hash", format_args!("m{id} cannot hash its store: {error:?}")),
            }
        }
    }

    fn supervise(&mut self, id: Id) {
        if machine(id, |machine| {
            machine.power_cut_at.is_some_and(|at| trace::now() >= at || machine.disk.fs.has_lost_power())
        }) {
            self.cut_power(id);
        }
        if let Some(exit) = machine(id, |machine| machine.exit.take()) {
            check_exit(id, exit);
            self.kill(id);
        }
        if machine(id, |machine| {
            !machine.is_running
                && !machine.is_held_down
                && !machine.is_removed
                && trace::now() >= machine.restart_at
        }) {
            self.start(id);
        }
    }

    fn start(&mut self, id: Id) {
        log(format_args!("m{id} starts"));
        machine(id, |machine| (machine.is_running, machine.subnet) = (true, machine.next_subnet));
        world(|world| {
            world.network.powered_off.remove(&id);
            world.wake_tasks();
        });
        let ip = network::current_ip(id);
        if self.registered.insert(ip) {
            let process = self.process;
            self.sim.host(ip, move || process(id));
        } else {
            self.sim.bounce(ip);
        }
    }

    /// Ends the process as SIGKILL does. It restarts soon, unless it is held down.
    pub(crate) fn kill(&mut self, id: Id) {
        let restart_at = trace::now() + millis(random(10..700));
        let (was_running, serving) = machine(id, |machine| {
            machine.disk.unmount();
            (machine.is_paused, machine.is_stopping, machine.exit) = (false, false, None);
            machine.restart_at = restart_at;
            (std::mem::take(&mut machine.is_running), machine.serving.take())
        });
        world(|world| world.history.release_unsent(id));
        if was_running {
            self.sim.crash(network::current_ip(id));
            drop(serving);
        }
    }

    pub(crate) fn cut_power(&mut self, id: Id) {
        log(format_args!("m{id} loses power"));
        self.kill(id);
        world(|world| {
            let machine = world.machines.get_mut(&id).expect("the machine exists");
            machine.power_cut_at = None;
            machine.disk.lose_power(&mut world.rng);
            world.network.powered_off.insert(id);
        });
    }

    /// Sets the latency between two members, or restores the usual one.
    pub(crate) fn set_latency(&mut self, a: Id, b: Id, latency: Option<Duration>) {
        let (a, b) = (network::current_ip(a), network::current_ip(b));
        if !self.registered.contains(&a) || !self.registered.contains(&b) {
            return;
        }
        self.sim.set_link_latency(a, b, latency.unwrap_or(self.config.tick));
        self.sim.set_link_max_message_latency(a, b, latency.unwrap_or(self.config.latency_max));
    }

    /// Ends all faults, except those of the members in `minority` and of the paths to and from them.
    pub(crate) fn heal_except(&mut self, minority: &[Id]) {
        let is_healed =
            |(from, to, _): &(Id, Id, PathFault)| !minority.contains(from) && !minority.contains(to);
        for (from, to, fault) in
            world(|world| world.network.faults.extract_if(.., is_healed).collect::<Vec<_>>())
        {
            if fault == PathFault::Delayed {
                self.set_latency(from, to, None);
            }
        }
        let healed: Vec<Id> =
            world(|world| world.machines.keys().copied().filter(|id| !minority.contains(id)).collect());
        for id in healed {
            if machine(id, |machine| machine.power_cut_at.is_some()) {
                self.cut_power(id);
            }
            machine(id, |machine| {
                machine.disk.heal();
                (machine.is_held_down, machine.is_paused, machine.drift) = (false, false, 0.0);
            });
        }
        world(space::stop_growth);
        world(World::wake_tasks);
    }
}

fn check_exit(id: Id, exit: Exit) {
    match exit {
        Exit::Stopped => count("graceful shutdown"),
        Exit::Removed => world(|world| {
            let member = copies::member_on(id);
            let is_leaving = world.admin.replacement.is_some_and(|replacement| replacement.old == member);
            if !world.machines[&member].is_removed && !is_leaving {
                fail("exit", format_args!("m{id} exited as removed, but is still a member"));
            }
            world.machines.entry(id).and_modify(|machine| machine.is_removed = true);
        }),
        Exit::Failed(reason) if damage::needs_whole_state(id) => {
            log(format_args!("m{id} failed: {reason}"));
            count("restart for a damaged value that the peers have compacted");
        }
        Exit::Copied => copies::mark(id),
        Exit::Unstarted(reason) if damage::excuse_failed_start(id) || space::excuses_failed_start(id) => {
            log(format_args!("m{id} cannot start: {reason}"));
        }
        Exit::Failed(reason) | Exit::Unstarted(reason)
            if machine(id, |machine| machine.disk.may_have_failed) =>
        {
            log(format_args!("m{id} failed: {reason}"));
            count("exit after a disk error");
        }
        Exit::Failed(reason) | Exit::Unstarted(reason) => {
            fail("exit", format_args!("m{id} failed on a healthy disk: {reason}"))
        }
    }
    log(format_args!("m{id} exited"));
}
