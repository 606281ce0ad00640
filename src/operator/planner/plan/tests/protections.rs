//! Seeded sequences of ordinary actions, in which only `spec.disable` may take a protection away.

use std::collections::BTreeSet;

use kvorum_api::{ConditionStatus, ConditionType, NextAction, Protection, RetentionPolicy};
use kvorum_core::feature::FeatureLevel;
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};

use super::model::World;
use crate::assess::assess;
use crate::step::Step;
use crate::tls::TlsMode;

const SEEDS: u64 = 150;
const ACTIONS: usize = 12;

/// A cluster, and what its user has asked for.
struct Run {
    world: World,
    /// The sections that the operator has applied, and that no spec has disabled since.
    declared: BTreeSet<Protection>,
    /// All members have enforced TLS, and no spec has disabled it since.
    must_be_strict: bool,
    /// The cluster was created without TLS, and no spec has had the section since.
    must_be_plaintext: bool,
    actions: Vec<String>,
}

impl Run {
    fn new(rng: &mut StdRng) -> Self {
        let mut world = World::new(if rng.random() { 1 } else { 3 });
        world.feature_level = FeatureLevel(1);
        world.spec.storage.retention.on_scale_in = RetentionPolicy::Retain;
        world.spec.bootstrap.plaintext = rng.random_ratio(1, 4);
        let must_be_plaintext = world.spec.bootstrap.plaintext;
        let mut run = Self {
            world,
            declared: BTreeSet::new(),
            must_be_strict: !must_be_plaintext,
            must_be_plaintext,
            actions: Vec::new(),
        };
        if rng.random() {
            run.edit(rng);
        }
        run.settle();
        run
    }

    /// Applies a manifest that sets, omits or disables each section.
    fn edit(&mut self, rng: &mut StdRng) {
        let spec = &mut *self.world.spec;
        let [auth, tls, policy] = [(); 3].map(|()| rng.random_range(0..5));
        spec.auth = (auth < 2).then(Default::default);
        spec.tls = (tls < 2).then(Default::default);
        spec.network_policy = (policy < 2).then(Default::default);
        let choices = Protection::ALL.into_iter().zip([auth, tls, policy]);
        spec.disable = choices.filter(|(_, choice)| *choice == 2).map(|(section, _)| section).collect();
        self.declared.retain(|section| !spec.disable.contains(section));
        self.must_be_strict &= !spec.disable.contains(&Protection::Tls);
        self.must_be_plaintext &= spec.tls.is_none();
        self.actions.push(format!(
            "set {:?}, disable {:?}",
            self.sections_in_spec(),
            self.world.spec.disable
        ));
    }

    fn sections_in_spec(&self) -> BTreeSet<Protection> {
        let spec = &self.world.spec;
        let sections = [spec.auth.is_some(), spec.tls.is_some(), spec.network_policy.is_some()];
        Protection::ALL
            .into_iter()
            .zip(sections)
            .filter(|(_, is_set)| *is_set)
            .map(|(section, _)| section)
            .collect()
    }

    fn act(&mut self, rng: &mut StdRng) {
        let action = match rng.random_range(0..9) {
            0..3 => return self.edit(rng),
            3 => {
                self.edit(rng);
                self.world.pods.clear();
                *self.world.status = Default::default();
                self.world.uid += "+";
                "recreate the resource"
            }
            4 => {
                self.world.spec.hibernate ^= true;
                "hibernate or wake"
            }
            5 => {
                *self.world.status = Default::default();
                "lose the status"
            }
            6 if self.world.asked().is_none() => {
                self.settle();
                if self.world.asked().is_some() || self.world.spec.hibernate {
                    return;
                }
                for volume in self.world.volumes.values_mut() {
                    (volume.annotations.tls, volume.annotations.protections) = Default::default();
                }
                if rng.random() {
                    self.world.pods.clear();
                }
                self.actions.push("erase the record".to_owned());
                return self.settle();
            }
            7 => {
                self.world.spec.replicas = 4 - self.world.spec.replicas;
                "scale"
            }
            _ => {
                self.world.pods.clear();
                "lose all Pods"
            }
        };
        self.actions.push(action.to_owned());
    }

