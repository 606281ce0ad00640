//! The archiver's Pod, condition and window.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::ResourceExt;
use kvorum_api::KvorumBackupSchedule;
use kvorum_core::transfer::{ArchiveStatus, FailureReason, Gap, Window};

use super::*;
use crate::backup::archive::ObservedArchiver;
use crate::backup::pod::SECRETS_HASH;
use crate::backup::schedule::{ObservedSchedule, SchedulePlan, plan};

struct Fixture {
    schedule: KvorumBackupSchedule,
    cluster: ClusterState,
    pods: Vec<Pod>,
    status: Option<ArchiveStatus>,
    secrets_hash: Option<&'static str>,
}

impl Fixture {
    fn new() -> Self {
        let schedule = resource(json!({ "schedule": "@daily", "suspend": true, "archive": {} }));
        Self {
            schedule,
            cluster: ClusterState::Serving,
            pods: vec![pod("a", running())],
            status: None,
            secrets_hash: None,
        }
    }

    fn step(&mut self, time: &str, expected: &str) -> SchedulePlan {
        let Self { schedule, cluster, pods, status, secrets_hash } = &*self;
        let archiver = ObservedArchiver {
            pods,
            desired_hash: Some("current"),
            secrets_hash: *secrets_hash,
            status: status.as_ref(),
            rejection: None,
        };
        let plan = plan(&ObservedSchedule {
            schedule,
            cluster,
            backups: &[],
            rejection: None,
            archiver,
            drill: Default::default(),
            readers: Default::default(),
            now: at(time),
        });
        assert_eq!(summary(&plan.status.conditions, "Archiving"), expected);
        self.schedule.status = parse(json!(plan.status));
        plan
    }
}

fn archived_until(time: &str) -> Option<ArchiveStatus> {
    let window =
        Window { start_revision: 1, start_time: at("10:30:00"), end_revision: 9, end_time: at(time) };
    Some(ArchiveStatus { window: Some(window), history: "h".into(), ..ArchiveStatus::default() })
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

#[test]
fn a_new_gap_is_published_at_once_and_rounds_outward() {
    let mut db = Fixture::new();
    db.status = archived_until("10:31:00");
    db.step("10:31:00", "True Archiving");
    let gap =
        Gap { start_time: at("10:30:10.9"), end_time: at("10:30:40.1"), start_revision: 2, end_revision: 5 };
    db.status.as_mut().unwrap().gaps.push(gap);
    let window = db.step("10:31:01", "True Archiving").status.recoverable_window.unwrap();
    assert_eq!([window.gaps[0].start_time.0, window.gaps[0].end_time.0], [at("10:30:10"), at("10:30:41")]);
    assert_eq!(window.history.as_deref(), Some("h"));
}

#[test]
fn an_archiver_that_falls_silent_is_replaced_once() {
    let mut db = Fixture::new();
    for (silence, response) in [("10:31:10", "10:31:00"), ("10:31:30", "10:31:20")] {
        db.status = archived_until(response);
        db.step(response, "True Archiving");
        db.status = None;
        assert_eq!(db.step(silence, "Unknown ArchiverUnreachable").requeue_after.as_secs(), 2);
    }
    assert!(!db.step("10:31:44", "Unknown ArchiverUnreachable").create_archiver);
    let plan = db.step("10:31:45", "Unknown Starting");
    assert!(plan.create_archiver && plan.lost_archivers == ["a"] && plan.delete_pods == ["a"]);
    assert!(plan.events.iter().any(|event| event.warning && event.reason == "ArchiverLost"));
    assert!(plan.status.recoverable_window.is_some());

    // The old Pod never goes away, and a NetworkPolicy hides the new one.
    db.pods[0].metadata.deletion_timestamp = Some(Time(at("10:32:15")));
    db.pods.push(pod("b", running()));
    for time in ["10:32:00", "11:00:00"] {
        let plan = db.step(time, "Unknown ArchiverUnreachable");
        assert!(!plan.create_archiver && plan.delete_pods.is_empty());
    }
    db.status = archived_until("11:01:00");
    assert_eq!(db.step("11:01:00", "True Archiving").lost_archivers, ["a"]);
}

#[test]
fn a_crashing_archiver_is_not_mistaken_for_a_lost_one() {
    let mut db = Fixture::new();
    db.status = archived_until("10:31:00");
    db.step("10:31:00", "True Archiving");
    (db.status, db.pods[0]) = (None, pod("a", exited(1, "")));
    for time in ["10:31:10", "10:40:00"] {
        assert!(!db.step(time, "False PodFailed").create_archiver);
    }
}

#[test]
fn a_terminating_archiver_is_replaced_and_its_node_avoided_only_if_it_is_lost() {
    for (reason, is_lost) in [("EvictionByEvictionAPI", false), ("DeletionByTaintManager", true)] {
        let mut db = Fixture::new();
        db.pods[0].metadata.deletion_timestamp = Some(Time(at("10:31:30")));
        db.pods[0].status.as_mut().unwrap().conditions =
            parse(json!([{ "type": "DisruptionTarget", "status": "True", "reason": reason }]));
        let plan = db.step("10:31:00", "Unknown Starting");
        assert_eq!((plan.create_archiver, !plan.lost_archivers.is_empty()), (true, is_lost));
    }
}

#[test]
fn rotated_secrets_replace_the_archiver_but_wrong_ones_do_not_stop_it() {
    let with_secrets = |name: &str| {
        let mut pod = pod(name, running());
        pod.annotations_mut().insert(SECRETS_HASH.to_owned(), name.to_owned());
        pod
    };
    let mut db = Fixture::new();
    (db.pods, db.status) = (vec![with_secrets("a")], archived_until("10:31:00"));
    for unchanged_or_missing in [Some("a"), None] {
        db.secrets_hash = unchanged_or_missing;
        assert!(!db.step("10:31:00", "True Archiving").create_archiver);
    }
    db.secrets_hash = Some("b");
    let plan = db.step("10:31:01", "Unknown Starting");
    assert!(plan.create_archiver && plan.delete_pods.is_empty());
    db.pods.push(with_secrets("b"));
    db.status =
        Some(ArchiveStatus { error: Some(FailureReason::StoreAccessDenied.error("")), ..Default::default() });
    assert!(db.step("10:31:05", "False StoreAccessDenied").delete_pods.is_empty());

    db.secrets_hash = Some("c");
    assert_eq!(db.step("10:32:00", "Unknown Starting").delete_pods, ["b"]);
    (db.pods[1], db.status) = (with_secrets("c"), archived_until("10:32:05"));
    db.pods[1].metadata.creation_timestamp = Some(Time(at("10:32:00")));
    assert!(db.step("10:32:05", "True Archiving").delete_pods.is_empty());
    assert_eq!(db.step("10:32:30", "True Archiving").delete_pods, ["a"]);
}

#[test]
fn an_archiver_that_writes_plaintext_stops_when_encryption_is_turned_on() {
    let mut db = Fixture::new();
    encrypt(&mut db.schedule.spec.store, &["a"]);
    db.cluster = ClusterState::Unavailable(Cause::new("ClusterUnavailable", ""));
    assert_eq!(db.step("10:31:00", "False ClusterUnavailable").delete_pods, ["a"]);
    db.pods[0].spec = parse(json!({ "containers": [{ "name": CONTAINER, "args": ["--encrypt-to=old"] }] }));
    assert!(db.step("10:31:00", "False ClusterUnavailable").delete_pods.is_empty());
}
