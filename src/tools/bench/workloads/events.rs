//! Counts the members' kernel events with `perf stat`, which needs root.

use std::process::Output;
use std::time::Duration;

use anyhow::{Result, anyhow, bail, ensure};
use tokio::process::Command;

/// A hand-off wakes a thread directly: not from an interrupt or the network, and not one of the kernel's.
const HAND_OFF: &str = r#"!(common_flags & 0x18) && !(comm ~ "kworker*") && !(comm ~ "jbd2*")"#;
const FIX: &str = "install perf and run as root, or leave `events` out of --rows (KVORUM_WORKLOAD_ROWS)";

/// Sums over all members.
pub(super) struct Events {
    pub system_calls: f64,
    pub syncs: f64,
    pub hand_offs: f64,
}

/// Fails if perf cannot count here, so that a run does not fail after its first workloads.
pub(super) async fn check_available() -> Result<()> {
    let output = perf(&[std::process::id()], Duration::ZERO).await?;
    let report = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "perf cannot count kernel events; {FIX}:\n{}", report.trim_end());
    Ok(())
}

pub(super) async fn count(pids: &[u32], duration: Duration) -> Result<Events> {
    let output = perf(pids, duration).await?;
    let report = String::from_utf8_lossy(&output.stderr);
    let counts: Vec<f64> = report.lines().filter_map(|line| line.split(',').next()?.parse().ok()).collect();
    let [system_calls, fsyncs, data_syncs, hand_offs] = counts[..] else {
        bail!("perf counted nothing; {FIX}:\n{}", report.trim_end())
    };
    Ok(Events { system_calls, syncs: fsyncs + data_syncs, hand_offs })
}

async fn perf(pids: &[u32], duration: Duration) -> Result<Output> {
    let pids: Vec<_> = pids.iter().map(u32::to_string).collect();
    let mut perf = Command::new("perf");
    perf.args(["stat", "-x,", "-p", &pids.join(",")])
        .args(["-e", "raw_syscalls:sys_enter,syscalls:sys_enter_fsync,syscalls:sys_enter_fdatasync"])
        .args(["-e", "sched:sched_waking", "--filter", HAND_OFF])
        .args(["--", "sleep", &duration.as_secs().to_string()]);
    perf.kill_on_drop(true).output().await.map_err(|error| anyhow!("starting perf: {error}; {FIX}"))
}
