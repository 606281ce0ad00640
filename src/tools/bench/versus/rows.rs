//! The workloads of the comparison.

use bytes::Bytes;
use kvorum_ctl::bench::load::Load;
use kvorum_ctl::bench::operation::{OBJECT_BYTES, OBJECT_KEY_BYTES, Operation};

pub(super) const VALUE_BYTES: usize = 256;
pub(super) const READ_KEY: &[u8] = b"bench-read-key";
const OBJECTS: usize = 10_000;
const PAGE_SIZE: usize = 500;
const LEASES: usize = 100_000;
pub(super) const KEY_BYTES: usize = 16;
const MANY_KEYS: usize = 1_000_000;
pub(super) const BASELINE_KEYS: usize = MANY_KEYS / 10;
const LARGE_VALUES: usize = 100_000;
const LARGE_VALUE_BYTES: usize = 10_000;
pub(super) const COUNTED_REQUESTS: usize = 50_000;
pub(super) const DISRUPTION_ROUNDS_MAX: usize = 3;

/// A factor for the amount of data. It does not change the numbers of clients and watchers.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Scale(pub f64);

impl Scale {
    pub(super) const FULL: Scale = Scale(1.0);

    pub(super) fn parse(text: &str) -> Result<Scale, String> {
        let factor = text.parse().ok().filter(|factor| *factor > 0.0 && *factor <= 100.0);
        factor.map(Scale).ok_or_else(|| format!("--scale is {text:?}; use a number above 0 and up to 100"))
    }

    /// Scales a count, but keeps enough to fill one page of a list.
    pub(super) fn apply(self, count: usize) -> usize {
        ((count as f64 * self.0).round() as usize).max(PAGE_SIZE)
    }

    /// Returns the factor for timeouts and quotas, which never shrink.
    pub(super) fn limit_factor(self) -> u32 {
        self.0.ceil() as u32
    }
}

/// A cluster's configuration and initial data. Each setup gets new clusters, so that it cannot affect other rows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Setup {
    Plain,
    /// Mutual TLS for clients and peers, and the token of a user other than root.
    Secure,
    Leases,
    Objects,
    /// A tenth of `ManyKeys`, to show how the cost of a put grows with the number of keys.
    Baseline,
    ManyKeys,
    LargeValues,
}

impl Setup {
    pub(super) fn title(self) -> &'static str {
        match self {
            Setup::Plain => "8 B keys with 256 B values",
            Setup::Secure => "Mutual TLS and authentication",
            Setup::Leases => "100,000 leases",
            Setup::Objects => "10,000 Kubernetes objects of 1 KiB",
            Setup::Baseline => "100,000 keys of 16 B with 256 B values",
            Setup::ManyKeys => "1 million keys of 16 B with 256 B values",
            Setup::LargeValues => "100,000 values of 10 kB",
        }
    }

    /// Returns the load that creates the initial data and warms up the servers.
    pub(super) fn initial_load(self, scale: Scale) -> Load {
        let fill = |key_size, value_size, key_space, clients| {
            (Operation::Put { key_size, value_size, key_space, sequential: true }, key_space, clients)
        };
        let (operation, total, clients) = match self {
            Setup::Plain | Setup::Secure => (PUT, 5000, 100),
            Setup::Leases => (Operation::Grant, LEASES, 1000),
            Setup::Objects => fill(OBJECT_KEY_BYTES, OBJECT_BYTES, OBJECTS, 1000),
            Setup::Baseline => fill(KEY_BYTES, VALUE_BYTES, BASELINE_KEYS, 1000),
            Setup::ManyKeys => fill(KEY_BYTES, VALUE_BYTES, MANY_KEYS, 1000),
            Setup::LargeValues => fill(KEY_BYTES, LARGE_VALUE_BYTES, LARGE_VALUES, 100),
        };
        traffic(operation, clients).counted(total, scale)
    }
}

#[derive(Debug)]
pub(super) struct Row {
    /// The name in `--rows`.
    pub id: &'static str,
    pub title: &'static str,
    pub setup: Setup,
    pub work: Work,
}

#[derive(Debug)]
pub(super) enum Work {
    /// The setup's initial load. It must be the setup's first row.
    Fill,
    /// Runs for one turn in each round.
    Timed(Traffic),
    /// Sends [`COUNTED_REQUESTS`] once, so that both servers hold the same data afterwards.
    Counted(Traffic),
    EtcdTool,
    /// Only for a setup without timed writes, because those give the faster server more revisions.
    Memory,
    Restart,
    Defragment,
    Failover,
}

