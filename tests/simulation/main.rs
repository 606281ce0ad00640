//! Runs real Raft members on a simulated network, disk and clock (docs/develop/simulation.md).
//!
//! ```text
//! (any test arguments)   the fixed seeds, each as one test
//! --seed N               one seed, with its trace
//! --search SECONDS [N]   seeds from N, or from a random one, until one fails or the time is up
//! ```
//!
//! Each seed runs in a child process, because tokio and `HashMap` keep random state for the whole process.
#![expect(clippy::print_stdout, reason = "the trace and the results go to stdout")]

mod admin;
mod clients;
mod cluster;
mod copies;
mod damage;
mod disk;
mod faults;
mod history;
mod imports;
mod leases;
mod lifecycle;
mod member;
mod network;
mod scenario;
mod seeds;
mod single_fault;
mod space;
mod synced;
mod trace;
mod world;

use std::collections::BTreeMap;
use std::process::{Command, ExitCode, Stdio};
use std::time::Duration;

use kvorum_simulator::Suite;
use libtest_mimic::Trial;
use rustix::time::{ClockId, clock_gettime};

use crate::faults::Fault;
use crate::trace::Report;

/// The lines of a failed run that a search prints.
const TAIL_LINES: usize = 150;

fn main() -> ExitCode {
    let args: Vec<String> = std::env::args().skip(1).filter(|arg| arg != "--nocapture").collect();
    let result = match args.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        ["--child", seed] => number(seed).map(|seed| {
            if seed < lifecycle::FIRST_SEED { scenario::run(seed) } else { lifecycle::run(seed) }
        }),
        ["--seed", seed] => number(seed).and_then(replay),
        ["--search", "0", ..] => Err("a search of 0 seconds checks nothing: give at least 1".to_owned()),
        ["--search", seconds] => number(seconds).and_then(search_all),
        ["--search", seconds, first] => number(seconds).and_then(|seconds| search(seconds, number(first)?)),
        ref args if is_mistyped(args) => {
            Err(format!("cannot use the arguments {args:?}: give none, `--seed N` or `--search SECONDS [N]`"))
        }
        _ => return run_fixed_seeds(),
    };
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            println!("{error}");
            ExitCode::FAILURE
        }
    }
}

fn number(text: &str) -> Result<u64, String> {
    text.parse().map_err(|_| format!("'{text}' is not a seed or a number of seconds: use a whole number"))
}

/// Returns whether the arguments are meant for the simulator. As a test filter, they would pass without a run.
fn is_mistyped(args: &[&str]) -> bool {
    args.iter().any(|arg| arg.starts_with("--se")) || args.first().is_some_and(|arg| number(arg).is_ok())
}

/// The output of one child process.
struct Run {
    seed: u64,
    trace: String,
    report: Report,
}

impl Run {
    fn new(seed: u64) -> Result<Self, String> {
        let output = std::env::current_exe()
            .and_then(|exe| {
                Command::new(exe).args(["--child", &seed.to_string()]).stderr(Stdio::inherit()).output()
            })
            .map_err(|error| format!("cannot start the simulation: {error}"))?;
        let text = String::from_utf8_lossy(&output.stdout);
        let parsed = text
            .trim_end()
            .rsplit_once('\n')
            .and_then(|(trace, last)| Some((trace, serde_json::from_str(last).ok()?)));
        let (trace, report) = parsed.unwrap_or_else(|| {
            (
                &text,
                Report {
                    failure: Some(format!("crash: the run ended with {}", output.status)),
                    ..Report::default()
                },
            )
        });
        Ok(Self { seed, trace: trace.to_owned(), report })
    }

    fn verdict(&self) -> Result<(), String> {
        let (Some(failure), seed) = (&self.report.failure, self.seed) else { return Ok(()) };
        Err(format!("seed {seed} failed: {failure}\nReplay it with `make simulate SEED={seed}`."))
    }

