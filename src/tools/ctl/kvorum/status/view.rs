//! Turns a [`Summary`] into the status screen or JSON.

use console::{Style, measure_text_width, style};
use jiff::Timestamp;

use super::summary::{Member, Phase, Role, State, Summary};
use crate::base::screen::{DEFAULT_WIDTH, Screen, bytes, expiry, printable, storage, table};

const COLUMNS: [&str; 7] = ["MEMBER", "ID", "ROLE", "STATE", "LAG", "SIZE", "ENDPOINT"];
/// The indexes of ID and ENDPOINT, which a narrow terminal loses in this order. `member list` shows both.
const OPTIONAL_COLUMNS: [usize; 2] = [1, 6];

pub(super) fn render(summary: &Summary, now: Timestamp, width: usize) -> String {
    let alarms = summary.alarms.as_ref().map(|alarms| {
        let all = Vec::from_iter(alarms.iter().map(|raised| match raised.fence {
            true => format!("{} as fence {} of a switch", raised.alarm, raised.member),
            false => format!("{} on {}", raised.alarm, raised.member),
        }));
        if all.is_empty() { "none".to_owned() } else { all.join(", ") }
    });
    let level = summary.feature_level.map(|level| match summary.supported_feature_level {
        Some(supported) if supported > level => format!("level {level}; the members support {supported}"),
        _ => format!("level {level}"),
    });
    let facts = [
        ("Endpoint", Some(summary.endpoints.join(", "))),
        ("Storage", summary.size_bytes.map(|size| storage(size, summary.quota_bytes))),
        ("Alarms", alarms),
        ("TLS", tls(summary, now)),
        ("Auth", summary.auth_enabled.map(|is_enabled| on_off(is_enabled).to_owned())),
        ("Features", level),
    ];
    let screen = Screen {
        title: title(summary),
        facts: &facts,
        columns: COLUMNS,
        members: rows(summary, width),
        operation: summary.operation.as_deref(),
        warnings: &summary.warnings,
        action: summary.action.as_deref(),
    };
    screen.render(width)
}

/// Also escapes the control characters that JSON allows, because a terminal may obey them.
pub(super) fn json(summary: &Summary) -> String {
    let text = serde_json::to_string(summary).expect("a summary is valid JSON");
    let escape = |char: char| match char.is_control() {
        true => format!("\\u{:04x}", u32::from(char)),
        false => char.to_string(),
    };
    text.chars().map(escape).collect()
}

fn title(summary: &Summary) -> String {
    let color = if summary.phase == Phase::Running { Style::new().green() } else { Style::new().red() };
    let name =
        summary.cluster_id.as_ref().map_or("Cluster".to_owned(), |id| format!("Cluster {}", printable(id)));
    let mut parts = vec![format!("{}: {:?}", style(name).bold(), color.bold().apply_to(summary.phase))];
    if !summary.members.is_empty() {
        let ready = summary.members.iter().filter(|member| member.state.is_ready()).count();
        parts.push(format!("{ready}/{} members ready", summary.members.len()));
        parts.extend(summary.leader.is_none().then(|| "no leader".to_owned()));
    }
    parts.extend(summary.versions.iter().map(|version| printable(version)));
    parts.join(", ")
}

fn on_off(is_on: bool) -> &'static str {
    if is_on { "on" } else { "off" }
}

fn tls(summary: &Summary, now: Timestamp) -> Option<String> {
    let text = match (summary.client_tls?, summary.peer_tls) {
        (clients, Some(peers)) if clients == peers => on_off(clients).to_owned(),
        (clients, Some(peers)) => format!("{} for clients, {} for peers", on_off(clients), on_off(peers)),
        (clients, None) => format!("{} for clients", on_off(clients)),
    };
    let first =
        summary.certificate_expiry.map(|time| format!("; the first certificate {}", expiry(time, now)));
    Some(text + &first.unwrap_or_default())
}

fn rows(summary: &Summary, width: usize) -> Vec<[String; 7]> {
    let mut rows = vec![COLUMNS.map(str::to_owned)];
    rows.extend(summary.members.iter().map(|member| row(member, summary.leader.is_some())));
    for column in OPTIONAL_COLUMNS {
        if width < DEFAULT_WIDTH && table(&rows).iter().any(|line| measure_text_width(line) > width) {
            rows.iter_mut().for_each(|cells| cells[column].clear());
        }
    }
    rows.split_off(1)
}

fn row(member: &Member, has_leader: bool) -> [String; 7] {
    let role = match member.role {
        Role::Leader => style("leader").bold(),
        Role::Voter if member.vote_pending => style("no vote yet").yellow(),
        Role::Voter => style(if has_leader { "follower" } else { "voter" }),
        Role::Learner => style("learner"),
    };
    let state = match member.state {
        State::InSync => style("in sync").green(),
        State::CatchingUp => style("catching up").yellow(),
        State::SeenByPeers => style("seen by peers").yellow(),
        State::Repairing => style("repairing").yellow(),
        State::SteppedAside => style("stepped aside").red(),
        State::NoLeader => style("no leader").red(),
        State::Unhealthy => style("unhealthy").red(),
        State::NotStarted => style("not started").red(),
        State::Unreachable => style("unreachable").red(),
    };
    [
        printable(&member.name),
        printable(&member.id),
        role.to_string(),
        state.to_string(),
        member.lag.map(|lag| lag.to_string()).unwrap_or_default(),
        member.size_bytes.map(bytes).unwrap_or_default(),
        printable(member.endpoint.as_deref().unwrap_or_default()),
    ]
}
