//! New members that have no node or no volume. `explore::site` tries the other orders of these events.

use kvorum_api::{NextAction, OnDrain, OperationKind, RecoveryVerdict};

use super::model::{Site, World};
use super::stories::{changes, with_a_learner_about_to_start};
use crate::effective::EffectiveSpec;
use crate::observed::{Node, Observed, PodState, Topology};
use crate::step::{Basis, Step};

const NODES: &[&str] = &["a1", "b1", "c1"];

fn three_nodes(volumes_per_node: usize, pods_per_node: usize) -> World {
    World::on_site(Site::new(NODES, volumes_per_node, pods_per_node), NODES)
}

/// Lets the operator work for some minutes, and returns what it did.
fn run(world: &mut World, minutes: usize) -> Vec<String> {
    let minute = |_| {
        world.wait(60);
        world.settle()
    };
    (0..minutes).flat_map(minute).collect()
}

fn step(observed: &Observed) -> Step {
    crate::plan(&EffectiveSpec::of(observed), observed, &[]).step
}

fn advice(world: &World) -> &str {
    assert_eq!(world.asked(), Some(NextAction::FixPod), "{:?}", world.status.operation);
    &world.status.next_step.as_ref().unwrap().message
}

#[test]
fn a_member_is_added_once_its_pod_has_a_node_and_before_it_runs() {
    let mut world = three_nodes(9, 9);
    world.spec.replicas = 4;
    let new = world.name(3);
    assert_eq!([(); 2].map(|()| world.reconcile(1.0, true).step.kind()), ["Start", "Nothing"]);
    assert_eq!(world.asked(), None);
    world.advance(&new);
    assert_eq!(world.reconcile(1.0, true).step.kind(), "AddLearner");
    assert!(world.pods[&new].state.is_starting());
}

#[test]
fn an_unreachable_voter_is_removed_between_scheduling_and_adding_its_successor() {
    let mut world = three_nodes(9, 9);
    world.start_outage(&world.name(1));
    let story = run(&mut world, 7);
    let position = |step| story.iter().position(|line| line.starts_with(step)).unwrap();
    assert!(["start db-3", "remove member db-1", "add db-3"].map(position).is_sorted(), "{story:#?}");
    world.assert_at_rest();
    assert_eq!(world.status.history[0].kind, OperationKind::Replace);
}

#[test]
fn one_spare_volume_replaces_only_one_of_two_unreachable_voters() {
    const SIX: &[&str] = &["a1", "b1", "c1", "a2", "b2", "c2"];
    let mut world = World::on_site(Site::new(SIX, 1, 9), &SIX[..5]);
    world.start_outage(&world.name(1));
    world.start_outage(&world.name(2));
    run(&mut world, 10);
    assert_eq!([world.voters(), world.serving_voters()], [5, 4]);
}

#[test]
fn an_unreachable_voter_gets_its_pod_back_if_the_successor_lacks_a_volume() {
    let mut world = three_nodes(1, 1);
    let unreachable = world.name(1);
    world.cut_off(&unreachable);
    let story = run(&mut world, 10);
    assert_eq!(story.iter().filter(|line| line.starts_with("stop db-1")).count(), 1, "{story:#?}");
    assert_eq!(changes(story), [""; 0]);
    world.come_back(&unreachable);
    world.settle();
    world.assert_at_rest();
    assert_eq!((world.volumes.len(), world.status.next_ordinal), (3, 3));
}

#[test]
fn a_successor_gets_a_new_pod_before_the_failed_voter_does() {
    let mut world = three_nodes(9, 1);
    let (failed, successor) = (world.name(1), world.name(3));
    world.cut_off(&failed);
    run(&mut world, 1);
    world.wait(300);
    world.settle();
    world.wait(31);
    assert_eq!(
        world.reconcile(1.0, true).step,
        Step::Stop { member: failed.clone(), basis: Basis::NotServing }
    );
    // The node becomes free while the successor's Pod is in the scheduler's backoff.
    world.lose_pod(&failed);
    assert_eq!(
        world.reconcile(1.0, true).step,
        Step::Stop { member: successor.clone(), basis: Basis::NotVoter }
    );
    assert_eq!(world.reconcile(1.0, true).step, Step::Nothing);
    world.advance(&successor);
    assert_eq!([(); 2].map(|()| world.reconcile(1.0, true).step.to_string()), ["start db-3", "start db-1"]);
    world.settle();
    world.assert_at_rest();
    assert!(!world.pods.contains_key(&failed));
}

#[test]
fn an_edit_that_makes_room_does_not_cancel_the_replacement() {
    let mut world = three_nodes(9, 1);
    world.start_outage(&world.name(1));
    run(&mut world, 8);
    assert!(advice(&world).starts_with("make room for the new member db-3"));
    world.spec.pod.priority_class_name = Some("high".to_owned());
    run(&mut world, 1);
    world.site.as_mut().unwrap().pods_per_node = 2;
    run(&mut world, 1);
    world.assert_at_rest();
}

