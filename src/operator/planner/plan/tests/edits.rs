//! Edits that Kubernetes cannot carry out, and steps that keep failing.

use std::collections::BTreeMap;

use kvorum_api::RetentionPolicy;

use super::model::World;
use crate::effective::EffectiveSpec;
use crate::names::MemberName;
use crate::observed::{Claim, Observed, PodState, Response, VolumeState};
use crate::plan::{halt_on_rejection, plan_after_failures, start_to_check};
use crate::reason::{Reason, WaitingOn};
use crate::settings::Settings;
use crate::step::{Plan, Step};
use crate::validate::bytes;

const LARGEST_VOLUME: u64 = 100 << 30;

/// Adds a Pod quota and PVC binding to the model. The class `typo` does not exist.
struct Namespace {
    world: World,
    max_pods: usize,
    /// A member whose Pod an admission webhook denies.
    denied: Option<MemberName>,
    claims: BTreeMap<MemberName, Claim>,
    start_failures: BTreeMap<MemberName, String>,
    created: BTreeMap<MemberName, jiff::Timestamp>,
}

impl Namespace {
    fn new(world: World, max_pods: usize) -> Self {
        let mut namespace = Self {
            world,
            max_pods,
            denied: None,
            claims: BTreeMap::new(),
            start_failures: BTreeMap::new(),
            created: BTreeMap::new(),
        };
        namespace.provision();
        namespace
    }

    fn provision(&mut self) {
        let storage = &self.world.spec.storage;
        let requested_bytes = bytes(&storage.size).unwrap() as u64;
        let claim = Claim {
            capacity_bytes: None,
            shrunk_to_bytes: None,
            class: storage.class_name.clone().or(Some("default".to_owned())),
            requested_class: storage.class_name.clone(),
            requested_bytes,
            ever_bound: storage.class_name.as_deref() != Some("typo") && requested_bytes <= LARGEST_VOLUME,
        };
        self.claims.retain(|name, _| self.world.volumes.contains_key(name));
        for name in self.world.volumes.keys() {
            self.claims.entry(name.clone()).or_insert_with(|| claim.clone());
        }
    }

    fn observe(&self, observed: &mut Observed) {
        for (name, error) in &self.start_failures {
            observed.member_mut(name).start_failure = Some(error.clone());
        }
        for (name, volume) in observed.volumes_mut() {
            volume.claim = self.claims.get(name).cloned();
        }
        for (name, pod) in observed.pods_mut() {
            pod.created = Some(self.created.get(name).copied().unwrap_or_default());
        }
    }

    fn reconcile(&mut self) -> Plan {
        let names: Vec<_> = self.world.pods.keys().cloned().collect();
        let mut look = self.world.look();
        self.observe(&mut look.seen);
        let plan = self.world.reconcile_seeing(&look);
        for member in plan.step.starts() {
            self.start_failures.remove(member);
            if !names.contains(member) {
                self.created.insert(member.clone(), self.world.now);
            }
            let quota = (self.world.pods.len() > self.max_pods).then_some("exceeded quota: q");
            if let Some(error) = quota.or((self.denied.as_ref() == Some(member)).then_some("denied")) {
                self.world.pods.remove(member);
                self.start_failures.insert(member.clone(), error.to_owned());
            }
        }
        self.provision();
        for name in names {
            let is_pending = self.world.pods.get(&name).is_some_and(|pod| pod.state.is_starting());
            if !is_pending || self.claims[&name].ever_bound {
                self.world.advance(&name);
            }
        }
        plan
    }

    /// Reconciles for longer than any of these changes takes, and returns the last plan.
    fn run(&mut self) -> Plan {
        (0..150).map(|_| self.reconcile()).last().unwrap()
    }

    #[track_caller]
    fn assert_settles_with(&mut self, ordinals: &[u32]) {
        assert_eq!(self.run().reason, Reason::AsSpecified);
        self.world.assert_as_specified();
        assert_eq!(self.world.pods.keys().map(MemberName::ordinal).collect::<Vec<_>>(), ordinals);
        assert!(self.claims.values().all(|claim| claim.ever_bound), "{:?}", self.claims);
    }
}

fn scaled_past_quota() -> Namespace {
    let mut namespace = Namespace::new(World::settled(3), 3);
    namespace.world.spec.replicas = 5;
    assert_eq!(namespace.run().step.to_string(), "start db-3");
    namespace
}

