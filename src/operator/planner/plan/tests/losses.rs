//! `AcceptLoss` and members without PVCs, against the model in [`super::model::loss`].

use kvorum_api::StorageMedium::{EmptyDir, Memory};
use kvorum_api::{LossSource, NextAction, Phase, StorageMedium};

use super::model::loss::{Event, Unattended};
use crate::job::tests::Model;

fn after(replicas: i32, medium: Option<StorageMedium>, has_schedule: bool, events: &[Event]) -> Unattended {
    let mut model = Unattended::serving(replicas, medium, has_schedule);
    events.iter().for_each(|event| model.apply(*event));
    model
}

/// Returns the number of reported losses, and the source of the last.
fn outcome(mut model: Unattended) -> Option<(i64, LossSource)> {
    model.converge();
    model.clone().settle();
    model.world.status.last_loss.as_ref().map(|loss| (loss.count, loss.source))
}

fn wait(model: &mut Unattended) {
    for _ in 0..40 {
        let round = [Event::Reconcile, Event::AdvanceAll, Event::AdvanceJobs, Event::Reconcile, Event::Tick];
        round.into_iter().for_each(|event| model.apply(event));
    }
}

#[test]
fn a_loss_ends_with_the_newest_of_a_survivor_the_archive_and_nothing() {
    let behind = [Event::Write(Some(2)), Event::Archive, Event::Lose(0, 2)];
    let cases: [(bool, &[Event], _); 6] = [
        (true, &[Event::Lose(0, 1)], None),
        (true, &[Event::Write(None), Event::Lose(0, 2)], Some((1, LossSource::Survivor))),
        (false, &[Event::Lose(0, 2)], Some((1, LossSource::Survivor))),
        (true, &behind, Some((1, LossSource::Backup))),
        (true, &[Event::Lose(0, 3)], Some((1, LossSource::Backup))),
        (false, &[Event::Lose(0, 3)], Some((1, LossSource::Empty))),
    ];
    for medium in [None, Some(EmptyDir)] {
        for (has_schedule, events, expected) in cases {
            assert_eq!(outcome(after(3, medium, has_schedule, events)), expected, "{medium:?}, {events:?}");
        }
    }
}

#[test]
fn each_of_several_losses_counts_once() {
    for has_schedule in [false, true] {
        let mut model = Unattended::serving(1, Some(Memory), has_schedule);
        for count in 1..=3 {
            model.apply(if count == 2 { Event::Reboot(0) } else { Event::Lose(0, 1) });
            model.converge();
            assert_eq!(model.world.status.last_loss.as_ref().unwrap().count, count);
        }
    }
}

#[test]
fn an_unreadable_store_and_a_silent_member_are_holds() {
    let cases: [(&[Event], _); 2] = [
        (&[Event::BreakStore, Event::Lose(0, 3)], NextAction::RestoreOrDiscard),
        (&[Event::CutOff(2), Event::CutOff(1), Event::Lose(0, 1)], NextAction::ReturnMembers),
    ];
    for (events, action) in cases {
        let mut model = after(3, Some(EmptyDir), true, events);
        wait(&mut model);
        assert_eq!((model.world.asked(), &model.world.status.last_loss), (Some(action), &None));
        model.settle();
    }
}

#[test]
fn the_advice_for_an_unreadable_store_begins_with_its_repair() {
    let mut model = after(3, Some(EmptyDir), true, &[Event::BreakStore, Event::Lose(0, 3)]);
    wait(&mut model);
    let advice = &model.world.status.next_step.as_ref().unwrap().message;
    assert!(advice.starts_with("fix what keeps the operator from using the backups"), "{advice}");
}

#[test]
fn an_exported_resource_waits_for_the_user() {
    let mut model = after(3, Some(EmptyDir), true, &[Event::Lose(0, 3)]);
    model.world.uid.push('+');
    wait(&mut model);
    assert_eq!(model.world.asked(), Some(NextAction::RestoreOrDiscard));
    assert!(model.world.pods.is_empty());
}

#[test]
fn updates_and_drains_replace_members_and_lose_nothing() {
    for replicas in 1..=4 {
        for event in [Event::Update, Event::SetMedium(Some(Memory)), Event::SetMedium(None)] {
            let mut model = after(replicas, Some(EmptyDir), false, &[event]);
            model.converge();
            assert_eq!(model.world.pods.keys().next().unwrap().ordinal(), replicas.cast_unsigned());
            assert_eq!(outcome(model), None);
        }
        let mut model = after(replicas, Some(EmptyDir), false, &[Event::Cordon(0), Event::Evict(0)]);
        wait(&mut model);
        assert!(!model.world.pods.contains_key(&model.world.name(0)));
        assert_eq!(outcome(model), None);
    }
}

#[test]
fn a_medium_beside_pvcs_is_ignored_and_repair_goes_on() {
    let mut model = after(3, None, false, &[Event::SetMedium(Some(EmptyDir)), Event::Lose(0, 1)]);
    wait(&mut model);
    assert_eq!(model.world.serving_voters(), 3);
    assert!(model.world.pods.values().all(|pod| pod.settings.medium().is_none()));
    let cause = model.world.status.pending_changes[0].because.as_ref().unwrap();
    assert!(cause.contains("spec.bootstrap.migrate"), "{cause}");
}

#[test]
fn members_without_pvcs_do_not_hibernate() {
    let mut model = after(3, Some(EmptyDir), false, &[]);
    model.world.spec.hibernate = true;
    wait(&mut model);
    assert_eq!(model.world.serving_voters(), 3);
    model.apply(Event::SetMedium(None));
    wait(&mut model);
    assert_eq!((model.world.status.phase, model.world.volumes.len()), (Some(Phase::Hibernated), 3));
}
