//! Lays a report out as text. All of it is ASCII, so a byte is a column.

use kvorum_core::tenant::format_size;

use super::report::{ClientRow, KeyRow, PrefixRow, Rates, Report, Storage};
use crate::kvorum::tenant::output::Row as TenantRow;

const RATE_HEADS: &str = "   REQ/S  WRITE/S     IN/S    OUT/S";

/// Returns at most `height` lines. Without `rows`, the tables share the space.
pub(super) fn render_within(
    report: &Report,
    rows: Option<usize>,
    width: usize,
    height: usize,
) -> Vec<String> {
    let wanted = [
        report.storage.as_ref().map_or(0, |storage| storage.prefixes.len()),
        report.keys.len(),
        report.clients.len(),
        report.tenants.as_ref().map_or(0, Vec::len),
    ];
    let free = height.saturating_sub(render(report, [0; 4], width).len());
    let mut lines = render(report, rows.map_or_else(|| share(free, wanted), |rows| [rows; 4]), width);
    lines.truncate(height);
    lines
}

/// Deals out `free` rows in turn, so a short table leaves its space to the others.
fn share(free: usize, wanted: [usize; 4]) -> [usize; 4] {
    let rounds = (0..free).flat_map(|round| (0..4).filter(move |table| round < wanted[*table]));
    let mut rows = [0; 4];
    rounds.take(free).for_each(|table| rows[table] += 1);
    rows
}

/// `rows` limits the prefixes, the keys, the clients and the tenants.
pub(super) fn render(report: &Report, rows: [usize; 4], width: usize) -> Vec<String> {
    let mut lines = summary(report);
    lines.push(String::new());
    match (&report.storage, &report.storage_error) {
        (Some(storage), _) => lines.extend(prefixes(storage, rows[0], width)),
        (None, Some(error)) => lines.push(format!("Storage: unknown: {error}")),
        (None, None) => lines.push("Storage: no scan has finished yet".to_owned()),
    }
    lines.extend(report.tenants_error.iter().map(|error| format!("Tenants: unknown: {error}")));
    if let Some(tenants) = report.tenants.as_ref().filter(|tenants| !tenants.is_empty()) {
        lines.extend([
            String::new(),
            "    KEYS     LIVE  HISTORY    QUOTA   LEASES     USED  REFUSED  TENANT".to_owned(),
        ]);
        lines.extend(tenants.iter().take(rows[3]).map(|row| tenant(row, width)));
    }
    lines.extend([String::new(), format!("{RATE_HEADS}  KEY OR RANGE")]);
    lines.extend(report.keys.iter().take(rows[1]).map(|row| fit(rates(&row.rates), &range(row), width)));
    let clients = &report.clients[..report.clients.len().min(rows[2])];
    let address_width = clients.iter().map(|row| row.address.len()).fold("ADDRESS".len(), usize::max);
    let heads = format!("{RATE_HEADS}  {:address_width$}  {:10}  USER", "ADDRESS", "TOP PORT");
    lines.extend([String::new(), heads]);
    lines.extend(clients.iter().map(|row| client(row, address_width, width)));
    lines.iter_mut().for_each(|line| line.truncate(width));
    lines
}

/// Missing members come first, so that even a small screen shows them.
fn summary(report: &Report) -> Vec<String> {
    let present = report
        .members
        .iter()
        .filter_map(|member| Some(format!("{} {}/s", member.name, count(member.rates?.requests_per_second))));
    let present: Vec<_> = present.collect();
    let mut lines = vec![format!("{}  {} of {} members", report.time, present.len(), report.members.len())];
    lines.extend(report.members.iter().filter_map(|member| {
        Some(format!("MISSING {}, its clients are not counted: {}", member.name, member.missing.as_ref()?))
    }));
    lines.extend(report.total.map(|total| {
        let (received, sent) = (bytes(total.received_bytes_per_second), bytes(total.sent_bytes_per_second));
        let requests = count(total.requests_per_second);
        format!("Traffic: {requests} requests/s, {received}/s in, {sent}/s out ({})", present.join(", "))
    }));
    lines
}

fn prefixes(storage: &Storage, rows: usize, width: usize) -> Vec<String> {
    let size = |row: &PrefixRow| row.live_bytes.saturating_add(row.history_bytes);
    let Storage { total, revision, age_seconds, .. } = storage;
    let scope = if total.prefix.is_empty() { String::new() } else { format!(" in {}", total.prefix) };
    let quota = storage.quota_bytes.map(|quota| format!(", quota {}", size_cell(quota))).unwrap_or_default();
    let (live, history) = (size_cell(total.live_bytes), size_cell(total.history_bytes));
    let heads = [
        format!(
            "Storage{scope}: {live} live, {history} history{quota} (revision {revision}, {age_seconds}s ago)"
        ),
        "    KEYS     LIVE  HISTORY    SHARE  PREFIX".to_owned(),
    ];
    let line = |row: &PrefixRow| {
        let (live, history) = (size_cell(row.live_bytes), size_cell(row.history_bytes));
        let percent = 100.0 * size(row) as f64 / size(total).max(1) as f64;
        let name = if row.prefix.is_empty() { "(no prefix)" } else { &row.prefix };
        fit(format!("{:>8} {live:>8} {history:>8} {percent:>7.0}%", row.keys), name, width)
    };
    heads.into_iter().chain(storage.prefixes.iter().take(rows).map(line)).collect()
}