#[derive(Debug)]
pub(super) struct Traffic {
    operation: Operation,
    clients: usize,
    /// A single connection goes to the leader. More are spread over all members.
    connections: usize,
}

const PUT: Operation =
    Operation::Put { key_size: 8, value_size: VALUE_BYTES, key_space: 100_000, sequential: true };
const KEEP_ALIVE: Operation = Operation::KeepAlive { leases: LEASES };
const LIST: Operation = Operation::ListPage { objects: OBJECTS, page_size: PAGE_SIZE };
const RANDOM_GET: Operation = Operation::Get { key_size: KEY_BYTES, key_space: MANY_KEYS };

/// All rows, in the order in which they run.
pub(super) static ROWS: [Row; 28] = {
    use Setup::{Baseline, LargeValues, Leases, ManyKeys, Objects, Plain, Secure};
    [
        row("put-1", "put, 1 client at the leader", Plain, timed(PUT, 1)),
        row("put-100", "put, 100 clients", Plain, timed(PUT, 100)),
        row("put-1000", "put, 1000 clients", Plain, timed(PUT, 1000)),
        row("get-100", "linearizable get of one key, 100 clients", Plain, timed(get(false), 100)),
        row("get-1000", "linearizable get of one key, 1000 clients", Plain, timed(get(false), 1000)),
        row("serializable-100", "serializable get of one key, 100 clients", Plain, timed(get(true), 100)),
        row("serializable-1000", "serializable get of one key, 1000 clients", Plain, timed(get(true), 1000)),
        row("secure-100", "put, 100 clients", Secure, timed(PUT, 100)),
        row("secure-1000", "put, 1000 clients", Secure, timed(PUT, 1000)),
        row("keepalive", "keep-alive, 1000 streams", Leases, timed(KEEP_ALIVE, 1000)),
        memory("leases-memory", Leases),
        row("list", "list page of 500 objects, 6 clients", Objects, timed(LIST, 6)),
        row("update", "kube-apiserver's update, 100 clients", Objects, timed(Operation::Update, 100)),
        row("watch-1000", "put delivered to 1000 watchers on 100 streams", Objects, notify(10)),
        row("watch-10000", "put delivered to 10,000 watchers on 100 streams", Objects, notify(100)),
        row("baseline", "put to random keys, 100 clients", Baseline, random_puts(BASELINE_KEYS)),
        row("tool", "put by etcd's benchmark tool, 1000 clients", Baseline, Work::EtcdTool),
        row("failover", "kill -9 of the leader to the next write", Baseline, Work::Failover),
        row("keys-load", "initial load, 1000 clients", ManyKeys, Work::Fill),
        row("keys-put", "put to random keys, 100 clients", ManyKeys, random_puts(MANY_KEYS)),
        row("keys-get", "linearizable get of random keys, 1000 clients", ManyKeys, timed(RANDOM_GET, 1000)),
        memory("keys-memory", ManyKeys),
        row("keys-restart", "restart of a follower", ManyKeys, Work::Restart),
        row("values-load", "initial load, 100 clients", LargeValues, Work::Fill),
        row("values-put", "put of 256 B, 100 clients", LargeValues, Work::Counted(traffic(PUT, 100))),
        memory("values-memory", LargeValues),
        row("values-restart", "restart of a follower", LargeValues, Work::Restart),
        row("values-defragment", "defragmentation of a follower", LargeValues, Work::Defragment),
    ]
};

const fn row(id: &'static str, title: &'static str, setup: Setup, work: Work) -> Row {
    Row { id, title, setup, work }
}

const fn memory(id: &'static str, setup: Setup) -> Row {
    row(id, "memory of the largest member", setup, Work::Memory)
}

const fn traffic(operation: Operation, clients: usize) -> Traffic {
    let connections = match clients {
        0..100 => clients,
        100..1000 => 30,
        _ => 99,
    };
    Traffic { operation, clients, connections }
}

const fn timed(operation: Operation, clients: usize) -> Work {
    Work::Timed(traffic(operation, clients))
}

const fn notify(watchers_per_stream: usize) -> Work {
    Work::Timed(Traffic {
        operation: Operation::Notify { watchers_per_stream },
        clients: 1,
        connections: 100,
    })
}

const fn random_puts(key_space: usize) -> Work {
    Work::Counted(overwrite(key_space, VALUE_BYTES))
}

