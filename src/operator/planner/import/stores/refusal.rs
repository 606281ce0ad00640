//! Explains why a cluster does not start empty, and gives the two ways on: restore, or start empty.

use kvorum_api::{ConditionReason, StoreCheck};
use serde_json::json;

use super::findings::{Findings, Obstacle, offered_history, optional_source};
use crate::condition::bounded;
use crate::helper::short_hash;
use crate::import::kubectl::{annotate, or_patch};
use crate::names::CONFIRM;
use crate::observed::{Observed, Schedule};

/// A decision that the check leaves to the user.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct StoreRefusal {
    pub(crate) reason: ConditionReason,
    /// What was found.
    pub(crate) detail: String,
    /// The two ways on.
    pub(crate) advice: String,
    /// The value of [`CONFIRM`] that starts the cluster empty.
    pub(crate) token: String,
}

/// Returns `None` if nothing that has been read so far is an obstacle.
pub(super) fn refusal(
    observed: &Observed,
    check: &StoreCheck,
    findings: &Findings<'_>,
) -> Option<StoreRefusal> {
    let obstacle = findings.obstacles.first()?;
    let token = token(observed, check, findings);
    let confirm = format!("to start empty, {}", annotate(observed, CONFIRM, &token));
    let (reason, detail, advice) = match obstacle {
        Obstacle::Histories { schedule, ids } => {
            let history = offered_history(observed, schedule)?;
            let others = match ids.len() {
                1 => String::new(),
                count => format!(" and {} more", count - 1),
            };
            let detail = format!(
                "the store of KvorumBackupSchedule {} has the history {history}{others}, so the cluster does not \
                 start empty",
                schedule.name
            );
            let restore = match optional_source(observed) {
                None => format!("to restore it, {}", add_source(observed, schedule, None)),
                // The source has found no backup, so the history is from another schedule or from none.
                Some(_) => format!(
                    "to restore it once, without changing the manifest in Git, {}",
                    add_source(observed, schedule, Some(history))
                ),
            };
            let both = format!("{restore}; to start empty, {}", acknowledge(observed, schedule, ids));
            // One patch cannot answer for several stores, and a truncated one would not run.
            let is_enough = findings.obstacles.len() == 1 && bounded(&both) == both;
            (
                ConditionReason::BackupsExist,
                detail,
                if is_enough { both } else { format!("{restore}; {confirm}") },
            )
        }
        Obstacle::Unreadable { schedule, problem } => {
            let store = match schedule {
                Some(schedule) => format!("the store of KvorumBackupSchedule {}", schedule.name),
                None => "the backup store".to_owned(),
            };
            let detail =
                format!("{store} cannot be read, so the cluster does not start empty: {problem:.500}");
            let restore = match schedule.filter(|_| optional_source(observed).is_none()) {
                Some(schedule) => {
                    format!("to restore from it then, {}", add_source(observed, schedule, None))
                }
                None => "it restores if the source in spec.bootstrap.restore has a backup".to_owned(),
            };
            let advice =
                format!("make the store readable, and the operator reads it again; {restore}; {confirm}");
            (ConditionReason::StoreUnreadable, detail, advice)
        }
        Obstacle::Missing { selection } => (
            ConditionReason::StoreUnreadable,
            format!(
                "spec.bootstrap.restore selects {selection:.300}, but its store has no backup, so the cluster does not \
                 start empty"
            ),
            format!("to restore, correct the store in spec.bootstrap.restore; {confirm}"),
        ),
    };
    Some(StoreRefusal { reason, detail, advice, token })
}

/// The token fits only this check of this resource, and no history that is found later.
fn token(observed: &Observed, check: &StoreCheck, findings: &Findings<'_>) -> String {
    let histories = findings.obstacles.iter().filter_map(|obstacle| match obstacle {
        Obstacle::Histories { ids, .. } => Some(ids),
        Obstacle::Unreadable { .. } | Obstacle::Missing { .. } => None,
    });
    let subject = json!([observed.cluster.uid, check.start_time, histories.collect::<Vec<_>>()]);
    format!("empty-{}", short_hash(&subject.to_string()))
}

fn add_source(observed: &Observed, schedule: &Schedule, history: Option<&str>) -> String {
    let mut source = json!({ "schedule": { "name": schedule.name } });
    match history {
        Some(id) => source["history"] = json!(id),
        None => source["ifAvailable"] = json!(true),
    }
    let patch = json!([{ "op": "add", "path": "/spec/bootstrap/restore", "value": source }]);
    let command = or_patch(observed, &format!("kvc {}", observed.cluster.name), &patch);
    format!("set spec.bootstrap.restore to {source}{command}")
}

fn acknowledge(observed: &Observed, schedule: &Schedule, ids: &[&str]) -> String {
    let all: Vec<_> = schedule.acknowledged.iter().map(String::as_str).chain(ids.iter().copied()).collect();
    let patch = json!({ "spec": { "acknowledgedHistories": all } });
    let command = or_patch(observed, &format!("kvbs {}", schedule.name), &patch);
    format!("add {} to the schedule's spec.acknowledgedHistories{command}", json!(ids))
}