fn tenant(row: &TenantRow, width: usize) -> String {
    let cells = [
        row.keys.map(|keys| keys.to_string()),
        row.live_bytes.map(size_cell),
        row.history_bytes.map(size_cell),
        row.quota_bytes.map(size_cell),
        row.leases.map(|leases| leases.to_string()),
        row.used_percent.map(|percent| format!("{percent}%")),
        Some(row.refused.to_string()),
    ];
    fit(cells.map(|cell| format!("{:>8}", cell.as_deref().unwrap_or("-"))).join(" "), &row.name, width)
}

fn range(row: &KeyRow) -> String {
    if row.range_end.is_empty() { row.key.clone() } else { format!("[{}, {})", row.key, row.range_end) }
}

fn client(row: &ClientRow, address_width: usize, width: usize) -> String {
    let port = row.connections.first().map(|top| format!("{:<5} {:>3.0}%", top.port, 100.0 * top.share));
    let cells =
        format!("{}  {:address_width$}  {:10}", rates(&row.rates), row.address, port.unwrap_or_default());
    fit(cells, if row.user.is_empty() { "-" } else { &row.user }, width)
}

/// Appends a name as the last column, where it cannot pose as another one. A long name loses its middle.
fn fit(cells: String, name: &str, width: usize) -> String {
    let space = width.saturating_sub(cells.len() + 2);
    if name.len() <= space {
        return format!("{cells}  {name}");
    }
    let kept = space.saturating_sub(3);
    format!("{cells}  {}...{}", &name[..kept / 2], &name[name.len() - kept.div_ceil(2)..])
}

fn rates(rates: &Rates) -> String {
    format!(
        "{:>8} {:>8} {:>8} {:>8}",
        count(rates.requests_per_second),
        count(rates.writes_per_second),
        bytes(rates.received_bytes_per_second),
        bytes(rates.sent_bytes_per_second)
    )
}

fn count(rate: f64) -> String {
    if rate > 0.0 && rate < 10.0 { format!("{rate:.1}") } else { format!("{rate:.0}") }
}

fn bytes(rate: f64) -> String {
    size_cell(rate.round() as u64)
}

/// Formats a size in binary units, as `status` does, in at most eight columns.
fn size_cell(bytes: u64) -> String {
    let text = format_size(bytes);
    match text.split_once('.') {
        Some((whole, rest)) if whole.len() > 2 => format!("{whole}{}", &rest[1..]),
        _ => text,
    }
}

#[cfg(test)]
mod tests {
    use kvorum_core::types::MemberId;
    use kvorum_proto::kvorumpb::{
        ActivityResponse, ClientTraffic, KeyTraffic, Tenant, TenantStatus, Traffic,
    };

    use super::super::members::Sample;
    use super::*;

    /// Two members with windows of 1 and 2 seconds, and a missing one. Each text holds every byte or character.
    fn report() -> Report {
        let text: String = (0..=255_u8).map(char::from).chain(['\u{202e}']).collect();
        let traffic = Some(Traffic { requests: 10, ..Traffic::default() });
        let key = |first: u8| KeyTraffic { key: (first..=255).collect(), traffic, ..KeyTraffic::default() };
        let client = ClientTraffic { user: text.clone().into(), host: "::1".into(), port: 0, traffic };
        let activity = |seconds: u64| ActivityResponse {
            window_micros: seconds * 1_000_000,
            total: traffic,
            keys: (0..50).map(key).collect(),
            clients: vec![client.clone()],
            ..ActivityResponse::default()
        };
        let samples = [("m0", Ok(activity(1))), (&text[..], Ok(activity(2))), ("m2", Err(text.clone()))];
        let samples = samples.map(|(name, activity)| Sample {
            id: MemberId(1),
            name: name.to_owned(),
            activity,
            client: None,
        });
        let tenant = Some(Tenant { name: text.clone(), prefix: text.into(), ..Tenant::default() });
        let tenants = vec![TenantRow::new(&TenantStatus { tenant, ..TenantStatus::default() })];
        Report::new(jiff::Timestamp::UNIX_EPOCH, &samples, None, Ok(tenants))
    }

    #[test]
    fn sizes_are_binary_and_fit_their_column() {
        assert_eq!([92, 1023 << 10, 2 << 30].map(size_cell), ["92 B", "1023 KiB", "2.0 GiB"]);
    }

    #[test]
    fn rates_add_up_over_windows_of_different_lengths() {
        let report = report();
        assert_eq!((report.keys.len(), report.keys[0].rates.requests_per_second), (50, 15.0));
        assert!(!report.complete);
    }

    #[test]
    fn any_text_is_printable_and_fits_any_terminal() {
        let report = report();
        let is_printable = |line: &String| line.bytes().all(|byte| (b' '..=b'~').contains(&byte));
        assert!(is_printable(&serde_json::to_string(&report).unwrap()));
        for (width, height) in [(1, 1), (10, 2), (39, 9), (79, 23), (2000, 40)] {
            let lines = render_within(&report, None, width, height);
            assert_eq!(lines.len(), height);
            assert!(lines.iter().all(|line| line.len() <= width && is_printable(line)), "{lines:#?}");
            assert!(height < 2 || lines[1].starts_with("MISSING m2"), "{lines:#?}");
        }
        assert_eq!(share(10, [2, 50, 50, 0]), [2, 4, 4, 0]);
    }
}
