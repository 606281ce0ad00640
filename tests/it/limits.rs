//! A quota or a memory limit that the data does not fit, under the local operator.

use kvorum::api::{ConditionReason, ConditionStatus, ConditionType, KvorumClusterStatus, NextAction, Phase};
use kvorum_testkit::context::kvorum_test;
use kvorum_testkit::load::{put, put_request};
use kvorum_testkit::local::{LocalCluster, voters};
use kvorum_testkit::wait::{WAIT_TIMEOUT, holds, until};

const LIMIT: std::time::Duration = std::time::Duration::from_secs(300);

fn spec(quota: &str, memory_bytes: &str, more: &str) -> String {
    format!(
        "{{storage: {{quota: {quota}}}, pod: {{extraArgs: [--kvorum-memory-limit-bytes={memory_bytes}]}}, {more}}}"
    )
}

/// Returns the smallest value that the status names for a held field.
fn smallest(status: &KvorumClusterStatus, field: &str) -> String {
    let change = status.pending_changes.iter().find(|change| change.field == field).expect(field);
    let (_, advice) = change.because.as_ref().unwrap().split_once("use at least ").unwrap();
    advice.split(',').next().unwrap().rsplit('=').next().unwrap().to_owned()
}

#[test]
fn lower_limits_are_held_through_updates_hibernation_and_scaling_until_they_fit() {
    kvorum_test(LIMIT, async |ctx| {
        let mut local = LocalCluster::start_ready(ctx, &spec("64Mi", "268435456", "replicas: 1")).await;
        let client = local.client(&[0]);
        for number in 0..100 {
            put(&client, &format!("{number}{}", "k".repeat(100_000)), "").await;
        }
        let processes = local.processes();
        let too_low = |more| spec("8Mi", "33554432", more);
        let status = local.apply(&too_low("replicas: 1"), 1).await;
        assert_eq!(status.next_step.unwrap().action, NextAction::FixLimit);
        assert_eq!(local.processes(), processes);

        local.apply(&too_low("replicas: 1, snapshotCount: 5000"), 1).await;
        assert_ne!(local.processes(), processes);
        put(&local.client(&[0]), "after", "an update").await;

        local.write(&too_low("replicas: 1, hibernate: true"));
        local
            .until("hibernation", async || holds(local.status()?.phase == Some(Phase::Hibernated), ()))
            .await;
        let status = local.apply(&too_low("replicas: 2"), 2).await;
        assert_eq!(status.storage.unwrap().quota_bytes, 64 << 20);
        assert_eq!(status.memory.unwrap().index_limit_bytes, 64 << 20);
        put(&local.client(&[1]), "after", "scaling").await;

        let quota = smallest(&status, "spec.storage.quota");
        let memory = smallest(&status, "spec.pod.extraArgs");
        let status = local.apply(&spec(&quota, &memory, "replicas: 2"), 2).await;
        assert_eq!((status.pending_changes, status.next_step), (Vec::new(), None));
        assert_eq!(format!("{}Mi", status.storage.unwrap().quota_bytes >> 20), quota);
        assert_eq!(status.memory.unwrap().limit_bytes, memory.parse().ok());
        put(&local.client(&[1]), "after", "the change").await;
        local.stop().await;
    });
}

#[test]
fn a_full_cluster_replaces_a_member_with_its_running_quota_and_takes_a_raise() {
    kvorum_test(LIMIT, async |ctx| {
        let mut local = LocalCluster::start_ready(ctx, "{storage: {quota: 2Mi}}").await;
        let client = local.client(&[0]);
        until("the quota to be full", WAIT_TIMEOUT, async || {
            let result = client.put(&put_request("key", &"v".repeat(100_000))).await;
            holds(result.is_err_and(|error| error.to_string().contains("space exceeded")), ())
        })
        .await;
        local.write_with_annotation("{storage: {quota: 1Mi}}", "replace", "db-2");
        local
            .until("the replacement", async || {
                let status = local.status()?;
                holds(voters(&status) == ["db-0", "db-1", "db-3"], &status.operation)
            })
            .await;
        local
            .wait_for_condition(ConditionType::Degraded, ConditionStatus::True, ConditionReason::NoSpace)
            .await;
        assert_eq!(local.client(&[3]).status().await.unwrap().db_size_quota, 2 << 20);

        // The data takes 80% of this quota.
        local.apply("{storage: {quota: 2.5Mi}}", 3).await;
        put(&local.client(&[3]), "after", "the raise").await;
        local.stop().await;
    });
}
