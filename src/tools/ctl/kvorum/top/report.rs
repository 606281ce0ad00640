//! Merges the members' responses into one report, which is also the JSON form.
//!
//! Every text from the cluster is escaped to printable ASCII here, so neither form can control a terminal.

use std::collections::BTreeMap;

use jiff::Timestamp;
use kvorum_proto::kvorumpb::{ActivityResponse, ClientTraffic, PrefixSize, Traffic};
use serde::Serialize;

use super::members::Sample;
use super::scan::Scan;
use crate::kvorum::tenant::output::Row as TenantRow;

/// The connections that are listed for one client.
const CONNECTIONS_MAX: usize = 3;

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Report {
    pub(super) time: String,
    /// Whether all members responded and the prefixes and tenants are known.
    pub(super) complete: bool,
    pub(super) members: Vec<MemberRow>,
    /// `None` if no member responded.
    pub(super) total: Option<Rates>,
    /// `None` until a scan has succeeded.
    pub(super) storage: Option<Storage>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) storage_error: Option<String>,
    /// `None` if they are unknown.
    pub(super) tenants: Option<Vec<TenantRow>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) tenants_error: Option<String>,
    pub(super) keys: Vec<KeyRow>,
    pub(super) clients: Vec<ClientRow>,
}

/// Has either `missing` or the rates.
#[derive(Serialize)]
pub(super) struct MemberRow {
    pub(super) name: String,
    pub(super) id: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) missing: Option<String>,
    #[serde(flatten)]
    pub(super) rates: Option<Rates>,
}

#[derive(Clone, Copy, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Rates {
    pub(super) requests_per_second: f64,
    pub(super) writes_per_second: f64,
    pub(super) received_bytes_per_second: f64,
    pub(super) sent_bytes_per_second: f64,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct KeyRow {
    pub(super) key: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub(super) range_end: String,
    #[serde(flatten)]
    pub(super) rates: Rates,
}

#[derive(Serialize)]
pub(super) struct ClientRow {
    pub(super) user: String,
    pub(super) address: String,
    #[serde(flatten)]
    pub(super) rates: Rates,
    /// The busiest ones, busiest first.
    pub(super) connections: Vec<ConnectionRow>,
}

