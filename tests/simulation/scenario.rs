//! One run: a scenario of faults with liveness checks, and a final check that all members agree.

use std::ops::Range;
use std::time::Duration;

use kvorum_core::feature::FeatureLevel;
use rand::rngs::StdRng;
use rand::seq::SliceRandom;
use rand::{Rng, SeedableRng};

use crate::cluster::Cluster;
use crate::faults::{self, Fault};
use crate::lifecycle::table;
use crate::trace::{self, count, fail, log};
use crate::world::{Config, Id, Machine, World, config, millis, pick, world};
use crate::{
    copies, damage, imports, member, old_leader, single_fault, small_voter, space, stale_dns,
    undialable_leader,
};

const ROUNDS: usize = 3;
/// Smaller seeds keep to the basic faults, because `seeds.rs` and the mutations rely on their plans.
const VARIED_SEEDS: Range<u64> = 10_000..10_000_000_000;
/// Half of these run with the strict reconfiguration check, in blocks of 16 so that each scenario gets it.
const STRICT_RECONFIG_SEEDS: Range<u64> = 20_000..VARIED_SEEDS.end;
const SMALL_VOTER_SEEDS: Range<u64> = 7000..8000;
const OLD_LEADER_SEEDS: Range<u64> = 6000..6500;
const UNDIALABLE_LEADER_SEEDS: Range<u64> = 6500..7000;
const STALE_DNS_SEEDS: Range<u64> = 8000..9000;
const IMPORT_SEEDS: Range<u64> = 9000..10_000;
/// A run that takes this much real time has deadlocked.
const REAL_TIME_MAX: Duration = Duration::from_secs(600);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Scenario {
    /// Rounds of [`Fault::BASIC`].
    Basic,
    /// Rounds of all faults.
    Mixed,
    SingleFault,
    /// A standby loads several builds under [`Fault::BASIC`].
    Import,
    StaleDns,
    OldLeader,
    UndialableLeader,
    SmallVoter,
}

impl Scenario {
    fn of(seed: u64) -> Self {
        match seed % 8 {
            _ if IMPORT_SEEDS.contains(&seed) => Self::Import,
            _ if SMALL_VOTER_SEEDS.contains(&seed) => Self::SmallVoter,
            _ if OLD_LEADER_SEEDS.contains(&seed) => Self::OldLeader,
            _ if UNDIALABLE_LEADER_SEEDS.contains(&seed) => Self::UndialableLeader,
            _ if STALE_DNS_SEEDS.contains(&seed) => Self::StaleDns,
            _ if !VARIED_SEEDS.contains(&seed) => Self::Basic,
            5 if seed % 16 == 5 => Self::Import,
            5 => Self::Basic,
            0 | 2 | 4 | 6 => Self::Mixed,
            _ => Self::SingleFault,
        }
    }
}

/// Installs the world of a seed, without machines. Returns its parameters, and the generator for its faults.
pub(crate) fn prepare(seed: u64) -> (Config, StdRng) {
    // tokio's `select!` and `HashMap` take their seeds from getrandom.
    mad_turmoil::rand::set_rng(rand_next::SeedableRng::seed_from_u64(seed));
    trace::install();
    start_watchdog();
    // The faults have their own generator, so a seed keeps most of them when the members' code changes.
    let mut plan = StdRng::seed_from_u64(seed);
    let (scenario, config) = (Scenario::of(seed), Config::choose(&mut plan));
    let config = match scenario {
        Scenario::Basic => config,
        Scenario::StaleDns => Config {
            initial_level: FeatureLevel::LATEST,
            has_names: true,
            is_strict: plan.random(),
            ..config
        },
        Scenario::Import => Config { initial_level: FeatureLevel::LATEST, ..config },
        Scenario::SmallVoter => Config {
            initial_level: FeatureLevel::LATEST,
            disk_bytes: Some(1 << 30),
            catchup_entries: 10_000,
            ..config
        },
        Scenario::OldLeader | Scenario::UndialableLeader => Config { size: 3, think_millis: 200, ..config },
        Scenario::Mixed => config.with_self_repair(&mut plan),
        Scenario::SingleFault => {
            // Damage needs a checkpoint soon after the start.
            Config {
                initial_level: FeatureLevel::LATEST,
                snapshot_count: config.snapshot_count.min(20),
                ..config.with_self_repair(&mut plan)
            }
        }
    };
    // A draw from `plan` would change the faults of every seed.
    let strict_reconfig = STRICT_RECONFIG_SEEDS.contains(&seed) && seed % 32 < 16;
    let config = Config { strict_reconfig, ..config };
    let config = if seed >= table::FIRST_SEED { table::adjust(config) } else { config };
    log(format_args!("seed {seed}: {scenario:?}, {config:?}"));
    World::install(config, StdRng::from_rng(&mut plan));
    (config, plan)
}