    /// Like [`Run::verdict`], but the error starts with the end of the trace.
    fn check(&self) -> Result<(), String> {
        self.verdict().map_err(|error| {
            let lines: Vec<_> = self.trace.lines().collect();
            format!("{}\n{error}", lines[lines.len().saturating_sub(TAIL_LINES)..].join("\n"))
        })
    }
}

struct Totals {
    started: Duration,
    seeds: u64,
    simulated: Duration,
    counts: BTreeMap<String, u64>,
}

impl Totals {
    fn new() -> Self {
        Self { started: real_time(), seeds: 0, simulated: Duration::ZERO, counts: BTreeMap::new() }
    }

    fn add(&mut self, report: &Report) {
        self.seeds += 1;
        self.simulated += report.simulated;
        report.counts.iter().for_each(|(name, count)| *self.counts.entry(name.clone()).or_default() += count);
    }

    fn elapsed(&self) -> Duration {
        real_time() - self.started
    }

    fn print(&self) {
        self.counts.iter().for_each(|(name, count)| println!("{count:>9}  {name}"));
        let (simulated, real) = (self.simulated.as_secs_f64(), self.elapsed().as_secs_f64());
        println!(
            "{} seeds, {simulated:.0} simulated seconds in {real:.0} s: {:.1} simulated seconds per second",
            self.seeds,
            simulated / real
        );
    }
}

/// Asks the kernel, because mad-turmoil stops libc's clock.
fn real_time() -> Duration {
    clock_gettime(ClockId::Monotonic).try_into().unwrap_or_default()
}

fn replay(seed: u64) -> Result<(), String> {
    let mut totals = Totals::new();
    let run = Run::new(seed)?;
    totals.add(&run.report);
    println!("{}", run.trace);
    totals.print();
    run.verdict()
}

/// Gives a quarter of the time to the lifecycle scenario.
fn search_all(seconds: u64) -> Result<(), String> {
    let first = u64::from(rand::random::<u32>());
    search(seconds - seconds / 4, first)?;
    search((seconds / 4).max(1), lifecycle::FIRST_SEED + first)
}

fn search(seconds: u64, first: u64) -> Result<(), String> {
    println!("searching from seed {first} for {seconds} s");
    let (mut totals, mut result) = (Totals::new(), Ok(()));
    while result.is_ok() && totals.elapsed().as_secs() < seconds {
        let run = Run::new(first.wrapping_add(totals.seeds))?;
        totals.add(&run.report);
        result = run.check();
    }
    totals.print();
    result
}

/// Checks that the fixed seeds pass, reach every required event, and that a seed repeats its trace.
fn run_fixed_seeds() -> ExitCode {
    let raft = [seeds::REGRESSIONS, seeds::COVERAGE].concat();
    let lifecycle: Vec<u64> = lifecycle::SEEDS.iter().map(|offset| lifecycle::FIRST_SEED + offset).collect();
    let repeats = [raft[0], lifecycle[0]].map(|seed| {
        Trial::test(format!("seed_{seed}_repeats_its_trace"), move || {
            Ok(check_same_trace(&Run::new(seed)?, &Run::new(seed)?)?)
        })
    });
    let required = seeds::REQUIRED.iter().chain(lifecycle::REQUIRED).map(ToString::to_string);
    let suite = Suite {
        run: |seed| {
            Run::new(seed).and_then(|run| run.check().map(|()| run.report.counts.into_keys().collect()))
        },
        seeds: [raft, lifecycle].concat(),
        spare_seeds: 0..0,
        required: required.chain(Fault::all().map(Fault::event_name)).collect(),
    };
    suite.main(repeats.into())
}

fn check_same_trace(first: &Run, second: &Run) -> Result<(), String> {
    if (&first.trace, &first.report) == (&second.trace, &second.report) {
        return Ok(());
    }
    let difference = first.trace.lines().zip(second.trace.lines()).find(|(a, b)| a != b);
    let detail = difference.map_or("the peer traffic differs".to_owned(), |(a, b)| format!("\n{a}\n{b}"));
    Err(format!("seed {} ran differently the second time: {detail}", first.seed))
}