const fn overwrite(key_space: usize, value_size: usize) -> Traffic {
    traffic(Operation::Put { key_size: KEY_BYTES, value_size, key_space, sequential: false }, 100)
}

/// Returns a load that leaves obsolete revisions throughout the store of large values.
pub(super) fn fragmenting_load(scale: Scale) -> Load {
    overwrite(LARGE_VALUES, LARGE_VALUE_BYTES).counted(LARGE_VALUES / 10, scale)
}

const fn get(serializable: bool) -> Operation {
    Operation::Range {
        key: Bytes::from_static(READ_KEY),
        range_end: Bytes::new(),
        serializable,
        limit: 0,
        keys_only: false,
        count_only: false,
    }
}

impl Traffic {
    /// Returns a load without a limit.
    pub(super) fn load(&self, scale: Scale) -> Load {
        let mut operation = self.operation.clone();
        if let Operation::Put { key_space: count, .. }
        | Operation::Get { key_space: count, .. }
        | Operation::KeepAlive { leases: count }
        | Operation::ListPage { objects: count, .. } = &mut operation
        {
            *count = scale.apply(*count);
        }
        let Traffic { clients, connections, .. } = *self;
        Load { operation, connections, clients, total: None, at_most: None, per_second: 0 }
    }

    pub(super) fn counted(&self, total: usize, scale: Scale) -> Load {
        Load { total: Some(scale.apply(total)), ..self.load(scale) }
    }
}

impl Row {
    pub(super) fn is_timed(&self) -> bool {
        matches!(self.work, Work::Timed(_))
    }

    /// Returns how often the row runs after the initial load.
    pub(super) fn rounds(&self, requested: usize) -> usize {
        match self.work {
            Work::Fill => 0,
            Work::Timed(_) => requested,
            Work::Restart | Work::Failover => requested.min(DISRUPTION_ROUNDS_MAX),
            Work::Counted(_) | Work::EtcdTool | Work::Memory | Work::Defragment => 1,
        }
    }

    fn matches(&self, name: &str) -> bool {
        self.id == name || self.id.split('-').next() == Some(name)
    }
}

/// Parses `--rows`. The first word of an ID selects all rows that share it, and an empty list selects all rows.
/// The initial load and the memory row of each setup in use are always included, because they take no extra time.
pub(super) fn select(list: &str, has_tool: bool) -> Result<Vec<&'static Row>, String> {
    let names: Vec<&str> = list.split(',').map(str::trim).filter(|name| !name.is_empty()).collect();
    if let Some(unknown) = names.iter().find(|name| !ROWS.iter().any(|row| row.matches(name))) {
        let valid = ROWS.each_ref().map(|row| row.id).join(", ");
        return Err(format!("--rows: unknown row {unknown:?}; valid rows are {valid}"));
    }
    if !has_tool && names.contains(&"tool") {
        return Err("--rows: row \"tool\" needs etcd's benchmark tool; set --benchmark-tool".to_owned());
    }
    let is_named = |row: &Row| names.is_empty() || names.iter().any(|name| row.matches(name));
    let is_selected = |row: &&Row| match row.work {
        Work::Fill | Work::Memory => ROWS.iter().any(|other| other.setup == row.setup && is_named(other)),
        Work::EtcdTool => has_tool && is_named(row),
        _ => is_named(row),
    };
    Ok(ROWS.iter().filter(is_selected).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rows_are_selected_by_name_or_family() {
        let ids = |list| select(list, true).unwrap().iter().map(|row| row.id).collect::<Vec<_>>().join(" ");
        assert_eq!(ids("secure,put-100"), "put-100 secure-100 secure-1000");
        assert_eq!(ids("keys-restart"), "keys-load keys-memory keys-restart");
        assert_eq!(select("", true).unwrap().len(), ROWS.len());
        assert_eq!(select("", false).unwrap().len(), ROWS.len() - 1);
        assert!(select("put-10", true).unwrap_err().contains("valid rows are put-1, "));
        assert!(select("tool", false).unwrap_err().contains("--benchmark-tool"));
    }

    #[test]
    fn a_scaled_initial_load_writes_each_key_once() {
        let load = Setup::ManyKeys.initial_load(Scale::parse("0.01").unwrap());
        assert_eq!(load.total, Some(10_000));
        assert!(matches!(load.operation, Operation::Put { key_space: 10_000, sequential: true, .. }));
        for invalid in ["0", "-1", "NaN", "101", "half"] {
            assert!(Scale::parse(invalid).is_err(), "{invalid}");
        }
    }
}
