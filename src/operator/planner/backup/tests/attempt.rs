//! Attempts, retries and the timeout of one backup.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kvorum_api::KvorumBackup;
use kvorum_core::transfer::{FailureReason, Outcome, SaveResult};

use super::*;
use crate::backup::attempt::{BackupPlan, ObservedBackup, plan};

const FIRST: &str = "db-abcde-1";
const SECOND: &str = "db-abcde-2";

/// Plans, stores the status, and checks that another reconcile would not write it again.
fn step(backup: &mut KvorumBackup, time: &str, pods: &[Pod], expected: &str) -> BackupPlan {
    let run = |backup: &KvorumBackup| {
        plan(&ObservedBackup { backup, pods, desired_hash: Some("current"), blocker: None, now: at(time) })
    };
    let first = run(backup);
    assert_eq!(summary(&first.status.conditions, "Succeeded"), expected);
    backup.status = parse(json!(first.status));
    let second = run(backup);
    assert_eq!((&second.status, second.events.len()), (&first.status, 0));
    first
}

#[test]
fn a_failure_is_retried_after_a_delay_up_to_the_limit() {
    let backup = &mut resource(json!({ "backoffLimit": 1 }));
    assert!(step(backup, "10:30:00.5", &[], "Unknown Starting").create_pod);
    let pods = [pod(FIRST, failed("StoreUnavailable"))];
    assert!(step(backup, "10:30:05", &pods, "Unknown StoreUnavailable").events[0].warning);
    assert!(!step(backup, "10:30:14", &pods, "Unknown StoreUnavailable").create_pod);
    let retry = step(backup, "10:30:15", &pods, "Unknown Starting");
    assert!(retry.create_pod && retry.delete_pods == [FIRST]);
    let pods = [pod(SECOND, failed("StoreAccessDenied"))];
    assert!(step(backup, "10:30:20", &pods, "False StoreAccessDenied").delete_pods.is_empty());
    assert_eq!(step(backup, "11:30:20", &pods, "False StoreAccessDenied").delete_pods, [SECOND]);
}

#[test]
fn a_verified_backup_succeeds_even_if_it_is_seen_late_or_retention_fails() {
    let backup = &mut resource(json!({}));
    step(backup, "10:30:00", &[pod(FIRST, running())], "Unknown Running");
    let mut result = SaveResult::default();
    (result.backup.revision, result.backup.time) = (42, at("10:30:01.25"));
    result.prune_error = Some(FailureReason::StoreAccessDenied.error("no delete permission"));
    let pods = [pod(FIRST, exited(0, json!(Outcome::Succeeded(result))))];
    let done = step(backup, "15:00:00", &pods, "True Verified");
    assert!(done.status.revision == Some(42) && done.delete_pods == [FIRST]);
    assert_eq!(summary(&done.status.conditions, "Pruned"), "False RetentionFailed");
    assert!(!step(backup, "16:00:00", &[], "True Verified").create_pod);
}

#[test]
fn an_exit_without_a_result_is_not_a_success() {
    step(
        &mut resource(json!({ "backoffLimit": 0 })),
        "10:30:00",
        &[pod(FIRST, exited(0, ""))],
        "False PodFailed",
    );
}

#[test]
fn a_timeout_keeps_the_cause_and_stops_the_pod() {
    let backup = &mut resource(json!({ "timeoutSeconds": 60 }));
    let pods = [pod(FIRST, image_missing())];
    step(backup, "10:30:00", &pods, "Unknown ImageUnavailable");
    let done = step(backup, "10:31:00", &pods, "False TimedOut");
    assert!(done.status.conditions[0].message.contains("kvorum:9") && done.delete_pods == [FIRST]);
}

#[test]
fn an_edit_replaces_a_pod_only_before_it_runs() {
    for (state, before, after, has_run) in [
        (image_missing(), "Unknown ImageUnavailable", "Unknown ImageUnavailable", false),
        (running(), "Unknown Running", "Unknown Interrupted", true),
    ] {
        let backup = &mut resource(json!({}));
        let mut pods = [pod(FIRST, state)];
        pods[0].metadata.annotations = None;
        assert_eq!(step(backup, "10:30:00", &pods, before).delete_pods.is_empty(), has_run);
        pods[0].metadata.deletion_timestamp = Some(Time(at("10:30:01")));
        assert_eq!(step(backup, "10:30:01", &pods, after).status.failed_attempts, i32::from(has_run));
    }
}
