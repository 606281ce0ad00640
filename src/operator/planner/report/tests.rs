//! The status and the events for a cluster in various states.

mod copy;
mod restored_objects;
mod data;
mod diagnosis;
mod network;
mod placement;
mod protections;
mod storage;
mod volume_health;

use std::time::Duration;

use kvorum_api::{ConditionReason, ConditionStatus, ConditionType, KvorumClusterStatus, Phase};
use kvorum_core::recovery::Epoch;
use kvorum_core::types::{ClusterId, LogIndex, MemberId};

use super::{Outcome, report, unseen};
use crate::effective::EffectiveSpec;
use crate::names::{Addressing, MemberName};
use crate::observed::{
    Agreement, Compared, Listed, Member, MemberList, MemberPod, Observed, PodState, Probe, Response,
    RunningStatus,
};
use crate::plan::plan;
use crate::settings::Settings;
use crate::{Invalid, Report};

/// Returns a cluster of three members. Those whose ordinals are in `silent` do not respond.
pub(crate) fn look(silent: &[u32]) -> Observed {
    let addressing = Addressing::Loopback { base_port: 20_000 };
    let names: Vec<_> = (0..3).map(|ordinal| MemberName::new("db", ordinal)).collect();
    let id = |name: &MemberName| MemberId(u64::from(name.ordinal()) + 1);
    let list = names.iter().map(|name| Listed {
        id: id(name),
        name: name.to_string(),
        peer_urls: vec![addressing.peer_url(name)],
        learner: false,
    });
    let list = MemberList { members: list.collect(), seen: None };
    let healthy = names.len() - silent.len() >= 2;
    let status = |name: &MemberName| RunningStatus {
        cluster: ClusterId(0xc1),
        member: id(name),
        learner: false,
        leader: healthy.then_some(MemberId(1)),
        healthy,
        version: "3.7.3".to_owned(),
        last: LogIndex(10),
        applied: LogIndex(10),
        revision: 1,
        no_space: false,
        used_bytes: 0,
        quota_bytes: 0,
        corrupt: false,
        position: None,
        epoch: None,
        feature_level: None,
        levels: None,
        has_https_peer_urls: false,
        list: healthy.then(|| list.clone()),
    };
    let probe = |name: &MemberName| match silent.contains(&name.ordinal()) {
        true => Probe::no_response("connection refused"),
        false => Probe::Ok { value: Response::Running(status(name)), at: jiff::Timestamp::default() },
    };
    let pod = |name: &MemberName| MemberPod {
        state: PodState::Running,
        has_restarted: false,
        created: None,
        has_default_compaction: true,
        quota_outdated: false,
        restart: None,
        sidecar_failure: None,
        file_restore: None,
        settings: Settings::default(),
        is_inspect_only: false,
        client_url: Some(addressing.client_url(name)),
        ready: true,
        left_service_at: None,
        node: Some("node-1".to_owned()),
    };
    let annotations = |name: &MemberName| crate::VolumeAnnotations {
        owner: "uid-1".to_owned(),
        cluster_id: Some(ClusterId(0xc1)),
        member_id: Some(id(name)),
        voters: [0, 1, 2].into(),
        next_ordinal: 3,
        attempt: 0,
        grant: None,
        epoch: Epoch::default(),
        token: None,
        quarantined: None,
        retired: false,
        protections: Default::default(),
        tls: Default::default(),
        origin: None,
        copied_from: None,
        restore: Default::default(),
    };
    let member = |name: &MemberName| Member {
        pod: Some(pod(name)),
        volume: Some(crate::Volume::usable(Some(annotations(name)))),
        status: probe(name),
        ..Member::default()
    };
    Observed { members: names.iter().map(|name| (name.clone(), member(name))).collect(), ..Observed::empty() }
}

pub(crate) fn report_of(observed: &Observed) -> Report {
    let effective = EffectiveSpec::of(observed);
    let plan = plan(&effective, observed, &[]);
    report(observed, Outcome::Planned { effective: &effective, plan: &plan, failed: None, refused: false })
}

