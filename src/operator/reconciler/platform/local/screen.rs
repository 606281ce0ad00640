//! The output of the local platform. A terminal shows a table that is redrawn in place, below the history of steps. Any
//! other output gets one line for each step.
//!
//! A frame is one write, which overwrites the old lines and then clears the rest. So the table does not flicker, and
//! other output cannot split it.

use std::io::{self, IsTerminal, Write};

use kvorum_api::{ConditionType, KvorumClusterStatus, MemberHealth, MemberRole, MemberState, MemberStatus};
use kvorum_planner::names::{Addressing, MemberName};

use crate::platform::Event;

/// The size to assume if the terminal reports none.
const DEFAULT_SIZE: Size = Size { columns: 80, rows: 24 };

/// A narrower table would be unreadable.
const COLUMNS_MIN: usize = 40;

/// Synchronized output: a terminal shows everything between these two sequences at once, or ignores them.
const FRAME_BEGINS: &str = "\x1b[?2026h";
const FRAME_ENDS: &str = "\x1b[?2026l";

/// The size of a terminal, in characters.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Size {
    columns: usize,
    rows: usize,
}

/// The contents of the table.
pub(super) struct View<'a> {
    pub(super) name: &'a str,
    pub(super) status: &'a KvorumClusterStatus,
    pub(super) addressing: &'a Addressing,
    /// Why the manifest is being ignored.
    pub(super) problem: Option<&'a str>,
}

pub(super) struct Screen {
    terminal: bool,
    /// The number of table lines on the screen, which the next frame overwrites.
    drawn: usize,
    table: Vec<String>,
    /// The client URLs that were printed last. A terminal shows them in the table instead.
    endpoints: Vec<String>,
}

impl Screen {
    pub(super) fn new() -> Self {
        Self { terminal: io::stdout().is_terminal(), drawn: 0, table: Vec::new(), endpoints: Vec::new() }
    }

    /// Prints an event in the history above the table.
    pub(super) fn print_event(&mut self, event: &Event) {
        let time = jiff::Zoned::now().strftime("%H:%M:%S");
        let sign = if event.warning { "!" } else { " " };
        // Scripts read the released reasons.
        let label = if self.terminal { plain_label(&event.reason) } else { &event.reason };
        let head = format!("{time} {sign} {label:<14} ");
        let lines = match self.terminal {
            true => hanging(&head, &event.note, size().columns),
            false => vec![format!("{head}{}", words(&event.note).join(" "))],
        };
        let table = std::mem::take(&mut self.table);
        self.frame(&lines, table);
    }

    /// Draws the table on a terminal. Otherwise prints the client URLs when they change.
    pub(super) fn show(&mut self, view: &View<'_>) {
        if !self.terminal {
            if !view.status.endpoints.is_empty() && self.endpoints != view.status.endpoints {
                self.endpoints.clone_from(&view.status.endpoints);
                self.print_event(&Event {
                    warning: false,
                    reason: "Endpoints".to_owned(),
                    note: self.endpoints.join(","),
                });
            }
            return;
        }
        let size = size();
        let mut table = table(view, size.columns);
        // Lines that scroll off the screen could not be overwritten.
        table.truncate(size.rows.saturating_sub(1));
        if table != self.table {
            self.frame(&[], table);
        }
    }

    /// Erases the table, and keeps the history.
    pub(super) fn clear(&mut self) {
        self.frame(&[], Vec::new());
    }

    /// Replaces the current table with new history lines and a new table below them.
    fn frame(&mut self, history: &[String], table: Vec<String>) {
        let text = match self.terminal {
            true => overwrite(self.drawn, history, &table),
            false => history.iter().map(|line| format!("{line}\n")).collect(),
        };
        let mut out = io::stdout().lock();
        // A reader that has gone away does not stop the cluster.
        let _ = out.write_all(text.as_bytes()).and_then(|()| out.flush());
        self.drawn = table.len();
        self.table = table;
    }
}

/// Returns the text that overwrites the last `drawn` lines. The cursor may be in any column, because a terminal echoes
/// `^C`.
fn overwrite(drawn: usize, history: &[String], table: &[String]) -> String {
    let up = if drawn > 0 { format!("\x1b[{drawn}A") } else { String::new() };
    let lines: String = history.iter().chain(table).map(|line| format!("{line}\x1b[K\n")).collect();
    format!("{FRAME_BEGINS}\r{up}{lines}\x1b[J{FRAME_ENDS}")
}

fn plain_label(reason: &str) -> &str {
    match reason {
        "Form" | "Forming" | "Grant" => "Bootstrap",
        "AsSpecified" => "Ready",
        "Upkeep" => "Sync",
        other => other,
    }
}

fn size() -> Size {
    let reported = rustix::termios::tcgetwinsize(io::stdout()).ok();
    let reported = reported.filter(|size| size.ws_col > 0 && size.ws_row > 0);
    let size =
        reported.map_or(DEFAULT_SIZE, |size| Size { columns: size.ws_col.into(), rows: size.ws_row.into() });
    Size { columns: size.columns.max(COLUMNS_MIN), ..size }
}

