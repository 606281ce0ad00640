//! The archiver's Pod, condition and window.

use kvorum_api::KvorumBackupSchedule;
use kvorum_core::transfer::{ArchiveStatus, FailureReason, Window};

use super::*;
use crate::backup::archive::ObservedArchiver;
use crate::backup::schedule::{ObservedSchedule, SchedulePlan, plan};

struct Fixture {
    schedule: KvorumBackupSchedule,
    cluster: ClusterState,
    pods: Vec<Pod>,
    status: Option<ArchiveStatus>,
}

impl Fixture {
    fn new() -> Self {
        let schedule = resource(json!({ "schedule": "@daily", "suspend": true, "archive": {} }));
        Self { schedule, cluster: ClusterState::Serving, pods: vec![pod("a", running())], status: None }
    }

    fn step(&mut self, time: &str, expected: &str) -> SchedulePlan {
        let Self { schedule, cluster, pods, status } = &*self;
        let archiver = ObservedArchiver {
            pods,
            desired_hash: Some("current"),
            status: status.as_ref(),
            rejection: None,
        };
        let plan = plan(&ObservedSchedule {
            schedule,
            cluster,
            backups: &[],
            rejection: None,
            archiver,
            now: at(time),
        });
        assert_eq!(summary(&plan.status.conditions, "Archiving"), expected);
        self.schedule.status = parse(json!(plan.status));
        plan
    }
}

#[test]
fn the_status_changes_rarely_and_not_at_all_while_idle_or_retrying() {
    let mut db = Fixture::new();
    let mut archive_to = |end_revision, time| {
        let window =
            Window { start_revision: 1, start_time: at("10:30:00.2"), end_revision, end_time: at(time) };
        db.status = Some(ArchiveStatus { window: Some(window), ..ArchiveStatus::default() });
        db.step(time, "True Archiving").status
    };
    let first = archive_to(5, "10:30:10.9");
    let window = first.recoverable_window.clone().unwrap();
    assert_eq!([window.first_time.0, window.last_time.0], [at("10:30:01"), at("10:30:10")]);
    assert_eq!(archive_to(9, "10:30:39"), first);
    let second = archive_to(9, "10:30:40");
    assert_eq!(second.recoverable_window.as_ref().unwrap().last_revision, 9);
    assert_eq!(archive_to(9, "12:00:00"), second);

    db.step("12:03:00", "False ArchiveLagging");
    let [once, twice] = ["request 1", "request 2"].map(|message| {
        db.status.as_mut().unwrap().error = Some(FailureReason::StoreUnavailable.error(message));
        db.step("12:04:00", "False StoreUnavailable").status
    });
    assert_eq!(once, twice);
}

#[test]
fn the_old_archiver_runs_until_its_replacement_does() {
    let mut db = Fixture::new();
    db.pods[0].metadata.annotations = None;
    let plan = db.step("10:30:00", "Unknown Starting");
    assert!(plan.create_archiver && plan.delete_pods.is_empty());
    db.pods.push(pod("b", image_missing()));
    let plan = db.step("10:30:05", "False ImageUnavailable");
    assert!(!plan.create_archiver && plan.delete_pods.is_empty());
    db.pods[1] = pod("b", running());
    assert_eq!(db.step("10:31:00", "Unknown ArchiverUnreachable").delete_pods, ["a"]);
}

#[test]
fn an_evicted_archiver_is_replaced_but_not_in_a_tight_loop() {
    let mut db = Fixture::new();
    db.pods[0].status = parse(json!({ "phase": "Failed", "reason": "Evicted" }));
    assert!(!db.step("10:30:01", "False PodFailed").create_archiver);
    let plan = db.step("10:30:30", "Unknown Starting");
    assert!(plan.create_archiver && plan.delete_pods == ["a"]);
}

#[test]
fn the_archiver_outlasts_an_outage_but_not_its_cluster() {
    let mut db = Fixture::new();
    db.cluster = ClusterState::Unavailable(Cause::new("ClusterUnavailable", ""));
    assert!(db.step("10:31:00", "False ClusterUnavailable").delete_pods.is_empty());
    db.cluster = ClusterState::of("db", None);
    assert_eq!(db.step("10:32:00", "False ClusterNotFound").delete_pods, ["a"]);
}