fn plan(observed: &Observed) -> Plan {
    crate::plan(&EffectiveSpec::of(observed), observed, &[])
}

#[test]
fn an_unwanted_reservation_is_dropped_without_being_started() {
    let mut namespace = scaled_past_quota();
    namespace.world.spec.replicas = 3;
    namespace.start_failures.clear();
    assert_eq!(namespace.reconcile().step.to_string(), "delete the volume of db-3");
    namespace.assert_settles_with(&[0, 1, 2]);
}

#[test]
fn a_rejected_learner_does_not_block_a_rolling_update() {
    let mut namespace = scaled_past_quota();
    namespace.world.spec.snapshot_count += 1;
    assert_eq!(namespace.run().step.to_string(), "start db-3");
    assert_eq!((namespace.world.serving_voters(), namespace.world.status.pending_changes.len()), (3, 0));
    namespace.max_pods = 5;
    namespace.assert_settles_with(&[0, 1, 2, 3, 4]);
}

#[test]
fn a_learner_gives_its_quota_to_a_voter() {
    for (replicas, deleted) in [(3, &[1][..]), (5, &[1]), (5, &[1, 2])] {
        let mut namespace = Namespace::new(World::settled(3), 4);
        namespace.world.slow.insert(namespace.world.name(3));
        namespace.world.spec.replicas = 5;
        assert!(matches!(namespace.run().reason, Reason::LearnerCatchesUp { .. }));
        for ordinal in deleted {
            namespace.world.lose_pod(&namespace.world.name(*ordinal));
        }
        (namespace.max_pods, namespace.world.spec.replicas) = (4 - deleted.len(), replicas);
        let last = namespace.run();
        assert_eq!(namespace.world.serving_voters(), namespace.max_pods, "{last:?}");
        assert!(namespace.world.votes(&namespace.world.name(1)));
    }
}

#[test]
fn an_unreachable_voter_gives_its_quota_to_its_successor() {
    let mut namespace = Namespace::new(World::settled(3), 3);
    namespace.world.spec.replacement.unhealthy_after_seconds = 30;
    namespace.world.cut_off(&namespace.world.name(1));
    namespace.assert_settles_with(&[0, 2, 3]);
}

#[test]
fn an_unreachable_voter_gets_its_quota_back_from_a_successor_without_a_volume() {
    let mut namespace = Namespace::new(World::settled(3), 3);
    let unreachable = namespace.world.name(1);
    namespace.world.spec.replacement.unhealthy_after_seconds = 30;
    namespace.world.spec.storage.size = "500Gi".to_owned();
    namespace.world.cut_off(&unreachable);
    let _plan = namespace.run();
    namespace.world.come_back(&unreachable);
    namespace.assert_settles_with(&[0, 1, 2]);
}

#[test]
fn a_successor_replaces_its_own_predecessor_after_another_voter_restarts() {
    let mut namespace = Namespace::new(World::settled(3), 9);
    namespace.world.spec.storage.class_name = Some("fast".to_owned());
    let promotion = (0..50).map(|_| namespace.reconcile()).find(|plan| plan.step.kind() == "Promote");
    assert!(promotion.is_some());
    namespace.world.lose_pod(&namespace.world.name(0));
    let removal = (0..50).map(|_| namespace.reconcile()).find(|plan| plan.step.kind() == "Remove");
    assert_eq!(removal.unwrap().step.to_string(), "remove member db-1");
}

#[test]
fn a_failing_start_blocks_neither_restarts_nor_replacements() {
    let mut namespace = Namespace::new(World::settled(5), 9);
    namespace.denied = Some(namespace.world.name(0));
    (0..5).for_each(|ordinal| namespace.world.lose_pod(&namespace.world.name(ordinal)));
    assert_eq!(namespace.run().step.to_string(), "start db-0");
    assert_eq!(namespace.world.serving_voters(), 4);
    namespace.world.lose_volume(&namespace.world.name(3));
    assert_eq!(namespace.run().step.to_string(), "start db-0");
    assert!(namespace.world.votes(&namespace.world.name(5)));
}

