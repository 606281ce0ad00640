//! Runs the real `kvorumctl migrate` code against two simulated clusters. docs/develop/simulation.md describes it.
#![expect(clippy::print_stdout, reason = "the trace goes to stdout")]

mod clients;
mod cluster;
mod members;
mod rpc;
mod scenario;
mod world;

use std::process::ExitCode;

use kvorum_simulator::{Report, Simulator, Suite};

/// The tests run the first number of seeds, and go on up to the second until each expected event has happened.
const SEEDS: [u64; 2] = [21, 200];
const EXPECTED: [&str; 10] = [
    "promote succeeded",
    "return succeeded",
    "guide succeeded",
    "refused a lease",
    "takeover",
    "late write refused",
    "deferred compaction",
    "another history",
    "abandoned",
    "emergency refused",
];

fn run(seed: u64) {
    // `select!`, `HashMap` and `rand` take their seeds from getrandom. mad-turmoil also stops libc's clock.
    mad_turmoil::rand::set_rng(rand_next::SeedableRng::seed_from_u64(seed));
    kvorum_transfer::load::BLOCKS_INLINE.set(true);
    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build().unwrap();
    let (world, simulated) = tokio::task::LocalSet::new().block_on(&runtime, async {
        let started = tokio::time::Instant::now();
        (scenario::run(seed).await, started.elapsed())
    });
    drop(runtime);
    let world = world.lock();
    println!("{}", world.trace.join("\n"));
    let counts = world.events.iter().map(|event| (event.to_string(), 1)).collect();
    Report { failure: world.failure.clone(), simulated, counts, traffic: 0 }.exit()
}

fn main() -> ExitCode {
    let suite = || Suite {
        repeated_seeds: vec![2],
        seeds: (0..SEEDS[0]).collect(),
        spare_seeds: SEEDS[0]..SEEDS[1],
        required: EXPECTED.map(String::from).into(),
    };
    Simulator { command: "make simulate MODEL=switch", run, scenarios: &[(0, 100)], suite }.main()
}