#[track_caller]
fn assert_condition(report: &Report, kind: ConditionType, status: ConditionStatus, reason: ConditionReason) {
    let condition = report
        .status
        .conditions
        .iter()
        .find(|condition| condition.kind == kind)
        .expect("the condition exists");
    assert_eq!((condition.status, condition.reason), (status, reason), "{kind:?}: {}", condition.message);
    assert_eq!(condition.observed_generation, 7);
}

#[test]
fn a_cluster_that_refuses_writes_is_not_ready() {
    let mut observed = look(&[]);
    for (_, response) in observed.responses_mut() {
        let Response::Running(status) = response else { continue };
        status.no_space = true;
    }
    let report = report_of(&observed);
    assert_condition(&report, ConditionType::Degraded, ConditionStatus::True, ConditionReason::NoSpace);
    assert_condition(&report, ConditionType::Ready, ConditionStatus::False, ConditionReason::NoSpace);
    assert_condition(
        &report,
        ConditionType::Available,
        ConditionStatus::True,
        ConditionReason::QuorumHealthy,
    );
}

#[test]
fn the_status_names_a_manual_action_even_without_an_operation() {
    let mut observed = look(&[2]);
    assert_eq!(report_of(&observed).status.manual_action, None);
    observed.spec.replacement.enabled = false;
    observed.member_mut(&observed.member_name(2)).volume = None;
    let status = report_of(&observed).status;
    let expected = "restore the volume of db-2, or annotate the resource with kvorum.dev/replace=db-2";
    assert_eq!((status.manual_action.as_deref(), status.operation), (Some(expected), None));
}

#[test]
fn the_status_distinguishes_a_wait_from_an_action() {
    let mut observed = look(&[]);
    assert!(!report_of(&observed).status.waiting);
    for (orphaning, step) in [(false, "stop all members and keep their volumes"), (true, "wait")] {
        (observed.deleting, observed.orphaning) = (true, orphaning);
        let status = report_of(&observed).status;
        assert_eq!((status.operation.unwrap().step.as_str(), status.waiting), (step, orphaning));
    }
}

#[test]
fn a_healthy_cluster_is_ready() {
    let report = report_of(&look(&[]));
    assert_condition(&report, ConditionType::Ready, ConditionStatus::True, ConditionReason::AsSpecified);
    assert_condition(
        &report,
        ConditionType::Available,
        ConditionStatus::True,
        ConditionReason::QuorumHealthy,
    );
    assert_condition(&report, ConditionType::Progressing, ConditionStatus::False, ConditionReason::Settled);
    assert_condition(&report, ConditionType::Degraded, ConditionStatus::False, ConditionReason::Settled);
    let status = report.status;
    assert_eq!(status.phase, Some(Phase::Running));
    assert_eq!((status.leader.as_deref(), status.version.as_deref()), (Some("db-0"), Some("3.7.3")));
    assert_eq!((status.ready_members.as_deref(), status.replicas, status.next_ordinal), (Some("3/3"), 3, 3));
    assert_eq!(status.observed_generation, 7);
    assert_eq!(status.operation, None);
}

#[test]
fn a_status_once_published_is_not_written_again() {
    let mut observed = look(&[]);
    let first = report_of(&observed);
    assert!(first.event.is_some());
    observed.last_status = first.status.clone();
    observed.now = jiff::Timestamp::MAX;
    let second = report_of(&observed);
    assert_eq!(second.status, first.status);
    assert_eq!(second.event, None);
}

#[test]
fn one_unreachable_member_leaves_the_cluster_degraded_but_available() {
    let report = report_of(&look(&[2]));
    assert_condition(&report, ConditionType::Ready, ConditionStatus::False, ConditionReason::MemberUnhealthy);
    assert_condition(
        &report,
        ConditionType::Available,
        ConditionStatus::True,
        ConditionReason::QuorumHealthy,
    );
    assert_condition(
        &report,
        ConditionType::Degraded,
        ConditionStatus::True,
        ConditionReason::MemberUnhealthy,
    );
    assert_eq!(report.status.ready_members.as_deref(), Some("2/3"));
}

