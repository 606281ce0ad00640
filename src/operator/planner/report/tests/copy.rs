//! Volumes that were copied from another namespace.

use super::*;
use crate::observed::DataFault;
use crate::step::Step;

/// A cluster in the namespace `prod`, whose first `copies` volumes come from `origin`.
fn copied(origin: &str, copies: u32) -> Observed {
    let mut observed = look(&[]);
    observed.addressing = Addressing::Service { service: "db-members".into(), namespace: "prod".into() };
    for (name, volume) in observed.volumes_mut() {
        let origin = if name.ordinal() < copies { origin } else { "prod/db" };
        volume.annotations.as_mut().unwrap().origin = Some(origin.to_owned());
    }
    observed
}

fn step(observed: &Observed) -> Step {
    plan(&EffectiveSpec::of(observed), observed, &[]).step
}

#[test]
fn copied_pods_are_stopped_and_only_inspected() {
    for origin in ["staging/db", "prod/other"] {
        let mut observed = copied(origin, 3);
        assert!(matches!(step(&observed), Step::Hibernate { members, .. } if members.len() == 3));
        for kind in [ConditionType::Ready, ConditionType::Available] {
            assert_condition(
                &report_of(&observed),
                kind,
                ConditionStatus::False,
                ConditionReason::CopiedVolumes,
            );
        }
        observed.clear_pods();
        observed.clear_responses();
        observed.members.retain(|name, _| name.ordinal() == 0);
        assert!(matches!(step(&observed), Step::Start(start) if start.hold));
    }
}

#[test]
fn one_copied_volume_does_not_stop_a_healthy_cluster() {
    assert_eq!(step(&copied("staging/db", 1)), Step::Nothing);
}

#[test]
fn the_members_can_reveal_a_copy_that_the_annotations_do_not() {
    let mut observed = copied("prod/db", 3);
    let copy = Response::Unusable { fault: DataFault::Copied, detail: "a copy".into(), position: None };
    (0..3).for_each(|ordinal| observed.set_response(observed.member_name(ordinal), copy.clone()));
    for (name, annotations) in
        crate::owned_resources(&EffectiveSpec::of(&observed), &observed).volume_annotations
    {
        observed.volume_mut(&name).unwrap().annotations = Some(annotations);
    }
    assert!(matches!(step(&observed), Step::Hibernate { .. }));
}

#[test]
fn one_member_does_not_prove_a_healthy_quorum() {
    let mut observed = look(&[]);
    observed.members.values_mut().skip(1).for_each(|member| member.status = Default::default());
    assert_condition(
        &report_of(&observed),
        ConditionType::Available,
        ConditionStatus::Unknown,
        ConditionReason::StaleView,
    );
}

#[test]
fn the_advice_after_a_disaster_names_an_archive_that_lost_its_status() {
    use crate::observed::{BackupSource, Backups, RestorePoint, Schedule};
    let mut observed = look(&[]);
    observed.clear_responses();
    observed.clear_pods();
    observed.volumes_mut().for_each(|(_, volume)| volume.state = crate::VolumeState::Lost);
    let source = BackupSource::Backup { name: "old".into() };
    observed.backups =
        Backups::Newest(RestorePoint { source, revision: 7, time: observed.now, may_be_newer: false });
    for (is_unreported, expected) in [(true, "--schedule=nightly"), (false, "--backup=old")] {
        let schedule =
            Schedule { name: "nightly".into(), has_archive: true, is_unreported, ..Default::default() };
        observed.schedules = Ok(vec![schedule]);
        let advice = report_of(&observed).status.manual_action.unwrap();
        assert!(advice.contains(&format!("--in-place {expected}")), "{advice}");
    }
}

#[test]
fn pods_that_velero_is_filling_stay_unless_they_could_join_their_original() {
    for (origin, has_strict_peer_urls) in [("staging/db", true), ("staging/db", false), ("prod/db", false)] {
        let mut observed = copied(origin, 3);
        observed.spec.snapshot_count += 1;
        observed.clear_responses();
        for (_, pod) in observed.pods_mut() {
            pod.state = PodState::Starting { detail: String::new() };
            pod.file_restore = Some(crate::observed::FileRestore { has_strict_peer_urls });
        }
        for _ in 0..3 {
            let plan = plan(&EffectiveSpec::of(&observed), &observed, &[]);
            assert_eq!(plan.step == Step::Nothing, has_strict_peer_urls || origin == "prod/db", "{plan:?}");
            assert!(plan.reason.to_string().contains("Velero"), "{plan:?}");
            observed.last_status = report_of(&observed).status;
            observed.now += jiff::SignedDuration::from_hours(1);
        }
    }
}