fn table(view: &View<'_>, columns: usize) -> Vec<String> {
    let View { name, status, addressing, problem } = view;
    let mut lines = vec![String::new()];
    lines.extend(hanging("", &headline(name, status), columns));
    lines.extend(rows(name, status, addressing, columns));
    let operation = status.operation.as_ref();
    let doing = operation.map_or("idle", |operation| &operation.step);
    lines.extend(hanging("Step   ", doing, columns));
    let ready = status.conditions.iter().find(|condition| condition.kind == ConditionType::Ready);
    let reason = operation.map(|operation| &operation.reason).or(ready.map(|condition| &condition.message));
    lines.extend(reason.into_iter().flat_map(|reason| hanging("Reason ", reason, columns)));
    let until = operation.and_then(|operation| operation.waiting_on.as_ref());
    lines.extend(until.into_iter().flat_map(|until| hanging("Until  ", until, columns)));
    let problem = problem.map(|problem| format!("ignoring changes to the manifest: {problem}"));
    lines.extend(problem.into_iter().flat_map(|problem| hanging("!      ", &problem, columns)));
    lines
}

fn headline(name: &str, status: &KvorumClusterStatus) -> String {
    let phase = status.phase.map(|phase| format!("{phase:?}")).unwrap_or_default();
    let members = status.ready_members.as_deref().unwrap_or("0/0");
    let version = status.version.as_ref().map(|version| format!(", etcd API {version}")).unwrap_or_default();
    let id = status.cluster_id.as_ref().map(|id| format!(", cluster {id}")).unwrap_or_default();
    format!("{name}: {phase}, {members} members{version}{id}")
}

/// Formats the members in aligned columns. A name that is too long loses its beginning, which is the cluster's name.
fn rows(cluster: &str, status: &KvorumClusterStatus, addressing: &Addressing, columns: usize) -> Vec<String> {
    let header = ["MEMBER", "ROLE", "STATE", "ENDPOINT"].map(str::to_owned);
    let members = status.members.iter().map(|member| row(cluster, status, member, addressing));
    let rows: Vec<_> = std::iter::once(header).chain(members).collect();
    let mut widths: [usize; 4] = std::array::from_fn(|index| {
        rows.iter().map(|row| row[index].chars().count()).max().unwrap_or_default()
    });
    let all = widths.iter().sum::<usize>() + 2 * widths.len();
    widths[0] -= (all + 1).saturating_sub(columns).min(widths[0] - 1);
    let line = |row: &[String; 4]| {
        let cells = row.iter().zip(widths).map(|(cell, width)| format!("  {:<width$}", tail(cell, width)));
        let line: String = cells.collect();
        line.trim_end().chars().take(columns - 1).collect()
    };
    rows.iter().map(line).collect()
}

/// Uses the words of `kvorumctl status`.
fn row(
    cluster: &str,
    status: &KvorumClusterStatus,
    member: &MemberStatus,
    addressing: &Addressing,
) -> [String; 4] {
    let clients = MemberName::parse(cluster, &member.name).map(|name| addressing.client_url(&name));
    let clients = clients.unwrap_or_default();
    let role = match member.role {
        _ if member.leader => "leader",
        MemberRole::Voter if status.members.iter().any(|other| other.leader) => "follower",
        MemberRole::Voter => "voter",
        MemberRole::Learner => "learner",
        MemberRole::Unlisted => "-",
    };
    let state = match (member.state, member.health) {
        (MemberState::Stopping, _) => "stopping",
        (MemberState::Stopped, _) => "stopped",
        (MemberState::Starting, _) => "starting",
        (_, MemberHealth::Unknown) => "unreachable",
        (_, MemberHealth::Unhealthy) => "unhealthy",
        (MemberState::CatchingUp, _) => "catching up",
        (MemberState::InStep, _) => "in sync",
    };
    let has_tls = status.endpoints.iter().any(|url| url.starts_with("https:"));
    [
        member.name.clone(),
        role.to_owned(),
        state.to_owned(),
        clients.replace("http://", if has_tls { "https://" } else { "" }),
    ]
}

/// Shortens the text to `width` characters by replacing its beginning with an ellipsis.
fn tail(text: &str, width: usize) -> String {
    let count = text.chars().count();
    if count <= width {
        return text.to_owned();
    }
    std::iter::once('…').chain(text.chars().skip(count + 1 - width)).collect()
}

/// Wraps the text with a hanging indent after `head`. Lines are shorter than `columns`, because terminals differ in how
/// they treat the last column.
fn hanging(head: &str, text: &str, columns: usize) -> Vec<String> {
    let indent = head.chars().count();
    let room = columns.saturating_sub(indent + 1).max(1);
    let cut = |word: &String| {
        let letters: Vec<char> = word.chars().collect();
        letters.chunks(room).map(String::from_iter).collect::<Vec<_>>()
    };
    let mut lines = Vec::new();
    let mut line = String::new();
    for part in join_commands(&words(text), room).iter().flat_map(cut) {
        let needed = line.chars().count() + 1 + part.chars().count();
        if !line.is_empty() && needed > room {
            lines.push(std::mem::take(&mut line));
        }
        if !line.is_empty() {
            line.push(' ');
        }
        line.push_str(&part);
    }
    lines.push(line);
    let indent_line = |(index, line): (usize, String)| match index {
        0 => format!("{head}{line}").trim_end().to_owned(),
        _ => format!("{:indent$}{line}", ""),
    };
    lines.into_iter().enumerate().map(indent_line).collect()
}