/// Runs a seed and exits the process.
pub(crate) fn run(seed: u64) {
    let (scenario, (config, mut plan)) = (Scenario::of(seed), prepare(seed));
    let machine = || Machine::new(&config, config.initial_level);
    world(|world| world.machines.extend((1..=config.size).map(|id| (id, machine()))));
    let mut cluster = Cluster::new(config, plan.random(), |id| Box::pin(member::run(id)));
    match scenario {
        Scenario::Import => imports::run(&mut cluster, &mut plan),
        Scenario::SmallVoter => small_voter::run(&mut cluster, &mut plan),
        Scenario::OldLeader => old_leader::run(&mut cluster, &mut plan),
        Scenario::UndialableLeader => undialable_leader::run(&mut cluster, &mut plan),
        Scenario::StaleDns => stale_dns::run(&mut cluster, &mut plan),
        Scenario::SingleFault => single_fault::run(&mut cluster, &mut plan),
        Scenario::Basic | Scenario::Mixed => run_rounds(&mut cluster, scenario, &mut plan),
    }
    check_convergence(&mut cluster);
    trace::finish(None)
}

fn run_rounds(cluster: &mut Cluster, scenario: Scenario, plan: &mut StdRng) {
    for _ in 0..ROUNDS {
        let targets = inject_faults(cluster, scenario, plan);
        let minority = choose_minority(targets, &mut StdRng::from_rng(plan));
        check_liveness(cluster, &minority);
        // The minority's faults may take effect only when a connection times out.
        if plan.random_ratio(1, 3) {
            cluster.run_for(4 * config().link_unit());
            check_liveness(cluster, &minority);
        }
        if plan.random_ratio(3, 4) {
            log("HEAL all");
            cluster.heal_except(&[]);
        }
    }
}

#[expect(clippy::disallowed_methods, reason = "a deadlock gives no event to wait for")]
fn start_watchdog() {
    std::thread::spawn(|| {
        std::thread::sleep(REAL_TIME_MAX);
        fail("deadlock", format_args!("the run has not ended after {REAL_TIME_MAX:?}"))
    });
}

/// Returns the targets of the faults, the latest first.
fn inject_faults(cluster: &mut Cluster, scenario: Scenario, plan: &mut StdRng) -> Vec<Id> {
    let election = config().timing.election;
    cluster.run_for(plan.random_range(election / 2..3 * election));
    let mut targets = Vec::new();
    for _ in 0..plan.random_range(1..=5) {
        if plan.random_ratio(1, 6) {
            log("HEAL all");
            cluster.heal_except(&[]);
        }
        let is_basic = scenario == Scenario::Basic || plan.random();
        let fault = pick(plan, if is_basic { &Fault::BASIC } else { &Fault::SELF_REPAIR });
        targets.splice(0..0, faults::inject(cluster, fault, &mut StdRng::from_rng(plan)));
        let pause_max = if plan.random() { millis(100) } else { 2 * election };
        cluster.run_for(plan.random_range(Duration::ZERO..pause_max));
    }
    // A long outage outlasts leases and connection timeouts.
    let hold =
        if plan.random_ratio(1, 3) { 4 * election..8 * election } else { Duration::ZERO..2 * election };
    cluster.run_for(plan.random_range(hold));
    targets
}

