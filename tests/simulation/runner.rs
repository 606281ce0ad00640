//! Lists each fixed seed of a simulator as a test, for `cargo test` and cargo-nextest.
//!
//! One more test checks that the seeds together reach every required event. Each test may have its own process, so a
//! seed saves its events in a file beside the test program. The check reads the files of the same build, and runs any
//! seed that has none.

mod command_line;
pub mod file_kinds;

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::ops::Range;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::SystemTime;

use libtest_mimic::{Arguments, Failed, Trial};

pub use self::command_line::{Report, Simulator};
use self::command_line::{Run, check_same_trace};

/// The names of the faults and rare paths that a seed reached.
pub type Events = BTreeSet<String>;

pub struct Suite {
    /// These run twice, and must print the same trace.
    pub repeated_seeds: Vec<u64>,
    pub seeds: Vec<u64>,
    /// Further seeds, which run only while a required event is missing.
    pub spare_seeds: Range<u64>,
    pub required: Events,
}

impl Suite {
    /// Lists or runs the seeds, as the arguments of this process select.
    fn main(self) -> ExitCode {
        let repeat = |&seed: &u64| {
            Trial::test(format!("seed_{seed}_repeats_its_trace"), move || {
                Ok(check_same_trace(&Run::new(seed)?, &Run::new(seed)?)?)
            })
        };
        let mut tests: Vec<Trial> = self.repeated_seeds.iter().map(repeat).collect();
        tests.extend(self.seeds.iter().map(|&seed| {
            Trial::test(format!("seed_{seed}"), move || SavedEvents::lock(seed)?.replace().map(drop))
        }));
        tests.push(Trial::test("the_seeds_reach_every_required_event", move || self.check_coverage()));
        libtest_mimic::run(&Arguments::from_args(), tests).exit_code()
    }

    fn check_coverage(self) -> Result<(), Failed> {
        let mut missing = self.required;
        for seed in self.seeds.into_iter().chain(self.spare_seeds) {
            let saved = SavedEvents::lock(seed)?;
            missing = &missing - &saved.read().map_or_else(|| saved.replace(), Ok)?;
            if missing.is_empty() {
                return Ok(());
            }
        }
        Err(format!("no fixed seed reaches {missing:?}: add one that does").into())
    }
}

/// The file with one seed's events. Its lock makes the coverage check wait for a seed that is running.
struct SavedEvents {
    seed: u64,
    path: PathBuf,
    built_at: SystemTime,
    _lock: File,
}

impl SavedEvents {
    fn lock(seed: u64) -> std::io::Result<Self> {
        let program = std::env::current_exe()?;
        let path = program.with_extension(format!("seed-{seed}.json"));
        let lock = File::options().create(true).append(true).open(&path)?;
        lock.lock()?;
        Ok(Self { seed, path, built_at: program.metadata()?.modified()?, _lock: lock })
    }

    /// Returns `None` unless the seed has passed in this build.
    fn read(&self) -> Option<Events> {
        let (built_at, events): (SystemTime, Events) =
            serde_json::from_slice(&fs::read(&self.path).ok()?).ok()?;
        (built_at == self.built_at).then_some(events)
    }

    fn replace(&self) -> Result<Events, Failed> {
        fs::write(&self.path, "")?;
        let run = Run::new(self.seed)?;
        run.check()?;
        let events: Events = run.report.counts.into_keys().collect();
        fs::write(&self.path, serde_json::to_vec(&(self.built_at, &events))?)?;
        Ok(events)
    }
}
