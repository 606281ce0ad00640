//! The commands that etcdctl does not have.

use super::flags::{duration, int, list, path, size, switch, text};
use super::{Command, command, group, online};
use crate::{bench, discovery, recover, top};

pub(super) fn all() -> Vec<Command> {
    vec![
        super::backup::command().hidden(super::undo::serve()).hidden(super::undo::relay()),
        super::undo::history(),
        super::undo::diff(),
        super::undo::undo(),
        super::migrate::command(),
        super::convert::command(),
        status(),
        top(),
        super::tenant::command(),
        recover(),
        discovery(),
        bench(),
    ]
}

fn status() -> Command {
    online("status", "Shows the members, storage, alarms and what to do", crate::status::run)
        .flags([switch("watch", "Refresh every two seconds until interrupted")])
        .details(
            "It asks every member, and works without a leader. -w json prints JSON.\n\
         It exits with 1 if the cluster cannot serve reads, or if an alarm blocks writes.",
        )
}

fn top() -> Command {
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

fn recover() -> Command {
    let subcommands = [
        command(
            "inspect <DIR[=WAL_DIR]>...",
            "Shows the log position of each data directory",
            recover::inspect,
        )
        .details("It verifies every value, and exits with 1 if a directory is damaged."),
        command(
            "plan <DIR[=WAL_DIR]>...",
            "Shows the recovery source and what would be discarded",
            recover::make_plan,
        )
        .flags([
            list("lost", "", "Hexadecimal IDs of members that are permanently lost"),
            path("source", "", "Data directory to recover from (default: chosen automatically)"),
            switch(
                "confirm-current",
                "Accept an intact majority: these directories are the latest, and all others are stopped",
            ),
        ]),
        command(
            "apply --plan=<PLAN> <DIR[=WAL_DIR]>...",
            "Rebuilds a single-member cluster from the source directory",
            recover::apply,
        )
        .flags([
            list("lost", "", "Same value as for `recover plan`"),
            path("source", "", "Same value as for `recover plan`"),
            switch("confirm-current", "Same value as for `recover plan`"),
            text("plan", "", "ID of the plan to apply"),
            switch("no-copy", "Do not back up the source directory first"),
        ])
        .exact(),
    ];
    group("recover", "Recovers a cluster after quorum loss", subcommands)
        .details("Disaster recovery works offline, on the surviving data directories.")
}

fn discovery() -> Command {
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
fn bench() -> Command {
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
