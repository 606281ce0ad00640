//! The rows of `costs`, and their sizes.

use std::fmt::Write;

use anyhow::Result;
use futures::future::LocalBoxFuture;

use super::turn::{Cost, Turn};
use super::{
    commands, gateway, histories, keys, logins, maintenance, namespace, objects, rules, spans, tmpfs,
};
use crate::{pods, resources};

type Measure = for<'a> fn(&'a mut Turn) -> LocalBoxFuture<'a, Result<Cost>>;

#[derive(Clone, Copy)]
pub(super) struct Row {
    /// The name in `--rows`.
    pub name: &'static str,
    /// What one request is.
    pub title: &'static str,
    pub unit: Unit,
    /// The small and the large size.
    pub sizes: [usize; 2],
    pub measure: Measure,
    pub needs_tools: bool,
    /// Without a counterpart in etcd, the row has absolute figures.
    pub is_compared: bool,
}

pub(super) const ROWS: &[Row] = &[
    row("range", "Range of 256 B values", Unit::Keys, [10_000, 100_000], |turn| Box::pin(keys::range(turn))),
    row("range-stream", "RangeStream of 256 B values", Unit::Keys, [10_000, 100_000], |turn| {
        Box::pin(keys::range_stream(turn))
    }),
    row("delete", "DeleteRange with previous values", Unit::Pods, [1_000, 3_000], |turn| {
        Box::pin(keys::delete(turn))
    }),
    row("txn-compares", "transaction that compares values", Unit::Compares, [16, 128], |turn| {
        Box::pin(keys::compare_values(turn))
    }),
    row("txn-pods", "transaction that updates Pods", Unit::Pods, [8, 64], |turn| {
        Box::pin(keys::update_pods(turn))
    }),
    row("json-create", "create a JSON resource", Unit::Bytes, [50_000, 1_000_000], |turn| {
        Box::pin(objects::create(turn, resources::json))
    }),
    row("json-update", "update a JSON resource", Unit::Bytes, [50_000, 1_000_000], |turn| {
        Box::pin(objects::update(turn, resources::json))
    }),
    row("json-get", "get a JSON resource", Unit::Bytes, [50_000, 1_000_000], |turn| {
        Box::pin(objects::get(turn, resources::json))
    }),
    row("helm-create", "create a Helm Secret", Unit::Bytes, [100_000, 500_000], |turn| {
        Box::pin(objects::create(turn, resources::helm))
    }),
    row("helm-update", "update a Helm Secret", Unit::Bytes, [100_000, 500_000], |turn| {
        Box::pin(objects::update(turn, resources::helm))
    }),
    row("helm-get", "get a Helm Secret", Unit::Bytes, [100_000, 500_000], |turn| {
        Box::pin(objects::get(turn, resources::helm))
    }),
    row("trace-off", "put without tracing", Unit::Clients, [2, 100], |turn| Box::pin(keys::put_small(turn))),
    row("trace-none", "put with tracing, not sampled", Unit::Clients, [2, 100], |turn| {
        Box::pin(spans::put_unsampled(turn))
    }),
    row("trace-all", "put with tracing, sampled", Unit::Clients, [2, 100], |turn| {
        Box::pin(spans::put_sampled(turn))
    }),
    row("trace-gateway", "put through the gateway, sampled", Unit::Bytes, [256, 500_000], |turn| {
        Box::pin(spans::gateway_put_sampled(turn))
    }),
    row("tmpfs-put", "put with the data in memory", Unit::Clients, [2, 100], |turn| {
        Box::pin(tmpfs::put(turn))
    }),
    row(
        "tmpfs-update",
        "update a JSON resource with the data in memory",
        Unit::Bytes,
        [5_000, 50_000],
        |turn| Box::pin(tmpfs::update(turn)),
    ),
    row("hash", "Hash of 256 B values", Unit::Keys, [10_000, 100_000], |turn| {
        Box::pin(maintenance::hash(turn))
    }),
    row("snapshot", "Snapshot, at the server", Unit::Pods, [500, 3_000], |turn| {
        Box::pin(maintenance::snapshot(turn))
    }),
    row("defragment", "Defragment", Unit::Pods, [1_000, 3_000], |turn| {
        Box::pin(maintenance::defragment(turn))
    }),
    row("restore", "restore a backup, with the tool", Unit::Pods, [500, 3_000], |turn| {
        Box::pin(maintenance::restore(turn))
    })
    .with_tools(),
    row("login", "login with a simple token", Unit::BcryptCost, [4, 10], |turn| {
        Box::pin(logins::simple(turn))
    }),
    row("login-jwt", "login with a JWT", Unit::BcryptCost, [4, 10], |turn| Box::pin(logins::jwt(turn))),
    row("gateway-get", "get through the gateway", Unit::Bytes, [256, 500_000], |turn| {
        Box::pin(gateway::get(turn))
    }),
    row("gateway-put", "put through the gateway", Unit::Bytes, [256, 500_000], |turn| {
        Box::pin(gateway::put(turn))
    }),
    row("gateway-range", "range of 256 B values through the gateway", Unit::Keys, [1_000, 10_000], |turn| {
        Box::pin(gateway::range(turn, pods::tiny))
    }),
    row("gateway-pods", "range of Pods through the gateway", Unit::Pods, [50, 500], |turn| {
        Box::pin(gateway::range(turn, pods::pod))
    }),
    row("gateway-watch", "put that the gateway delivers", Unit::Watchers, [5, 50], |turn| {
        Box::pin(gateway::watch(turn))
    }),
    row("ctl-json", "`get -w json` of 256 B values", Unit::Keys, [5_000, 50_000], |turn| {
        Box::pin(commands::get_json(turn))
    })
    .with_tools(),
    row("ctl-fields", "`get -w fields`", Unit::Pods, [150, 1_500], |turn| {
        Box::pin(commands::get_fields(turn))
    })
    .with_tools(),
    row("ctl-binary", "`get -w fields` of 15 kB of random bytes", Unit::Keys, [150, 1_500], |turn| {
        Box::pin(commands::get_binary_fields(turn))
    })
    .with_tools(),
    row("ctl-status", "`snapshot status`", Unit::Pods, [500, 3_000], |turn| {
        Box::pin(commands::snapshot_status(turn))
    })
    .with_tools(),
    row("ctl-restore", "`snapshot restore` of 256 B values", Unit::Keys, [10_000, 100_000], |turn| {
        Box::pin(commands::snapshot_restore(turn))
    })
    .with_tools(),
    row("rules-save", "`backup save` with users and roles", Unit::Users, [10, 3_000], |turn| {
        Box::pin(rules::save(turn))
    })
    .without_etcd(),
    row("rules-restore", "`backup restore` with users and roles", Unit::Users, [10, 3_000], |turn| {
        Box::pin(rules::restore(turn))
    })
    .without_etcd(),
    row("history-choose", "a restore's choice, in `backup verify`", Unit::Histories, [10, 1_000], |turn| {
        Box::pin(histories::choose(turn))
    })
    .without_etcd(),
    row("history-list", "`backup list`", Unit::Histories, [10, 1_000], |turn| {
        Box::pin(histories::list(turn))
    })
    .without_etcd(),
    row(
        "undo-namespace",
        "`undo --kubernetes-namespace`, planned and applied",
        Unit::Objects,
        [50, 5_000],
        |turn| Box::pin(namespace::undo(turn)),
    )
    .without_etcd(),
];

