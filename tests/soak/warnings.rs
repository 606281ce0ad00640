//! The warnings of the members, the operator and the archiver, and the few that are expected.
//!
//! An expected warning has an exact level and message, and a bound for each log in one step. A panic is never expected.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::Read;
use std::path::{Path, PathBuf};

use jiff::Timestamp;
use serde_json::Value;

use self::Disturbance::{Fault, PlannedRestart};

/// What a step has done to the cluster. Each level allows the warnings of the lower ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Disturbance {
    None,
    PlannedRestart,
    Fault,
}

/// The level of the operator's Warning events. Their message is the event's reason.
const EVENT: &str = "Warning event";
const GAP: &str = "fell behind; times in this period may not be restorable";

/// The errors of a request or a membership change that has met a dead, paused or stalled member.
const INTERRUPTIONS: &[&str] = &[
    "cannot be reached",
    "no response within",
    "Timeout expired",
    "transport error",
    "h2 protocol error",
    "request timed out",
    "deadline exceeded",
    "no leader",
    "not leader",
    "leader changed",
    "server stopped",
    "has stalled",
    "member is not running",
    "unhealthy cluster",
    "not enough started members",
    "which is in sync with leader",
    "membership has changed since",
    "the cluster has changed since this step was planned",
];

struct Expected {
    level: &'static str,
    message: &'static str,
    /// If there are any, the line must also contain one of these.
    causes: &'static [&'static str],
    /// The weakest disturbance that explains the warning.
    after: Disturbance,
    /// How often one log may have it in one step.
    count_max: usize,
}

const fn warn(after: Disturbance, count_max: usize, message: &'static str) -> Expected {
    Expected { level: "warn", message, causes: &[], after, count_max }
}

const fn event(after: Disturbance, count_max: usize, reason: &'static str) -> Expected {
    Expected { level: EVENT, ..warn(after, count_max, reason) }
}

const fn error(after: Disturbance, count_max: usize, message: &'static str) -> Expected {
    Expected { level: "error", ..warn(after, count_max, message) }
}

impl Expected {
    const fn caused_by(self, causes: &'static [&'static str]) -> Expected {
        Expected { causes, ..self }
    }

    fn matches(&self, warning: &Warning<'_>) -> bool {
        let has_cause =
            self.causes.is_empty() || self.causes.iter().any(|cause| warning.line.contains(cause));
        self.level == warning.level && self.message == warning.message && has_cause
    }
}

