//! `kvorum-bench`: starts clusters on this machine, puts load on them and writes the results as Markdown.
//!
//! The benchmarks share one cluster launcher, one set of `/proc` readers and one page writer. `versus-etcd`
//! uses the load generator of `kvorumctl bench`. docs/develop/benchmarks.md describes the methods.

mod bulk;
mod cluster;
mod comparison;
mod costs;
mod figures;
mod flags;
mod gateway;
mod large_store;
mod machine;
mod markers;
mod neighbour;
mod output;
mod page;
mod pods;
mod program;
mod resources;
mod tools;
mod traffic;
mod train;
mod usage;
mod versus;
mod wait;
mod workloads;

use std::ffi::OsString;

use anyhow::Result;
use clap::Parser;

use flags::BadFlag;
use output::{print, say};

/// The exit codes are those of kvorumctl.
const EXIT_FAILED: u8 = 1;
const EXIT_BAD_FLAG: u8 = 128;

/// Benchmarks the Kvorum server on this machine.
///
/// Each benchmark starts its own clusters on loopback, and keeps their data in $TMPDIR until it ends.
/// Use an idle Linux machine, with $TMPDIR on a disk.
#[derive(Parser)]
#[command(name = "kvorum-bench", version, args_override_self = true)]
enum Benchmark {
    /// Compares three-member Kvorum and etcd clusters at full load
    VersusEtcd(versus::Flags),
    /// Compares Kvorum and etcd while idle, at a light load, under Kubernetes and in costly requests
    Workloads(workloads::Flags),
    /// Compares the CPU time of single features, through gRPC, the JSON gateway and the command-line tools
    Costs(costs::Flags),
    /// Compares Kvorum and etcd in moving data, and with a delay between the members
    Bulk(bulk::Flags),
    /// Compares what one user's flood does to another user on Kvorum and on etcd
    NoisyNeighbour(neighbour::Flags),
    /// Times restarts, backups and other maintenance of large stores under a memory limit (needs root)
    LargeStore(large_store::Flags),
    /// Runs the training load for a profile-guided build of the server
    Train(train::Flags),
}

/// Runs one command line (with the program's name in front) and returns the exit code.
pub fn run(argv: impl IntoIterator<Item = OsString>) -> u8 {
    let outcome = match Benchmark::try_parse_from(argv) {
        Ok(benchmark) => benchmark.run(),
        Err(error) if error.use_stderr() => {
            say(error.to_string().trim_end());
            return EXIT_FAILED;
        }
        Err(help) => print(&help.to_string()),
    };
    let Err(error) = outcome else { return 0 };
    say(&format!("Error: {error:#}"));
    if error.is::<BadFlag>() { EXIT_BAD_FLAG } else { EXIT_FAILED }
}

impl Benchmark {
    fn run(&self) -> Result<()> {
        // One thread, so that the load generator leaves the other cores to the servers.
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        runtime.block_on(async {
            match self {
                Benchmark::VersusEtcd(flags) => versus::run(flags).await,
                Benchmark::Workloads(flags) => wait::unless_interrupted(workloads::run(flags)).await?,
                Benchmark::Costs(flags) => wait::unless_interrupted(costs::run(flags)).await?,
                Benchmark::Bulk(flags) => wait::unless_interrupted(bulk::run(flags)).await?,
                Benchmark::NoisyNeighbour(flags) => wait::unless_interrupted(neighbour::run(flags)).await?,
                Benchmark::LargeStore(flags) => wait::unless_interrupted(large_store::run(flags)).await?,
                Benchmark::Train(flags) => wait::unless_interrupted(train::run(flags)).await?,
            }
        })
    }
}