#[test]
fn a_failing_sync_or_cleanup_yields_to_other_work() {
    let after_failure = |world: &World, drifted: &[String]| {
        let observed = world.observe();
        let first = crate::plan(&EffectiveSpec::of(&observed), &observed, drifted).step;
        (
            first.kind(),
            plan_after_failures(&EffectiveSpec::of(&observed), &observed, drifted, &[first]).step.kind(),
        )
    };
    let drifted = ["PVC db-0".to_owned()];
    let mut world = World::settled(3);
    let mut leftover = world.volumes[&world.name(0)].clone();
    leftover.annotations.member_id = Some(kvorum_core::types::MemberId(77));
    world.volumes.insert(MemberName::new("db", 7), leftover);
    assert_eq!(after_failure(&world, &[]), ("ReleaseDisk", "ReleaseDisk"));
    world.spec.replicas = 4;
    assert_eq!(after_failure(&world, &[]), ("ReleaseDisk", "Start"));
    assert_eq!(after_failure(&world, &drifted), ("Apply", "Apply"));
    world.lose_pod(&world.name(1));
    assert_eq!(after_failure(&world, &drifted), ("Apply", "Start"));
}

#[test]
fn a_storage_typo_is_corrected_during_bootstrap_or_scale_up() {
    for (class, size, corrected) in
        [(Some("typo"), "8Gi", Some("fast")), (Some("typo"), "8Gi", None), (None, "500Gi", None)]
    {
        for members in [0, 2] {
            let mut world = if members == 0 { World::new(3) } else { World::settled(members) };
            world.spec.storage.class_name = corrected.map(str::to_owned);
            let good = world.spec.storage.clone();
            let mut namespace = Namespace::new(world, 9);
            namespace.world.spec.replicas = 3;
            namespace.world.spec.storage.class_name = class.map(str::to_owned);
            namespace.world.spec.storage.size = size.to_owned();
            let stuck = namespace.run();
            assert!(
                matches!(stuck.waiting_on, Some(WaitingOn::Pod { .. } | WaitingOn::Room { .. })),
                "{stuck:?}"
            );
            namespace.world.spec.storage = good;
            namespace.assert_settles_with(&[0, 1, 2]);
        }
    }
}

#[test]
fn a_recreated_resource_deletes_the_unbound_claims_of_its_predecessor() {
    let mut namespace = Namespace::new(World::new(3), 9);
    namespace.world.spec.storage.class_name = Some("typo".to_owned());
    assert_eq!(namespace.run().step, Step::Nothing);
    let world = &mut namespace.world;
    world.pods.clear();
    (world.uid, world.status, world.spec.storage.class_name) = ("uid-2".to_owned(), Default::default(), None);
    namespace.assert_settles_with(&[3, 4, 5]);
}

#[test]
fn a_bootstrap_that_exceeds_the_quota_starts_over_with_fewer_members() {
    let mut namespace = Namespace::new(World::new(5), 3);
    assert_eq!(namespace.run().step.kind(), "Form");
    namespace.world.spec.replicas = 3;
    namespace.assert_settles_with(&[5, 6, 7]);
    assert_eq!(namespace.claims.len(), 3);
}

#[test]
fn the_unbound_claim_of_a_started_member_is_kept() {
    let mut namespace = Namespace::new(World::settled(3), 9);
    let member = namespace.world.name(1);
    namespace.world.lose_pod(&member);
    let restored = Claim { ever_bound: false, requested_bytes: 1 << 30, ..namespace.claims[&member].clone() };
    namespace.claims.insert(member.clone(), restored.clone());
    assert_eq!(namespace.run().step, Step::Nothing);
    assert_eq!(namespace.claims[&member], restored);
}

#[test]
fn a_learner_is_not_replaced_while_its_unbound_claim_terminates() {
    let mut namespace = Namespace::new(World::settled(3), 9);
    namespace.world.spec.storage.class_name = Some("typo".to_owned());
    let learner = namespace.run().member.unwrap();
    namespace.world.lose_pod(&learner);
    namespace.world.volumes.get_mut(&learner).unwrap().state = VolumeState::Terminating;
    assert_eq!((namespace.run().member, namespace.world.status.replaced.len()), (Some(learner), 0));
}

#[test]
fn a_new_storage_class_moves_members_one_at_a_time() {
    for replicas in [1, 3] {
        let mut namespace = Namespace::new(World::settled(replicas), 9);
        let size = replicas.unsigned_abs();
        namespace.world.spec.storage.class_name = Some("fast".to_owned());
        for _ in 0..150 {
            let plan = namespace.reconcile();
            assert!(namespace.world.serving_voters() >= size as usize, "{plan:?}");
            assert!(namespace.world.list.len() <= size as usize + 1, "{plan:?}");
        }
        namespace.assert_settles_with(&(size..2 * size).collect::<Vec<_>>());
    }
}

