//! A cluster is Ready only with the data that its spec asks for. Covers a new cluster that finds existing backups,
//! `ifAvailable`, and restore points.

use kvorum_api::ConditionReason::{BackupsExist, DataLost, RestorePointDiffers, StoreUnreadable};
use kvorum_api::{ConditionReason, ConditionStatus, ConditionType, NextAction, Phase};
use serde_json::{Value, json};

use super::model::stores::{Data, HISTORY, Namespace, Store};

pub(super) fn optional() -> Value {
    json!({ "schedule": { "name": "nightly" }, "ifAvailable": true })
}

/// A source that is not the cluster's own schedule, which has no newer data.
pub(super) fn at_revision(revision: i64) -> Value {
    json!({ "store": { "url": "s3://backups/db", "credentialsSecret": "s3" }, "toRevision": revision })
}

fn at_rest(replicas: i32, store: Store, restore: Value) -> Namespace {
    let mut namespace = Namespace::new(replicas, store, restore);
    namespace.rest();
    namespace
}

pub(super) fn restored(replicas: i32, revision: i64) -> Namespace {
    let namespace = at_rest(replicas, Store::Scheduled, at_revision(revision));
    assert_ready(&namespace, Data::Restored(Some(revision)));
    namespace
}

#[track_caller]
fn assert_ready(namespace: &Namespace, data: Data) {
    assert!(namespace.is_ready(), "{:#?}", *namespace.world.status);
    assert_eq!(namespace.data, Some(data));
    assert_eq!(namespace.world.asked(), None);
}

#[track_caller]
fn assert_degraded(namespace: &Namespace, reason: ConditionReason) {
    let conditions = &namespace.world.status.conditions;
    let degraded = conditions.iter().find(|found| found.kind == ConditionType::Degraded).unwrap();
    assert_eq!((degraded.status, degraded.reason), (ConditionStatus::True, reason), "{conditions:#?}");
    assert!(!namespace.is_ready());
}

/// Returns the namespace after the user has run the command at this position of the advice.
#[track_caller]
fn after_advice(namespace: &Namespace, position: usize) -> Namespace {
    let mut namespace = namespace.clone();
    let command = namespace.ways().swap_remove(position);
    assert!(namespace.paste(&command), "{command}");
    namespace.rest();
    namespace
}

fn volumes(namespace: &Namespace) -> Vec<(u32, bool)> {
    let volumes = namespace.world.volumes.iter();
    volumes.map(|(name, volume)| (name.ordinal(), volume.annotations.quarantined.is_some())).collect()
}

fn recorded_points(namespace: &Namespace) -> Vec<Option<&str>> {
    let volumes = namespace.world.volumes.values().filter(|volume| !volume.annotations.retired);
    volumes.map(|volume| volume.annotations.restore.restored_point()).collect()
}

#[test]
fn a_new_cluster_waits_beside_its_backups_until_the_user_chooses() {
    for store in [Store::Scheduled, Store::Manual] {
        let waiting = at_rest(3, store, Value::Null);
        assert_degraded(&waiting, BackupsExist);
        assert_eq!((&waiting.data, waiting.world.status.phase), (&None, Some(Phase::Refused)));
        assert_eq!(waiting.world.asked(), Some(NextAction::RestoreOrStartEmpty));

        let mut restored = after_advice(&waiting, 0);
        let mut expected = "backup restore".to_owned();
        if matches!(store, Store::Manual) {
            // `ifAvailable` finds no backup of the schedule, so the next advice names the history.
            restored = after_advice(&restored, 0);
            expected += &format!(" --history={HISTORY}");
        }
        assert_ready(&restored, Data::Restored(None));
        assert_eq!(restored.commands.last(), Some(&expected));
        let empty = after_advice(&waiting, 1);
        assert_ready(&empty, Data::Empty);
        assert_eq!((empty.schedule, &empty.world.status.restore), (Some(vec![HISTORY.to_owned()]), &None));
    }
}

#[test]
fn neither_an_empty_store_nor_a_later_schedule_blocks_the_cluster() {
    let mut namespace = at_rest(3, Store::Empty, Value::Null);
    assert_ready(&namespace, Data::Empty);
    namespace.store = Store::Scheduled;
    namespace.recreate(Value::Null);
    namespace.rest();
    assert_ready(&namespace, Data::Empty);
    assert_eq!(namespace.commands, ["backup list"]);
}

#[test]
fn an_unreadable_store_is_read_again_or_overruled() {
    for restore in [Value::Null, optional()] {
        let mut namespace = Namespace::new(1, Store::Empty, restore);
        namespace.is_readable = false;
        namespace.rest();
        assert_degraded(&namespace, StoreUnreadable);
        assert_ready(&after_advice(&namespace, namespace.ways().len() - 1), Data::Empty);
        namespace.is_readable = true;
        namespace.world.wait(20);
        namespace.rest();
        assert_ready(&namespace, Data::Empty);
    }
}

