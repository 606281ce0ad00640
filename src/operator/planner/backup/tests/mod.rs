//! Fixtures, and tests of cron expressions, Pod states and cluster states.

mod archive;
mod attempt;
mod drill;
mod model;
mod reader;
mod schedule;
mod unrelated;

use jiff::Timestamp;
use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::cron::ZonedCron;
use super::pod::{SPEC_HASH, pod_state};
use super::{Cause, ClusterState, condition};
use crate::helper::{CONTAINER, JobState};

fn at(time: &str) -> Timestamp {
    format!("2026-06-01T{time}Z").parse().unwrap()
}

fn parse<T: DeserializeOwned>(value: Value) -> T {
    serde_json::from_value(value).unwrap()
}

/// Returns a resource that was created at 10:30.
fn resource<T: DeserializeOwned>(mut spec: Value) -> T {
    spec["clusterName"] = json!("db");
    spec["store"] = json!({ "url": "s3://bucket/db", "credentialsSecret": "s3" });
    let metadata =
        json!({ "name": "db", "uid": "abcdef", "generation": 1, "creationTimestamp": at("10:30:00") });
    parse(json!({ "metadata": metadata, "spec": spec }))
}

/// Turns on encryption. The planner does not parse recipients.
fn encrypt(store: &mut kvorum_api::BackupStore, recipients: &[&str]) {
    store.encryption = parse(json!({ "type": "Age", "recipients": recipients, "identitySecret": "key" }));
}

fn pod(name: &str, state: Value) -> Pod {
    parse(json!({
        "metadata": { "name": name, "creationTimestamp": at("10:30:00"), "annotations": { SPEC_HASH: "current" } },
        "status": { "containerStatuses": [{ "name": CONTAINER, "image": "kvorum:9", "state": state }] },
    }))
}

fn running() -> Value {
    json!({ "running": {} })
}

fn exited(code: i32, message: impl ToString) -> Value {
    json!({ "terminated": { "exitCode": code, "message": message.to_string() } })
}

fn failed(reason: &str) -> Value {
    exited(1, json!({ "failed": { "reason": reason, "message": "details" } }))
}

fn image_missing() -> Value {
    json!({ "waiting": { "reason": "ImagePullBackOff" } })
}

fn summary(conditions: &[Condition], kind: &str) -> String {
    let condition = condition::find(conditions, kind).unwrap();
    format!("{} {}", condition.status, condition.reason)
}

#[test]
fn a_daily_backup_runs_once_on_the_days_when_clocks_change() {
    let cron = ZonedCron::parse("30 2 * * *", "Europe/Berlin").unwrap();
    for times in [
        ["2026-03-28T01:30Z", "2026-03-29T01:00Z", "2026-03-30T00:30Z"],
        ["2026-10-24T00:30Z", "2026-10-25T00:30Z", "2026-10-26T01:30Z"],
    ] {
        for pair in times.map(|time| time.parse::<Timestamp>().unwrap()).windows(2) {
            for now in pair[0].series(jiff::Span::new().minutes(15)).take_while(|now| *now < pair[1]) {
                assert_eq!((cron.latest(now), cron.next(now)), (Some(pair[0]), Some(pair[1])), "at {now}");
            }
        }
    }
}

#[test]
fn midnight_and_annually_are_aliases() {
    for (schedule, expected) in [("@midnight", "2026-06-02T00:00Z"), ("@annually", "2027-01-01T00:00Z")] {
        assert_eq!(ZonedCron::parse(schedule, "UTC").unwrap().next(at("10:30:00")), expected.parse().ok());
    }
}

#[test]
fn a_cluster_that_may_serve_wrong_data_is_suspect() {
    for (kind, status, reason, is_suspect) in [
        ("DataDiffers", "True", "NoMajority", true),
        ("Degraded", "True", "CorruptAlarm", true),
        ("Degraded", "True", "MemberUnhealthy", false),
        ("DataDiffers", "False", "Settled", false),
    ] {
        let conditions = [("Available", "True", "QuorumHealthy"), (kind, status, reason)].map(|(kind, status, reason)| {
            json!({ "type": kind, "status": status, "reason": reason, "message": "", "lastTransitionTime": at("10:00:00") })
        });
        let cluster = parse(json!({ "metadata": {}, "spec": {}, "status": { "conditions": conditions } }));
        let state = ClusterState::of("db", Some(&cluster));
        assert_eq!((state.suspicion().is_some(), state.blocker()), (is_suspect, None), "{reason}");
    }
}

