//! Child processes: started, watched, told to stop, found again after this program was killed.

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

/// A member that has not gone this long after it was told to is killed. Handing over and closing
/// take well under a second.
const STOP_WITHIN: Duration = Duration::from_secs(10);

/// A process that ran this long did come up; what ended it is not what it was started with.
const CAME_UP_AFTER: Duration = Duration::from_secs(10);

/// The wait before a process that never comes up is tried again doubles from here to the limit.
const RETRY_FIRST: Duration = Duration::from_millis(500);
const RETRY_MAX: Duration = Duration::from_secs(10);

/// The processes of the members, the discovery service and the import jobs, by name.
#[derive(Clone, Default)]
pub(super) struct Processes {
    entries: Arc<Mutex<BTreeMap<String, Entry>>>,
    /// Something ended.
    pub(super) changed: Arc<Notify>,
}

struct Entry {
    state: State,
    started_with: StartedWith,
    /// Times in a row that it ended without having come up.
    failures: u32,
    /// The first start with these settings. Like a Pod's creation time, it survives crashes.
    created: Option<jiff::Timestamp>,
}

enum State {
    Running { pid: Pid, since: Instant },
    Stopping { pid: Pid },
    Ended { detail: String, again_at: Instant },
}

/// What is written beside a process, to know it by when this program comes back.
#[derive(Serialize, Deserialize)]
struct Note {
    /// 0 until the process has begun: one that began without a word of it is found by what it was told.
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
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) restart: Option<String>,
}

impl Processes {
    /// Takes up processes that an earlier run of this program left behind.
    pub(super) fn find(&self, folder: &Folder, names: impl IntoIterator<Item = String>) -> io::Result<()> {
        for name in names {
            let Some(note) = folder::read::<Note>(&folder.home(&name).join("process.json"))? else {
                continue;
            };
            let pids = if note.pid == 0 { all_pids()? } else { vec![note.pid] };
            let mut found = pids.into_iter().filter_map(|pid| left_behind(pid, folder, &name).transpose());
            let Some((pid, process)) = found.next().transpose()? else { continue };
            let state = State::Running { pid, since: Instant::now() };
            let entry = Entry { state, started_with: note.started_with, failures: 0, created: None };
            self.entries.lock().insert(name.clone(), entry);
            let processes = self.clone();
            // A thread, for it is nobody's child that the runtime could wait for.
            std::thread::spawn(move || {
                let detail =
                    over(&process).err().map(|error| format!("cannot wait for the process: {error}"));
                processes.ended(&name, detail.unwrap_or_else(|| "process exited".to_owned()));
            });
        }
        Ok(())
    }

    /// The members' processes.
    pub(super) fn look(&self, cluster: &str, addressing: &Addressing) -> BTreeMap<MemberName, MemberPod> {
        let entries = self.entries.lock();
        let members = entries.iter();
        let members = members.filter_map(|(name, entry)| Some((MemberName::parse(cluster, name)?, entry)));
        let processes = members.map(|(name, entry)| {
            let process = MemberPod {
                created: entry.created,
                quota_outdated: false,
                sidecar_failure: None,
                file_restore: None,
                state: entry.pod_state(),
                has_restarted: entry.is_tried_again(),
                settings: entry.started_with.settings.clone(),
                holds: entry.started_with.holds,
                restart: entry.started_with.restart.clone(),
                client_url: matches!(entry.state, State::Running { .. })
                    .then(|| addressing.client_url(&name)),
                ready: matches!(entry.state, State::Running { .. }),
                // Clients have the members' addresses; nobody leads them.
                left_service_at: Some(jiff::Timestamp::MIN),
                node: None,
            };
            (name, process)
        });
        processes.collect()
    }

