//! Turning TLS on and off, and planning with broken certificates.

use kvorum_api::{ConditionReason, ConditionType, OperationKind, Protection, TlsSpec};
use kvorum_core::feature::FeatureLevel;

use super::model::World;
use crate::effective::EffectiveSpec;
use crate::observed::{Observed, Probe, ProbeErrorKind};
use crate::plan::plan;
use crate::reason::Reason;
use crate::report::{Outcome, report};
use crate::step::{Plan, Step};
use crate::tls::{TlsFault, TlsMode, is_https};

fn cluster(replicas: i32, tls: bool) -> World {
    let mut world = World::new(replicas);
    world.feature_level = FeatureLevel(1);
    set_tls(&mut world, tls);
    world.settle();
    world
}

fn set_tls(world: &mut World, tls: bool) {
    world.spec.tls = tls.then(TlsSpec::default);
    world.spec.disable = Vec::from_iter((!tls).then_some(Protection::Tls));
}

/// Runs up to `limit` reconciles, and returns whether the cluster settled. Every step is first lost to an
/// operator crash or half performed. Each member must serve its peer URL and be able to dial all others.
fn run(world: &mut World, limit: usize) -> bool {
    (0..limit).any(|_| {
        let _ = world.reconcile(0.4, false);
        let plan = world.reconcile(1.0, true);
        for (name, pod) in world.pods.iter() {
            let is_connected = match pod.settings.tls().mode {
                TlsMode::Off => !world.list.iter().any(is_https),
                TlsMode::Permissive => true,
                TlsMode::Strict => {
                    world.list.iter().filter(|listed| listed.name == name.to_string()).all(is_https)
                }
            };
            assert!(is_connected, "{name} is partitioned after: {}", plan.step);
        }
        world.advance_all();
        plan.reason == Reason::AsSpecified
    })
}

fn assert_converges(world: &mut World, tls: bool) {
    assert!(run(world, 300), "{:?}", world.status.operation);
    let mode = if tls { TlsMode::Strict } else { TlsMode::Off };
    assert!(world.pods.values().all(|pod| pod.settings.tls().mode == mode));
    assert!(world.list.iter().all(|listed| is_https(listed) == tls));
    assert_eq!(world.status.endpoints[0].starts_with("https://db-client.prod.svc"), tls);
    assert_eq!(world.status.tls.is_some(), tls);
}

#[test]
fn turning_tls_on_or_off_can_be_interrupted_at_any_step() {
    let interruptions: [fn(&mut World); 4] = [
        |world| set_tls(world, world.spec.tls.is_none()),
        |world| world.spec.replicas += 1,
        |world| world.pods.clear(),
        |world| *world.status = Default::default(),
    ];
    for (replicas, enable) in [1, 2, 3].into_iter().flat_map(|replicas| [(replicas, true), (replicas, false)])
    {
        let mut world = cluster(replicas, !enable);
        set_tls(&mut world, enable);
        for _ in 0..100 {
            if run(&mut world, 1) {
                break;
            }
            for interrupt in interruptions {
                let mut world = world.clone();
                interrupt(&mut world);
                let tls = world.spec.tls.is_some();
                assert_converges(&mut world, tls);
            }
        }
        assert_converges(&mut world, enable);
    }
}

#[test]
fn retained_volumes_are_adopted_with_or_without_tls() {
    for (before, after) in [(true, true), (true, false), (false, true)] {
        let mut world = cluster(3, before);
        world.pods.clear();
        (*world.status, world.uid) = (Default::default(), "second".to_owned());
        set_tls(&mut world, after);
        run(&mut world, 4);
        if before && after {
            assert!(world.pods.values().all(|pod| pod.settings.tls().mode == TlsMode::Strict));
        }
        assert_converges(&mut world, after);
    }
}

#[test]
fn the_data_overrules_an_export_from_before_tls() {
    for (replicas, spec) in [(1, "omitted"), (3, "omitted"), (1, "disabled"), (3, "disabled"), (3, "set")] {
        let mut world = cluster(replicas, true);
        world.pods.clear();
        (*world.status, world.uid) = (Default::default(), "second".to_owned());
        for volume in world.volumes.values_mut() {
            volume.annotations.tls = TlsMode::Off;
            volume.annotations.protections = Default::default();
        }
        if spec != "set" {
            world.spec.tls = None;
            world.spec.disable.extend((spec == "disabled").then_some(Protection::Tls));
            world.settle();
            assert!(world.pods.is_empty() && world.list.iter().all(is_https), "{:?}", world.status.operation);
            assert!(
                world.status.next_step.as_ref().unwrap().message.contains("add spec.tls to the spec again")
            );
            set_tls(&mut world, true);
        }
        world.settle();
        assert_converges(&mut world, true);
        set_tls(&mut world, false);
        assert_converges(&mut world, false);
    }
}

#[test]
fn tls_is_not_enabled_at_feature_level_zero() {
    let mut world = World::settled(3);
    set_tls(&mut world, true);
    world.settle();
    assert!(world.pods.values().all(|pod| pod.settings.tls().mode.is_off()));
    let condition =
        world.status.conditions.iter().find(|condition| condition.kind == ConditionType::TLSReady);
    assert!(condition.unwrap().message.contains("needs feature level 1"));
}

fn plan_with(world: &World, change: impl FnOnce(&mut Observed)) -> Plan {
    let mut observed = world.observe();
    change(&mut observed);
    plan(&EffectiveSpec::of(&observed), &observed, &[])
}

