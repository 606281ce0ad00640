//! Runs the real `kvorumctl migrate` code against two simulated clusters. docs/develop/simulation.md describes it.
//!
//! ```text
//! switch [TEST ARGUMENTS]         the fixed seeds, each as one test
//! switch --seed SEED              one seed, with its trace
//! switch --search SECONDS [SEED]  new seeds, or those from SEED on, until one fails
//! ```

mod clients;
mod cluster;
mod members;
mod rpc;
mod scenario;
mod world;

use std::io::Write;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use kvorum_simulator::{Events, Suite};

/// The tests run the first number of seeds, and go on up to the second until each expected event has happened.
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
fn run(seed: u64, shows_trace: bool) -> Result<Events, String> {
    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build().unwrap();
    let world = tokio::task::LocalSet::new().block_on(&runtime, scenario::run(seed));
    drop(runtime);
    let world = world.lock();
    let skipped = if shows_trace { 0 } else { world.trace.len().saturating_sub(TRACE_LINES) };
    let trace = world.trace[skipped..].join("\n");
    if let Some(failure) = &world.failure {
        let command = format!("make simulate MODEL=switch SEED={seed}");
        return Err(format!("{trace}\nseed {seed} failed: {failure}\nReplay it with `{command}`."));
    }
    if shows_trace {
        say(&trace);
    }
    Ok(world.events.iter().map(ToString::to_string).collect())
}

/// Runs at least one seed.
fn search(seconds: u64, first: u64) -> Result<(), String> {
    let (deadline, mut count) = (Instant::now() + Duration::from_secs(seconds), 0);
    while count == 0 || Instant::now() < deadline {
        run(first.wrapping_add(count), false)?;
        count += 1;
    }
    say(&format!("{count} seeds passed"));
    Ok(())
}

fn main() -> ExitCode {
    let arguments: Vec<_> = std::env::args().skip(1).filter(|argument| argument != "--nocapture").collect();
    let number = |text: &str| {
        text.parse::<u64>()
            .map_err(|_| format!("'{text}' is not a seed or a number of seconds: use a whole number"))
    };
    let result = match arguments.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        ["--seed", seed] => number(seed).and_then(|seed| run(seed, true)).map(drop),
        ["--search", seconds] => {
            number(seconds).and_then(|seconds| search(seconds, rand::random::<u32>().into()))
        }
        ["--search", seconds, first] => number(seconds).and_then(|seconds| search(seconds, number(first)?)),
        _ => {
            let suite = Suite {
                run: |seed| run(seed, false),
                seeds: (0..SEEDS[0]).collect(),
                spare_seeds: SEEDS[0]..SEEDS[1],
                required: EXPECTED.map(String::from).into(),
            };
            return suite.main(Vec::new());
        }
    };
    result.inspect_err(|error| say(error)).map_or(ExitCode::FAILURE, |()| ExitCode::SUCCESS)
}