    /// Reconciles once, and returns whether anything has changed.
    fn reconcile(&mut self) -> bool {
        let before = self.world.status.clone();
        let plan = self.world.reconcile(1.0, true);
        let actions = &self.actions;
        let in_spec = self.sections_in_spec();
        if !self.declared.is_subset(&in_spec) && !plan.is_sync() {
            assert_eq!(self.world.asked(), Some(NextAction::StateProtection), "{plan:?} after {actions:#?}");
        }
        let in_force = assess(&self.world.observe()).protections().in_force;
        assert!(self.declared.is_subset(&in_force), "{plan:?} after {actions:#?}");
        if self.declared.contains(&Protection::Tls) && !in_spec.contains(&Protection::Tls) {
            assert!(
                matches!(plan.step, Step::Nothing | Step::Annotate { .. }),
                "{plan:?} after {actions:#?}"
            );
        }
        for pod in self.world.pods.values() {
            let mode = pod.settings.tls().mode;
            assert!(
                !self.must_be_strict || mode == TlsMode::Strict,
                "TLS relaxed by {plan:?} after {actions:#?}"
            );
            assert!(!self.must_be_plaintext || mode.is_off(), "TLS enabled by {plan:?} after {actions:#?}");
        }
        let has_moved = self.world.advance_all() > 0;
        plan.step != Step::Nothing || has_moved || plan.operation.is_some() || self.world.status != before
    }

    fn settle(&mut self) {
        assert!(
            (0..600).any(|_| !self.reconcile()),
            "{:?} after {:#?}",
            self.world.status.operation,
            self.actions
        );
        if self.world.asked().is_none() {
            self.declared.extend(self.sections_in_spec());
            self.must_be_strict |= self.world.spec.tls.is_some() && !self.world.spec.hibernate;
        }
    }

    /// Runs the command that the status prints.
    fn follow_advice(&mut self) {
        let Some(step) = self.world.status.next_step.clone() else { return };
        assert_eq!(step.action, NextAction::StateProtection, "{step:?} after {:#?}", self.actions);
        let patch: serde_json::Value =
            serde_json::from_str(step.message.rsplit('\'').nth(1).unwrap()).unwrap();
        self.world.spec.disable = serde_json::from_value(patch["spec"]["disable"].clone()).unwrap();
        self.declared.retain(|section| !self.world.spec.disable.contains(section));
        self.must_be_strict &= !self.world.spec.disable.contains(&Protection::Tls);
    }
}

#[test]
fn only_an_explicit_request_takes_a_protection_away() {
    let mut refusals = 0;
    for seed in 0..SEEDS {
        let mut rng = StdRng::seed_from_u64(seed);
        let mut run = Run::new(&mut rng);
        run.actions.insert(0, format!("seed {seed}"));
        for _ in 0..ACTIONS {
            run.act(&mut rng);
            match rng.random() {
                true => run.settle(),
                false => (0..rng.random_range(0..12)).for_each(|_| _ = run.reconcile()),
            }
        }
        run.world.spec.hibernate = false;
        run.settle();
        refusals += usize::from(run.world.asked().is_some());
        run.follow_advice();
        run.settle();
        assert_eq!(run.world.asked(), None, "{:#?}", run.actions);
        run.world.assert_as_specified();
    }
    assert!(refusals > 10, "only {refusals} sequences ended in a refusal");
}

#[test]
fn a_manifest_that_never_changes_is_never_refused() {
    for seed in 0..40 {
        let mut run = Run::new(&mut StdRng::seed_from_u64(seed));
        let settings = run.world.pods.values().next().unwrap().settings.clone();
        run.world.pods.clear();
        (*run.world.status, run.world.uid) = (Default::default(), "second".to_owned());
        run.settle();
        assert_eq!(run.world.asked(), None, "{:#?}", run.actions);
        run.world.assert_as_specified();
        assert!(run.world.pods.values().all(|pod| pod.settings == settings));
    }
}

#[test]
fn an_explicit_section_replaces_the_default_and_restarts_no_member() {
    let mut world = World::new(3);
    (world.feature_level, world.spec.bootstrap.plaintext) = (FeatureLevel(1), false);
    world.settle();
    let with_default = |world: &World| {
        world.volumes.values().filter(|volume| volume.annotations.protections.default_tls.is_some()).count()
    };
    assert_eq!(with_default(&world), 3);
    world.spec.tls = Some(Default::default());
    let steps = world.settle();
    assert_eq!(with_default(&world), 0);
    assert!(!steps.iter().any(|step| step.starts_with("stop")), "{steps:?}");
}

#[test]
fn an_omitted_protection_does_not_hide_a_quorum_loss() {
    let mut world = World::new(3);
    world.feature_level = FeatureLevel(1);
    world.spec.tls = Some(Default::default());
    world.settle();
    world.spec.tls = None;
    world.pods.clear();
    let quorum_lost = |world: &mut World| {
        world.settle();
        world.status.conditions.iter().find(|found| found.kind == ConditionType::QuorumLost).unwrap().status
    };
    assert_eq!(quorum_lost(&mut world), ConditionStatus::True);
    (*world.status, world.uid) = (Default::default(), "second".to_owned());
    assert_eq!(quorum_lost(&mut world), ConditionStatus::Unknown);
    assert!(world.pods.is_empty());
}

