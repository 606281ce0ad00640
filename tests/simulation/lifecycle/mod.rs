//! The lifecycle scenario: the real bootstrap crate and real Raft, from empty disks to a disaster and back.
//!
//! The seed chooses one of [`CASES`]. A case drives a [`Site`] of machines, each of which runs `process` on a
//! `volume`. `ledger` checks what the members do. The invariants are in `src/server/bootstrap/lib.rs`.

mod client;
mod directories;
mod disaster;
mod first_start;
mod ledger;
mod process;
mod site;
pub(crate) mod table;
mod two_histories;
mod volume;

use self::site::Site;
use crate::scenario;
use crate::trace::{self, log};

/// This seed and all above it run this scenario.
pub(crate) const FIRST_SEED: u64 = 10_000_000_000;

/// The seeds that `make test-slow` runs, as offsets from [`FIRST_SEED`]. The first runs twice.
pub(crate) const SEEDS: &[u64] =
    &[15, 10, 11, 12, 3, 4, 6, 7, 8, 104, 114, 105, 115, 125, 106, 107, 108, 118];

/// Each of these must be counted in at least one of the seeds.
pub(crate) const REQUIRED: &[&str] = &[
    "copy became an independent cluster",
    "directory replaced before the cluster existed",
    "lossless plan checked",
    "lossy plan checked",
    "power cut in a first start",
    "power cut in a join",
    "power cut in a recovery",
    "power cut in a restore",
    "rolled-back member caught up",
    "second restore of a member refused",
    "wiped member refused",
    "only copy kept",
    "original refused after its copy stood in",
    "member stalled",
    "member with a vote for another leader returned",
    "moved member waited for a quorum",
];

type Case = fn(&mut Site);

/// The last digit of a seed is an index into this list.
const CASES: [(&str, Case); 10] = [
    ("first start", first_start::cut_each_write_of_a_first_start),
    ("join", first_start::cut_each_write_of_a_join),
    ("faults in a first start", first_start::wipe_and_cut_at_random),
    ("wipe", directories::wipe),
    ("rollback", directories::roll_back),
    ("copy", directories::copy),
    ("restore", disaster::restore),
    ("recovery of half of the voters", disaster::recover_half),
    ("recovery of any minority", disaster::recover_minority),
    ("wipe in a join", directories::wipe_a_joining_member),
];

/// Runs a seed and exits the process.
pub(crate) fn run(seed: u64) {
    let (config, plan) = scenario::prepare(seed);
    if seed >= table::FIRST_SEED {
        let mut site = Site::new(config, plan, 1);
        table::run(&mut site, seed);
        trace::finish(None);
    }
    let (name, case): (&str, Case) = match (seed / 100 % 2, seed % 10) {
        (1, 4) => ("rollback of a majority", two_histories::roll_back_majority),
        (1, 5) => ("stand-in", two_histories::stand_in),
        (1, 6) => ("two stand-ins", two_histories::two_stand_ins),
        (1, 7) => ("restart of a stand-in", two_histories::restart_stand_in),
        (1, 8) => ("two leaders of a term", two_histories::reuse_term),
        (_, digit) => CASES[digit as usize],
    };
    log(format_args!("lifecycle: {name}"));
    // The tens digit decides, so that `make test-slow` can choose the quicker runs.
    let mut site = Site::new(config, plan, if (seed / 10).is_multiple_of(2) { 1 } else { 8 });
    case(&mut site);
    trace::finish(None)
}
