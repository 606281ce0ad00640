//! Growth, its limit and the alarm, one reconcile at a time.

use kvorum_api::{ConditionReason, ConditionType, PrefixUsage};
use serde_json::{Value, json};

use super::*;
use crate::effective::EffectiveSpec;
use crate::observed::{Claim, Response};
use crate::report::tests::look;
use crate::report::{Outcome, report};
use crate::validate::document;

const GIB: i64 = 1 << 30;

/// The resource as the user wrote it, with members that have a quota of 2 GiB.
fn cluster(storage: Value) -> Observed {
    let mut observed = look(&[]);
    observed.spec.storage = serde_json::from_value(storage).unwrap();
    set(&mut observed, |member| member.quota_bytes = 2 * GIB);
    observed
}

fn growing() -> Observed {
    cluster(json!({ "size": "5Gi", "autoGrow": { "maxSize": "15Gi" } }))
}

fn set(observed: &mut Observed, change: impl Fn(&mut RunningStatus)) {
    for (_, response) in observed.responses_mut() {
        if let Response::Running(member) = response {
            change(member);
        }
    }
}

fn set_volumes(observed: &mut Observed, growth: Option<Growth>) {
    let claim = Claim {
        capacity_bytes: None,
        shrunk_to_bytes: None,
        class: None,
        requested_class: None,
        requested_bytes: 0,
        ever_bound: true,
    };
    observed
        .volumes_mut()
        .for_each(|(_, volume)| (volume.smaller, volume.claim) = (growth.clone(), Some(claim.clone())));
}

/// Publishes the status. Returns the size and the quota that then apply, and whether the alarm is disarmed.
fn reconcile(observed: &mut Observed) -> (String, bool) {
    let seen = observed.clone();
    let effective_spec = EffectiveSpec::of(&seen);
    let plan = crate::plan(&effective_spec, &seen, &[]);
    let outcome = Outcome::Planned { effective: &effective_spec, plan: &plan, failed: None, refused: false };
    observed.last_status = report(&seen, outcome).status;
    observed.now += SignedDuration::from_secs(10);
    let storage = observed.grown_spec().storage.clone();
    (format!("{} {}", storage.size, storage.quota.unwrap_or_default()), decide(&seen).disarm)
}

fn pressure(observed: &Observed) -> ConditionReason {
    let mut conditions = observed.last_status.conditions.iter();
    conditions.find(|condition| condition.kind == ConditionType::QuotaPressure).unwrap().reason
}

#[test]
fn the_volumes_grow_before_the_quota_and_only_up_to_the_limit() {
    let observed = &mut growing();
    set(observed, |member| member.used_bytes = GIB);
    assert_eq!(reconcile(observed).0, "5Gi ");
    set(observed, |member| member.used_bytes = 2 * GIB);
    assert_eq!(reconcile(observed).0, "10Gi ");
    set_volumes(observed, Some(Growth::Growing));
    assert_eq!([reconcile(observed).0, reconcile(observed).0], ["10Gi "; 2]);
    set_volumes(observed, None);
    assert_eq!(
        [reconcile(observed).0, reconcile(observed).0],
        ["10Gi 4Gi"; 2],
        "the members have the old quota"
    );

    set(observed, |member| (member.used_bytes, member.quota_bytes) = (3 * GIB, 4 * GIB));
    assert_eq!([reconcile(observed).0, reconcile(observed).0], ["15Gi 4Gi", "15Gi 6Gi"]);
    set(observed, |member| (member.used_bytes, member.quota_bytes) = (5 * GIB, 6 * GIB));
    observed.largest_prefixes =
        Some(vec![PrefixUsage { prefix: "/a/".into(), live_bytes: GIB, history_bytes: 0 }]);
    assert_eq!(
        (reconcile(observed).0.as_str(), pressure(observed)),
        ("15Gi 6Gi", ConditionReason::StorageLimitReached)
    );
    assert_eq!(observed.last_status.auto_grow.as_ref().unwrap().largest_prefixes.len(), 1);

    observed.spec.storage.auto_grow = None;
    assert_eq!(reconcile(observed).0, "15Gi 6Gi", "a rollback shrinks nothing");
}

