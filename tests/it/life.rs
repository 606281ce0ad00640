//! The rest of a cluster's life on the operator's local platform, with real servers: it sleeps and
//! wakes, and a roll that goes wrong stops by itself.

use std::time::Duration;

use kvorum::api::{
    ConditionReason, ConditionStatus, ConditionType, KvorumClusterStatus, OperationKind, Phase,
};
use kvorum_testkit::context::kvorum_test;
use kvorum_testkit::local::{LocalCluster, STEADY, condition, is_ready, is_true};
use kvorum_testkit::wait::{WAIT_TIMEOUT, holds, until};

use crate::births::says;

async fn phase_becomes(local: &LocalCluster, phase: Phase) -> KvorumClusterStatus {
    // A rolling update halts only after 30 s.
    until(&format!("phase {phase:?}"), 2 * WAIT_TIMEOUT, async || {
        let status = local.status()?;
        holds(status.phase == Some(phase), (&status.phase, &status.operation)).map(|()| status)
    })
    .await
}

/// Writes go on until no member is there to take them; whatever was acknowledged is back afterwards.
#[test]
fn a_cluster_hibernates_and_wakes_with_its_data() {
    kvorum_test(Duration::from_secs(300), async |ctx| {
        // Who leads at first is to lead when it goes to sleep.
        let (mut local, load) =
            LocalCluster::start_with_load(ctx, &format!("{{replicas: 3, {STEADY}}}")).await;
        let before = local.ready().await;

        local.write(&format!("{{replicas: 3, {STEADY}, hibernate: true}}"));
        let asleep = phase_becomes(&local, Phase::Hibernated).await;
        assert_eq!(local.processes().len(), 0, "a member runs");
        assert_eq!(asleep.cluster_id, before.cluster_id);
        let hibernated = (ConditionStatus::False, ConditionReason::Hibernated);
        assert_eq!(condition(&asleep, ConditionType::Available), hibernated);
        assert_eq!(condition(&asleep, ConditionType::QuorumLost).0, ConditionStatus::False);
        let leader = before.leader.expect("a leader");
        let told = local.log_text();
        let stops: Vec<_> = told.lines().filter(|line| line.contains("and keep the volumes")).collect();
        assert!(stops.len() == 2 && stops[1].contains(&format!("stop {leader} and")), "{stops:?}");

        // The operator is started anew meanwhile, and wakes nobody.
        local.stop().await;
        let told_before = local.log_text().len();
        local.start();
        until("the operator to look again", WAIT_TIMEOUT, async || {
            holds(local.log_text()[told_before..].contains("Hibernated"), local.log_text())
        })
        .await;
        assert_eq!(local.processes().len(), 0, "a member runs");

        local.write(&format!("{{replicas: 3, {STEADY}}}"));
        let awake = local.ready().await;
        assert_eq!((awake.cluster_id, awake.replicas), (before.cluster_id, 3));
        local.verify_and_stop(ctx, load).await;
    });
}

/// Settings that no server takes break one member and no other; taken back they mend it.
#[test]
fn a_roll_that_breaks_its_first_member_halts_and_is_taken_back() {
    kvorum_test(Duration::from_secs(300), async |ctx| {
        let good = format!("{{replicas: 3, {STEADY}}}");
        let (local, load) = LocalCluster::start_with_load(ctx, &good).await;
        let before = local.processes();

        local.write(&format!("{{replicas: 3, {STEADY}, pod: {{extraArgs: [--no-such-flag]}}}}"));
        let halted = phase_becomes(&local, Phase::Halted).await;
        assert_eq!(
            condition(&halted, ConditionType::Ready),
            (ConditionStatus::False, ConditionReason::Halted)
        );
        assert!(is_true(&halted, ConditionType::Available));
        let now = local.processes();
        let kept = before.iter().filter(|(name, pid)| now.get(*name) == Some(*pid)).count();
        assert_eq!(kept, 2, "{before:?}, {now:?}");
        says(&local, ConditionReason::Halted, "fix or revert").await;
        says(&local, ConditionReason::Halted, "flag provided but not defined: -no-such-flag").await;
        load.wait_for_writes(20, WAIT_TIMEOUT).await;

        let mended = local.apply(&good, 3).await;
        assert_eq!(mended.kvorum_version, Some(kvorum_core::types::Release::own().to_string()));
        // A member that was away for a moment is an operation, too, and of no matter here.
        let asked_for = mended.history.iter().filter(|told| told.kind != OperationKind::Restore);
        let operations: Vec<_> = asked_for.map(|told| (told.kind, told.seconds)).collect();
        assert!(
            matches!(operations[..], [(OperationKind::Roll, Some(30..)), (OperationKind::Form, Some(_))]),
            "{:?}",
            mended.history
        );

        // As long as a member is away, nobody else is restarted.
        let patient = format!("{STEADY}, replacement: {{enabled: false}}");
        local.apply(&format!("{{replicas: 3, {patient}}}"), 3).await;
        local.lose_disks(&[1]);
        let others = local.processes();
        local.write(&format!("{{replicas: 3, {patient}, snapshotCount: 5000}}"));
        local.wait_until_blocked_on("db-1 to be healthy (healthy voters: 2, required: 3)").await;
        load.wait_for_writes(20, WAIT_TIMEOUT).await;
        assert_eq!(local.processes(), others);
        local.restore_disks(&[1]);
        local
            .until("the new settings to be everywhere", async || {
                let status = local.status()?;
                holds(is_ready(&status) && status.pending_changes.is_empty(), &status.operation)
            })
            .await;
        assert!(others.iter().all(|(name, pid)| local.processes()[name] != *pid), "{others:?}");
        local.verify_and_stop(ctx, load).await;
    });
}
