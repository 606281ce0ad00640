//! The faults that a cluster of three or more voters promises to survive.

use std::fs;
use std::path::Path;
use std::time::Duration;

use kvorum_testkit::balancer::Balancer;
use kvorum_testkit::local::{LocalCluster, ordinal};
use kvorum_testkit::process::{Launch, Process, is_alive, kill};
use rustix::process::{Pid, Signal, kill_process};
use tokio::time::sleep;

use crate::backups::Backups;

/// Shorter than the leases and the compaction's retention, and longer than an election.
const DURATION: Duration = Duration::from_secs(6);
const RECONNECTIONS: u32 = 6;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Fault {
    KillMember,
    PauseMember,
    /// A member's syncs hang, so that it stalls.
    PauseDisk,
    KillAllMembers,
    KillOperator,
    KillArchiver,
    LoseVolume,
    /// A member listens with an empty volume while the operator is paused and the balancer's clients reconnect.
    EmptyMember,
}

/// The programs that a fault can hit.
pub(crate) struct Programs {
    pub local: LocalCluster,
    pub archiver: Process,
}

impl Fault {
    pub(crate) const TRANSIENT: [Fault; 6] = [
        Self::KillMember,
        Self::PauseMember,
        Self::PauseDisk,
        Self::KillAllMembers,
        Self::KillOperator,
        Self::KillArchiver,
    ];
    pub(crate) const LOSING_A_MEMBER: [Fault; 2] = [Self::LoseVolume, Self::EmptyMember];

    /// Returns when the fault has ended. `choice` selects one of the running members.
    pub(crate) async fn inject(
        self,
        choice: usize,
        programs: &mut Programs,
        backups: &Backups<'_>,
        balancer: &Balancer,
    ) {
        let local = &mut programs.local;
        let members = Vec::from_iter(local.processes());
        let (name, pid) = &members[choice % members.len()];
        let home = local.member(ordinal(name));
        match self {
            Fault::KillMember => kill(*pid),
            Fault::KillAllMembers => members.iter().for_each(|(_, pid)| kill(*pid)),
            Fault::PauseMember => {
                signal_if_alive(*pid, Signal::STOP);
                sleep(DURATION).await;
                signal_if_alive(*pid, Signal::CONT);
            }
            Fault::PauseDisk => {
                let scratch = tempfile::tempdir().unwrap();
                let arguments =
                    format!("-f -p {pid} --trace=fsync,fdatasync --inject=fsync,fdatasync:delay_enter=60s");
                let mut strace = Process::start(&Launch {
                    program: "strace".into(),
                    arguments: arguments.split(' ').map(str::to_owned).collect(),
                    environment: Vec::new(),
                    dir: scratch.path().to_owned(),
                    log: scratch.path().join("log"),
                });
                sleep(DURATION).await;
                assert!(
                    strace.exit_status().is_none() || !is_alive(*pid),
                    "strace needs root or kernel.yama.ptrace_scope=0"
                );
            }
            Fault::KillOperator => {
                local.kill_operator();
                sleep(DURATION).await;
                local.start();
            }
            Fault::KillArchiver => {
                programs.archiver.signal(Signal::KILL);
                sleep(DURATION).await;
                programs.archiver = backups.start_archiver();
            }
            Fault::LoseVolume => local.while_operator_paused(|| {
                kill(*pid);
                // A scale-in may have deleted it already.
                let _ = fs::remove_dir_all(&home);
            }),
            Fault::EmptyMember => {
                let operator = local.operator.as_ref().unwrap();
                operator.signal(Signal::STOP);
                let member = restart_empty(*pid, &home);
                for _ in 0..RECONNECTIONS {
                    sleep(DURATION / 3).await;
                    balancer.reload();
                }
                drop(member);
                operator.signal(Signal::CONT);
            }
        }
    }
}

fn signal_if_alive(pid: i64, signal: Signal) {
    let _ = kill_process(Pid::from_raw(pid as i32).unwrap(), signal);
}

/// Restarts a member with its own command line, as a kubelet would. Returns `None` if it has just exited.
fn restart_empty(pid: i64, home: &Path) -> Option<Process> {
    let read = |name| fs::read_to_string(format!("/proc/{pid}/{name}")).ok();
    let variable = |text: &str| text.split_once('=').map(|(name, value)| (name.to_owned(), value.to_owned()));
    let launch = Launch {
        arguments: read("cmdline")?.split_terminator('\0').skip(1).map(str::to_owned).collect(),
        environment: read("environ")?.split_terminator('\0').filter_map(variable).collect(),
        program: fs::read_link(format!("/proc/{pid}/exe")).ok()?,
        dir: fs::read_link(format!("/proc/{pid}/cwd")).ok()?,
        log: home.join("log"),
    };
    kill(pid);
    fs::remove_dir_all(home.join("data")).ok()?;
    Some(Process::start(&launch))
}
