//! Objects that another program has created or restored: stray Pods, copied PVCs, and charts that cannot see the cluster.

use super::*;
use crate::VolumeAnnotations;
use crate::assess::assess;
use crate::import::role::replaced_identities;
use crate::observed::{BackupSource, Volume};
use crate::step::Step;

fn step(observed: &Observed) -> Step {
    plan(&EffectiveSpec::of(observed), observed, &[]).step
}

/// A published cluster whose Pods have the settings of the spec.
fn running() -> Observed {
    let mut observed = look(&[]);
    let settings = EffectiveSpec::of(&observed).settings;
    observed.pods_mut().for_each(|(_, pod)| pod.settings = settings.clone());
    observed.last_status = report_of(&observed).status;
    observed
}

/// Adds db-7, which leads another cluster.
fn add_other_cluster(observed: &mut Observed) -> MemberName {
    let name = observed.member_name(7);
    let mut member = observed.member(&observed.member_name(0)).clone();
    let Some(Response::Running(status)) = member.status.value_mut() else { unreachable!() };
    status.cluster = ClusterId(0xb0);
    status.list.as_mut().unwrap().members.truncate(1);
    member.volume.as_mut().unwrap().annotations.as_mut().unwrap().cluster_id = Some(ClusterId(0xb0));
    observed.members.insert(name.clone(), member);
    name
}

#[test]
fn a_pod_on_a_retired_volume_is_stopped_and_causes_no_split() {
    let mut observed = running();
    let stray = add_other_cluster(&mut observed);
    observed.volume_mut(&stray).unwrap().annotations.as_mut().unwrap().retired = true;
    assert!(assess(&observed).has_stray_pod(&stray));
    observed.member_mut(&stray).status = Probe::NotAsked;
    assert_eq!(step(&observed), Step::Stop { member: stray.clone(), basis: crate::step::Basis::WrongVolume });
    let status = report_of(&observed).status;
    assert_eq!(status.cluster_id.as_deref(), Some("c1"));
    assert_ne!(status.phase, Some(kvorum_api::Phase::Refused));
    observed.pod_mut(&stray).unwrap().state = PodState::Stopping;
    assert_eq!(step(&observed), Step::Nothing);
}

#[test]
fn a_pod_on_a_volume_that_is_not_retired_is_left_to_the_user() {
    let mut observed = running();
    let stray = add_other_cluster(&mut observed);
    // The other cluster's leader comes first.
    let first = observed.member_name(0);
    let other = observed.member(&stray).clone();
    let own = observed.members.insert(first, other).unwrap();
    observed.members.insert(stray, own);
    assert!(observed.members.keys().all(|name| !assess(&observed).has_stray_pod(name)));
    assert_eq!(step(&observed), Step::Nothing);
    assert_eq!(report_of(&observed).status.phase, Some(kvorum_api::Phase::Refused));
    assert_eq!(
        observed.list().unwrap().members.len(),
        3,
        "the list is that of the cluster that the status names"
    );
}

#[test]
fn a_copy_stays_a_copy_on_new_volumes() {
    let command =
        |observed: &Observed| observed.restore_command(&BackupSource::Backup { name: "b".to_owned() });
    let mut observed = running();
    observed.addressing = Addressing::Service { service: "db-members".into(), namespace: "prod".into() };
    let set_origin = |observed: &mut Observed, origin: &str| {
        observed
            .volumes_mut()
            .for_each(|(_, volume)| volume.annotations.as_mut().unwrap().origin = Some(origin.into()));
    };
    set_origin(&mut observed, "prod/db");
    assert_eq!(VolumeAnnotations::unknown(&observed).copied_from, None);
    assert_eq!(command(&observed), "kubectl kvorum restore db --in-place --backup=b -n prod");

    set_origin(&mut observed, "original/db");
    let inherited =
        VolumeAnnotations { origin: Some("prod/db".into()), ..VolumeAnnotations::unknown(&observed) };
    observed.members = Member::join([], [(observed.member_name(3), Volume::usable(Some(inherited)))]);
    assert_eq!(VolumeAnnotations::unknown(&observed).copied_from.as_deref(), Some("original/db"));
    assert_eq!(command(&observed), "kubectl kvorum restore db --in-place --backup=b --copy -n prod");
    assert_eq!(replaced_identities(&observed).as_deref(), Some("prod/db"));
}

#[test]
fn a_standby_without_a_source_is_not_ready() {
    let mut observed = running();
    let leader = observed.member_name(0);
    assert_condition(
        &report_of(&observed),
        ConditionType::Ready,
        ConditionStatus::True,
        ConditionReason::AsSpecified,
    );
    observed.state_mut(&leader).is_standby = true;
    let report = report_of(&observed);
    assert_condition(
        &report,
        ConditionType::Ready,
        ConditionStatus::False,
        ConditionReason::StandbyAbandoned,
    );
    assert_condition(
        &report,
        ConditionType::Degraded,
        ConditionStatus::True,
        ConditionReason::StandbyAbandoned,
    );
    assert!(
        report
            .status
            .next_step
            .unwrap()
            .message
            .contains("kubectl delete pvc -n prod -l kvorum.dev/cluster=db")
    );
}
