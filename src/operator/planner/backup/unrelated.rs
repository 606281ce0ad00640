//! Warns about histories in a schedule's store that its cluster does not continue.
//!
//! They usually mean that a lost cluster was recreated empty, or that two clusters share a prefix. Each backup and the
//! archiver report them. The warning lasts until `spec.acknowledgedHistories` has every ID, or the data is deleted.
//!
//! The same reports name a history that may be a copy, or that still saves after it was replaced. That warning comes first,
//! and lasts until its role is declared. The schedule stays Ready meanwhile, so that no GitOps sync hangs.

use std::cmp::Reverse;

use jiff::{SignedDuration, Timestamp};
use kube::ResourceExt;
use kvorum_api::ConditionStatus::{False, True, Unknown};
use kvorum_api::{KvorumBackupSchedule, KvorumBackupStatus, OpenRole, RoleDoubt, UnrelatedHistories};
use kvorum_core::transfer::{self, Doubt};

use super::schedule::SchedulePlan;
use super::{Cause, condition, to_i64, unrelated_status};
use crate::reported::BackupReason;

pub const HISTORIES_KNOWN: &str = "HistoriesKnown";

/// The reason of an unknown condition before the first backup.
pub const NOT_CHECKED: &str = BackupReason::NotChecked.name();

/// The archiver lists the store only now and then. For this long, a backup may know more than it does.
const ARCHIVER_REPORT_AGE_MAX: SignedDuration = SignedDuration::from_mins(10);

/// The unrelated histories that the user has not acknowledged.
pub struct Unacknowledged<'a> {
    pub ids: Vec<&'a str>,
    /// Also counts those that are too old to be listed.
    pub count: i64,
}

pub fn unacknowledged<'a>(report: &'a UnrelatedHistories, acknowledged: &[String]) -> Unacknowledged<'a> {
    let listed = || report.newest.iter().map(|history| &history.id);
    let ids: Vec<_> = listed().filter(|id| !acknowledged.contains(id)).map(String::as_str).collect();
    // An acknowledged ID that is not listed stands for an older history. A new history is always listed.
    let older = acknowledged.iter().filter(|id| !listed().any(|listed| listed == *id)).count();
    let omitted = (report.count - to_i64(report.newest.len() + older)).max(0);
    Unacknowledged { count: to_i64(ids.len()) + omitted, ids }
}

/// Returns the number of histories that keep `HistoriesKnown` false. An open role counts even if none is unrelated.
pub fn count_open(report: &UnrelatedHistories, acknowledged: &[String]) -> i64 {
    let has_open_role = report.open_role.as_ref().is_some_and(|role| needs_declaration(role, acknowledged));
    unacknowledged(report, acknowledged).count.max(has_open_role.into())
}

/// `backup` is the newest one that succeeded in the schedule's current store.
pub(super) fn plan(
    schedule: &KvorumBackupSchedule,
    backup: Option<&KvorumBackupStatus>,
    archiver: Option<&transfer::UnrelatedHistories>,
    plan: &mut SchedulePlan,
    now: Timestamp,
) {
    let saved = backup.and_then(|backup| backup.unrelated_histories.as_ref());
    let published = &mut plan.status.unrelated_histories;
    let current = match archiver {
        Some(archiver) => Some(merge(unrelated_status(archiver, now), saved, now)),
        None => saved
            .filter(|saved| published.as_ref().is_none_or(|old| saved.update_time >= old.update_time))
            .cloned(),
    };
    if let Some(current) = current
        && published.as_ref().is_none_or(|old| {
            (old.count, &old.newest, &old.open_role) != (current.count, &current.newest, &current.open_role)
        })
    {
        *published = Some(current);
    }
    let is_unreported = backup.is_some() && saved.is_none() && archiver.is_none();
    let open = published
        .as_ref()
        .map(|report| (report.count, unacknowledged(report, &schedule.spec.acknowledged_histories)));
    let open_role = published.as_ref().and_then(|report| report.open_role.as_ref());
    let open_role = open_role.filter(|role| needs_declaration(role, &schedule.spec.acknowledged_histories));
    let (result, cause) = match open {
        _ if let Some(role) = open_role => (False, open_role_warning(schedule, role)),
        Some((_, open)) if open.count > 0 => (False, warning(schedule, &open)),
        _ if is_unreported => {
            let message = "The last backup did not check the store for unrelated histories; it needs \
                 permission to list the store";
            (Unknown, Cause::new(BackupReason::NotReported, message))
        }
        None => {
            (Unknown, Cause::new(NOT_CHECKED, "The first backup checks the store for unrelated histories"))
        }
        Some((0, _)) => {
            (True, Cause::new(BackupReason::NoUnrelatedHistory, "The store has no unrelated history"))
        }
        Some(_) => (
            True,
            Cause::new(
                BackupReason::Acknowledged,
                "Every unrelated history is in spec.acknowledgedHistories",
            ),
        ),
    };
    // Another history changes only the message, and needs its own Warning.
    let previous = condition::find(&plan.status.conditions, HISTORIES_KNOWN);
    if result == False && previous.is_some_and(|previous| previous.message != cause.message) {
        plan.events.push(cause.event(true));
    }
    plan.report(HISTORIES_KNOWN, result, &cause, now);
}

