//! The workloads of the comparison.

use std::time::Duration;

use bytes::Bytes;

use crate::bench::load::Load;
use crate::bench::operation::{OBJECT_BYTES, OBJECT_KEY_BYTES, Operation};

pub(super) const VALUE_BYTES: usize = 256;
pub(super) const READ_KEY: &[u8] = b"bench-read-key";
const OBJECTS: usize = 10_000;
const LEASES: usize = 100_000;

/// A cluster's configuration and initial data. Each setup gets new clusters, so that it cannot affect other rows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Setup {
    Plain,
    /// Mutual TLS for clients and peers, and the token of a user other than root.
    Secure,
    Leases,
    Objects,
}

impl Setup {
    pub(super) fn name(self) -> &'static str {
        match self {
            Setup::Plain => "plain",
            Setup::Secure => "TLS",
            Setup::Leases => "lease",
            Setup::Objects => "object",
        }
    }

    /// Returns the load that creates the initial data and warms up the servers.
    pub(super) fn initial_load(self) -> Load {
        let fill = |operation, total| Load {
            operation,
            connections: 6,
            clients: 500,
            total: Some(total),
            at_most: None,
            per_second: 0,
        };
        match self {
            Setup::Plain | Setup::Secure => Load { clients: 50, ..fill(PUT, 5000) },
            Setup::Leases => fill(Operation::Grant, LEASES),
            Setup::Objects => {
                let (key_size, value_size) = (OBJECT_KEY_BYTES, OBJECT_BYTES);
                fill(Operation::Put { key_size, value_size, key_space: OBJECTS, sequential: true }, OBJECTS)
            }
        }
    }
}

#[derive(Debug)]
pub(super) struct Row {
    /// The name in `--rows`.
    pub id: &'static str,
    pub title: &'static str,
    pub setup: Setup,
    operation: Operation,
    clients: usize,
    /// A single connection goes to the leader. More are spread over all members.
    pub connections: usize,
}

const PUT: Operation =
    Operation::Put { key_size: 8, value_size: VALUE_BYTES, key_space: 100_000, sequential: true };
const KEEP_ALIVE: Operation = Operation::KeepAlive { leases: LEASES };
const LIST: Operation = Operation::ListPage { objects: OBJECTS, page_size: 500 };
const NOTIFY: Operation = Operation::Notify { watchers_per_stream: 10 };

pub(super) static ROWS: [Row; 13] = [
    row("put-1", "put, 1 client at the leader", Setup::Plain, PUT, 1, 1),
    row("put-100", "put, 100 clients", Setup::Plain, PUT, 100, 30),
    row("put-1000", "put, 1000 clients", Setup::Plain, PUT, 1000, 99),
    row("get-100", "linearizable get, 100 clients", Setup::Plain, get(false), 100, 30),
    row("get-1000", "linearizable get, 1000 clients", Setup::Plain, get(false), 1000, 99),
    row("serializable-100", "serializable get, 100 clients", Setup::Plain, get(true), 100, 30),
    row("serializable-1000", "serializable get, 1000 clients", Setup::Plain, get(true), 1000, 99),
    row("secure-100", "put with mutual TLS and auth, 100 clients", Setup::Secure, PUT, 100, 30),
    row("secure-1000", "put with mutual TLS and auth, 1000 clients", Setup::Secure, PUT, 1000, 99),
    row("keepalive", "keep-alive with 100,000 leases, 1000 streams", Setup::Leases, KEEP_ALIVE, 1000, 99),
    row("list", "list page of 500 out of 10,000 objects, 6 clients", Setup::Objects, LIST, 6, 6),
    row("update", "kube-apiserver's object update, 100 clients", Setup::Objects, Operation::Update, 100, 30),
    row("watch", "object put delivered to 1000 watchers on 100 streams", Setup::Objects, NOTIFY, 1, 100),
];

const fn row(
    id: &'static str,
    title: &'static str,
    setup: Setup,
    operation: Operation,
    clients: usize,
    connections: usize,
) -> Row {
    Row { id, title, setup, operation, clients, connections }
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

impl Row {
    pub(super) fn load(&self, duration: Duration) -> Load {
        Load {
            operation: self.operation.clone(),
            connections: self.connections,
            clients: self.clients,
            total: None,
            at_most: Some(duration),
            per_second: 0,
        }
    }

    fn matches(&self, name: &str) -> bool {
        self.id == name || self.id.split('-').next() == Some(name)
    }
}

/// Parses `--rows`. A name without its client count selects all counts, and an empty list selects all rows.
pub(super) fn select(list: &str) -> Result<Vec<&'static Row>, String> {
    let names: Vec<&str> = list.split(',').map(str::trim).filter(|name| !name.is_empty()).collect();
    if let Some(unknown) = names.iter().find(|name| !ROWS.iter().any(|row| row.matches(name))) {
        let valid = ROWS.each_ref().map(|row| row.id).join(", ");
        return Err(format!("--rows: unknown row {unknown:?}; valid rows are {valid}"));
    }
    Ok(ROWS.iter().filter(|row| names.is_empty() || names.iter().any(|name| row.matches(name))).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rows_are_selected_by_name_or_family() {
        let ids: Vec<_> = select("secure,put-100").unwrap().iter().map(|row| row.id).collect();
        assert_eq!(ids, ["put-100", "secure-100", "secure-1000"]);
        assert_eq!(select("").unwrap().len(), ROWS.len());
        assert!(select("put-10").unwrap_err().contains("valid rows are put-1, "));
    }
}