#[test]
fn the_last_member_of_a_long_rolling_update_has_time_to_start() {
    for (age, expected) in [(5, ConditionReason::Rolling), (60, ConditionReason::MemberUnhealthy)] {
        let mut observed = look(&[2]);
        let ago = |seconds| observed.now - jiff::SignedDuration::from_secs(seconds);
        let operation = serde_json::json!({ "kind": "Roll", "step": "", "reason": "", "startedAt": ago(300).to_string() });
        observed.last_status.operation = serde_json::from_value(operation).unwrap();
        observed.pods_mut().map(|(_, pod)| pod).last().unwrap().created = Some(ago(age));
        assert_condition(&report_of(&observed), ConditionType::Ready, ConditionStatus::False, expected);
    }
}

/// SRV records may give the initial members other peer URLs than the platform would.
#[test]
fn members_with_other_peer_urls_are_recognized_by_id() {
    for silent in [&[][..], &[2]] {
        let mut observed = look(silent);
        for (_, response) in observed.responses_mut() {
            let Response::Running(RunningStatus { list: Some(list), .. }) = response else { continue };
            for (index, listed) in list.members.iter_mut().enumerate() {
                listed.peer_urls = vec![format!("http://m{index}.example.com:2380")];
            }
        }
        let expected = match silent {
            [] => (ConditionStatus::True, ConditionReason::AsSpecified),
            _ => (ConditionStatus::False, ConditionReason::MemberUnhealthy),
        };
        assert_condition(&report_of(&observed), ConditionType::Ready, expected.0, expected.1);
    }
}

#[test]
fn a_cluster_without_a_quorum_is_unavailable() {
    let report = report_of(&look(&[1, 2]));
    assert_condition(&report, ConditionType::Available, ConditionStatus::False, ConditionReason::QuorumLost);
    assert_condition(&report, ConditionType::Ready, ConditionStatus::False, ConditionReason::QuorumLost);
    assert_eq!(report.status.phase, Some(Phase::Unavailable));
}

#[test]
fn silence_during_a_recovery_is_not_blamed_on_the_network() {
    let mut observed = look(&[0, 1, 2]);
    let plan = serde_json::json!({
        "id": "7f3c09", "epoch": "1-7f3c09", "source": "db-0", "verdict": "Lossless", "token": "t",
        "survivors": [], "begun": observed.now,
    });
    observed.last_status.recovery.get_or_insert_default().plan = Some(serde_json::from_value(plan).unwrap());
    assert_condition(
        &report_of(&observed),
        ConditionType::Available,
        ConditionStatus::False,
        ConditionReason::QuorumLost,
    );
}

/// If all Pods run and no member responds, the fault may be in the operator's own network.
#[test]
fn availability_is_unknown_if_no_member_responds() {
    let report = report_of(&look(&[0, 1, 2]));
    assert_condition(&report, ConditionType::Available, ConditionStatus::Unknown, ConditionReason::StaleView);
    assert_condition(&report, ConditionType::Ready, ConditionStatus::Unknown, ConditionReason::StaleView);
}

#[test]
fn an_invalid_spec_is_reported() {
    let observed = look(&[]);
    let invalid = Invalid(vec!["spec.replicas is 0: must be 1 or more".to_owned()]);
    let report = report(&observed, Outcome::Refused { invalid: &invalid });
    assert_condition(&report, ConditionType::Ready, ConditionStatus::False, ConditionReason::InvalidSpec);
    assert_condition(
        &report,
        ConditionType::Available,
        ConditionStatus::True,
        ConditionReason::QuorumHealthy,
    );
    assert_eq!(report.status.phase, Some(Phase::Refused));
}

#[test]
fn a_rolling_update_lists_its_pending_changes() {
    let mut observed = look(&[]);
    observed.spec.snapshot_count = 500;
    let report = report_of(&observed);
    assert_condition(&report, ConditionType::Ready, ConditionStatus::False, ConditionReason::Rolling);
    assert_condition(&report, ConditionType::Progressing, ConditionStatus::True, ConditionReason::Rolling);
    let pending = &report.status.pending_changes[0];
    assert_eq!((pending.field.as_str(), pending.wanted.as_str()), ("spec.snapshotCount", "500"));
    assert_eq!(pending.members, ["db-0", "db-1", "db-2"]);
    let event = report.event.expect("a step causes an event");
    assert_eq!(event.reason, "Stop");
    assert_eq!(event.note, "stop db-1: rolling update: db-1 has an outdated spec.snapshotCount");
}

