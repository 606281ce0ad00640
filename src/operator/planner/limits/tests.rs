//! Edits of the limits of a cluster with 12 MiB of data and a key index of 40 MiB.

use kvorum_api::{KvorumCluster, NextAction};
use kvorum_core::space::memory::index_limit;
use kvorum_core::space::{Forecast, Limit, Usage};
use serde_json::json;

use super::*;
use crate::observed::{Claim, DeclaredStorage, MemberSpace};
use crate::report::tests::{look, report_of};
use crate::{EffectiveSpec, Response, Settings, resize};

const MIB: u64 = 1 << 20;

fn spec(fields: &str) -> KvorumClusterSpec {
    let spec: serde_json::Value = serde_yaml::from_str(&format!("{{{fields}}}")).unwrap();
    KvorumCluster::from_json(json!({ "metadata": {}, "spec": spec })).unwrap().spec
}

fn quota(mib: u64) -> String {
    format!("storage: {{quota: {mib}Mi}}")
}

fn memory(mib: u64) -> String {
    format!("pod: {{resources: {{limits: {{memory: {mib}Mi}}}}}}")
}

/// Returns a cluster whose three members run with these specs, and have been reported.
fn cluster(running: [&str; 3], desired: &str) -> Observed {
    let mut observed = look(&[]);
    observed.declared_storage = Some(DeclaredStorage { size_bytes: 5 << 30, default_quota_bytes: 2 << 30 });
    for (ordinal, running) in (0..).zip(running.map(spec)) {
        let name = &observed.member_name(ordinal);
        let Some(Response::Running(member)) = observed.response_mut(name) else { unreachable!() };
        let limit = |kind: Kind| kind.read(&running).map_or(2 << 30, |setting| setting.bytes);
        member.used_bytes = 12 << 20;
        member.quota_bytes = limit(Kind::Quota).cast_signed();
        let usage = Usage {
            limit: Limit::Memory,
            limit_bytes: index_limit(limit(Kind::Memory), true),
            used_bytes: 40 * MIB,
            history_bytes: 0,
            forecast: Forecast::Steady,
        };
        observed.state_mut(name).space = Some(MemberSpace { limits: vec![usage], ..Default::default() });
        observed.pod_mut(name).unwrap().settings = Settings::of(&running);
    }
    observed.last_status = report_of(&observed).status;
    observed.spec = spec(desired);
    observed
}

fn edited(running: &str, desired: &str) -> Observed {
    cluster([running; 3], desired)
}

fn silence(observed: &mut Observed) {
    observed.clear_responses();
    observed.clear_states();
}

#[track_caller]
fn assert_starts_with(observed: &Observed, expected: &str) {
    assert_eq!(EffectiveSpec::of(observed).settings, Settings::of(&spec(expected)));
}

#[test]
fn a_limit_that_is_too_low_restarts_nothing_however_it_is_set() {
    let guaranteed =
        |size| format!("pod: {{resources: {{limits: {{memory: {size}}}, requests: {{memory: {size}}}}}}}");
    let flags = |flags| format!("pod: {{extraArgs: [{flags}, --log-level=warn]}}");
    let variable = "pod: {env: [{name: KVORUM_MEMORY_LIMIT_BYTES, value: '0x8000000'}]}";
    for (running, desired, smallest) in [
        (quota(64), quota(8), "18Mi"),
        (String::new(), quota(17), "18Mi"),
        (memory(512), memory(128), "230Mi"),
        (String::new(), memory(220), "230Mi"),
        (guaranteed("1Gi"), guaranteed("128Mi"), "230Mi"),
        (
            flags("--quota-backend-bytes=-1"),
            flags("--quota-backend-bytes, '8000000'"),
            "--quota-backend-bytes=18874368",
        ),
        (String::new(), variable.to_owned(), "--kvorum-memory-limit-bytes=241172480"),
    ] {
        let mut observed = edited(&running, &desired);
        assert_starts_with(&observed, &running);
        let report = report_of(&observed);
        assert!(
            report.warnings(&observed.last_status).iter().any(|event| event.reason == "ChangeBlocked"),
            "{desired}"
        );
        let step = report.status.next_step.clone().unwrap();
        assert_eq!((step.action, &report.status.operation), (NextAction::FixLimit, &None), "{desired}");
        assert!(step.message.contains(&format!("use at least {smallest},")), "{}", step.message);
        observed.last_status = report.status;
        assert_eq!(report_of(&observed).warnings(&observed.last_status), []);
    }
}

#[test]
fn a_limit_that_fits_applies_and_a_full_cluster_keeps_or_raises_its_limit() {
    for (running, desired) in [
        (quota(64), quota(18)),
        (memory(512), memory(230)),
        (quota(8), quota(8)),
        (quota(8), quota(9)),
        (memory(128), memory(128)),
        (memory(128), memory(129)),
        (memory(128), String::new()),
    ] {
        let mut observed = edited(&running, &desired);
        assert_starts_with(&observed, &desired);
        assert!(stage(&observed).held.is_empty(), "{desired}");
        silence(&mut observed);
        assert_starts_with(&observed, &desired);
    }
}