fn expire(observed: &mut Observed) {
    observed.tls.fault =
        Some(TlsFault { reason: ConditionReason::CertificateExpired, message: "expired".into() });
    (observed.tls.is_unusable, observed.tls.is_deployed) = (true, true);
}

fn fail_handshake(observed: &mut Observed) {
    let error = Probe::failed(ProbeErrorKind::HandshakeFailed, "received fatal alert: DecryptError");
    observed.member_mut(&observed.member_name(2)).status = error;
}

fn mention_certificate(observed: &mut Observed) {
    let error = Probe::no_response("lookup db-2.certificate-store.svc: no such host");
    observed.member_mut(&observed.member_name(2)).status = error;
}

#[test]
fn certificate_faults_never_replace_a_member() {
    let mut world = cluster(3, true);
    let member = world.name(2);
    world.cut_off.insert(member.clone());
    world.settle();
    world.now += jiff::SignedDuration::from_hours(1);
    assert_eq!(plan_with(&world, |_| {}).operation, Some(OperationKind::Replace));
    assert_eq!(plan_with(&world, mention_certificate).operation, Some(OperationKind::Replace));
    for plan in [
        plan_with(&world, expire),
        plan_with(&world, fail_handshake),
        plan_with(&world, |observed| observed.tls.outdated.extend([member.clone()])),
    ] {
        assert!(plan.step == Step::Nothing && plan.operation != Some(OperationKind::Replace), "{plan:?}");
    }
    world.pods.remove(&member);
    assert!(matches!(plan_with(&world, expire).step, Step::Start(_)), "a deleted Pod is still recreated");
}

#[test]
fn certificate_faults_block_recovery() {
    let mut world = cluster(3, true);
    world.pods.retain(|name, _| name.ordinal() == 2);
    world.volumes.retain(|name, _| name.ordinal() == 2);
    world.settle();
    world.now += jiff::SignedDuration::from_hours(1);
    assert_eq!(plan_with(&world, |_| {}).operation, Some(OperationKind::Recover));
    for fault in [expire, fail_handshake] {
        assert!(matches!(plan_with(&world, fault).reason, Reason::Certificates { .. }));
    }
}

#[test]
fn an_outage_is_blamed_on_the_certificates_that_cause_it() {
    let mut world = cluster(3, true);
    let members = [0, 1, 2].map(|ordinal| world.name(ordinal));
    world.cut_off.extend(members);
    world.settle();
    world.now += jiff::SignedDuration::from_hours(1);
    let status_with = |fault: fn(&mut Observed)| {
        let mut observed = world.observe();
        observed.members.values_mut().for_each(|member| member.status = Probe::no_response("reset"));
        fault(&mut observed);
        let effective = EffectiveSpec::of(&observed);
        let plan = plan(&effective, &observed, &[]);
        let outcome = Outcome::Planned { effective: &effective, plan: &plan, failed: None, refused: false };
        format!("{:?}", report(&observed, outcome).status)
    };
    let misleads = |status: &str| ["check the network", "treatAsLost"].map(|advice| status.contains(advice));
    assert_eq!(misleads(&status_with(|_| {})), [true; 2]);
    for status in [status_with(expire), status_with(fail_handshake)] {
        assert_eq!(misleads(&status), [false; 2], "{status}");
        assert!(status.contains("the operator cannot connect to any member: "), "{status}");
    }
}

#[test]
fn no_member_starts_with_unusable_certificates() {
    let mut new = World::new(3);
    let mut running = cluster(3, false);
    set_tls(&mut new, true);
    assert_eq!(plan_with(&new, expire).step, Step::Nothing);
    set_tls(&mut running, true);
    let mut observed = running.observe();
    expire(&mut observed);
    assert!(EffectiveSpec::of(&observed).settings.tls().mode.is_off());
}

#[test]
fn invalid_specs_name_the_field() {
    let secrets = "secrets: {peerSecretName: a, serverSecretName: b, clientSecretName: c}";
    for (tls, error) in [
        ("dnsNames: ['*.ok.example', 'Db_1']", "spec.tls.dnsNames contains Db_1"),
        ("ipAddresses: ['::1', 10.0.0.256]", "spec.tls.ipAddresses contains 10.0.0.256"),
        ("caValidityDays: 400", "so 1095 or more"),
        (&format!("{secrets}, certManager: {{issuerRef: {{name: ca}}}}"), "both certManager and secrets"),
    ] {
        let header = "apiVersion: kvorum.dev/v1alpha1\nkind: KvorumCluster\nmetadata: {name: db}";
        let invalid =
            crate::validate::document(&format!("{header}\nspec: {{tls: {{{tls}}}}}"), None).unwrap_err();
        assert!(invalid.to_string().contains(error), "{invalid}");
    }
}

#[test]
fn tls_is_not_ready_while_a_member_still_accepts_plaintext_clients() {
    let mut world = cluster(3, true);
    world.spec.tls = Some(TlsSpec { allow_plaintext_clients: true, ..TlsSpec::default() });
    assert_converges(&mut world, true);
    set_tls(&mut world, true);
    let reason = |world: &World| {
        world.status.conditions.iter().find(|found| found.kind == ConditionType::TLSReady).unwrap().reason
    };
    run(&mut world, 1);
    assert_eq!(reason(&world), ConditionReason::EnablingTLS);
    assert_converges(&mut world, true);
    assert_eq!(reason(&world), ConditionReason::CertificatesValid);
}