/// Keeps a command in backticks on one line if it fits, so that it can be copied.
fn join_commands(words: &[String], room: usize) -> Vec<String> {
    let mut is_open = false;
    let ends_group = |word: &String| {
        is_open ^= word.matches('`').count() % 2 == 1;
        !is_open
    };
    let join = |group: &[String]| match group.join(" ") {
        joined if joined.chars().count() <= room => vec![joined],
        _ => group.to_vec(),
    };
    words.split_inclusive(ends_group).flat_map(join).collect()
}

/// Splits the text into words without control characters, because a terminal would interpret those.
fn words(text: &str) -> Vec<String> {
    let plain = text.split_whitespace().map(|word| word.chars().filter(|c| !c.is_control()).collect());
    plain.filter(|word: &String| !word.is_empty()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use kvorum_api::{Operation, OperationKind, Phase};

    #[test]
    fn a_command_is_wrapped_only_if_it_fits_no_line() {
        assert_eq!(hanging("", "now run `kill -9 1`, ok", 16), ["now run", "`kill -9 1`, ok"]);
        assert_eq!(hanging("", "`kill -9 1`", 9), ["`kill -9", "1`"]);
    }

    fn member(cluster: &str, ordinal: u32, leader: bool) -> MemberStatus {
        MemberStatus {
            name: format!("{cluster}-{ordinal}"),
            id: None,
            role: MemberRole::Voter,
            leader,
            health: MemberHealth::Healthy,
            state: MemberState::CatchingUp,
            version: Some("3.7.3".to_owned()),
            node: None,
            unreachable_since: None,
            unhealthy_since: None,
            claim: None,
            vote_pending: false,
            stepped_aside: false,
            damage: None,
            repairs: None,
            last_repaired: None,
        }
    }

    fn shown(cluster: &str, problem: Option<&str>) -> Vec<String> {
        let status = KvorumClusterStatus {
            phase: Some(Phase::Changing),
            cluster_id: Some("9319eea9827e0f3a".to_owned()),
            version: Some("3.7.3".to_owned()),
            ready_members: Some("3/5".to_owned()),
            members: (0..3).map(|ordinal| member(cluster, ordinal, ordinal == 1)).collect(),
            operation: Some(Operation {
                kind: OperationKind::ScaleOut,
                member: None,
                step: format!("add {cluster}-3 as learner"),
                reason: "the cluster has 3 members, spec.replicas is 5".to_owned(),
                waiting_on: None,
                started_at: None,
            }),
            ..KvorumClusterStatus::default()
        };
        let addressing = Addressing::Loopback { base_port: 2379 };
        table(&View { name: cluster, status: &status, addressing: &addressing, problem }, 80)
    }

    #[test]
    fn the_table_shows_the_step_and_its_reason() {
        let expected = "
db: Changing, 3/5 members, etcd API 3.7.3, cluster 9319eea9827e0f3a
  MEMBER  ROLE      STATE        ENDPOINT
  db-0    follower  catching up  127.0.0.1:2379
  db-1    leader    catching up  127.0.0.1:2381
  db-2    follower  catching up  127.0.0.1:2383
Step   add db-3 as learner
Reason the cluster has 3 members, spec.replicas is 5";
        assert_eq!(shown("db", None).join("\n"), expected);
    }

    #[test]
    fn the_longest_name_and_any_problem_fit_eighty_columns() {
        let name = "n".repeat(kvorum_api::NAME_CHARACTERS_MAX);
        let lines = shown(&name, Some(&format!("spec.x is {}: must\n be \x1b[2Jgood", "y".repeat(200))));
        for line in &lines {
            assert!(line.chars().count() < 80 && !line.contains(char::is_control), "{line:?}");
        }
        let leader = lines.iter().find(|line| line.contains("nn-1  leader")).expect("its row is there");
        assert!(leader.starts_with("  …") && leader.ends_with(":2381"), "{leader}");
        assert!(lines.last().is_some_and(|line| line.ends_with("[2Jgood")), "{lines:?}");
    }

    #[test]
    fn a_frame_is_drawn_over_the_last_one() {
        let lines = ["a".to_owned(), "b".to_owned()];
        assert_eq!(overwrite(0, &[], &lines[..1]), "\x1b[?2026h\ra\x1b[K\n\x1b[J\x1b[?2026l");
        assert_eq!(
            overwrite(1, &lines[..1], &lines[1..]),
            "\x1b[?2026h\r\x1b[1Aa\x1b[K\nb\x1b[K\n\x1b[J\x1b[?2026l"
        );
    }
}