#[test]
fn a_source_that_selects_data_does_not_start_empty_by_itself() {
    for (field, value) in [("backupId", json!("one")), ("toRevision", json!(5)), ("history", json!(HISTORY))]
    {
        let mut restore = optional();
        restore[field] = value;
        let namespace = at_rest(1, Store::Empty, restore);
        assert_degraded(&namespace, StoreUnreadable);
        assert_ready(&after_advice(&namespace, namespace.ways().len() - 1), Data::Empty);
    }
}

#[test]
fn a_token_for_an_unreadable_store_does_not_cover_a_history_that_is_found_later() {
    let mut namespace = Namespace::new(1, Store::Scheduled, Value::Null);
    namespace.is_readable = false;
    namespace.rest();
    let confirm = namespace.ways().pop().unwrap();
    namespace.is_readable = true;
    namespace.world.wait(20);
    namespace.rest();
    namespace.paste(&confirm);
    namespace.rest();
    assert_degraded(&namespace, BackupsExist);
}

#[test]
fn a_long_list_of_histories_gets_a_command_that_fits() {
    let mut namespace = Namespace::new(1, Store::Scheduled, Value::Null);
    namespace.schedule = Some((256..300).map(|id| format!("{id:016x}")).collect());
    namespace.rest();
    assert_ready(&after_advice(&namespace, 1), Data::Empty);
}

#[test]
fn a_recreated_resource_still_waits_and_leaves_no_volumes_behind() {
    let mut namespace = at_rest(3, Store::Scheduled, Value::Null);
    namespace.recreate(Value::Null);
    namespace.rest();
    assert_degraded(&namespace, BackupsExist);
    assert_eq!(volumes(&namespace).len(), 3);
}

#[test]
fn volumes_that_wait_for_a_restore_have_not_served() {
    let mut waiting = at_rest(3, Store::Scheduled, Value::Null);
    waiting.is_readable = false;
    assert!(waiting.edit(json!({ "schedule": { "name": "nightly" }, "history": HISTORY })));
    waiting.rest();
    assert_eq!(waiting.data, Some(Data::Waiting));
    let changes: [fn(&mut Namespace); 3] = [
        |namespace| assert!(namespace.edit(Value::Null), "the revert is rejected"),
        |namespace| namespace.recreate(Value::Null),
        // Kvorum 0.6 has recorded nothing.
        |namespace| {
            namespace
                .world
                .volumes
                .values_mut()
                .for_each(|volume| volume.annotations.restore = Default::default());
            namespace.recreate(Value::Null);
        },
    ];
    for change in changes {
        let mut namespace = waiting.clone();
        namespace.is_readable = true;
        change(&mut namespace);
        namespace.rest();
        assert_degraded(&namespace, BackupsExist);
        assert_ready(&after_advice(&namespace, 0), Data::Restored(None));
        assert_ready(&after_advice(&namespace, 1), Data::Empty);
    }
}

#[test]
fn an_optional_source_starts_empty_without_backups_and_restores_with_them() {
    let first = at_rest(3, Store::Empty, optional());
    assert_ready(&first, Data::Empty);
    assert_eq!(first.commands, ["backup list"]);

    let later = at_rest(3, Store::Scheduled, optional());
    assert_ready(&later, Data::Restored(None));
    assert_eq!(later.commands.last().unwrap(), "backup restore", "manual backups count too");

    let manual = at_rest(3, Store::Manual, optional());
    assert_degraded(&manual, BackupsExist);
    assert_ready(&after_advice(&manual, 0), Data::Restored(None));
}

#[test]
fn a_restore_that_finds_nothing_can_be_made_optional() {
    let mut namespace = at_rest(3, Store::Empty, json!({ "schedule": { "name": "nightly" } }));
    assert_degraded(&namespace, ConditionReason::SourceNotFound);
    assert!(!namespace.edit(Value::Null), "an omission makes the cluster start empty");
    assert!(namespace.edit(optional()));
    namespace.rest();
    assert_ready(&namespace, Data::Empty);
}

#[test]
fn adding_or_removing_an_optional_source_does_not_affect_a_running_cluster() {
    let mut required = optional();
    required["ifAvailable"] = json!(false);
    let mut empty = at_rest(3, Store::Empty, Value::Null);
    assert!(!empty.edit(required.clone()));
    for mut namespace in [empty, restored(3, 7)] {
        namespace.store = Store::Scheduled;
        let before = namespace.clone();
        for restore in [optional(), Value::Null, optional(), required.clone(), Value::Null] {
            assert!(namespace.edit(restore.clone()), "{restore}");
            namespace.rest();
            assert_ready(&namespace, before.data.clone().unwrap());
            assert!(namespace.world.pods == before.world.pods, "{restore} restarts a member");
            assert_eq!(namespace.commands, before.commands);
        }
    }
}

