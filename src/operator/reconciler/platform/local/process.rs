//! Starts, watches and stops child processes, and adopts those that a killed operator has left running.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::process::ExitStatusExt;
use std::path::PathBuf;
use std::process::Stdio;
use std::sync::Arc;
use std::time::{Duration, Instant};

use kvorum_planner::names::{Addressing, MemberName, discovery_name};
use kvorum_planner::observed::{MemberPod, PodState, Service};
use kvorum_planner::settings::Settings;
use parking_lot::Mutex;
use rustix::event::{PollFd, PollFlags, poll};
use rustix::io::Errno;
use rustix::process::{Pid, PidfdFlags, Signal, kill_process, pidfd_open};
use serde::{Deserialize, Serialize};
use tokio::process::{Child, Command};
use tokio::sync::Notify;

use super::folder::{self, Folder};
use crate::platform::last_error;

/// A process is killed this long after SIGTERM. A leadership transfer and a shutdown take well under a second.
const STOP_TIMEOUT: Duration = Duration::from_secs(10);

/// A process that ran this long has started successfully, so its settings did not cause its exit.
const STARTED_AFTER: Duration = Duration::from_secs(10);

/// The restart delay of a process that keeps failing to start doubles from `RETRY_FIRST` to `RETRY_MAX`.
const RETRY_FIRST: Duration = Duration::from_millis(500);
const RETRY_MAX: Duration = Duration::from_secs(10);

/// The processes of the members, the discovery service and the import jobs, by name.
#[derive(Clone, Default)]
pub(super) struct Processes {
    entries: Arc<Mutex<BTreeMap<String, Entry>>>,
    /// Notified when a process exits.
    pub(super) changed: Arc<Notify>,
}

struct Entry {
    state: State,
    started_with: StartedWith,
    /// The number of consecutive runs that were shorter than `STARTED_AFTER`.
    failures: u32,
    /// The first start with these settings. Like a Pod's creation time, it survives crashes.
    created: Option<jiff::Timestamp>,
}

enum State {
    Running { pid: Pid, since: Instant },
    Stopping { pid: Pid },
    Exited { detail: String, restart_at: Instant },
}

/// The contents of `process.json`, by which a restarted operator finds the process.
#[derive(Serialize, Deserialize)]
struct ProcessRecord {
    /// 0 until the process has been spawned. If the operator dies before it stores the PID, the process is found by its
    /// arguments.
    pid: i32,
    #[serde(flatten)]
    started_with: StartedWith,
}

/// What a Pod would record in its annotations.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(super) struct StartedWith {
    pub(super) settings: Settings,
    #[serde(default)]
    pub(super) holds: bool,
    #[serde(default)]
    pub(super) has_default_compaction: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) restart: Option<String>,
}

impl Processes {
    /// Adopts the processes that an earlier run of the operator has left running.
    pub(super) fn adopt(&self, folder: &Folder, names: impl IntoIterator<Item = String>) -> io::Result<()> {
        for name in names {
            let Some(record) = folder::read::<ProcessRecord>(&folder.home(&name).join("process.json"))?
            else {
                continue;
            };
            let pids = if record.pid == 0 { all_pids()? } else { vec![record.pid] };
            let mut found = pids.into_iter().filter_map(|pid| find_orphan(pid, folder, &name).transpose());
            let Some((pid, process)) = found.next().transpose()? else { continue };
            let state = State::Running { pid, since: Instant::now() };
            let entry = Entry { state, started_with: record.started_with, failures: 0, created: None };
            self.entries.lock().insert(name.clone(), entry);
            let processes = self.clone();
            // The process is not a child of this one, so the runtime cannot wait for it.
            std::thread::spawn(move || {
                let detail = wait_for_exit(&process)
                    .err()
                    .map(|error| format!("cannot wait for the process: {error}"));
                processes.record_exit(&name, detail.unwrap_or_else(|| "process exited".to_owned()));
            });
        }
        Ok(())
    }

    /// Returns the members' processes.
    pub(super) fn members(&self, cluster: &str, addressing: &Addressing) -> BTreeMap<MemberName, MemberPod> {
        let entries = self.entries.lock();
        let members =
            entries.iter().filter_map(|(name, entry)| Some((MemberName::parse(cluster, name)?, entry)));
        let processes = members.map(|(name, entry)| {
            let process = MemberPod {
                created: entry.created,
                quota_outdated: false,
                has_default_compaction: entry.started_with.has_default_compaction,
                sidecar_failure: None,
                file_restore: None,
                state: entry.pod_state(),
                has_restarted: entry.is_retrying(),
                settings: entry.started_with.settings.clone(),
                is_inspect_only: entry.started_with.holds,
                restart: entry.started_with.restart.clone(),
                client_url: matches!(entry.state, State::Running { .. })
                    .then(|| addressing.client_url(&name)),
                ready: matches!(entry.state, State::Running { .. }),
                // There is no client Service, because clients use the members' addresses.
                left_service_at: Some(jiff::Timestamp::MIN),
                node: None,
            };
            (name, process)
        });
        processes.collect()
    }