/// The annotation may outlast the member that it replaced, which is no error.
#[test]
fn a_request_to_replace_an_unknown_member_is_reported() {
    let mut observed = look(&[]);
    for requested in ["db-07", "db-3", "other-1"] {
        observed.replace_annotation = Some(requested.to_owned());
        let report = report_of(&observed);
        assert_condition(&report, ConditionType::Ready, ConditionStatus::True, ConditionReason::AsSpecified);
        let [change] = &report.status.pending_changes[..] else {
            panic!("no pending change for {requested}")
        };
        assert_eq!(
            (change.field.as_str(), &change.wanted),
            ("kvorum.dev/replace", &format!("{requested:?}"))
        );
        let why = "no such member; the members are db-0, db-1, db-2";
        assert_eq!(change.because.as_deref(), Some(why));
    }
    observed.last_status.next_ordinal = 4;
    observed.replace_annotation = Some("db-3".to_owned());
    assert_eq!(report_of(&observed).status.pending_changes, []);
}

#[test]
fn the_operation_shows_the_error_of_a_failed_step() {
    let mut observed = look(&[]);
    observed.spec.replicas = 4;
    let effective = EffectiveSpec::of(&observed);
    let plan = plan(&effective, &observed, &[]);
    let failed = Some("etcdserver: unhealthy cluster");
    let report =
        report(&observed, Outcome::Planned { effective: &effective, plan: &plan, failed, refused: false });
    let operation = report.status.operation.expect("something is in progress");
    assert_eq!(operation.waiting_on.as_deref(), Some("a retry after error: etcdserver: unhealthy cluster"));
}

/// The other fields keep their values, and so does a dispute over the data, which only the status remembers.
#[test]
fn a_failed_observation_makes_the_conditions_unknown() {
    let mut observed = look(&[]);
    let compared = Compared { agreement: Agreement::NoMajority, detail: "db-0 holds hash a".to_owned() };
    observed.compared = Some(compared);
    let before = report_of(&observed).status;
    let now = jiff::Timestamp::UNIX_EPOCH + jiff::SignedDuration::from_secs(40);
    let report = unseen(&before, now, Duration::from_secs(30), "list Pods: forbidden");
    let message = "the operator has been unable to observe the cluster since 1970-01-01T00:00:10Z: list Pods: \
         forbidden";
    for condition in &report.status.conditions {
        let actual = (condition.status, condition.reason, condition.message.as_str());
        match condition.kind {
            ConditionType::DataDiffers => assert_eq!(actual.1, ConditionReason::NoMajority),
            kind => {
                assert_eq!(
                    actual,
                    (ConditionStatus::Unknown, ConditionReason::StaleView, message),
                    "{kind:?}"
                )
            }
        }
    }
    assert_eq!(report.event.map(|event| event.note).as_deref(), Some(message));
    assert_eq!(KvorumClusterStatus { conditions: before.conditions.clone(), ..report.status }, before);
    let never = unseen(&KvorumClusterStatus::default(), now, Duration::ZERO, "why").status.conditions;
    assert_eq!(never.iter().map(|condition| condition.kind).collect::<Vec<_>>(), [ConditionType::Ready]);
}

#[test]
fn an_even_size_is_reported() {
    let mut observed = look(&[]);
    assert_condition(
        &report_of(&observed),
        ConditionType::EvenSize,
        ConditionStatus::False,
        ConditionReason::Settled,
    );
    observed.spec.replicas = 4;
    let report = report_of(&observed);
    assert_condition(&report, ConditionType::EvenSize, ConditionStatus::True, ConditionReason::EvenSize);
    let condition =
        report.status.conditions.iter().find(|condition| condition.kind == ConditionType::EvenSize);
    assert_eq!(
        condition.map(|condition| condition.message.as_str()),
        Some("spec.replicas is 4: the failure tolerance is 1, the same as with 3 members; use 3 or 5")
    );
}
