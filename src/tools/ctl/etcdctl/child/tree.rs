//! Stops a child and its descendants, because a script leaves its work to other processes.
//!
//! The child stays in this process's group, so that it gets Ctrl-C and can prompt on the terminal. Its descendants are
//! therefore found through `/proc`. Without `/proc` only the child is stopped, and a daemon that has detached never is.

use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};
use tokio::process::Child;
use tokio::time::{Instant, sleep};

/// The time between SIGTERM and SIGKILL.
const GRACE: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Sends SIGTERM to all processes, and SIGKILL to those that outlast [`GRACE`].
pub(super) async fn stop(child: &mut Child) {
    let mut tree = Tree { child, descendants: Vec::new() };
    tree.freeze();
    tree.signal(Signal::TERM);
    tree.signal(Signal::CONT);
    let deadline = Instant::now() + GRACE;
    while tree.is_running() && Instant::now() < deadline {
        sleep(POLL_INTERVAL).await;
        tree.refresh();
    }
    tree.freeze();
    tree.signal(Signal::KILL);
}

struct Tree<'a> {
    child: &'a mut Child,
    /// A process stays in this list after its parent has exited.
    descendants: Vec<Process>,
}

impl Tree<'_> {
    fn is_running(&mut self) -> bool {
        matches!(self.child.try_wait(), Ok(None)) || !self.descendants.is_empty()
    }

    fn ids(&self) -> impl Iterator<Item = u32> {
        self.child.id().into_iter().chain(self.descendants.iter().map(|process| process.id))
    }

    /// Returns whether every process got the signal. One may have exited, or belong to another user.
    fn signal(&self, signal: Signal) -> bool {
        let pids = self.ids().filter_map(|id| Pid::from_raw(id.cast_signed()));
        pids.filter(|pid| kill_process(*pid, signal).is_err()).count() == 0
    }

    /// Suspends all processes, so that none starts another between the search and the next signal.
    fn freeze(&mut self) {
        loop {
            let is_suspended = self.signal(Signal::STOP);
            // A process that cannot be suspended could start new ones forever.
            if !self.refresh() || !is_suspended {
                return;
            }
        }
    }

    /// Drops the processes that have exited, and adds new descendants. Returns whether there were new ones.
    fn refresh(&mut self) -> bool {
        let (known, mut others): (Vec<_>, Vec<_>) =
            running_processes().partition(|process| self.descendants.iter().any(|known| known.is(process)));
        let known_count = known.len();
        self.descendants = known;
        while let Some(index) = others.iter().position(|process| self.ids().any(|id| id == process.parent)) {
            self.descendants.push(others.swap_remove(index));
        }
        self.descendants.len() > known_count
    }
}

struct Process {
    id: u32,
    parent: u32,
    /// Distinguishes a later process with the same ID.
    start_time: u64,
}

impl Process {
    fn is(&self, other: &Process) -> bool {
        self.id == other.id && self.start_time == other.start_time
    }
}

#[cfg(target_os = "linux")]
fn running_processes() -> impl Iterator<Item = Process> {
    let processes = procfs::process::all_processes().into_iter().flatten();
    let stats = processes.filter_map(|process| process.ok()?.stat().ok());
    // A zombie has exited.
    stats.filter(|stat| !matches!(stat.state, 'Z' | 'X')).map(|stat| Process {
        id: stat.pid.cast_unsigned(),
        parent: stat.ppid.cast_unsigned(),
        start_time: stat.starttime,
    })
}

#[cfg(not(target_os = "linux"))]
fn running_processes() -> impl Iterator<Item = Process> {
    std::iter::empty()
}

#[cfg(target_os = "linux")]
#[cfg(test)]
mod tests {
    use std::process::{Command, Stdio};

    use rustix::process::{WaitId, WaitIdOptions, waitid};

    use super::*;

    #[test]
    fn a_child_is_listed_with_its_parent_until_it_is_a_zombie() {
        let mut child = Command::new("cat").stdin(Stdio::piped()).spawn().unwrap();
        let id = child.id();
        let parent = || running_processes().find(|process| process.id == id).map(|process| process.parent);
        assert_eq!(parent(), Some(std::process::id()));
        drop(child.stdin.take());
        waitid(WaitId::Pid(Pid::from_child(&child)), WaitIdOptions::EXITED | WaitIdOptions::NOWAIT).unwrap();
        assert_eq!(parent(), None);
        child.wait().unwrap();
    }
}