#[derive(Serialize)]
pub(super) struct ConnectionRow {
    pub(super) port: u32,
    /// Of the client's requests or bytes, whichever is larger.
    pub(super) share: f64,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Storage {
    pub(super) member: String,
    pub(super) revision: i64,
    pub(super) age_seconds: u64,
    pub(super) quota_bytes: Option<u64>,
    pub(super) total: PrefixRow,
    pub(super) prefixes: Vec<PrefixRow>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct PrefixRow {
    pub(super) prefix: String,
    pub(super) keys: u64,
    pub(super) live_bytes: u64,
    pub(super) history_records: u64,
    pub(super) history_bytes: u64,
}

impl Report {
    pub(super) fn new(
        time: Timestamp,
        samples: &[Sample],
        scan: Option<&Scan>,
        tenants: Result<Vec<TenantRow>, String>,
    ) -> Report {
        let mut sums = Sums::default();
        samples.iter().filter_map(|sample| sample.activity.as_ref().ok()).for_each(|one| sums.add(one));
        let mut members: Vec<_> = samples.iter().map(member_row).collect();
        members.sort_by(|a, b| a.name.cmp(&b.name));
        let storage = scan.and_then(storage);
        Report {
            time: format!("{time:.0}"),
            complete: storage.is_some()
                && tenants.is_ok()
                && members.iter().all(|member| member.missing.is_none()),
            total: members.iter().any(|member| member.missing.is_none()).then(|| Rates::of(&sums.total)),
            members,
            storage,
            storage_error: scan.and_then(|scan| scan.sizes.as_ref().err()).map(printable),
            tenants_error: tenants.as_ref().err().map(printable),
            tenants: tenants.ok(),
            keys: sums.key_rows(),
            clients: sums.client_rows(),
        }
    }

    pub(super) fn limited_to(mut self, rows: usize) -> Report {
        self.keys.truncate(rows);
        self.tenants.iter_mut().for_each(|tenants| tenants.truncate(rows));
        self.clients.truncate(rows);
        self.storage.iter_mut().for_each(|storage| storage.prefixes.truncate(rows));
        self
    }
}

impl Rates {
    fn of(scaled: &Traffic) -> Rates {
        let rate = |count: u64| count as f64 / 1000.0;
        Rates {
            requests_per_second: rate(scaled.requests),
            writes_per_second: rate(scaled.writes),
            received_bytes_per_second: rate(scaled.received_bytes),
            sent_bytes_per_second: rate(scaled.sent_bytes),
        }
    }
}

/// Converts a member's counts to counts per 1000 seconds, because the members' windows differ in length.
fn scaled(traffic: Option<Traffic>, activity: &ActivityResponse) -> Traffic {
    let scale = |count: u64| (count as f64 * 1e9 / activity.window_micros.max(1) as f64).round() as u64;
    let Traffic { requests, writes, received_bytes, sent_bytes } = traffic.unwrap_or_default();
    Traffic {
        requests: scale(requests),
        writes: scale(writes),
        received_bytes: scale(received_bytes),
        sent_bytes: scale(sent_bytes),
    }
}

/// Two escaped texts: a key and its range end, or a user and an address.
type Name = (String, String);

/// The scaled traffic of all members.
#[derive(Default)]
struct Sums {
    total: Traffic,
    keys: BTreeMap<Name, Traffic>,
    clients: BTreeMap<Name, Traffic>,
    connections: BTreeMap<Name, BTreeMap<u32, Traffic>>,
}

impl Sums {
    fn add(&mut self, activity: &ActivityResponse) {
        let client = |row: &ClientTraffic| (printable(&row.user), printable(&row.host));
        self.total.add(&scaled(activity.total, activity));
        for row in &activity.keys {
            let name = (printable(&row.key), printable(&row.range_end));
            self.keys.entry(name).or_default().add(&scaled(row.traffic, activity));
        }
        for row in &activity.clients {
            self.clients.entry(client(row)).or_default().add(&scaled(row.traffic, activity));
        }
        for row in &activity.connections {
            let ports = self.connections.entry(client(row)).or_default();
            ports.entry(row.port).or_default().add(&scaled(row.traffic, activity));
        }
    }

    fn key_rows(&self) -> Vec<KeyRow> {
        let rows = ranked(&self.keys, &self.total).into_iter();
        rows.map(|((key, range_end), traffic)| KeyRow { key, range_end, rates: Rates::of(&traffic) })
            .collect()
    }

    fn client_rows(&self) -> Vec<ClientRow> {
        let row = |(name, traffic): (Name, Traffic)| {
            let ports = self.connections.get(&name).map(|ports| ranked(ports, &traffic)).unwrap_or_default();
            let connections = ports.into_iter().take(CONNECTIONS_MAX).map(|(port, part)| ConnectionRow {
                port,
                share: (part.share_of(&traffic).min(1.0) * 100.0).round() / 100.0,
            });
            let (user, address) = name;
            ClientRow { user, address, rates: Rates::of(&traffic), connections: connections.collect() }
        };
        ranked(&self.clients, &self.total).into_iter().map(row).collect()
    }
}

fn ranked<K: Clone>(sums: &BTreeMap<K, Traffic>, total: &Traffic) -> Vec<(K, Traffic)> {
    let mut rows: Vec<_> = sums.clone().into_iter().collect();
    rows.sort_by(|a, b| b.1.share_of(total).total_cmp(&a.1.share_of(total)));
    rows
}

fn member_row(sample: &Sample) -> MemberRow {
    let id = sample.id.to_string();
    MemberRow {
        name: if sample.name.is_empty() { id.clone() } else { printable(&sample.name) },
        id,
        missing: sample.activity.as_ref().err().map(printable),
        rates: sample.activity.as_ref().ok().map(|activity| Rates::of(&scaled(activity.total, activity))),
    }
}

fn storage(scan: &Scan) -> Option<Storage> {
    let sizes = scan.sizes.as_ref().ok()?;
    let row = |size: &PrefixSize| PrefixRow {
        prefix: printable(&size.prefix),
        keys: size.keys,
        live_bytes: size.live_bytes,
        history_records: size.history_records,
        history_bytes: size.history_bytes,
    };
    Some(Storage {
        member: printable(&scan.member),
        revision: sizes.header?.revision,
        age_seconds: scan.finished.elapsed().as_secs(),
        quota_bytes: u64::try_from(sizes.quota_bytes).ok().filter(|bytes| *bytes > 0),
        total: row(sizes.total.as_ref()?),
        prefixes: sizes.largest.iter().map(row).collect(),
    })
}

fn printable(text: impl AsRef<[u8]>) -> String {
    text.as_ref().escape_ascii().to_string()
}
