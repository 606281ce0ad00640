//! A tenant as a table row, as JSON and as a command.

use kvorum_core::tenant::format_size;
use kvorum_proto::kvorumpb::{Tenant, TenantStatus};
use serde::Serialize;

use crate::base::screen;
use crate::base::text::shell_word;

/// The JSON form. The usage is `None` while the member counts the keys.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Row {
    pub name: String,
    prefix: String,
    managed: bool,
    pub quota_bytes: Option<u64>,
    history_quota_bytes: Option<u64>,
    pub keys: Option<u64>,
    pub live_bytes: Option<u64>,
    pub history_bytes: Option<u64>,
    pub leases: Option<u64>,
    memory_bytes: Option<u64>,
    pub used_percent: Option<u64>,
    tightest_limit: Option<String>,
    pub refused: u64,
}

impl Row {
    pub(crate) fn new(status: &TenantStatus) -> Row {
        let (tenant, usage) = (status.tenant.clone().unwrap_or_default(), status.usage);
        Row {
            name: key_text(tenant.name.as_bytes()),
            prefix: key_text(&tenant.prefix),
            managed: tenant.managed,
            quota_bytes: tenant.quota_bytes,
            history_quota_bytes: tenant.history_quota_bytes.or(tenant.quota_bytes),
            keys: usage.map(|usage| usage.keys),
            live_bytes: usage.map(|usage| usage.live_bytes),
            history_bytes: usage.map(|usage| usage.history_bytes),
            leases: usage.map(|usage| usage.leases),
            memory_bytes: usage.map(|usage| usage.memory_bytes),
            used_percent: status.used_percent,
            tightest_limit: status.used_percent.map(|_| key_text(status.tightest_limit.as_bytes())),
            refused: status.refused,
        }
    }
}

/// Returns printable UTF-8 as it is, so that the next command accepts it, and escapes anything else.
pub(super) fn key_text(bytes: &[u8]) -> String {
    match str::from_utf8(bytes) {
        Ok(text) if !text.contains(char::is_control) => text.to_owned(),
        _ => bytes.escape_ascii().to_string(),
    }
}

pub(super) fn table(rows: &[Row]) -> String {
    let heads = [
        "TENANT",
        "PREFIX",
        "KEYS",
        "LIVE",
        "QUOTA",
        "HISTORY",
        "HISTORY QUOTA",
        "LEASES",
        "USED",
        "REFUSED",
    ];
    let count = |count: Option<u64>| count.map_or("counting".to_owned(), |count| count.to_string());
    let size = |bytes: Option<u64>, absent: &str| bytes.map_or(absent.to_owned(), format_size);
    let cells = rows.iter().map(|row| {
        let used = row.used_percent.zip(row.tightest_limit.as_ref());
        [
            row.name.clone(),
            row.prefix.clone(),
            count(row.keys),
            size(row.live_bytes, "counting"),
            size(row.quota_bytes, "none"),
            size(row.history_bytes, "counting"),
            size(row.history_quota_bytes, "none"),
            count(row.leases),
            used.map_or("-".to_owned(), |(percent, limit)| format!("{percent}% ({limit})")),
            row.refused.to_string(),
        ]
    });
    screen::table(&Vec::from_iter([heads.map(str::to_owned)].into_iter().chain(cells))).join("\n") + "\n"
}

/// Returns a script that sets these tenants, and passes its arguments to each command.
pub(super) fn script<'a>(tenants: impl Iterator<Item = &'a Tenant>) -> String {
    let mut script = "#!/bin/bash\nset -e\n".to_owned();
    for tenant in tenants {
        // Setting it by hand would take the tenant out of `spec.tenants.defaults`.
        if tenant.managed {
            script += "# Set by the operator: ";
        }
        script += &format!("kvorumctl \"$@\" tenant set --prefix={}", shell_word(&tenant.prefix));
        let size = |bytes: Option<u64>, unset: &str| {
            bytes.map_or_else(|| unset.to_owned(), |bytes| bytes.to_string())
        };
        script += &format!(" --quota={}", size(tenant.quota_bytes, "none"));
        script += &format!(" --history-quota={}", size(tenant.history_quota_bytes, "auto"));
        script += &format!(" -- {}\n", shell_word(tenant.name.as_bytes()));
    }
    script
}