#[test]
fn invalid_schedules_and_zones_are_named() {
    for schedule in ["@daily", "5/15 * * * *", "0 0 29 2 *", "0 3 * JAN mon-fri"] {
        assert!(ZonedCron::parse(schedule, "UTC").is_ok(), "{schedule}");
    }
    for schedule in ["61 * * * *", "* * * * * *", "0 0 30 2 *", "*/0 * * * *", "@reboot", "- / , # ?"] {
        let error = ZonedCron::parse(schedule, "UTC").err().expect(schedule);
        assert!(error.starts_with(&format!("spec.schedule is {schedule:?}")), "{error}");
    }
    assert!(ZonedCron::parse("@daily", "Berlin").err().unwrap().starts_with("spec.timeZone is \"Berlin\""));
}

#[test]
fn pod_problems_are_explained() {
    let with_status = |status| Pod { status: parse(status), ..pod("p", running()) };
    let unschedulable =
        json!({ "type": "PodScheduled", "status": "False", "message": "0/3 nodes. preemption" });
    let crash_loop = json!({
        "name": CONTAINER, "state": { "waiting": { "reason": "CrashLoopBackOff" } }, "lastState": failed("StoreNotFound"),
    });
    for (pod, reason, ending) in [
        (pod("p", failed("StoreAccessDenied")), "StoreAccessDenied", "details"),
        (pod("p", exited(2, "Error: unknown flag\nUsage:\n")), "PodFailed", "code 2: Error: unknown flag"),
        (
            pod("p", json!({ "terminated": { "exitCode": 137, "reason": "OOMKilled" } })),
            "OOMKilled",
            "pod.resources",
        ),
        (pod("p", image_missing()), "ImageUnavailable", "pull Secrets"),
        (with_status(json!({ "conditions": [unschedulable] })), "Unschedulable", "0/3 nodes"),
        (
            with_status(json!({ "phase": "Failed", "reason": "Evicted", "message": "low disk" })),
            "PodFailed",
            "low disk",
        ),
        (with_status(json!({ "containerStatuses": [crash_loop] })), "StoreNotFound", "details"),
    ] {
        let (JobState::Stuck(cause) | JobState::Failed(cause)) = pod_state(&pod) else { panic!("{pod:?}") };
        let cause: super::Cause = cause.into();
        assert!(cause.reason == reason && cause.message.ends_with(ending), "{cause:?}");
    }
}

#[test]
fn only_a_serving_cluster_with_its_data_is_backed_up() {
    for (spec, version, available, expected) in [
        (json!({ "paused": true }), "0.2", "True", None),
        (json!({}), "0.2", "False", Some("ClusterUnavailable")),
        (json!({}), "0.1", "True", Some("ClusterTooOld")),
        (json!({ "hibernate": true }), "0.2", "True", Some("ClusterHibernated")),
        (
            json!({ "bootstrap": { "restore": { "backup": { "name": "b" } } } }),
            "0.2",
            "False",
            Some("ClusterImporting"),
        ),
    ] {
        let status = json!({ "kvorumVersion": version, "conditions": [{
            "type": "Available", "status": available, "reason": "QuorumHealthy", "message": "",
            "lastTransitionTime": at("10:00:00"),
        }] });
        let cluster = parse(json!({ "metadata": {}, "spec": spec, "status": status }));
        assert_eq!(ClusterState::of("db", Some(&cluster)).blocker().map(|cause| &*cause.reason), expected);
    }
}

#[test]
fn encryption_is_refused_without_recipients() {
    let mut spec = resource::<kvorum_api::KvorumBackup>(json!({})).spec;
    encrypt(&mut spec.store, &["a"]);
    assert_eq!(super::check_store("spec.store", &spec.store), Ok(()));
    encrypt(&mut spec.store, &[]);
    assert!(super::check_store("spec.store", &spec.store).unwrap_err().contains("install the current CRDs"));
}
