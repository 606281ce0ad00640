//! Counts the members' kernel events with `perf stat`, which needs root.

use std::process::Command;
use std::time::Duration;

use crate::common::member::Member;

/// A hand-off wakes a thread directly: not from an interrupt or the network, and not one of the kernel's.
const HAND_OFF: &str = r#"!(common_flags & 0x18) && !(comm ~ "kworker*") && !(comm ~ "jbd2*")"#;

/// Sums over all members.
pub(crate) struct Events {
    pub(crate) system_calls: f64,
    pub(crate) syncs: f64,
    pub(crate) hand_offs: f64,
}

pub(crate) async fn count(members: &[Member], duration: Duration) -> Events {
    let pids: Vec<_> = members.iter().map(|member| member.running().pid().to_string()).collect();
    let mut perf = Command::new("perf");
    perf.args(["stat", "-x,", "-p", &pids.join(",")])
        .args(["-e", "raw_syscalls:sys_enter,syscalls:sys_enter_fsync,syscalls:sys_enter_fdatasync"])
        .args(["-e", "sched:sched_waking", "--filter", HAND_OFF])
        .args(["--", "sleep", &duration.as_secs().to_string()]);
    let output = tokio::task::spawn_blocking(move || perf.output()).await.unwrap().expect("perf");
    let report = String::from_utf8_lossy(&output.stderr);
    let counts: Vec<f64> = report.lines().filter_map(|line| line.split(',').next()?.parse().ok()).collect();
    let [system_calls, fsyncs, data_syncs, hand_offs] = counts[..] else {
        panic!("perf counted nothing; run as root, or leave `events` out of KVORUM_WORKLOAD_ROWS:\n{report}")
    };
    Events { system_calls, syncs: fsyncs + data_syncs, hand_offs }
}
