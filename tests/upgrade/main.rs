//! Upgrades from the real Kvorum 0.1 programs, and rollbacks to them: `make test-long PART=upgrade`.

#[path = "../common/mod.rs"]
#[expect(dead_code, reason = "shared with the other test binaries")]
mod common;
#[path = "../it/local.rs"]
#[expect(dead_code, reason = "shared with tests/it")]
mod local;

mod operator;
mod server;
