//! Steps turmoil, and supervises the members' processes between the steps.

use std::collections::BTreeSet;
use std::time::Duration;

use kvorum_core::types::{Revision, Term};
use kvorum_raft::Role;

use crate::member;
use crate::network::{self, PathFault};
use crate::trace::{self, count, fail, log};
use crate::world::{Config, Exit, Id, World, machine, millis, random, world};

const HASH_INTERVAL: Duration = millis(2000);

pub(crate) struct Cluster {
    sim: turmoil::Sim<'static>,
    config: Config,
    /// The machines that turmoil knows.
    registered: BTreeSet<Id>,
    term: Term,
    hashed_at: Duration,
}

impl Cluster {
    pub(crate) fn new(config: Config, seed: u64) -> Self {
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
        Self { sim, config, registered: BTreeSet::new(), term: Term(0), hashed_at: Duration::ZERO }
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
            has_leader |= status.is_leader();
            running += u64::from(!machine.is_paused);
        }
        world.history.expire_unsent();
        world.leases.tick(&self.config, has_leader, running > self.config.size / 2);
        world.network.time_out_connections(3 * self.config.link_unit());
    }

    /// Compares the state of each member with that of any member that was hashed at the same log index.
    pub(crate) fn compare_hashes(&mut self) {
        self.hashed_at = trace::now();
        for id in world(|world| world.members()) {
            let Some(state) =
                machine(id, |machine| machine.serving.as_ref().map(|serving| serving.state.clone()))
            else {
                continue;
            };
            match state.store().hash_anew(Revision(0)) {
                Ok((kv, _)) => {
                    let hash = state.hash_leases_and_auth(kv.hash);
                    world(|world| world.history.check_hash(id, state.applied().0, hash));
                }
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
        machine(id, |machine| machine.is_running = true);
        world(|world| {
            world.network.powered_off.remove(&id);
            world.wake_tasks();
        });
        if self.registered.insert(id) {
            self.sim.host(network::ip(id), move || member::run(id));
        } else {
            self.sim.bounce(network::ip(id));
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
            self.sim.crash(network::ip(id));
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
        if !self.registered.contains(&a) || !self.registered.contains(&b) {
            return;
        }
        self.sim.set_link_latency(network::ip(a), network::ip(b), latency.unwrap_or(self.config.tick));
        self.sim.set_link_max_message_latency(
            network::ip(a),
            network::ip(b),
            latency.unwrap_or(self.config.latency_max),
        );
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
        world(World::wake_tasks);
    }
}

fn check_exit(id: Id, exit: Exit) {
    match exit {
        Exit::Stopped => count("graceful shutdown"),
        Exit::Removed => world(|world| {
            let is_leaving = world.admin.replacement.is_some_and(|replacement| replacement.old == id);
            let machine = world.machines.get_mut(&id).expect("the machine exists");
            if !std::mem::replace(&mut machine.is_removed, true) && !is_leaving {
                fail("exit", format_args!("m{id} exited as removed, but is still a member"));
            }
        }),
        Exit::Failed(reason) if machine(id, |machine| machine.disk.may_have_failed) => {
            log(format_args!("m{id} failed: {reason}"));
            count("exit after a disk error");
        }
        Exit::Failed(reason) => fail("exit", format_args!("m{id} failed on a healthy disk: {reason}")),
    }
    log(format_args!("m{id} exited"));
}
