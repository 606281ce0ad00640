//! Causes in conditions, and Warning events.

use jiff::SignedDuration;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kvorum_api::{ConditionReason, ConditionStatus, ConditionType, Replaced};

use super::{assert_condition, look, report_of};
use crate::names::MemberName;
use crate::observed::{Observed, PodState, Response, VolumeState};

fn degraded(observed: &Observed) -> (ConditionReason, String) {
    let mut conditions = report_of(observed).status.conditions.into_iter();
    let condition = conditions.find(|condition| condition.kind == ConditionType::Degraded).unwrap();
    (condition.reason, condition.message)
}

#[test]
fn quorum_loss_warns_once_and_names_the_cause() {
    let mut observed = look(&[1, 2]);
    for pod in observed.pods_mut().map(|(_, pod)| pod).skip(1) {
        pod.state = PodState::Failing { detail: "OOMKilled".to_owned() };
    }
    let report = report_of(&observed);
    let events = report.warnings(&observed.last_status).into_iter().chain(report.event.clone());
    let notes: Vec<_> = events
        .filter(|event| event.warning && event.reason == "QuorumLost")
        .map(|event| event.note)
        .collect();
    assert_eq!(notes, ["no member can reach a quorum; db-1, db-2: OOMKilled"]);
    assert_eq!(report.warnings(&report.status), []);
}

#[test]
fn unschedulable_pods_degrade_a_new_cluster_after_30_seconds() {
    let mut observed = look(&[0, 1, 2]);
    observed.volumes_mut().for_each(|(_, volume)| volume.annotations.as_mut().unwrap().cluster_id = None);
    let now = observed.now;
    for (_, pod) in observed.pods_mut() {
        pod.state = PodState::Starting { detail: "no node".to_owned() };
        (pod.node, pod.created) = (None, Some(now));
    }
    assert_eq!(degraded(&observed).0, ConditionReason::Settled);
    observed.now += SignedDuration::from_secs(30);
    assert_eq!(
        degraded(&observed),
        (ConditionReason::MemberCannotStart, "db-0, db-1, db-2: no node".to_owned())
    );
}

#[test]
fn a_removed_member_that_has_exited_degrades_nothing() {
    let mut observed = look(&[]);
    let mut pod = observed.pods().map(|(_, pod)| pod).next().unwrap().clone();
    pod.state = PodState::Failing { detail: "the container exited with code 0".to_owned() };
    pod.created = Some(observed.now - SignedDuration::from_hours(1));
    observed.set_pod(MemberName::new("db", 7), pod);
    assert_eq!(degraded(&observed).0, ConditionReason::Settled);
}

#[test]
fn a_replacement_is_degraded_but_a_scale_out_is_not() {
    let mut observed = look(&[]);
    observed.spec.replicas = 4;
    observed.last_status = report_of(&observed).status;
    for (age, reason) in [(60, ConditionReason::Settled), (0, ConditionReason::VoterMissing)] {
        let at = Time(observed.now - SignedDuration::from_secs(age));
        observed.last_status.replaced =
            vec![Replaced { member: "db-7".to_owned(), because: String::new(), at, learner: false }];
        assert_eq!(degraded(&observed).0, reason);
    }
}

#[test]
fn ready_requires_an_endpoint() {
    let report = report_of(&Observed { client_endpoint_ready: Some(false), ..look(&[]) });
    assert_condition(&report, ConditionType::Ready, ConditionStatus::False, ConditionReason::NoEndpoints);
    assert_eq!((report.warnings(&Default::default()), report.event), (Vec::new(), None));
}

#[test]
fn missing_endpoints_warn_only_after_the_members_have_served_for_30_seconds() {
    let mut observed = Observed { client_endpoint_ready: Some(false), ..look(&[]) };
    let now = observed.now;
    for (_, pod) in observed.pods_mut() {
        pod.created = Some(now - SignedDuration::from_hours(1));
    }
    for (seconds, is_warned) in [(0, false), (29, false), (1, true)] {
        observed.now += SignedDuration::from_secs(seconds);
        let report = report_of(&observed);
        let warnings = report.warnings(&observed.last_status);
        assert_eq!(warnings.iter().any(|event| event.reason == "NoEndpoints"), is_warned, "{warnings:?}");
        observed.last_status = report.status;
    }
}

#[test]
fn the_corrupt_alarm_degrades_the_cluster() {
    let mut observed = look(&[]);
    let Some(Response::Running(member)) = observed.responses_mut().map(|(_, response)| response).next()
    else {
        panic!("db-0 responds")
    };
    member.corrupt = true;
    assert_eq!(degraded(&observed).0, ConditionReason::CorruptAlarm);
}

#[test]
fn all_terminating_pvcs_are_named() {
    let mut observed = look(&[]);
    observed.volumes_mut().for_each(|(_, volume)| volume.state = VolumeState::Terminating);
    let (_, message) = degraded(&observed);
    assert!(message.starts_with("PVCs db-0, db-1, db-2 are Terminating"), "{message}");
}

#[test]
fn the_failed_start_of_a_removed_member_is_ignored() {
    let mut observed = look(&[]);
    observed.member_mut(&observed.member_name(3)).start_failure = Some("exceeded quota".to_owned());
    assert_eq!(degraded(&observed).0, ConditionReason::Settled);
}

#[test]
fn a_blocked_change_warns_once() {
    let mut observed = look(&[]);
    observed.refused.insert("Service db-client".to_owned(), "denied".to_owned());
    let report = report_of(&observed);
    let notes: Vec<_> = report.warnings(&observed.last_status).into_iter().map(|event| event.note).collect();
    assert_eq!(notes, ["cannot apply Service db-client: denied"]);
    assert_eq!(report.warnings(&report.status), []);
}

#[test]
fn an_initial_member_that_responds_late_degrades_the_cluster_only_after_30_seconds() {
    let mut observed = look(&[2]);
    let now = observed.now;
    observed.last_status.history = report_of(&Observed { now, ..Observed::empty() }).status.history;
    observed.pods_mut().for_each(|(_, pod)| pod.created = Some(now));
    assert_eq!(degraded(&observed).0, ConditionReason::Settled);
    observed.now += SignedDuration::from_secs(30);
    assert_eq!(degraded(&observed).0, ConditionReason::MemberUnhealthy);
}