#[test]
fn a_migration_to_a_missing_class_is_reverted() {
    let mut namespace = Namespace::new(World::settled(3), 9);
    namespace.world.spec.storage.class_name = Some("typo".to_owned());
    assert_eq!(namespace.run().member, Some(namespace.world.name(3)));
    namespace.world.spec.storage.class_name = None;
    namespace.assert_settles_with(&[0, 1, 2]);
}

#[test]
fn an_orphaning_deletion_touches_nothing() {
    let mut observed = World::settled(3).observe();
    (observed.deleting, observed.orphaning) = (true, true);
    observed.spec.storage.retention.on_delete = RetentionPolicy::Delete;
    assert_eq!(plan(&observed).step, Step::Nothing);
    observed.clear_pods();
    assert_eq!(plan(&observed).step, Step::Nothing);
}

#[test]
fn every_disruptive_step_of_a_rolling_update_needs_a_dry_run() {
    for (replicas, expected) in [(1, 1), (3, 4)] {
        let mut world = World::settled(replicas);
        world.spec.snapshot_count += 1;
        let mut checks = 0;
        for _ in 0..50 {
            let observed = world.look().seen;
            let plan = world.reconcile(1.0, true);
            let start_options = start_to_check(&EffectiveSpec::of(&observed), &observed, &plan);
            assert_eq!(
                start_options.is_some(),
                matches!(plan.step, Step::Stop { .. } | Step::MoveLeader { .. })
            );
            if let Some(start_options) = start_options {
                assert_eq!(start_options.settings, Settings::of(&world.spec));
                let halted = halt_on_rejection(&start_options.member, "no PriorityClass".to_owned());
                assert!(halted.reason.to_string().ends_with("no PriorityClass"));
                assert_eq!((halted.step, halted.member), (Step::Nothing, plan.member));
                checks += 1;
            }
            world.advance_all();
        }
        assert_eq!(checks, expected);
    }
}

#[test]
fn a_new_pod_is_not_blamed_for_an_earlier_outage() {
    let mut world = World::settled(3);
    world.spec.snapshot_count += 1;
    world.broken = Some(Settings::of(&world.spec));
    world.settle();
    world.wait(3_600);
    let mut observed = world.observe();
    let Reason::Halted { member, .. } = plan(&observed).reason else { panic!("not halted") };
    observed.pod_mut(&member).unwrap().created = Some(observed.now);
    assert!(matches!(plan(&observed).reason, Reason::SettingsDiffer { .. }));
}

#[test]
fn a_grown_volume_restarts_its_member() {
    let world = World::settled(3);
    let mut observed = world.observe();
    let member = world.name(1);
    observed.pod_mut(&member).unwrap().quota_outdated = true;
    let plan = plan(&observed);
    assert_eq!(plan.step, Step::Stop { member, basis: crate::step::Basis::Spare });
    assert!(plan.reason.to_string().ends_with("spec.storage.size"), "{}", plan.reason);
}

#[test]
fn the_corrupt_alarm_asks_for_manual_action_and_blocks_a_rolling_update() {
    let mut observed = World::settled(3).observe();
    for (_, response) in observed.responses_mut() {
        let Response::Running(status) = response else { panic!("{response:?}") };
        status.corrupt = true;
    }
    assert_eq!(plan(&observed).reason, Reason::CorruptAlarm);
    observed.spec.snapshot_count += 1;
    let plan = plan(&observed);
    assert_eq!(plan.step, Step::Nothing);
    assert!(plan.waiting_on.unwrap().to_string().contains("alarm disarm"));
}

#[test]
fn a_long_wait_for_quorum_names_the_cause_and_the_way_out() {
    let mut world = World::settled(3);
    for pod in world.pods.values_mut().take(2) {
        pod.state = PodState::Failing { detail: "I/O error".to_owned() };
    }
    world.settle();
    world.wait(600);
    let waiting_on = plan(&world.observe()).waiting_on.unwrap().to_string();
    assert!(waiting_on.contains("db-0: I/O error") && waiting_on.contains("treatAsLost"), "{waiting_on}");
}
