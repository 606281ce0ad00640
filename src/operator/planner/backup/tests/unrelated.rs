//! The warning about unrelated histories, and its acknowledgment.

use kvorum_api::{KvorumBackup, KvorumBackupSchedule};
use kvorum_core::transfer::{ArchiveStatus, HistorySummary, UnrelatedHistories};

use super::*;
use crate::backup::archive::ObservedArchiver;
use crate::backup::schedule::{ObservedSchedule, plan};
use crate::backup::unrelated::{HISTORIES_KNOWN, unacknowledged};
use crate::backup::unrelated_status;

fn report(ids: &[&str]) -> UnrelatedHistories {
    let listed = ids.iter().map(|id| HistorySummary { id: (*id).to_owned(), ..Default::default() }).collect();
    UnrelatedHistories { listed, count: ids.len(), open_role: None }
}

struct Fixture {
    schedule: KvorumBackupSchedule,
    backups: Vec<KvorumBackup>,
    archived: Option<UnrelatedHistories>,
}

impl Fixture {
    fn new() -> Self {
        let schedule = resource(json!({ "schedule": "@yearly", "immediate": false, "archive": {} }));
        Self { schedule, backups: Vec::new(), archived: None }
    }

    fn back_up(&mut self, time: &str, ids: Option<&[&str]>) {
        let unrelated = ids.map(|ids| unrelated_status(&report(ids), at(time)));
        let status =
            json!({ "phase": "Succeeded", "completionTime": at(time), "unrelatedHistories": unrelated });
        self.backups = vec![KvorumBackup { status: parse(status), ..resource(json!({})) }];
    }

    /// Returns the Warnings. Checks that another reconcile changes nothing, and that backups stay scheduled.
    fn step(&mut self, time: &str, expected: &str) -> Vec<String> {
        let pods = &[pod("a", running())];
        let status = ArchiveStatus { unrelated: self.archived.clone(), ..Default::default() };
        let [first, second] = [(); 2].map(|()| {
            let plan = plan(&ObservedSchedule {
                schedule: &self.schedule,
                cluster: &ClusterState::Serving,
                backups: &self.backups,
                rejection: None,
                archiver: ObservedArchiver { pods, status: Some(&status), ..Default::default() },
                drill: Default::default(),
                readers: Default::default(),
                now: at(time),
            });
            self.schedule.status = parse(json!(plan.status));
            plan
        });
        assert_eq!((&second.status, second.events.len()), (&first.status, 0));
        assert_eq!(summary(&first.status.conditions, HISTORIES_KNOWN), expected);
        assert_eq!(summary(&first.status.conditions, "Ready"), "True Scheduled");
        first.events.into_iter().filter(|event| event.warning).map(|event| event.note).collect()
    }
}

