//! Benchmarks of what users run: idle and lightly loaded clusters, Kubernetes' load, and very large stores.
//!
//! `make workloads` runs [`versus_etcd`], and `make large-store` runs [`large_store`]. A failed request or a lost
//! leadership fails the run. Times and sizes are only reported.
//!
//! | Variable | Meaning |
//! |---|---|
//! | `KVORUM_TEST_PROGRAMS` | Directory with other builds of `kvorum` and `kvorumctl` |
//! | `KVORUM_WORKLOAD_ROWS` | Some of `idle light events history random kubernetes` |
//! | `KVORUM_WORKLOAD_SCALE` | Share of a 5,000-node Kubernetes, 0.15 by default |
//! | `KVORUM_STORE_GB` | Size of the one-member store, 30 by default. The three members get a third |
//! | `KVORUM_FIGURES` | Page whose generated sections are replaced |

#[path = "../faults/memory/cgroup.rs"]
mod cgroup;
#[path = "../common/mod.rs"]
#[expect(dead_code, reason = "shared with the other test binaries")]
mod common;
mod events;
mod kubernetes;
mod large_store;
mod pods;
#[path = "../common/report.rs"]
#[expect(dead_code, reason = "shared with the other test binaries")]
mod report;
mod traffic;
mod usage;
mod versus_etcd;

use std::path::{Path, PathBuf};

use common::tools::Server;

fn program(name: &str) -> PathBuf {
    match std::env::var_os("KVORUM_TEST_PROGRAMS") {
        Some(directory) => Path::new(&directory).join(name),
        None => Path::new(env!("CARGO_BIN_EXE_kvorum")).with_file_name(name),
    }
}

fn kvorum() -> Server {
    Server { path: program("kvorum"), is_ours: true }
}

fn positive_number(variable: &str, default: f64) -> f64 {
    let Ok(text) = std::env::var(variable) else { return default };
    let number = text.parse().ok().filter(|number: &f64| number.is_finite() && *number > 0.0);
    number.unwrap_or_else(|| panic!("{variable} is {text:?}: use a positive number, such as {default}"))
}