/// Adds the histories that only a recent backup has seen.
fn merge(
    mut report: UnrelatedHistories,
    saved: Option<&UnrelatedHistories>,
    now: Timestamp,
) -> UnrelatedHistories {
    let is_recent =
        |saved: &&UnrelatedHistories| now.duration_since(saved.update_time.0) < ARCHIVER_REPORT_AGE_MAX;
    let Some(saved) = saved.filter(is_recent) else { return report };
    for history in &saved.newest {
        if report.newest.iter().all(|known| known.id != history.id) {
            report.newest.push(history.clone());
        }
    }
    report.open_role = report.open_role.or_else(|| saved.open_role.clone());
    report.newest.sort_by_key(|history| Reverse(history.time.0));
    report.count = report.count.max(saved.count).max(to_i64(report.newest.len()));
    report
}

/// A cluster without the other history's data is reported as unrelated, because a restore may be the answer.
fn needs_declaration(role: &OpenRole, acknowledged: &[String]) -> bool {
    match role.doubt {
        RoleDoubt::Schedule => false,
        // The next backup records an acknowledgment, unless it runs Kvorum 0.7.
        RoleDoubt::Source => role.token.is_empty() || !acknowledged.contains(&role.original),
        RoleDoubt::Replaced => true,
    }
}

/// Returns the report as `kvorumctl` words it.
pub fn reported_role(role: &OpenRole) -> transfer::OpenRole {
    let OpenRole { history, original, doubt, token } = role.clone();
    let doubt = match doubt {
        RoleDoubt::Source => Doubt::Source,
        RoleDoubt::Schedule => Doubt::Schedule,
        RoleDoubt::Replaced => Doubt::Replaced,
    };
    transfer::OpenRole { history, original, doubt, token }
}

fn open_role_warning(schedule: &KvorumBackupSchedule, role: &OpenRole) -> Cause {
    let role = reported_role(role);
    if !role.token.is_empty() {
        let (cluster, name) = (&schedule.spec.cluster_name, schedule.name_any());
        let message = format!(
            "In the store, {}, so a restore may have to ask which one is production. If {} is production, run `kubectl \
             kvorum declare {cluster} --replace --schedule={name} -n {}`. Otherwise run that with --copy in place of --replace",
            role.cause(),
            role.history,
            schedule.namespace().unwrap_or_default()
        );
        return Cause::new(BackupReason::RoleUndeclared, message);
    }
    let store = &schedule.spec.store;
    let settings =
        [("store", &store.url), ("store-endpoint", &store.endpoint), ("store-region", &store.region)];
    let quoter = shlex::Quoter::new().allow_nul(true);
    let flag = |name, value: &String| Some(format!(" --{name}={}", quoter.quote(value).ok()?));
    let mut flags: String =
        settings.into_iter().filter_map(|(name, value)| flag(name, value.as_ref()?)).collect();
    let mut place = "with the store's credentials";
    if store.url.is_none() {
        flags = " --store=DIRECTORY".to_owned();
        place = "in a Pod that mounts the store's PVC";
    }
    Cause::new(
        BackupReason::RoleUndeclared,
        format!("In the store, {}. Run it {place}", role.describe(&flags)),
    )
}

fn warning(schedule: &KvorumBackupSchedule, open: &Unacknowledged) -> Cause {
    let mut names: Vec<_> = open.ids.iter().map(|id| format!("{id:?}")).collect();
    let omitted = open.count - to_i64(names.len());
    names.extend((omitted > 0).then(|| format!("{omitted} older (see `kvorumctl backup list`)")));
    let command = open.ids.first().map(|id| {
        let (cluster, name) = (&schedule.spec.cluster_name, schedule.name_any());
        let namespace = schedule.namespace().unwrap_or_default();
        format!(" with `kubectl kvorum restore {cluster} --in-place --schedule={name} --history={id} -n {namespace}`")
    });
    let message = format!(
        "The store has histories that this cluster does not continue: {}. If the cluster was recreated empty, \
         restore its data{}. If you expect them, add their IDs to spec.acknowledgedHistories",
        names.join(", "),
        command.unwrap_or_default()
    );
    Cause::new(BackupReason::UnrelatedHistory, message)
}