#[test]
fn a_drained_voter_keeps_its_vote_until_its_successor_has_room() {
    let mut world = World::settled(3);
    world.spec.replacement.on_drain = OnDrain::Migrate;
    world.drain(&world.name(1));
    world.settle_until(|plan| plan.step.to_string() == "start db-3");
    world.set_node(&world.name(3), Node::Cordoned);
    assert_eq!(changes(run(&mut world, 10)), [""; 0]);
}

#[test]
fn the_advice_names_a_quarantined_pvc_and_its_quarantine_still_ends() {
    let mut world = three_nodes(1, 9);
    world.unfit.insert(world.name(1));
    run(&mut world, 2);
    assert!(advice(&world).contains("the quarantined PVC db-1 holds a volume"));
    world.spec.snapshot_count += 1;
    let story = run(&mut world, 2);
    assert!(!story.iter().any(|line| line.starts_with("stop db-2")), "{story:#?}");
    assert!(advice(&world).contains("set spec.replicas to 2"));
    world.wait(30 * 24 * 3_600);
    run(&mut world, 1);
    world.assert_at_rest();
}

#[test]
fn a_waiting_pod_is_created_again_only_after_the_whole_update() {
    const FIVE: &[&str] = &["a1", "b1", "c1", "a2", "b2"];
    let mut world = World::on_site(Site::new(FIVE, 9, 1), FIVE);
    world.spec.replicas = 7;
    world.spec.snapshot_count += 1;
    run(&mut world, 1);
    let story = run(&mut world, 2);
    assert_eq!(story.iter().filter(|line| line.starts_with("start db-5")).count(), 1, "{story:#?}");
    world.assert_no_worse();
}

#[test]
fn a_slow_restart_does_not_remove_a_voter_that_waits_for_its_successor() {
    let mut world = three_nodes(1, 9);
    world.member_to_replace = Some(1);
    world.spec.snapshot_count += 1;
    world.settle();
    world.wait(60);
    world.settle_until(|plan| plan.step.to_string() == "start db-1");
    assert!(world.pods[&world.name(1)].state.is_starting());
    assert_eq!(changes(run(&mut world, 3)), [""; 0]);
    world.assert_no_worse();
}

#[test]
fn a_reservation_does_not_spoil_a_lossless_recovery() {
    let mut world = World::settled(2);
    world.spec.replicas = 3;
    world.settle_until(|plan| plan.step.kind() == "Start");
    world.set_node(&world.name(2), Node::Cordoned);
    world.settle();
    world.lose_volume(&world.name(1));
    run(&mut world, 3);
    world.help();
    run(&mut world, 3);
    world.assert_at_rest();
    assert_eq!(world.status.recovery.as_ref().unwrap().history[0].verdict, RecoveryVerdict::Lossless);
}

#[test]
fn a_reservation_on_a_dead_node_is_abandoned() {
    let mut world = three_nodes(9, 9);
    world.spec.replicas = 4;
    world.settle_until(|plan| plan.step.kind() == "Start");
    let stuck = world.name(3);
    world.advance(&stuck);
    world.pods.get_mut(&stuck).unwrap().state = PodState::Stopping;
    world.stuck.insert(stuck);
    run(&mut world, 6);
    assert!(world.votes(&world.name(4)));
}

#[test]
fn a_learner_that_an_older_operator_added_without_room_is_removed() {
    let world = with_a_learner_about_to_start(3);
    let mut observed = world.observe();
    let pod = observed.pod_mut(&world.name(3)).unwrap();
    pod.node = None;
    pod.created = Some(world.now);
    assert_eq!(step(&observed), Step::Nothing);
    observed.now += jiff::SignedDuration::from_secs(30);
    assert_eq!(step(&observed).to_string(), "remove member db-3");
}

#[test]
fn a_scale_in_waits_only_briefly_for_the_list_of_nodes() {
    let mut world = World::settled(5);
    world.spec.replicas = 4;
    for expected in [5, 4] {
        for _ in 0..9 {
            let mut look = world.look();
            look.seen.topology = Topology::Pending;
            let _plan = world.reconcile_seeing(&look);
        }
        assert_eq!(world.voters(), expected);
    }
}

#[test]
fn the_initial_members_stay_voters_until_the_first_election() {
    let mut world = World::new(3);
    world.settle_until(|plan| plan.step.kind() == "Grant");
    world.status.cluster_id = Some("c1".to_owned());
    let observed = world.observe();
    assert_eq!(crate::owned_resources(&EffectiveSpec::of(&observed), &observed).voters.len(), 3);
}

#[test]
fn a_voter_on_a_node_that_is_out_of_service_resumes_if_no_other_node_has_room() {
    let mut world = three_nodes(1, 1);
    let member = world.name(1);
    let members = world.list.clone();
    world.set_node(&member, Node::OutOfService);
    world.start_outage(&member);
    run(&mut world, 20);
    assert!(world.list == members && !world.volumes[&member].annotations.retired);
    world.nodes.clear();
    world.site.as_mut().unwrap().down.clear();
    run(&mut world, 20);
    assert!(world.list == members);
    world.assert_as_specified();
}
