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

#[derive(Debug, PartialEq, Eq)]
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

    /// Parses `/proc/PID/stat`. Returns `None` for a process that has exited.
    fn parse(stat: &str) -> Option<Process> {
        let (id, _) = stat.split_once(' ')?;
        // The name is in parentheses, and may contain anything.
        let fields: Vec<&str> = stat.rsplit_once(')')?.1.split_whitespace().collect();
        if matches!(*fields.first()?, "Z" | "X") {
            return None;
        }
        Some(Process {
            id: id.parse().ok()?,
            parent: fields.get(1)?.parse().ok()?,
            start_time: fields.get(19)?.parse().ok()?,
        })
    }
}

fn running_processes() -> impl Iterator<Item = Process> {
    let entries = std::fs::read_dir("/proc").into_iter().flatten().flatten();
    entries.filter_map(|entry| {
        let id: u32 = entry.file_name().to_str()?.parse().ok()?;
        Process::parse(&String::from_utf8_lossy(&std::fs::read(format!("/proc/{id}/stat")).ok()?))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_cannot_pass_for_other_fields_and_a_zombie_has_exited() {
        let stat =
            |state| format!("7 (a) R 1 (b) {state} 5 7 7 0 -1 4194304 90 0 0 0 0 0 0 0 20 0 1 0 1234 0 0");
        assert_eq!(Process::parse(&stat('S')), Some(Process { id: 7, parent: 5, start_time: 1234 }));
        assert_eq!(Process::parse(&stat('Z')), None);
    }
}