#[test]
fn a_request_to_disable_is_finished_after_the_spec_drops_it() {
    for reconciles in 2..12 {
        let mut world = World::new(1);
        (world.feature_level, world.spec.tls) = (FeatureLevel(1), Some(Default::default()));
        world.settle();
        (world.spec.tls, world.spec.disable) = (None, vec![Protection::Tls]);
        for _ in 0..reconciles {
            let _ = world.reconcile(1.0, true);
            world.advance_all();
        }
        world.spec.disable.clear();
        world.settle();
        world.assert_as_specified();
        assert_eq!(
            (world.asked(), world.status.tls.is_some()),
            (None, false),
            "after {reconciles} reconciles"
        );
        assert_eq!(world.status.disabled_protections.len(), 1);
    }
}

/// Returns a running cluster whose manifest has just dropped `auth` and `networkPolicy`.
fn with_omissions() -> World {
    let mut world = World::new(3);
    world.feature_level = FeatureLevel(1);
    world.spec.auth = Some(Default::default());
    world.spec.network_policy = Some(Default::default());
    world.settle();
    world.spec.auth = None;
    world.spec.network_policy = None;
    world
}

#[test]
fn repair_and_recovery_go_on_while_auth_and_the_network_policy_are_omitted() {
    let mut world = with_omissions();
    assert!(world.settle().iter().all(|line| line.starts_with("rests")), "the omission restarts no member");
    world.lose_pod(&world.name(0));
    world.lose_volume(&world.name(1));
    world.settle();
    world.assert_as_specified();
    world.lose_volume(&world.name(0));
    world.lose_volume(&world.name(2));
    world.settle();
    world.wait(11);
    world.settle();
    super::recovery::confirm(&mut world);
    world.settle();
    world.assert_as_specified();

    assert_eq!(world.asked(), Some(NextAction::StateProtection));
    assert_eq!(world.status.protections, ["auth", "networkPolicy"]);
    assert!(world.pods.values().all(|pod| pod.settings.has_credentials()));
    let observed = world.observe();
    assert!(crate::EffectiveSpec::of(&observed).keeps_network_policies && !crate::auth::may_sync(&observed));
    for stored in [Some(true), None] {
        assert!(crate::auth::is_required(&observed, stored), "{stored:?}");
    }
}

#[test]
fn a_restore_and_an_empty_start_hold_while_auth_is_omitted() {
    let mut world = with_omissions();
    world.spec.recovery.restore = serde_json::from_str(r#"{"schedule": {"name": "nightly"}}"#).unwrap();
    world.settle();
    let offered = world.status.in_place_restore.as_ref().unwrap().confirmation.clone();
    world.spec.recovery.restore.as_mut().unwrap().confirm = offered;
    world.settle();
    let refusal = world.status.in_place_restore.clone().unwrap().last.unwrap().message;
    assert!(refusal.starts_with("the spec omits"), "{refusal}");
    world.spec.recovery.restore = None;

    (0..3).for_each(|ordinal| world.wipe(&world.name(ordinal)));
    world.settle();
    world.confirmed.empty = world.status.cluster_id.clone();
    world.settle();
    assert_eq!(world.asked(), Some(NextAction::StateProtection));
    assert!(world.volumes.values().all(|volume| !volume.annotations.retired));
    world.spec.auth = Some(Default::default());
    world.spec.network_policy = Some(Default::default());
    world.settle();
    world.assert_as_specified();
}

#[test]
fn an_empty_start_goes_on_while_only_the_network_policy_is_omitted() {
    let mut world = with_omissions();
    world.spec.auth = Some(Default::default());
    let lost = world.status.cluster_id.clone();
    (0..3).for_each(|ordinal| world.wipe(&world.name(ordinal)));
    world.settle();
    world.confirmed.empty.clone_from(&lost);
    world.settle();
    world.assert_as_specified();
    assert_ne!(world.status.cluster_id, lost);
    assert_eq!(world.asked(), Some(NextAction::StateProtection));
    assert!(crate::EffectiveSpec::of(&world.observe()).keeps_network_policies);
}

#[test]
fn the_facts_outlast_a_failed_observation_and_are_taken_over_from_a_status_of_0_7() {
    let mut world = World::new(3);
    world.feature_level = FeatureLevel(1);
    world.spec.tls = Some(Default::default());
    world.settle();
    let recorded = world.observe().facts().into_owned();
    assert!(recorded.serving && recorded.tls_enforced && recorded.idle_since.is_some(), "{recorded:?}");

    let published = (*world.status).clone();
    world.status =
        crate::report::unseen(&published, world.now, Default::default(), "no API server").status.into();
    assert_eq!(*world.observe().facts(), recorded);

    world.status = kvorum_api::KvorumClusterStatus { facts: None, ..published }.into();
    let taken_over = world.observe().facts().into_owned();
    assert!(taken_over.serving && taken_over.tls_enforced && taken_over.idle_since.is_some());
}