    pub(super) fn discovery_service(&self, cluster: &str, addressing: &Addressing) -> Option<Service> {
        let entries = self.entries.lock();
        let entry = entries.get(&discovery_name(cluster))?;
        let running = matches!(entry.state, State::Running { .. });
        Some(Service {
            state: entry.pod_state(),
            settings: entry.started_with.settings.clone(),
            client_url: running.then(|| addressing.discovery_url(cluster)),
        })
    }

    /// Returns `None` if the process was never started or has been stopped.
    pub(super) fn state(&self, name: &str) -> Option<PodState> {
        self.entries.lock().get(name).map(Entry::pod_state)
    }

    pub(super) fn pid(&self, name: &str) -> Option<i32> {
        let State::Running { pid, .. } = self.entries.lock().get(name)?.state else { return None };
        Some(pid.as_raw_nonzero().get())
    }

    /// Starts the process, unless it is running or stopping. Its output is appended to its log.
    pub(super) fn start(
        &self,
        folder: &Folder,
        name: &str,
        mut command: Command,
        started_with: StartedWith,
    ) -> io::Result<()> {
        let mut entries = self.entries.lock();
        let failures = match entries.get(name) {
            Some(Entry { state: State::Running { .. } | State::Stopping { .. }, .. }) => return Ok(()),
            Some(ended) => ended.failures,
            None => 0,
        };
        let path = folder.home(name).join("log");
        let log = File::options().create(true).append(true).open(&path)?;
        // With its own process group, it does not get the terminal's Ctrl-C, so the operator can stop the members in
        // order.
        command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log).process_group(0);
        let record = |pid| ProcessRecord { pid, started_with: started_with.clone() };
        let record_path = folder.home(name).join("process.json");
        folder::write(&record_path, &record(0))?;
        let child = command.spawn().map_err(|error| {
            let program = command.as_std().get_program().display().to_string();
            io::Error::new(error.kind(), format!("{program}: {error}"))
        })?;
        let pid = child.id().and_then(|id| Pid::from_raw(id.try_into().ok()?));
        let pid = pid.ok_or_else(|| io::Error::other("process exited immediately"))?;
        folder::write(&record_path, &record(pid.as_raw_nonzero().get()))?;
        let state = State::Running { pid, since: Instant::now() };
        let crashed = entries.get(name).filter(|entry| entry.started_with.settings == started_with.settings);
        let created = crashed.map_or_else(|| Some(jiff::Timestamp::now()), |entry| entry.created);
        entries.insert(name.to_owned(), Entry { state, started_with, failures, created });
        tokio::spawn(self.clone().watch(name.to_owned(), child, path));
        Ok(())
    }

    async fn watch(self, name: String, mut child: Child, log: PathBuf) {
        let detail = match child.wait().await {
            // After SIGKILL, the last line of the log is not the cause.
            Ok(status) if status.success() || status.signal() == Some(Signal::KILL.as_raw()) => {
                format!("process ended with {status}")
            }
            Ok(status) => {
                let log = fs::read(&log).unwrap_or_default();
                format!("process ended with {status}{}", last_error(&String::from_utf8_lossy(&log)))
            }
            Err(error) => format!("cannot wait for the process: {error}"),
        };
        self.record_exit(&name, detail);
    }

    fn record_exit(&self, name: &str, detail: String) {
        let mut entries = self.entries.lock();
        if let Some(entry) = entries.get_mut(name) {
            match entry.state {
                State::Running { since, .. } => entry.fail(since.elapsed(), detail),
                State::Stopping { .. } => {
                    entries.remove(name);
                }
                State::Exited { .. } => {}
            }
        }
        drop(entries);
        self.changed.notify_one();
    }

    /// Sends SIGTERM, and SIGKILL after `STOP_TIMEOUT`. If the process has already exited, removes its entry.
    pub(super) fn stop(&self, name: &str) {
        let mut entries = self.entries.lock();
        let Some(entry) = entries.get_mut(name) else { return };
        let State::Running { pid, .. } = entry.state else {
            if matches!(entry.state, State::Exited { .. }) {
                entries.remove(name);
            }
            return;
        };
        entry.state = State::Stopping { pid };
        signal(pid, Signal::TERM);
        let processes = self.clone();
        let name = name.to_owned();
        tokio::spawn(async move {
            tokio::time::sleep(STOP_TIMEOUT).await;
            let entries = processes.entries.lock();
            let is_still_running = entries.get(&name).is_some_and(
                |entry| matches!(entry.state, State::Stopping { pid: current } if current == pid),
            );
            if is_still_running {
                signal(pid, Signal::KILL);
            }
        });
    }

    /// Stops all processes, and waits for them to exit. The leader, `last`, stops after the others, so that leadership
    /// never moves to a member that is about to stop.
    pub(super) async fn stop_all(&self, last: Option<&str>) {
        let names: Vec<_> = self.entries.lock().keys().cloned().collect();
        let (last, others): (Vec<_>, Vec<_>) = names.into_iter().partition(|name| Some(&**name) == last);
        others.iter().for_each(|name| self.stop(name));
        self.wait_until_only(|name| last.iter().any(|last| last == name)).await;
        last.iter().for_each(|name| self.stop(name));
        self.wait_until_only(|_| false).await;
    }

    /// Kills all processes, and waits for them to exit.
    pub(super) async fn kill_all(&self) {
        for entry in self.entries.lock().values() {
            if let State::Running { pid, .. } | State::Stopping { pid } = entry.state {
                signal(pid, Signal::KILL);
            }
        }
        // Mark the remaining processes as stopping, so that their entries are removed when they exit.
        self.stop_all(None).await;
    }

    /// Waits until `may_remain` is true for every remaining process.
    async fn wait_until_only(&self, may_remain: impl Fn(&str) -> bool) {
        while !self.entries.lock().keys().all(|name| may_remain(name)) {
            self.changed.notified().await;
        }
    }
}

