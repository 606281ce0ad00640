//! Kvorum's own commands for running clusters and backup stores.

mod accept;
pub(crate) mod backup;
pub mod bench;
mod discovery;
mod first_contact;
pub(crate) mod migrate;
pub(crate) mod status;
pub(crate) mod tenant;
mod top;
mod transfer;
pub(crate) mod undo;

use crate::base::command::{Command, command, group, online};
use crate::base::flags::{duration, int, list, path, size, switch, text};

pub(crate) fn status() -> Command {
    online("status", "Shows the members, storage, alarms and what to do", status::run)
        .flags([switch("watch", "Refresh every two seconds until interrupted")])
        .details(
            "It asks every member, and works without a leader. -w json prints JSON.\n\
         It exits with 1 if the cluster cannot serve reads, or if an alarm blocks writes.",
        )
}

pub(crate) fn top() -> Command {
    online("top", "Shows the largest prefixes, the hottest keys and the busiest clients", top::run)
        .flags([
            switch("once", "Print one report and exit, with 1 if it is incomplete"),
            duration("interval", 2, "Time between reports, from 100ms to 1h"),
            text("prefix", "", "Add up only the keys with this prefix"),
            int("depth", 2, "Segments after --prefix that form a group, up to 16 (0: single keys)"),
            int("limit", 0, "Rows per table, up to 100 (0: fit the terminal, or else 10)"),
        ])
        .details(
            "It asks every member, and needs the root role if authentication is on. -w json prints JSON.\n\
             Press q to quit.",
        )
}

pub(crate) fn discovery() -> Command {
    let serve = online("serve", "Runs an etcd v2 discovery service", discovery::serve)
        .flags([
            text("listen", "127.0.0.1:8087", "IP address and port to listen on"),
            path("data-dir", "kvorum.discovery", "Directory for the registry data"),
            list("token", "", "Tokens to create at startup, TOKEN=SIZE,..."),
            text(
                "advertise-url",
                "",
                "Base URL of new tokens, http or https (default: http:// and the request's Host header)",
            ),
        ])
        .details(
            "$ curl http://HOST:PORT/new?size=3\n\
             http://HOST:PORT/TOKEN\n\
             $ kvorum --discovery=http://HOST:PORT/TOKEN ...",
        );
    group("discovery", "Runs discovery for cluster bootstrap", [serve])
}

/// The flag names follow etcd's benchmark tool.
pub(crate) fn bench() -> Command {
    let put = command("put", "Benchmarks puts", |session| bench::put(session.discover_endpoints()?));
    let range = command("range <KEY> [RANGE_END]", "Benchmarks reads of a key or range", |session| {
        bench::range(session.discover_endpoints()?)
    });
    let subcommands = [
        put.flags([
            int("total", 10000, "Total number of requests"),
            size("key-size", 8, "Key size, in bytes or with a unit"),
            size("val-size", 8, "Value size, such as 256 or 4Ki"),
            int("key-space-size", 1, "Number of distinct keys"),
            switch("sequential-keys", "Use sequential keys instead of random ones"),
        ]),
        range.flags([
            int("total", 10000, "Total number of requests"),
            text("consistency", "l", "Linearizable (l) or serializable (s)"),
            int("limit", 0, "Maximum number of results per request"),
            switch("keys-only", "Keys without values"),
            switch("count-only", "Return only the key count"),
        ]),
    ];
    group("bench", "Benchmarks a cluster", subcommands).flags([
        int("conns", 1, "Connections"),
        int("clients", 1, "Clients, each with one request in flight"),
        int("rate", 0, "Maximum requests per second (0: no limit)"),
        switch("target-leader", "Send everything to the leader"),
        text(
            "server-pids",
            "",
            "PIDs to measure CPU of (default: processes listening on the endpoint ports)",
        ),
        switch("json", "Print results as JSON"),
    ])
}