/// Chooses the members whose faults continue. The others are a majority before and after any replacement.
///
/// Healing does not end damage, a move or an alarm. Their members need help from the others, so they count as faulty.
fn choose_minority(mut targets: Vec<Id>, rng: &mut StdRng) -> Vec<Id> {
    if rng.random() {
        targets.shuffle(rng);
    }
    let most = if rng.random_ratio(1, 5) { 0 } else { config().minority() };
    let impaired = world(|world| impaired_members(world));
    let mut minority = Vec::new();
    for id in targets {
        let others = impaired.iter().filter(|other| **other != id && !minority.contains(*other)).count();
        if minority.len() + others < most && !minority.contains(&id) {
            minority.push(id);
        }
    }
    minority
}

fn impaired_members(world: &World) -> Vec<Id> {
    let is_impaired = |id: &Id| {
        world.machines[id].damage.is_some() || copies::is_moving(world, *id) || space::is_exhausted(world)
    };
    world.members().into_iter().filter(is_impaired).collect()
}

/// Heals the majority, and requires a write through each of its members.
pub(crate) fn check_liveness(cluster: &mut Cluster, minority: &[Id]) {
    log(format_args!("HEAL all except {minority:?}"));
    cluster.heal_except(minority);
    let healed_at = trace::now();
    world(|world| {
        let leaving = world.admin.replacement.map(|replacement| replacement.old);
        world.probe_round += 1;
        world.probing =
            world.members().into_iter().filter(|id| !minority.contains(id) && Some(*id) != leaving).collect();
    });
    if cluster.run_until(config().recovery_limit(), |world| world.probing.is_empty()) {
        log(format_args!("writes resumed after {:?}", trace::now() - healed_at));
        count(if minority.is_empty() {
            "writes resumed after healing all"
        } else {
            "writes resumed after healing a majority"
        });
        return;
    }
    let stuck = world(|world| std::mem::take(&mut world.probing));
    let revision = world(|world| world.history.revision());
    // Raft does not relay. A member without a working path to the leader waits while that leader serves a majority,
    // unless another member could serve everyone.
    let is_excused = world(|world| {
        let is_cut_from = |leader: Id| stuck.iter().all(|id| world.network.has_fault_between(*id, leader));
        let members = world.members();
        let reaches_all = |id: &Id| {
            !minority.contains(id)
                && members.iter().all(|other| !world.network.has_fault_between(*id, *other))
        };
        let may_hand_over = members.iter().any(reaches_all);
        !may_hand_over && stuck.len() <= members.len() / 2 && world.leader().is_some_and(is_cut_from)
    });
    if !is_excused
        || !cluster.run_until(config().recovery_limit(), |world| world.history.revision() > revision)
    {
        fail(
            "liveness",
            format_args!("no write through {stuck:?} succeeded within {:?}", config().recovery_limit()),
        );
    }
    count("member cut off from a leader that keeps its quorum");
}

/// Heals all members, and requires the whole history in each store and each watch.
fn check_convergence(cluster: &mut Cluster) {
    cluster.heal_except(&[]);
    if !cluster.run_until(2 * config().recovery_limit(), |world| world.admin.is_idle()) {
        fail(
            "liveness",
            format_args!("{:?} did not finish", world(|world| (world.admin.replacement, world.admin.update))),
        );
    }
    damage::check_repair(cluster);
    check_liveness(cluster, &[]);
    world(|world| world.is_quiet = true);
    if !cluster.run_until(config().recovery_limit(), has_converged) {
        fail("convergence", "the members' stores and watches did not reach the end of the history");
    }
    cluster.compare_hashes();
    damage::check_files();
    space::check_no_alarm();
    copies::check_all_stopped(cluster);
}

fn has_converged(world: &World) -> bool {
    let revision = world.history.revision();
    let applied = |id: &Id| {
        let machine = &world.machines[id];
        let state = machine.state()?;
        (state.store().revision() == revision && machine.watch_from > revision).then(|| state.applied().0)
    };
    let indexes: Vec<_> = world.members().iter().map(applied).collect();
    indexes.iter().all(|index| index.is_some() && *index == indexes[0])
}