impl Entry {
    fn pod_state(&self) -> PodState {
        match &self.state {
            State::Running { .. } => PodState::Running,
            State::Stopping { .. } => PodState::Stopping,
            State::Exited { detail, restart_at } if Instant::now() < *restart_at => {
                PodState::Failing { detail: detail.clone() }
            }
            State::Exited { detail, .. } => PodState::Terminated { detail: detail.clone() },
        }
    }

    /// Returns whether the last run exited early, and the current one is still young enough to do the same.
    fn is_retrying(&self) -> bool {
        let State::Running { since, .. } = self.state else { return false };
        self.failures > 0 && since.elapsed() < STARTED_AFTER
    }

    /// Records an unexpected exit. The first restart is immediate, and later ones back off exponentially.
    fn fail(&mut self, ran: Duration, detail: String) {
        self.failures = if ran >= STARTED_AFTER { 0 } else { self.failures + 1 };
        let wait = match self.failures {
            0 | 1 => Duration::ZERO,
            times => (RETRY_FIRST * 2u32.saturating_pow(times - 2)).min(RETRY_MAX),
        };
        self.state = State::Exited { detail, restart_at: Instant::now() + wait };
    }
}

fn all_pids() -> io::Result<Vec<i32>> {
    let pid = |entry: io::Result<fs::DirEntry>| entry.ok()?.file_name().to_str()?.parse().ok();
    Ok(fs::read_dir("/proc")?.filter_map(pid).collect())
}

/// Returns the process of an earlier run, unless it has exited or its PID has been reused.
fn find_orphan(pid: i32, folder: &Folder, name: &str) -> io::Result<Option<(Pid, OwnedFd)>> {
    let Some(pid) = Pid::from_raw(pid) else { return Ok(None) };
    // Open the pidfd before reading the command line, so that a later reuse of the PID does not matter.
    let process = match pidfd_open(pid, PidfdFlags::empty()) {
        Ok(process) => process,
        // The PID is unused, or now belongs to a thread.
        Err(Errno::SRCH | Errno::INVAL | Errno::NOENT) => return Ok(None),
        Err(error) => return Err(error.into()),
    };
    let line = fs::read(format!("/proc/{}/cmdline", pid.as_raw_nonzero())).unwrap_or_default();
    let flags = ["data-dir", "scratch-dir"].map(|flag| format!("--{flag}={}", folder.data(name).display()));
    let is_match =
        String::from_utf8_lossy(&line).split('\0').any(|argument| flags.iter().any(|flag| flag == argument));
    Ok(is_match.then_some((pid, process)))
}

/// Blocks until the process has fully exited, and its files and ports are free.
fn wait_for_exit(process: &OwnedFd) -> Result<(), Errno> {
    loop {
        match poll(&mut [PollFd::new(process, PollFlags::IN)], None) {
            Err(Errno::INTR) => {}
            ended => return ended.map(drop),
        }
    }
}

/// A failure is only logged, because the process may have exited already.
fn signal(pid: Pid, signal: Signal) {
    if let Err(error) = kill_process(pid, signal) {
        tracing::debug!(%error, pid = pid.as_raw_nonzero().get(), "failed to send signal");
    }
}