    /// The discovery service's process.
    pub(super) fn look_at_discovery(&self, cluster: &str, addressing: &Addressing) -> Option<Service> {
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

    /// Starts the process, unless it runs. Its output goes to its log.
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
        // A group of its own: Ctrl-C on the terminal is for us, and members are told in order.
        command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log).process_group(0);
        let note = |pid| Note { pid, started_with: started_with.clone() };
        let note_path = folder.home(name).join("process.json");
        folder::write(&note_path, &note(0))?;
        let child = command.spawn().map_err(|error| {
            let program = command.as_std().get_program().display().to_string();
            io::Error::new(error.kind(), format!("{program}: {error}"))
        })?;
        let pid = child.id().and_then(|id| Pid::from_raw(id.try_into().ok()?));
        let pid = pid.ok_or_else(|| io::Error::other("process exited immediately"))?;
        folder::write(&note_path, &note(pid.as_raw_nonzero().get()))?;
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
        self.ended(&name, detail);
    }

    fn ended(&self, name: &str, detail: String) {
        let mut entries = self.entries.lock();
        if let Some(entry) = entries.get_mut(name) {
            match entry.state {
                State::Running { since, .. } => entry.fail(since.elapsed(), detail),
                State::Stopping { .. } => {
                    entries.remove(name);
                }
                State::Ended { .. } => {}
            }
        }
        drop(entries);
        self.changed.notify_one();
    }

    /// Tells the process to stop; kills it if it does not. One that has ended is forgotten.
    pub(super) fn stop(&self, name: &str) {
        let mut entries = self.entries.lock();
        let Some(entry) = entries.get_mut(name) else { return };
        let State::Running { pid, .. } = entry.state else {
            if matches!(entry.state, State::Ended { .. }) {
                entries.remove(name);
            }
            return;
        };
        entry.state = State::Stopping { pid };
        signal(pid, Signal::TERM);
        let (processes, name) = (self.clone(), name.to_owned());
        tokio::spawn(async move {
            tokio::time::sleep(STOP_WITHIN).await;
            let entries = processes.entries.lock();
            let stays = entries
                .get(&name)
                .is_some_and(|entry| matches!(entry.state, State::Stopping { pid: held } if held == pid));
            if stays {
                signal(pid, Signal::KILL);
            }
        });
    }

    /// Stops all processes and waits until they are gone. `last`, the leader, is told when the others
    /// are gone: it then has nobody to hand over to, and nobody elects one who is about to go.
    pub(super) async fn stop_all(&self, last: Option<&str>) {
        let names: Vec<_> = self.entries.lock().keys().cloned().collect();
        let (last, others): (Vec<_>, Vec<_>) = names.into_iter().partition(|name| Some(&**name) == last);
        others.iter().for_each(|name| self.stop(name));
        self.gone(|held| last.iter().any(|last| last == held)).await;
        last.iter().for_each(|name| self.stop(name));
        self.gone(|_| false).await;
    }

    /// Kills all processes and waits until they are gone.
    pub(super) async fn kill_all(&self) {
        for entry in self.entries.lock().values() {
            if let State::Running { pid, .. } | State::Stopping { pid } = entry.state {
                signal(pid, Signal::KILL);
            }
        }
        // Now those are told that were not before: nobody makes them again.
        self.stop_all(None).await;
    }

    /// Returns when only those are left that `stay`.
    async fn gone(&self, stay: impl Fn(&str) -> bool) {
        while !self.entries.lock().keys().all(|name| stay(name)) {
            self.changed.notified().await;
        }
    }
}

impl Entry {
    fn pod_state(&self) -> PodState {
        match &self.state {
            State::Running { .. } => PodState::Running,
            State::Stopping { .. } => PodState::Stopping,
            State::Ended { detail, again_at } if Instant::now() < *again_at => {
                PodState::Failing { detail: detail.clone() }
            }
            State::Ended { detail, .. } => PodState::Terminated { detail: detail.clone() },
        }
    }

    /// It has ended too soon the last time, and may do so again.
    fn is_tried_again(&self) -> bool {
        let State::Running { since, .. } = self.state else { return false };
        self.failures > 0 && since.elapsed() < CAME_UP_AFTER
    }

    /// It ended by itself. The first time it is made again at once, then after longer and longer.
    fn fail(&mut self, ran: Duration, detail: String) {
        self.failures = if ran >= CAME_UP_AFTER { 0 } else { self.failures + 1 };
        let wait = match self.failures {
            0 | 1 => Duration::ZERO,
            times => (RETRY_FIRST * 2u32.saturating_pow(times - 2)).min(RETRY_MAX),
        };
        self.state = State::Ended { detail, again_at: Instant::now() + wait };
    }
}

/// Of all processes on this machine.
fn all_pids() -> io::Result<Vec<i32>> {
    let pid = |entry: io::Result<fs::DirEntry>| entry.ok()?.file_name().to_str()?.parse().ok();
    Ok(fs::read_dir("/proc")?.filter_map(pid).collect())
}

/// The process of an earlier run, if it is still there and no later one with its number.
fn left_behind(pid: i32, folder: &Folder, name: &str) -> io::Result<Option<(Pid, OwnedFd)>> {
    let Some(pid) = Pid::from_raw(pid) else { return Ok(None) };
    // Held first, looked at then: from here on the number means this process.
    let process = match pidfd_open(pid, PidfdFlags::empty()) {
        Ok(process) => process,
        // Nobody's any more, or by now a thread's.
        Err(Errno::SRCH | Errno::INVAL | Errno::NOENT) => return Ok(None),
        Err(error) => return Err(error.into()),
    };
    let line = fs::read(format!("/proc/{}/cmdline", pid.as_raw_nonzero())).unwrap_or_default();
    let flags = ["data-dir", "scratch-dir"].map(|flag| format!("--{flag}={}", folder.data(name).display()));
    let ours =
        String::from_utf8_lossy(&line).split('\0').any(|argument| flags.iter().any(|flag| flag == argument));
    Ok(ours.then_some((pid, process)))
}

/// Returns when all of the process is over, and its files and ports are free.
fn over(process: &OwnedFd) -> Result<(), Errno> {
    loop {
        match poll(&mut [PollFd::new(process, PollFlags::IN)], None) {
            Err(Errno::INTR) => {}
            ended => return ended.map(drop),
        }
    }
}

/// A process that is gone already needs no signal.
fn signal(pid: Pid, signal: Signal) {
    if let Err(error) = kill_process(pid, signal) {
        tracing::debug!(%error, pid = pid.as_raw_nonzero().get(), "failed to send signal");
    }
}
