//! The command line of a simulator.
//!
//! Each seed runs in a child process, because tokio and `HashMap` keep random state for the whole process.
#![expect(clippy::print_stdout, reason = "the trace and the results go to stdout")]

use std::collections::BTreeMap;
use std::process::{Command, ExitCode, Stdio};
use std::sync::OnceLock;
use std::time::Duration;

use rustix::time::{ClockId, clock_gettime};
use serde::{Deserialize, Serialize};

use crate::Suite;

const USAGE: &str = "\
[TEST ARGUMENTS]       the fixed seeds, each as one test
--seed N               one seed, with its trace
--search SECONDS [N]   seeds from N, or from a random one, until one fails or the time is up";
/// The lines of a failed run that a search prints.
const TAIL_LINES: usize = 150;
static REPLAY_COMMAND: OnceLock<&str> = OnceLock::new();

/// The result of one seed.
#[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Report {
    /// The name of the check that failed, and its evidence.
    pub failure: Option<String>,
    pub simulated: Duration,
    /// How often each fault and rare path happened.
    pub counts: BTreeMap<String, u64>,
    /// A checksum of all bytes between members, and of their times.
    pub traffic: u32,
}

impl Report {
    /// Ends the child process of a seed.
    pub fn exit(self) -> ! {
        println!("{}", serde_json::to_string(&self).expect("a report has only strings and numbers"));
        std::process::exit(0)
    }
}

pub struct Simulator {
    /// The `make` command that runs it.
    pub command: &'static str,
    /// Prints the trace of a seed, and ends with [`Report::exit`].
    pub run: fn(u64),
    /// The first seed of each scenario, and its percentage of a search.
    pub scenarios: &'static [(u64, u64)],
    pub suite: fn() -> Suite,
}

impl Simulator {
    pub fn main(self) -> ExitCode {
        REPLAY_COMMAND.get_or_init(|| self.command);
        let args: Vec<String> = std::env::args().skip(1).filter(|arg| arg != "--nocapture").collect();
        let result = match args.iter().map(String::as_str).collect::<Vec<_>>()[..] {
            ["--child", seed] => number(seed).map(self.run),
            ["--seed", seed] => number(seed).and_then(replay),
            ["--search", "0", ..] => Err("a search of 0 seconds checks nothing: give at least 1".to_owned()),
            ["--search", seconds] => number(seconds).and_then(|seconds| self.search_all(seconds)),
            ["--search", seconds, first] => {
                number(seconds).and_then(|seconds| search(seconds, number(first)?))
            }
            ref args if is_mistyped(args) => {
                Err(format!("cannot use the arguments {args:?}. Give one of:\n{USAGE}"))
            }
            ref args => {
                if matches!(args, ["--help" | "-h"]) {
                    println!("{USAGE}\n");
                }
                return (self.suite)().main();
            }
        };
        result.inspect_err(|error| println!("{error}")).map_or(ExitCode::FAILURE, |()| ExitCode::SUCCESS)
    }

    fn search_all(&self, seconds: u64) -> Result<(), String> {
        let offset = u64::from(rand::random::<u32>());
        self.scenarios
            .iter()
            .try_for_each(|(first, percent)| search((seconds * percent / 100).max(1), first + offset))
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
pub(crate) struct Run {
    seed: u64,
    trace: String,
    pub report: Report,
}

impl Run {
    pub(crate) fn new(seed: u64) -> Result<Self, String> {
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
        let command = REPLAY_COMMAND.wait();
        Err(format!("seed {seed} failed: {failure}\nReplay it with `{command} SEED={seed}`."))
    }

    /// Like [`Run::verdict`], but the error starts with the end of the trace.
    pub(crate) fn check(&self) -> Result<(), String> {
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

pub(crate) fn check_same_trace(first: &Run, second: &Run) -> Result<(), String> {
    if (&first.trace, &first.report) == (&second.trace, &second.report) {
        return Ok(());
    }
    let difference = first.trace.lines().zip(second.trace.lines()).find(|(a, b)| a != b);
    let detail = difference.map_or("the peer traffic differs".to_owned(), |(a, b)| format!("\n{a}\n{b}"));
    Err(format!("seed {} ran differently the second time: {detail}", first.seed))
}
