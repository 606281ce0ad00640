//! Runs real Raft members on a simulated network, disk and clock (docs/develop/simulation.md).
#![expect(clippy::print_stdout, reason = "the trace goes to stdout")]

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
mod old_leader;
mod scenario;
mod seeds;
mod single_fault;
mod small_voter;
mod space;
mod stale_dns;
mod synced;
mod trace;
mod undialable_leader;
mod world;

use std::process::ExitCode;

use kvorum_simulator::{Simulator, Suite};

use crate::faults::Fault;

fn main() -> ExitCode {
    Simulator {
        command: "make simulate",
        run: |seed| if seed < lifecycle::FIRST_SEED { scenario::run(seed) } else { lifecycle::run(seed) },
        scenarios: &[(0, 75), (lifecycle::FIRST_SEED, 25)],
        suite,
    }
    .main()
}

fn suite() -> Suite {
    let raft = [seeds::REGRESSIONS, seeds::COVERAGE].concat();
    let lifecycle: Vec<u64> = lifecycle::SEEDS.iter().map(|offset| lifecycle::FIRST_SEED + offset).collect();
    let required = seeds::REQUIRED.iter().chain(lifecycle::REQUIRED).map(ToString::to_string);
    Suite {
        repeated_seeds: vec![raft[0], lifecycle[0]],
        seeds: [raft, lifecycle, lifecycle::table::seeds()].concat(),
        spare_seeds: 9008..9020,
        required: required.chain(Fault::all().map(Fault::event_name)).collect(),
    }
}
