//! The rest of a cluster's life on the operator's local platform, with real servers: it sleeps and
//! wakes, and a roll that goes wrong stops by itself.

use std::time::Duration;

use kvorum::api::{
    ConditionReason, ConditionStatus, ConditionType, KvorumClusterStatus, OperationKind, Phase,
};

use crate::births::says;
use crate::common::bench::{Turn, our_story};
use crate::common::wait::{holds, until};
use crate::local::{Local, SETTLES_WITHIN, STEADY, condition, is_ready, is_true};

async fn phase_becomes(local: &Local, phase: Phase) -> KvorumClusterStatus {
    until(&format!("phase {phase:?}"), SETTLES_WITHIN, async || {
        let status = local.status()?;
        holds(status.phase == Some(phase), (&status.phase, &status.operation)).map(|()| status)
    })
    .await
}

/// Writes go on until no member is there to take them; whatever was acknowledged is back afterwards.
#[test]
fn a_cluster_hibernates_and_wakes_with_its_data() {
    our_story(Turn::Shared, Duration::from_secs(300), async |bench| {
        // Who leads at first is to lead when it goes to sleep.
        let (mut local, load) = Local::at_work(bench, &format!("{{replicas: 3, {STEADY}}}")).await;
        let before = local.ready().await;

        local.write(&format!("{{replicas: 3, {STEADY}, hibernate: true}}"));
        let asleep = phase_becomes(&local, Phase::Hibernated).await;
        assert_eq!(local.processes().len(), 0, "a member runs");
        assert_eq!(asleep.cluster_id, before.cluster_id);
        let hibernated = (ConditionStatus::False, ConditionReason::Hibernated);
        assert_eq!(condition(&asleep, ConditionType::Available), hibernated);
        assert_eq!(condition(&asleep, ConditionType::QuorumLost).0, ConditionStatus::False);
        let leader = before.leader.expect("a leader");
        let told = local.told();
        let stops: Vec<_> = told.lines().filter(|line| line.contains("and keep the volumes")).collect();
        assert!(stops.len() == 2 && stops[1].contains(&format!("stop {leader} and")), "{stops:?}");

        // The operator is started anew meanwhile, and wakes nobody.
        local.stop().await;
        let told_before = local.told().len();
        local.start();
        until("the operator to look again", SETTLES_WITHIN, async || {
            holds(local.told()[told_before..].contains("Hibernated"), local.told())
        })
        .await;
        assert_eq!(local.processes().len(), 0, "a member runs");

        local.write(&format!("{{replicas: 3, {STEADY}}}"));
        let awake = local.ready().await;
        assert_eq!((awake.cluster_id, awake.replicas), (before.cluster_id, 3));
        local.end(bench, load).await;
    });
}

/// Settings that no server takes break one member and no other; taken back they mend it.
#[test]
fn a_roll_that_breaks_its_first_member_halts_and_is_taken_back() {
    our_story(Turn::Shared, Duration::from_secs(300), async |bench| {
        let good = format!("{{replicas: 3, {STEADY}}}");
        let (local, load) = Local::at_work(bench, &good).await;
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
        load.progress(20, SETTLES_WITHIN).await;

        let mended = local.settle(&good, 3).await;
        assert_eq!(mended.kvorum_version.as_deref(), Some("0.4"));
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
        local.settle(&format!("{{replicas: 3, {patient}}}"), 3).await;
        local.lose_disks(&[1]);
        let others = local.processes();
        local.write(&format!("{{replicas: 3, {patient}, snapshotCount: 5000}}"));
        local.waits_for("db-1 to be healthy (healthy voters: 2, required: 3)").await;
        load.progress(20, SETTLES_WITHIN).await;
        assert_eq!(local.processes(), others);
        local.bring_back(&[1]);
        until("the new settings to be everywhere", SETTLES_WITHIN, async || {
            let status = local.status()?;
            holds(is_ready(&status) && status.pending_changes.is_empty(), &status.operation)
        })
        .await;
        assert!(others.iter().all(|(name, pid)| local.processes()[name] != *pid), "{others:?}");
        local.end(bench, load).await;
    });
}
