//! Runs the real `kvorumctl migrate` code against two simulated clusters. docs/develop/simulation.md describes it.
//!
//! ```text
//! switch                          the seeds of `make test`
//! switch --seed SEED              one seed, with its trace
//! switch --search SECONDS [SEED]  new seeds, or those from SEED on, until one fails
//! ```

mod clients;
mod cluster;
mod members;
mod rpc;
mod scenario;
mod world;

use std::collections::BTreeSet;
use std::io::Write;
use std::process::ExitCode;
use std::time::{Duration, Instant};

/// `make test` runs the first number of seeds, and goes on up to the second until each expected event has happened.
const SEEDS: [u64; 2] = [18, 200];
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
const TRACE_LINES: usize = 120;

fn say(line: &str) {
    let _ = writeln!(std::io::stdout(), "{line}");
}

/// Returns the events of a seed that passes.
fn run(seed: u64, shows_trace: bool) -> Option<BTreeSet<&'static str>> {
    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build().unwrap();
    let world = tokio::task::LocalSet::new().block_on(&runtime, scenario::run(seed));
    drop(runtime);
    let world = world.lock();
    if shows_trace || world.failure.is_some() {
        let skipped = if shows_trace { 0 } else { world.trace.len().saturating_sub(TRACE_LINES) };
        world.trace[skipped..].iter().for_each(|line| say(line));
    }
    world.failure.iter().for_each(|failure| say(&format!("seed {seed} failed: {failure}")));
    world.failure.is_none().then(|| world.events.clone())
}

fn run_all(seeds: impl Iterator<Item = u64>) -> Option<BTreeSet<&'static str>> {
    let (mut events, mut count) = (BTreeSet::new(), 0);
    for seed in seeds {
        events.extend(run(seed, false)?);
        count += 1;
    }
    say(&format!("{count} seeds passed"));
    Some(events)
}

fn run_until_covered() -> Option<()> {
    let (mut events, mut seeds) = (run_all(0..SEEDS[0])?, SEEDS[0]..SEEDS[1]);
    while let Some(missing) = EXPECTED.iter().find(|event| !events.contains(*event)) {
        let Some(seed) = seeds.next() else {
            say(&format!("no seed has the event {missing:?}"));
            return None;
        };
        events.extend(run(seed, false)?);
    }
    Some(())
}

fn main() -> ExitCode {
    let arguments: Vec<_> = std::env::args().skip(1).collect();
    let number = |text: &str| text.parse::<u64>().unwrap_or_else(|_| panic!("{text:?} is not a number"));
    let has_passed = match arguments.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        ["--seed", seed] => run(number(seed), true).is_some(),
        ["--search", seconds, ref first @ ..] => {
            let deadline = Instant::now() + Duration::from_secs(number(seconds));
            let first = first.first().map_or_else(|| rand::random::<u32>().into(), |seed| number(seed));
            run_all((first..).take_while(|_| Instant::now() < deadline)).is_some()
        }
        [] => run_until_covered().is_some(),
        // A filter or a flag for another test program.
        _ => true,
    };
    if has_passed { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}