const EXPECTED: &[Expected] = &[
    // A busy machine slows requests.
    warn(Disturbance::None, 500, "request stats"),
    warn(Disturbance::None, 500, "apply request took too long"),
    // The runaway reaches its limits.
    event(Disturbance::None, 20, "TenantNearlyFull"),
    // A gap in time stays if a new process has not yet measured the clocks of its peers.
    warn(PlannedRestart, 10, GAP),
    // A member stops or starts, so its peers and the archiver lose their connections. A step can restart five members.
    warn(PlannedRestart, 30, "lost connection to peer"),
    warn(PlannedRestart, 30, "peer cannot be reached"),
    warn(PlannedRestart, 30, "no leader"),
    warn(PlannedRestart, 20, "archiving failed; retrying").caused_by(&[r#""reason":"ClusterUnavailable""#]),
    // A member that stops waits only a second for its clients to disconnect.
    warn(PlannedRestart, 6, "client connections did not finish in time"),
    // A new member starts before the operator admits it, and a removed one says why it stops.
    warn(PlannedRestart, 20, "cluster bootstrap is waiting"),
    warn(PlannedRestart, 20, "waiting to join the cluster"),
    warn(PlannedRestart, 3, "this member has been removed from the cluster"),
    warn(PlannedRestart, 3, "the member has been permanently removed from the cluster"),
    // The operator reports what it repairs.
    event(Fault, 20, "MemberUnhealthy"),
    event(Fault, 20, "Start"),
    event(Fault, 10, "Remove"),
    // A fault interrupts a step, which the operator then repeats.
    event(Fault, 10, "Failed").caused_by(INTERRUPTIONS),
    event(Fault, 10, "AuthFailed").caused_by(INTERRUPTIONS),
    // Members that die during a reconcile leave some of its questions unanswered, so Ready is Unknown.
    event(Fault, 10, "StaleView"),
    // A restarted operator first says why the cluster is not ready.
    event(Fault, 1, "AuthPending"),
    event(Fault, 1, "ScalingIn"),
    // A pause makes links look broken.
    warn(Fault, 3, "another member can reach more members than this leader; giving up leadership"),
    // A volume that is lost while another member restarts costs the quorum until that member is back.
    event(Fault, 10, "Waiting").caused_by(&["voters remain; the state of"]),
    event(Fault, 10, "QuorumLost").caused_by(&["voters remain; the state of"]),
    // A member whose disk hangs says so, and hands over.
    warn(Fault, 5, "this member has stalled; sending its clients to the others"),
    warn(Fault, 10, "this member's storage is damaged, full or stalled; giving up leadership"),
    // It learns of its successor only when its disk returns, which can be after the transfer's timeout.
    warn(Fault, 10, "leadership transfer was not confirmed"),
    // A dial times out if either member is paused during it.
    warn(Fault, 5, "cannot open a connection to forward writes to peer"),
    // The leader repeats a compaction that a fault has interrupted.
    warn(Fault, 3, "auto compaction failed").caused_by(INTERRUPTIONS),
    // A member says that it has lost its data.
    warn(
        Fault,
        3,
        "the member directory was removed or never completed, so this member starts without data; if you meant to \
         restore a snapshot, stop the member, delete the data directory and restore again",
    ),
    error(Fault, 20, "member cannot start: its peers reject this data directory"),
];

/// A line of a log above the level `info`.
struct Warning<'a> {
    line: &'a str,
    /// Empty, like the message, if the line is neither JSON nor an event.
    level: String,
    message: String,
    /// The archiver reports a gap when it stores the segment, which can be a step after the gap has ended.
    end_of_gap: Option<Timestamp>,
}

impl Warning<'_> {
    fn parse(line: &str) -> Option<Warning<'_>> {
        let plain = Warning { line, level: String::new(), message: String::new(), end_of_gap: None };
        if let Ok(Value::Object(record)) = serde_json::from_str(line) {
            let field = |name: &str| record.get(name).and_then(Value::as_str).unwrap_or_default().to_owned();
            let level = field("level");
            let message = field("msg");
            let end_of_gap = if message == GAP { field("to").parse().ok() } else { None };
            let is_warning = !["debug", "info"].contains(&level.as_str());
            return is_warning.then_some(Warning { line, level, message, end_of_gap });
        }
        // An event reads `12:00:00 ! Reason note`.
        if let [_, "!", reason, ..] = Vec::from_iter(line.split_whitespace())[..] {
            return Some(Warning { level: EVENT.to_owned(), message: reason.to_owned(), ..plain });
        }
        let marks = [r#""level":"#, " ! ", "Warning", "Error:"];
        marks.iter().any(|mark| line.contains(mark)).then_some(plain)
    }
}

/// What the logs of one step should not contain.
#[derive(Debug, Default)]
pub(crate) struct Findings {
    pub panics: Vec<String>,
    pub warnings: Vec<String>,
}

/// The logs stay open, because the operator deletes the directory of a removed member.
#[derive(Default)]
pub(crate) struct Logs {
    files: BTreeMap<PathBuf, (File, Vec<u8>)>,
    /// The end of the last step with a restart or a fault.
    disturbed_until: Timestamp,
    /// What each program logged during the last step. The cause of a warning is often in another log.
    pub last_step: String,
    /// The highest count of each expected message, which shows how close a run came to the bounds.
    pub peaks: BTreeMap<&'static str, usize>,
}

impl Logs {
    pub(crate) fn follow(&mut self, path: &Path) {
        if let Ok(file) = File::open(path) {
            self.files.entry(path.to_owned()).or_insert((file, Vec::new()));
        }
    }

    /// Returns the panics and the unexpected warnings since the last call.
    pub(crate) fn take_findings(&mut self, disturbance: Disturbance) -> Findings {
        let mut findings = Findings::default();
        self.last_step.clear();
        for (path, text) in self.read_new_lines() {
            self.last_step += &format!("--- {}\n{text}", path.display());
            let Findings { panics, warnings } = self.examine(&text, disturbance);
            let locate = |finding| format!("{disturbance:?}: {}: {finding}", path.display());
            findings.panics.extend(panics.into_iter().map(locate));
            findings.warnings.extend(warnings.into_iter().map(locate));
        }
        if disturbance > Disturbance::None {
            self.disturbed_until = Timestamp::now();
        }
        findings
    }

    /// Returns the complete lines that each log has gained.
    fn read_new_lines(&mut self) -> Vec<(PathBuf, String)> {
        let mut texts = Vec::new();
        for (path, (file, unread)) in &mut self.files {
            file.read_to_end(unread).unwrap();
            if let Some(last) = unread.iter().rposition(|byte| *byte == b'\n') {
                let text = String::from_utf8_lossy(unread.drain(..=last).as_slice()).into_owned();
                texts.push((path.clone(), text));
            }
        }
        texts
    }

