//! The warnings of the members, the operator and the archiver, and the few that are expected.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::Read;
use std::path::{Path, PathBuf};

use jiff::Timestamp;

/// What a step has done to the cluster. Each level allows the warnings of the lower ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Disturbance {
    None,
    PlannedRestart,
    Fault,
}

/// From which level on each text is expected.
const EXPECTED: &[(Disturbance, &[&str])] = &[
    // A busy machine slows requests.
    (Disturbance::None, &["request stats", "apply request took too long"]),
    // The runaway reaches its limits.
    (Disturbance::None, &["! TenantNearlyFull "]),
    // A gap in time stays if a new process has not yet measured the clocks of its peers.
    (Disturbance::PlannedRestart, &["fell behind"]),
    // A member stops or starts, so its peers and the archiver lose their connections.
    (
        Disturbance::PlannedRestart,
        &[
            "lost connection to peer",
            "peer cannot be reached",
            "no leader",
            r#"retrying","reason":"ClusterUnavailable"#,
        ],
    ),
    // A member that stops waits only a second for its clients to disconnect.
    (Disturbance::PlannedRestart, &["client connections did not finish in time"]),
    // A new member starts before the operator admits it, and a removed one says why it stops.
    (
        Disturbance::PlannedRestart,
        &["cluster bootstrap is waiting", "waiting to join", "removed from the cluster"],
    ),
    // The operator reports what it repairs.
    (Disturbance::Fault, &["! MemberUnhealthy ", "! Start ", "! Remove "]),
    // A fault interrupts a step, which the operator then repeats.
    (Disturbance::Fault, &["! Failed ", "! AuthFailed "]),
    // Members that die during a reconcile leave some of its questions unanswered, so Ready is Unknown.
    (Disturbance::Fault, &["! StaleView "]),
    // A restarted operator first says why the cluster is not ready.
    (Disturbance::Fault, &["! AuthPending ", "! ScalingIn "]),
    // A pause makes links look broken.
    (Disturbance::Fault, &["can reach more members than this leader"]),
    // A volume that is lost while another member restarts costs the quorum until that member is back.
    (Disturbance::Fault, &["voters remain; the state of"]),
    // A member whose disk hangs says so, and hands over.
    (Disturbance::Fault, &["this member has stalled", "stalled; giving up leadership", "slow fdatasync"]),
    // It learns of its successor only when its disk returns, which can be after the transfer's timeout.
    (Disturbance::Fault, &["leadership transfer was not confirmed"]),
    // A dial times out if either member is paused during it.
    (Disturbance::Fault, &["cannot open a connection to forward writes"]),
    // The leader repeats a compaction that a fault has interrupted.
    (Disturbance::Fault, &["auto compaction failed"]),
    // A member says that it has lost its data.
    (Disturbance::Fault, &["this member starts without data", r#""DataLost""#]),
];

/// The logs stay open, because the operator deletes the directory of a removed member.
#[derive(Default)]
pub(crate) struct Logs {
    files: BTreeMap<PathBuf, (File, Vec<u8>)>,
    /// The end of the last step with a restart or a fault.
    disturbed_until: Timestamp,
    /// What each program logged during the last step. The cause of a warning is often in another log.
    pub last_step: String,
}

impl Logs {
    pub(crate) fn follow(&mut self, path: &Path) {
        if let Ok(file) = File::open(path) {
            self.files.entry(path.to_owned()).or_insert((file, Vec::new()));
        }
    }

    /// Returns the unexpected warnings since the last call.
    pub(crate) fn take_unexpected(&mut self, disturbance: Disturbance) -> Vec<String> {
        let mut found = Vec::new();
        self.last_step.clear();
        for (path, (file, unread)) in &mut self.files {
            file.read_to_end(unread).unwrap();
            let end = unread.iter().rposition(|byte| *byte == b'\n').map_or(0, |last| last + 1);
            let text = String::from_utf8_lossy(unread.drain(..end).as_slice()).into_owned();
            if !text.is_empty() {
                self.last_step += &format!("--- {}\n{text}", path.display());
            }
            let lines = text.lines().filter(|line| is_warning(line) && !is_expected(line, disturbance));
            let lines = lines.filter(|line| end_of_gap(line).is_none_or(|end| end > self.disturbed_until));
            found.extend(lines.map(|line| format!("{disturbance:?}: {}: {line}", path.display())));
        }
        if disturbance > Disturbance::None {
            self.disturbed_until = Timestamp::now();
        }
        found
    }
}

/// The archiver reports a gap when it stores the segment, which can be a step later.
fn end_of_gap(line: &str) -> Option<Timestamp> {
    let record: serde_json::Value =
        serde_json::from_str(line).ok().filter(|_| line.contains("fell behind"))?;
    record["to"].as_str()?.parse().ok()
}

fn is_warning(line: &str) -> bool {
    let marks = [
        r#""level":"warn""#,
        r#""level":"error""#,
        r#""level":"fatal""#,
        " ! ",
        "Warning",
        "Error:",
        "panicked",
    ];
    marks.iter().any(|mark| line.contains(mark))
}

fn is_expected(line: &str, disturbance: Disturbance) -> bool {
    let mut texts = EXPECTED.iter().filter(|(from, _)| *from <= disturbance).flat_map(|(_, texts)| *texts);
    texts.any(|text| line.contains(text))
}