#[test]
fn volumes_from_another_point_are_kept_or_discarded_by_the_user() {
    let mut blocked = restored(3, 7);
    blocked.recreate(at_revision(8));
    blocked.rest();
    assert_degraded(&blocked, RestorePointDiffers);
    assert!(blocked.world.pods.is_empty() && blocked.world.status.cluster_id.is_none());
    assert_ready(&after_advice(&blocked, 0), Data::Restored(Some(7)));
    let discarded = after_advice(&blocked, 1);
    assert_ready(&discarded, Data::Restored(Some(8)));
    assert_eq!(volumes(&discarded)[..4], [(0, true), (1, true), (2, true), (3, false)]);

    for restore in [at_revision(7), Value::Null] {
        let mut namespace = blocked.clone();
        assert!(namespace.edit(restore));
        namespace.rest();
        assert_ready(&namespace, Data::Restored(Some(7)));
    }
    for hibernate in [true, false] {
        blocked.world.spec.hibernate = hibernate;
        blocked.rest();
        assert_degraded(&blocked, RestorePointDiffers);
    }
}

#[test]
fn volumes_are_adopted_unless_a_record_contradicts_a_fixed_point() {
    let mut with_history = at_revision(7);
    with_history["history"] = json!(HISTORY);
    for restore in
        [at_revision(7), with_history, json!({ "schedule": { "name": "nightly" } }), optional(), Value::Null]
    {
        let mut namespace = restored(1, 7);
        namespace.recreate(restore);
        namespace.rest();
        assert_ready(&namespace, Data::Restored(Some(7)));
        assert_eq!(recorded_points(&namespace), [Some("toRevision=7")]);
    }
    let mut unrecorded = restored(1, 8);
    unrecorded.world.volumes.values_mut().for_each(|volume| volume.annotations.restore = Default::default());
    unrecorded.recreate(at_revision(8));
    unrecorded.rest();
    assert_ready(&unrecorded, Data::Restored(Some(8)));
    assert_eq!(recorded_points(&unrecorded), [None]);
}

#[test]
fn the_restore_point_outlives_the_volumes_that_first_recorded_it() {
    let mut namespace = restored(3, 7);
    assert!(namespace.edit(Value::Null));
    let settle = |namespace: &mut Namespace| {
        for _ in 0..30 {
            namespace.rest();
            namespace.world.help();
            namespace.world.wait(10);
        }
    };
    namespace.world.member_to_replace = Some(0);
    namespace.world.spec.replicas = 5;
    settle(&mut namespace);
    for ordinal in [2, 3, 4] {
        namespace.world.lose_volume(&namespace.world.name(ordinal));
    }
    settle(&mut namespace);
    assert!(namespace.is_ready() && namespace.world.status.epoch.is_some(), "there was no recovery");
    assert_eq!(recorded_points(&namespace), [Some("toRevision=7"); 5]);
}

#[test]
fn an_edit_of_a_finished_restore_is_rejected_or_reported() {
    let mut namespace = restored(1, 7);
    assert!(!namespace.edit(at_revision(8)));
    assert!(namespace.edit(Value::Null) && namespace.edit(at_revision(8)));
    namespace.rest();
    assert!(namespace.is_ready());
    let step = namespace.world.status.next_step.clone().unwrap();
    assert_eq!(step.action, NextAction::RestoreInPlace);
    assert!(step.message.contains("spec.recovery.restore"), "{step:?}");
    assert_ready(&after_advice(&namespace, 0), Data::Restored(Some(7)));
}

pub(super) fn on_empty_volumes(replicas: i32, store: Store, restore: Value) -> Namespace {
    let mut namespace = at_rest(replicas, Store::Empty, Value::Null);
    namespace.store = store;
    namespace.wipe_volumes();
    namespace.recreate(restore);
    namespace
}

#[test]
fn only_an_optional_source_with_a_backup_replaces_empty_volumes() {
    let mut namespace = on_empty_volumes(3, Store::Scheduled, optional());
    namespace.rest();
    assert_ready(&namespace, Data::Restored(None));
    assert_eq!(volumes(&namespace)[..4], [(0, true), (1, true), (2, true), (3, false)]);

    let mut served = at_rest(3, Store::Empty, optional());
    served.store = Store::Scheduled;
    served.wipe_volumes();
    let mut copied = on_empty_volumes(3, Store::Scheduled, optional());
    copied
        .world
        .volumes
        .values_mut()
        .for_each(|volume| volume.annotations.origin = Some("other/db".to_owned()));
    let mut damaged = on_empty_volumes(3, Store::Scheduled, optional());
    damaged.world.unfit.insert(damaged.world.name(1));
    let required = on_empty_volumes(3, Store::Scheduled, json!({ "schedule": { "name": "nightly" } }));
    for mut namespace in [on_empty_volumes(3, Store::Empty, optional()), served, copied, damaged, required] {
        for _ in 0..3 {
            namespace.rest();
            namespace.world.wait(300);
        }
        namespace.rest();
        let conditions = &namespace.world.status.conditions;
        assert!(conditions.iter().any(|found| found.reason == DataLost), "{conditions:#?}");
        assert_eq!(volumes(&namespace), [(0, false), (1, false), (2, false)]);
    }
}