#[test]
fn a_memory_limit_that_no_member_runs_with_is_held_even_without_data() {
    let mut observed = edited(&memory(512), &memory(16));
    observed
        .states_mut()
        .filter_map(|state| state.space.as_mut())
        .for_each(|space| space.limits[0].used_bytes = 0);
    assert_starts_with(&observed, &memory(512));
    assert!(stage(&observed).held[0].message.contains("use at least 32Mi,"));
}

#[test]
fn other_edits_apply_beside_a_held_limit() {
    let edit = |limit| {
        format!(
            "image: new, {}, pod: {{resources: {{limits: {{cpu: '2', memory: {limit}}}, requests: {{memory: 64Mi}}}}}}",
            quota(32)
        )
    };
    assert_starts_with(&edited(&memory(512), &edit("128Mi")), &edit("512Mi"));
}

#[test]
fn a_half_finished_update_continues_until_the_data_nearly_fills_the_limit() {
    for (lower, expected) in [(15, 15), (13, 64)] {
        assert_starts_with(
            &cluster([&quota(lower), &quota(64), &quota(lower)], &quota(lower)),
            &quota(expected),
        );
    }
    assert_starts_with(&cluster([&memory(128), &memory(512), &memory(512)], &memory(128)), &memory(512));
}

#[test]
fn a_raise_that_no_member_has_run_with_can_be_reverted_in_a_full_cluster() {
    let mut observed = cluster([&memory(999_999), &memory(128), &memory(128)], &memory(128));
    observed.member_mut(&observed.member_name(0)).status = Default::default();
    assert_starts_with(&observed, &memory(128));
    silence(&mut observed);
    assert_starts_with(&observed, &memory(128));
}

#[test]
fn the_limits_are_held_while_members_are_silent_or_have_no_pods() {
    let running = "storage: {quota: 1Gi}, pod: {resources: {limits: {memory: 1Gi}}}";
    let mut observed = edited(running, &format!("{}, {}", quota(8), memory(128)));
    silence(&mut observed);
    assert_starts_with(&observed, running);
    observed.clear_pods();
    observed.spec.hibernate = true;
    observed.last_status = report_of(&observed).status;
    assert_starts_with(&observed, &running.replace("1Gi", "1024Mi"));
    assert_eq!(observed.last_status.pending_changes.len(), 2);

    let mut unlimited = edited("", &memory(128));
    silence(&mut unlimited);
    unlimited.clear_pods();
    assert_starts_with(&unlimited, "pod: {resources: {}}");
}

#[test]
fn a_lower_limit_waits_for_a_measurement_unless_the_members_make_none() {
    let mut observed = edited(&memory(512), &memory(256));
    observed.clear_states();
    observed.last_status.memory = None;
    assert_starts_with(&observed, &memory(512));
    assert_eq!(stage(&observed).held[0].message, UNKNOWN_USE);
    observed.state_mut(&observed.member_name(0)).space = Some(MemberSpace::default());
    assert_starts_with(&observed, &memory(256));
}

#[test]
fn the_status_follows_a_small_change_that_decides_the_hold() {
    let mut observed = edited("", &format!("{}, {}", quota(18), memory(230)));
    observed.last_status.storage.as_mut().unwrap().used_bytes = 13 << 20;
    observed.last_status.memory.as_mut().unwrap().index_bytes = 41 << 20;
    observed.last_status = report_of(&observed).status;
    silence(&mut observed);
    assert!(stage(&observed).held.is_empty());
}

#[test]
fn a_smaller_volume_or_its_default_quota_is_held_too() {
    let mut observed = edited("", "storage: {size: 64Mi}");
    assert_eq!(EffectiveSpec::of(&observed).default_quota(Some(16 * MIB)), Some(16 * MIB));
    observed.declared_storage = Some(DeclaredStorage { size_bytes: 64 * MIB, default_quota_bytes: 16 * MIB });
    assert_eq!(EffectiveSpec::of(&observed).default_quota(Some(16 * MIB)), Some(2 << 30));
    assert!(stage(&observed).held.is_empty());

    observed.spec.storage.allow_shrink = true;
    observed.volume_mut(&observed.member_name(0)).unwrap().claim = Some(Claim {
        class: None,
        requested_class: None,
        requested_bytes: 5 << 30,
        ever_bound: true,
        capacity_bytes: Some(5 << 30),
        shrunk_to_bytes: None,
    });
    assert!(resize::shrink_blocker(&observed).unwrap().contains("a size of at least 69Mi"));
    observed.spec.storage.quota = Some("8Mi".to_owned());
    assert!(resize::shrink_blocker(&observed).unwrap().contains("a quota of at least 18Mi"));
}