#[test]
fn each_unrelated_history_warns_until_it_is_acknowledged_or_deleted() {
    let mut db = Fixture::new();
    db.step("10:30:00", "Unknown NotChecked");
    db.back_up("10:31:00", Some(&["a"]));
    assert!(
        matches!(&db.step("10:31:00", "False UnrelatedHistory")[..], [note] if note.contains(r#": "a"."#))
    );
    db.backups.clear();
    assert!(db.step("10:32:00", "False UnrelatedHistory").is_empty());
    db.schedule.spec.acknowledged_histories.push("a".into());
    assert!(db.step("10:33:00", "True Acknowledged").is_empty());

    for (ids, named) in [(&["b", "a"][..], r#": "b"."#), (&["c", "b", "a"], r#": "c", "b"."#)] {
        db.back_up("11:00:00", Some(ids));
        assert!(matches!(&db.step("11:00:00", "False UnrelatedHistory")[..], [note] if note.contains(named)));
    }
    db.back_up("12:00:00", Some(&[]));
    db.step("12:00:00", "True NoUnrelatedHistory");
}

#[test]
fn a_missing_report_neither_clears_a_warning_nor_confirms_the_store() {
    for (ids, before, after) in [
        (&["a"][..], "False UnrelatedHistory", "False UnrelatedHistory"),
        (&[], "True NoUnrelatedHistory", "Unknown NotReported"),
    ] {
        let mut db = Fixture::new();
        db.back_up("10:31:00", Some(ids));
        db.step("10:31:00", before);
        db.back_up("11:00:00", None);
        db.step("11:00:00", after);
    }
}

#[test]
fn the_archiver_overrules_an_old_backup_but_not_a_recent_one() {
    let mut db = Fixture::new();
    db.archived = Some(report(&[]));
    db.back_up("10:31:00", Some(&["a"]));
    db.step("10:31:00", "False UnrelatedHistory");
    db.step("10:41:00", "True NoUnrelatedHistory");
    db.archived = None;
    db.step("10:42:00", "True NoUnrelatedHistory");
    db.archived = Some(report(&["b"]));
    assert_eq!(db.step("10:43:00", "False UnrelatedHistory").len(), 1);
}

#[test]
fn a_report_about_another_store_is_ignored() {
    let mut db = Fixture::new();
    db.back_up("10:31:00", Some(&["a"]));
    db.schedule.spec.store.url = Some("s3://other".into());
    db.step("10:31:00", "Unknown NotChecked");
}

#[test]
fn histories_beyond_the_list_need_acknowledgment_too() {
    let status = unrelated_status(&UnrelatedHistories { count: 3, ..report(&["c", "b"]) }, at("10:30:00"));
    for (acknowledged, expected) in [("", 3), ("b c", 1), ("a b c", 0), ("a b deleted", 1)] {
        let acknowledged: Vec<_> = acknowledged.split_whitespace().map(str::to_owned).collect();
        assert_eq!(unacknowledged(&status, &acknowledged).count, expected, "{acknowledged:?}");
    }
}

#[test]
fn an_open_role_warns_with_its_command_until_it_is_declared() {
    let mut db = Fixture::new();
    let open_role = Some(kvorum_core::transfer::OpenRole {
        history: "b".into(),
        original: "a".into(),
        ..Default::default()
    });
    db.archived = Some(UnrelatedHistories { open_role, ..report(&[]) });
    db.schedule.spec.acknowledged_histories = vec!["a".into(), "b".into()];
    let notes = db.step("10:31:00", "False RoleUndeclared");
    assert!(notes[0].contains("`kvorumctl backup declare b --replace --store=s3://"), "{notes:?}");
    db.archived = Some(report(&[]));
    db.step("10:32:00", "True NoUnrelatedHistory");
}

#[test]
fn an_undeclared_cluster_gets_the_plugins_command_unless_it_is_acknowledged_or_only_shares_the_schedule() {
    use kvorum_core::transfer::{Doubt, OpenRole};
    for (doubt, acknowledged, expected) in [
        (Doubt::Source, "", "False RoleUndeclared"),
        (Doubt::Source, "a", "True Acknowledged"),
        (Doubt::Replaced, "a", "False RoleUndeclared"),
        (Doubt::Schedule, "", "False UnrelatedHistory"),
    ] {
        let mut db = Fixture::new();
        let open_role =
            Some(OpenRole { history: "b".into(), original: "a".into(), doubt, token: "t".into() });
        db.archived = Some(UnrelatedHistories { open_role, ..report(&["a"]) });
        db.schedule.spec.acknowledged_histories = vec![acknowledged.into()];
        let notes = db.step("10:31:00", expected).concat();
        assert_eq!(
            notes.contains("`kubectl kvorum declare db --replace --schedule="),
            expected.ends_with("Undeclared")
        );
        let published = db.schedule.status.unwrap().unrelated_histories.unwrap();
        let alerting = crate::backup::unrelated::count_open(&published, &[acknowledged.into()]);
        assert_eq!(alerting, i64::from(expected.starts_with("False")));
    }
}
