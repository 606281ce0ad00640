//! The PlacementSafe condition and `spec.replacement.rebalance`.

use jiff::SignedDuration;
use kvorum_api::ConditionReason::*;
use kvorum_api::ConditionStatus::{False, True, Unknown};
use kvorum_api::ConditionType::PlacementSafe;

use super::{assert_condition, look, report_of};
use crate::effective::EffectiveSpec;
use crate::names::MemberName;
use crate::observed::{Avoid, Nodes, Observed, PodState, Topology, Volume};
use crate::step::Step;

/// A node's zone is its first letter.
fn cluster(members: [&str; 3], suitable: &[&str]) -> Observed {
    let mut observed = look(&[]);
    for (pod, node) in observed.pods_mut().map(|(_, pod)| pod).zip(members) {
        pod.node = Some(node.to_owned());
    }
    let zones = members.iter().chain(suitable).map(|node| ((*node).to_owned(), node[..1].to_owned()));
    let suitable = suitable.iter().map(|node| (*node).to_owned()).collect();
    observed.topology = Topology::Known(Nodes { zones: zones.collect(), suitable, has_karpenter: false });
    observed.spec.replacement.rebalance = Some(true);
    observed
}

fn step(observed: &Observed) -> Step {
    crate::plan(&EffectiveSpec::of(observed), observed, &[]).step
}

#[test]
fn a_member_moves_only_if_better_placement_is_possible() {
    for (members, suitable, status, reason) in [
        (["a1", "b1", "c1"], &["a1", "b1", "c1"][..], True, MembersSpread),
        (["a1", "a2", "b1"], &["a1", "a2", "b1", "b2"], True, MembersSpread),
        (["a1", "a2", "b1"], &["a1", "a2", "b1", "c1"], False, QuorumInOneZone),
        (["a1", "a1", "a2"], &["a1", "a2", "a3"], False, QuorumOnOneNode),
        (["a1", "a1", "a2"], &["a3"], False, QuorumOnOneNode),
        (["a1", "a1", "a2"], &["a1", "a2"], False, TooFewNodes),
        (["a1", "a1", "a1"], &["a1", "a2"], False, TooFewNodes),
    ] {
        let mut observed = cluster(members, suitable);
        let is_avoidable = matches!(reason, QuorumOnOneNode | QuorumInOneZone);
        assert_condition(&report_of(&observed), PlacementSafe, status, reason);
        assert_eq!(matches!(step(&observed), Step::Start(_)), is_avoidable, "{members:?} {suitable:?}");

        observed.spec.replacement.rebalance = Some(false);
        assert_eq!(step(&observed), Step::Nothing);
        assert_eq!(report_of(&observed).warnings(&observed.last_status).len(), usize::from(is_avoidable));
    }
}

#[test]
fn placement_is_not_reported_as_safe_without_the_nodes() {
    let mut observed = cluster(["a1", "a2", "a3"], &[]);
    observed.topology = Topology::Unreadable("forbidden".to_owned());
    assert_condition(&report_of(&observed), PlacementSafe, Unknown, NodesUnreadable);
    observed.pods_mut().for_each(|(_, pod)| pod.node = Some("a1".to_owned()));
    assert_condition(&report_of(&observed), PlacementSafe, False, QuorumOnOneNode);
    assert_eq!(step(&observed), Step::Nothing);
}

#[test]
fn no_move_starts_while_a_member_is_unhealthy() {
    let mut observed = cluster(["a1", "a1", "b1"], &["a1", "b1", "c1"]);
    observed.member_mut(&observed.member_name(2)).status = Default::default();
    assert_eq!(step(&observed), Step::Nothing);
}

#[test]
fn the_new_member_avoids_full_domains_and_is_given_up_if_it_finds_no_node() {
    let mut observed = cluster(["a1", "a1", "b1"], &["a1", "a2", "b1", "c1"]);
    let Step::Start(start) = step(&observed) else { panic!("{:?}", step(&observed)) };
    let names = |names: [&str; 2]| names.map(str::to_owned).to_vec();
    let neighbors = start.avoid.neighbors.clone();
    let node_of = |name: &String| {
        observed.pods().find(|(member, _)| member.to_string() == *name).unwrap().1.node.clone().unwrap()
    };
    assert_eq!(neighbors.iter().map(node_of).collect::<Vec<_>>(), ["a1", "b1"]);
    assert_eq!(
        start.avoid,
        Avoid { nodes: names(["a1", "b1"]), zones: names(["a", "b"]), neighbors, ..Avoid::default() }
    );

    let mut pending = observed.pod(&observed.member_name(0)).unwrap().clone();
    pending.state = PodState::Starting { detail: "Insufficient memory".to_owned() };
    (pending.node, pending.created) = (None, Some(observed.now));
    observed.set_volume(start.member.clone(), Volume::usable(Some(start.annotations)));
    observed.set_pod(start.member.clone(), pending);
    assert_eq!((step(&observed), report_of(&observed).status.rebalance_retry_time), (Step::Nothing, None));

    observed.now += SignedDuration::from_mins(2);
    observed.last_status = report_of(&observed).status;
    assert_eq!(step(&observed), Step::Stop { member: start.member, basis: crate::step::Basis::NotVoter });
    let mut later = Observed {
        last_status: observed.last_status,
        now: observed.now,
        ..cluster(["a1", "a1", "b1"], &["c1"])
    };
    assert_eq!(step(&later), Step::Nothing);
    later.now += SignedDuration::from_hours(1);
    assert!(matches!(step(&later), Step::Start(_)));
}

#[test]
fn a_successor_may_take_the_node_of_its_predecessor() {
    let mut observed = cluster(["a1", "b1", "c1"], &["a1", "b1", "c1"]);
    observed.replace_annotation = Some("db-1".to_owned());
    let Step::Start(start) = step(&observed) else { panic!("{:?}", step(&observed)) };
    let expected = Avoid {
        predecessor: Some(observed.member_name(1)),
        occupied_nodes: vec!["a1".to_owned(), "c1".to_owned()],
        occupied_zones: vec!["a".to_owned(), "c".to_owned()],
        ..Avoid::default()
    };
    assert_eq!(start.avoid, expected);

    let Topology::Known(nodes) = &mut observed.topology else { panic!("no nodes") };
    nodes.has_karpenter = true;
    let Step::Start(start) = step(&observed) else { panic!("{:?}", step(&observed)) };
    assert_eq!(start.avoid, Avoid { occupied_nodes: Vec::new(), ..expected });
}

#[test]
fn an_unset_rebalance_is_on_once_all_members_run_0_8() {
    let moves = |minors: [u32; 3], change: fn(&mut Observed)| {
        let mut observed = cluster(["a1", "a1", "a2"], &["a1", "a2", "a3"]);
        observed.spec.replacement.rebalance = None;
        change(&mut observed);
        let settings = EffectiveSpec::of(&observed).settings;
        observed.pods_mut().for_each(|(_, pod)| pod.settings = settings.clone());
        for (ordinal, minor) in (0..).zip(minors) {
            observed.state_mut(&MemberName::new("db", ordinal)).release = format!("0.{minor}").parse().ok();
        }
        assert_condition(&report_of(&observed), PlacementSafe, False, QuorumOnOneNode);
        matches!(step(&observed), Step::Start(_))
    };
    assert!(moves([8, 8, 8], |_| {}));
    assert!(!moves([8, 7, 8], |_| {}));
    assert!(!moves([8, 8, 8], |observed| observed.spec.replacement.enabled = false));
    assert!(!moves([8, 8, 8], |observed| observed
        .spec
        .pod
        .topology_spread_constraints
        .push(Default::default())));
}
