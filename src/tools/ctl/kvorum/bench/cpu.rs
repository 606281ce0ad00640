//! CPU time of processes, and which processes serve an endpoint, both as the kernel tells under `/proc`.
//!
//! On a system without `/proc`, such as macOS, no server is found and its CPU time is unknown.

use std::collections::HashSet;
use std::time::Duration;

use rustix::time::{ClockId, clock_gettime};

/// User and system time so far.
#[derive(Clone, Debug, Default)]
pub struct Usage {
    servers: Duration,
    own: Duration,
    /// How many of the servers' processes could be read.
    pub count: usize,
}

/// Time used between two moments.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Used {
    /// `None` when no server's process is known.
    pub servers: Option<Duration>,
    pub own: Duration,
}

impl Usage {
    pub fn now(servers: &[u32]) -> Usage {
        let times: Vec<_> = servers.iter().filter_map(|pid| time_of(*pid)).collect();
        Usage { servers: times.iter().sum(), count: times.len(), own: own_time() }
    }

    pub fn since(&self, before: &Usage) -> Used {
        let whole = self.count > 0 && self.count == before.count;
        Used {
            servers: whole.then(|| self.servers.saturating_sub(before.servers)),
            own: self.own - before.own,
        }
    }
}

fn own_time() -> Duration {
    Duration::try_from(clock_gettime(ClockId::ProcessCPUTime)).unwrap_or_default()
}

#[cfg(target_os = "linux")]
fn time_of(pid: u32) -> Option<Duration> {
    let stat = procfs::process::Process::new(pid.cast_signed()).ok()?.stat().ok()?;
    Some(Duration::from_nanos((stat.utime + stat.stime) * 1_000_000_000 / procfs::ticks_per_second()))
}

#[cfg(not(target_os = "linux"))]
fn time_of(_: u32) -> Option<Duration> {
    None
}

/// Processes of this machine that listen on the ports of these endpoints; those of other users stay hidden.
pub(super) fn listeners<'a>(endpoints: impl Iterator<Item = &'a str>) -> Vec<u32> {
    let mut found = find_listeners(&endpoints.filter_map(host_and_port).map(|(_, port)| port).collect());
    found.sort_unstable();
    found
}

#[cfg(target_os = "linux")]
fn find_listeners(ports: &HashSet<u16>) -> Vec<u32> {
    use procfs::net::{TcpState, tcp, tcp6};
    use procfs::process::{FDTarget, Process, all_processes};

    let sockets = [tcp(), tcp6()].into_iter().flatten().flatten();
    let inodes: HashSet<u64> = sockets
        .filter(|socket| socket.state == TcpState::Listen && ports.contains(&socket.local_address.port()))
        .map(|socket| socket.inode)
        .collect();
    let listens = |process: &Process| {
        let mut files = process.fd().into_iter().flatten().flatten();
        files.any(|file| matches!(file.target, FDTarget::Socket(inode) if inodes.contains(&inode)))
    };
    let processes = all_processes().into_iter().flatten().flatten();
    processes.filter(listens).map(|process| process.pid.cast_unsigned()).collect()
}

#[cfg(not(target_os = "linux"))]
fn find_listeners(_: &HashSet<u16>) -> Vec<u32> {
    Vec::new()
}

/// Host and port of an endpoint such as `http://10.0.0.1:2379`.
fn host_and_port(endpoint: &str) -> Option<(String, u16)> {
    let rest = endpoint.split_once("://").map_or(endpoint, |(_, rest)| rest);
    let (host, port) = rest.split('/').next()?.rsplit_once(':')?;
    Some((host.trim_matches(['[', ']']).to_owned(), port.parse().ok()?))
}

#[cfg(target_os = "linux")]
#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn this_process_is_found_by_its_port_and_uses_time() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let endpoint = format!("http://{}", listener.local_addr().unwrap());
        let me = std::process::id();
        assert_eq!(listeners([endpoint.as_str()].into_iter()), [me]);
        let before = Usage::now(&[me]);
        // A busy machine may give this process no CPU for a while, so this counts CPU time.
        let cpu_time = || Duration::try_from(clock_gettime(ClockId::ProcessCPUTime)).unwrap();
        let start = cpu_time();
        while cpu_time() - start < Duration::from_millis(60) {}
        let used = Usage::now(&[me]).since(&before);
        assert!(
            used.servers.is_some_and(|time| time > Duration::ZERO) && used.own > Duration::ZERO,
            "{used:?}"
        );
    }
}