    /// Examines what one program has logged in one step.
    fn examine(&mut self, text: &str, disturbance: Disturbance) -> Findings {
        let (panics, others): (Vec<_>, Vec<_>) = text.lines().partition(|line| line.contains("panic"));
        let mut warnings = Vec::new();
        let mut counts = [0; EXPECTED.len()];
        for warning in others.into_iter().filter_map(Warning::parse) {
            let is_late = warning.end_of_gap.is_some_and(|end| end <= self.disturbed_until);
            let explains = |expected: &Expected| expected.after <= disturbance || is_late;
            match EXPECTED.iter().position(|expected| expected.matches(&warning) && explains(expected)) {
                Some(index) => counts[index] += 1,
                None => warnings.push(warning.line.to_owned()),
            }
        }
        for (Expected { message, count_max, .. }, count) in EXPECTED.iter().zip(counts) {
            if count > *count_max {
                warnings
                    .push(format!("{message:?} appears {count} times, but at most {count_max} are expected"));
            }
            if count > self.peaks.get(message).copied().unwrap_or_default() {
                self.peaks.insert(message, count);
            }
        }
        Findings { panics: panics.into_iter().map(str::to_owned).collect(), warnings }
    }
}

const NO_LEADER: &str = "{\"level\":\"warn\",\"msg\":\"no leader\",\"term\":\"3\"}\n";

fn count_warnings(text: &str, disturbance: Disturbance) -> usize {
    Logs::default().examine(text, disturbance).warnings.len()
}

#[test]
fn a_warning_is_expected_only_after_its_disturbance() {
    assert_eq!(count_warnings(NO_LEADER, Disturbance::None), 1);
    assert_eq!(count_warnings(NO_LEADER, PlannedRestart), 0);
    assert_eq!(count_warnings(NO_LEADER, Fault), 0);
}

#[test]
fn level_message_and_cause_must_match() {
    for (line, count) in [
        (r#"{"level":"info","msg":"leader elected"}"#, 0),
        (r#"{"level":"error","msg":"no leader"}"#, 1),
        (r#"{"level":"warn","msg":"no leader, ever"}"#, 1),
        (r#"{"level":"warn","msg":"cannot revoke","error":"no leader"}"#, 1),
        (r#"{"level":"warn","msg":"no leader""#, 1),
        (r#"{"level":"warn","msg":"auto compaction failed","error":"leader changed"}"#, 0),
        (r#"{"level":"warn","msg":"auto compaction failed","error":"request is too large"}"#, 1),
        ("12:00:00   Start          start db-1", 0),
        ("12:00:00 ! Failed         promote db-3: etcdserver: no leader", 0),
        ("12:00:00 ! Failed         promote db-3: etcdserver: permission denied", 1),
        ("12:00:00 ! Halted         no leader", 1),
        ("Error: no leader", 1),
    ] {
        assert_eq!(count_warnings(line, Fault), count, "{line}");
    }
}

#[test]
fn an_expected_warning_has_a_bound() {
    assert_eq!(count_warnings(&NO_LEADER.repeat(30), Fault), 0);
    assert_eq!(count_warnings(&NO_LEADER.repeat(31), Fault), 1);
}

#[test]
fn a_panic_is_never_expected() {
    for line in [
        "thread 'main' panicked at src/lib.rs:1:1: no leader",
        r#"{"level":"error","msg":"stopping the member after a panic; please report this bug","cause":"no leader"}"#,
        r#"{"level":"warn","msg":"no leader","reason":"task 7 panicked"}"#,
        "12:00:00 ! Failed         task 7 panicked with message \"no leader\"",
    ] {
        assert_eq!(Logs::default().examine(line, Fault).panics, [line]);
    }
}

#[test]
fn a_gap_may_be_reported_after_the_step_that_caused_it() {
    let mut logs = Logs { disturbed_until: "2026-01-01T00:00:05Z".parse().unwrap(), ..Logs::default() };
    let gap = |second| format!(r#"{{"level":"warn","msg":"{GAP}","to":"2026-01-01T00:00:0{second}Z"}}"#);
    assert_eq!(logs.examine(&gap(4), Disturbance::None).warnings.len(), 0);
    assert_eq!(logs.examine(&gap(6), Disturbance::None).warnings.len(), 1);
}
