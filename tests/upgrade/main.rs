//! Upgrades from the real programs of the last release, and rollbacks to them: `make test-long PART=upgrade`.
//!
//! `tests/it/golden.rs` covers the data of all earlier releases.

mod backup;
mod convert;
mod operator;
mod server;
mod tenants;

use std::path::PathBuf;

use kvorum_core::feature::FeatureLevel;
use kvorum_testkit::tools::{Server, tool};

/// The last release, which `tests/tools/install.sh kvorum-0.7` builds.
const OLD_RELEASE: &str = "0.7";

/// The last release's feature level. A cluster can be rolled back only while it is held there.
const OLD_LEVEL: FeatureLevel = FeatureLevel(4);

fn hold_level() -> String {
    format!("--kvorum-max-feature-level={OLD_LEVEL}")
}

fn old_program(name: &str) -> PathBuf {
    tool(&format!("{name}-{OLD_RELEASE}"))
}

fn old_server() -> Server {
    Server { path: old_program("kvorum"), is_kvorum: true }
}
