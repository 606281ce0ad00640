//! Runs all features together under the local operator, while random operations overlap with random faults.
//! docs/develop/soak.md describes the run and its checks.

mod access;
mod backups;
mod faults;
mod gateway;
mod injected;
mod operations;
mod resources;
mod run;
mod runaway;
mod warnings;
mod workload;

use std::time::Duration;

use kvorum_testkit::context::kvorum_test;

use self::run::Soak;

const SECONDS_MIN: u64 = 120;

#[test]
fn all_features_run_together() {
    let text = std::env::var("KVORUM_SOAK_SECONDS").unwrap_or(SECONDS_MIN.to_string());
    let seconds = text.parse().ok().filter(|seconds| *seconds >= SECONDS_MIN);
    let seconds =
        seconds.unwrap_or_else(|| panic!("DURATION is {text:?}: use at least {SECONDS_MIN} seconds"));
    let duration = Duration::from_secs(seconds);
    kvorum_test(duration, async |ctx| {
        let mut soak = Soak::start(ctx, std::env::var("KVORUM_UPGRADE_FROM").ok()).await;
        soak.run_with_faults(duration / 2).await;
        soak.run_without_restarts(duration / 2).await;
        let failures = soak.finish().await;
        assert!(failures.is_empty(), "{failures:#?}");
    });
}