const fn row(
    name: &'static str,
    title: &'static str,
    unit: Unit,
    sizes: [usize; 2],
    measure: Measure,
) -> Row {
    Row { name, title, unit, sizes, measure, needs_tools: false, is_compared: true }
}

impl Row {
    const fn with_tools(self) -> Row {
        Row { needs_tools: true, ..self }
    }

    /// Marks a command that only kvorumctl has.
    const fn without_etcd(self) -> Row {
        Row { needs_tools: true, is_compared: false, ..self }
    }
}

/// What a row's size counts.
#[derive(Clone, Copy)]
pub(super) enum Unit {
    Keys,
    Pods,
    Compares,
    Watchers,
    Clients,
    Users,
    Histories,
    Objects,
    /// The length of one value.
    Bytes,
    BcryptCost,
}

impl Unit {
    /// Multiplies a size, but keeps it usable.
    pub(super) fn scale(self, size: usize, factor: f64) -> usize {
        let least = if matches!(self, Unit::BcryptCost) { 4 } else { 2 };
        ((size as f64 * factor).round() as usize).max(least)
    }

    pub(super) fn label(self, size: usize) -> String {
        let count = match size {
            ..1000 => size.to_string(),
            _ => format!("{},{:03}", size / 1000, size % 1000),
        };
        match (self, size) {
            (Unit::Keys, _) => format!("{count} keys"),
            (Unit::Pods, _) => format!("{count} Pods"),
            (Unit::Compares, _) => format!("{count} compares"),
            (Unit::Watchers, _) => format!("{count} watchers"),
            (Unit::Clients, _) => format!("{count} clients"),
            (Unit::Users, _) => format!("{count} users"),
            (Unit::Histories, _) => format!("{count} histories"),
            (Unit::Objects, _) => format!("{count} objects"),
            (Unit::Bytes, ..1000) => format!("{size} B"),
            (Unit::Bytes, ..1_000_000) => format!("{} kB", size as f64 / 1e3),
            (Unit::Bytes, _) => format!("{} MB", size as f64 / 1e6),
            (Unit::BcryptCost, _) => format!("bcrypt cost {size}"),
        }
    }
}

/// Lists the rows for `--help`.
pub(super) fn help() -> String {
    let mut text = "Rows:\n".to_owned();
    for row in ROWS {
        let [small, large] = row.sizes.map(|size| row.unit.label(size));
        let _ = writeln!(text, "  {:16}{} ({small}; {large})", row.name, row.title);
    }
    text
}