#[test]
fn a_spec_that_catches_up_with_the_size_keeps_the_quota() {
    let observed = &mut cluster(json!({ "size": "5Gi", "quota": "2Gi", "autoGrow": { "maxSize": "40Gi" } }));
    set(observed, |member| member.used_bytes = 2 * GIB);
    assert_eq!([reconcile(observed).0, reconcile(observed).0], ["10Gi 2Gi", "10Gi 4Gi"]);
    observed.spec.storage.size = "12Gi".to_owned();
    assert_eq!(reconcile(observed).0, "12Gi 4Gi");
}

#[test]
fn the_volumes_stand_in_for_a_lost_status() {
    let mut storage =
        cluster(json!({ "size": "5Gi", "quota": "1Gi", "autoGrow": { "maxSize": "40Gi" } })).spec.storage;
    grow(&mut storage, None, ClaimSizes { requested: (20 * GIB) as f64, capacity: (10 * GIB) as f64 });
    assert_eq!((storage.size.as_str(), storage.quota.as_deref()), ("20Gi", Some("2Gi")));
}

#[test]
fn volumes_that_cannot_grow_keep_their_quota() {
    let observed = &mut growing();
    set(observed, |member| member.used_bytes = 2 * GIB);
    reconcile(observed);
    set_volumes(observed, Some(Growth::Refused("no expansion".into())));
    assert_eq!([reconcile(observed).0, reconcile(observed).0], ["10Gi "; 2]);
    assert_eq!(pressure(observed), ConditionReason::StorageLimitReached);
}

#[test]
fn the_alarm_is_disarmed_only_with_space_and_with_consent() {
    let observed = &mut cluster(json!({ "size": "5Gi", "autoGrow": { "maxSize": "5Gi" } }));
    set(observed, |member| (member.used_bytes, member.no_space) = (2 * GIB, true));
    assert!(!reconcile(observed).1);
    set(observed, |member| member.used_bytes = GIB);
    let (without, paused) = (&mut observed.clone(), &mut observed.clone());
    (without.spec.storage.auto_grow, paused.spec.paused) = (None, true);
    assert!(!reconcile(without).1 && !reconcile(paused).1);
    let disarms = [(); 7].map(|()| reconcile(observed).1);
    assert_eq!(disarms, [true, false, false, false, false, false, true]);
}

#[test]
fn a_limit_below_the_size_is_rejected() {
    let head = "apiVersion: kvorum.dev/v1alpha1\nkind: KvorumCluster\nmetadata: {name: db}";
    let error =
        document(&format!("{head}\nspec: {{storage: {{autoGrow: {{maxSize: 1Gi}}}}}}"), None).unwrap_err();
    assert!(error.to_string().contains("maxSize is 1Gi: must be at least spec.storage.size"), "{error}");
}

#[test]
fn a_lower_limit_withdraws_a_growth_that_no_volume_has_accepted() {
    for limit in [json!({ "maxSize": "5Gi" }), Value::Null] {
        let observed = &mut growing();
        set(observed, |member| member.used_bytes = 2 * GIB);
        assert_eq!(reconcile(observed).0, "10Gi ");
        observed.spec.storage.auto_grow = serde_json::from_value(limit).unwrap();
        for (requested, size, next_quota) in [(5, "5Gi", None), (10, "10Gi", Some("4Gi"))] {
            let seen = &mut observed.clone();
            seen.claim_sizes.requested = (requested * GIB) as f64;
            set_volumes(seen, next_quota.map(|_| Growth::Growing));
            let status = decide(seen).status;
            assert_eq!((seen.grown_spec().storage.size.as_str(), status.size.as_deref()), (size, Some(size)));
            assert_eq!((status.quota, status.next_quota.as_deref()), (None, next_quota));
        }
    }
}

#[test]
fn a_restore_that_exceeds_the_current_quota_grows_the_cluster() {
    for (refused_at, size) in [(2 * GIB, Some("10Gi")), (GIB, None)] {
        let observed = &mut growing();
        observed.spec.bootstrap =
            serde_json::from_value(json!({ "restore": { "directory": "/b" } })).unwrap();
        let error = json!({ "reason": "ImportRefused", "message": "", "quotaBytes": refused_at });
        let state = crate::helper::result_state(&json!({ "failed": error }).to_string()).unwrap();
        let job = crate::helper::Job { key: String::new(), state, since: observed.now, address: None };
        observed.import.jobs = Some([(JobKind::Restore, job)].into());
        observed.last_status.restore = Some(Default::default());
        assert_eq!(decide(observed).status.size.as_deref(), size);
    }
}
