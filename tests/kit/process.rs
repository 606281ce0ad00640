//! Child processes that log to a file and never outlive their handles, and signals that wait for their effect.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

use rustix::io::Errno;
use rustix::process::{Pid, Signal, kill_process};

use crate::wait::{WAIT_TIMEOUT, until};

/// How to start a process.
#[derive(Clone, Debug)]
pub struct Launch {
    pub program: PathBuf,
    pub arguments: Vec<String>,
    /// Added to the test's own environment, from which every `ETCD_*` variable is removed.
    pub environment: Vec<(String, String)>,
    /// The working directory.
    pub dir: PathBuf,
    /// Standard output and standard error are appended to this file.
    pub log: PathBuf,
}

#[derive(Debug)]
pub struct Process {
    child: Child,
}

impl Process {
    pub fn start(launch: &Launch) -> Process {
        let log = File::options().create(true).append(true).open(&launch.log).expect("open the log file");
        let mut command = Command::new(&launch.program);
        for (name, _) in std::env::vars_os() {
            if name.to_string_lossy().starts_with("ETCD_") {
                command.env_remove(name);
            }
        }
        let child = command
            .args(&launch.arguments)
            .envs(launch.environment.iter().cloned())
            .current_dir(&launch.dir)
            .stdin(Stdio::null())
            .stdout(log.try_clone().expect("share the log file"))
            .stderr(log)
            .spawn()
            .unwrap_or_else(|error| panic!("start {}: {error}", launch.program.display()));
        Process { child }
    }

    /// Sends a signal, as [`signal`] does.
    pub fn signal(&self, kind: Signal) {
        signal(self.pid().into(), kind);
    }

    pub fn pid(&self) -> u32 {
        self.child.id()
    }

    /// Returns the process's directory in `/proc`.
    pub fn proc_dir(&self) -> PathBuf {
        format!("/proc/{}", self.pid()).into()
    }

    /// Returns `None` while the process runs.
    pub fn exit_status(&mut self) -> Option<ExitStatus> {
        self.child.try_wait().expect("wait for the child")
    }

    pub async fn wait_for_exit(&mut self, timeout: Duration) -> ExitStatus {
        until("the process to exit", timeout, async || self.exit_status().ok_or_else(|| "it runs".to_owned()))
            .await
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // Both fail only if the process has already exited.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Runs a program to its end. Returns its exit code and its output.
pub async fn run(launch: &Launch, timeout: Duration) -> (Option<i32>, String) {
    let status = Process::start(launch).wait_for_exit(timeout).await;
    (status.code(), read_log(&launch.log))
}

pub fn read_log(path: &Path) -> String {
    String::from_utf8_lossy(&fs::read(path).unwrap_or_default()).into_owned()
}

/// Returns a number from proc_pid_status(5). Sizes are in KiB.
pub fn status_field(pid: i64, name: &str) -> Option<u64> {
    let status = fs::read_to_string(format!("/proc/{pid}/status")).ok()?;
    let value = status.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':'))?;
    value.split_whitespace().next()?.parse().ok()
}

/// Returns whether the process exists and is not a zombie.
pub fn is_alive(pid: i64) -> bool {
    !all_threads_are(pid, EXITED)
}

/// Kills a process, if it still exists, and returns once it has exited.
pub fn kill(pid: i64) {
    let _ = send(pid, Signal::KILL);
}

/// Sends a signal to a process that must exist. SIGSTOP and SIGKILL have reached every thread when this returns.
pub fn signal(pid: i64, signal: Signal) {
    send(pid, signal).unwrap_or_else(|error| panic!("send {signal:?} to process {pid}: {error}"));
}

/// Thread states, as in proc_pid_stat(5).
const EXITED: &str = "ZX";
const STOPPED_OR_EXITED: &str = "TtZX";

fn send(pid: i64, signal: Signal) -> rustix::io::Result<()> {
    kill_process(i32::try_from(pid).ok().and_then(Pid::from_raw).ok_or(Errno::SRCH)?, signal)?;
    let states = match signal {
        Signal::KILL => EXITED,
        Signal::STOP => STOPPED_OR_EXITED,
        _ => return Ok(()),
    };
    let started = Instant::now();
    while !all_threads_are(pid, states) {
        if started.elapsed() > WAIT_TIMEOUT {
            return Err(Errno::TIMEDOUT);
        }
        #[expect(clippy::disallowed_methods, reason = "only a parent can wait for a change of state")]
        std::thread::sleep(Duration::from_millis(1));
    }
    Ok(())
}

fn all_threads_are(pid: i64, states: &str) -> bool {
    let process = i32::try_from(pid).ok().and_then(|pid| procfs::process::Process::new(pid).ok());
    let threads = process.into_iter().flat_map(|process| process.tasks()).flatten().flatten();
    threads.flat_map(|thread| thread.stat()).all(|stat| states.contains(stat.state))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stop_and_a_kill_are_visible_when_they_return() {
        let process = Process { child: Command::new("sleep").arg("600").spawn().unwrap() };
        let state = || fs::read_to_string(process.proc_dir().join("status")).unwrap();
        process.signal(Signal::STOP);
        assert!(state().contains("T (stopped)") && is_alive(process.pid().into()));
        process.signal(Signal::KILL);
        assert!(state().contains("Z (zombie)") && !is_alive(process.pid().into()));
    }
}
