//! Explores membership changes on nodes that are in zones and have little capacity.

use super::super::model::{Site, World};
use super::{Budget, FAULT, Scope, explore_from};

const THREE_ZONES: &[&str] = &["a1", "b1", "c1"];
const EDIT: Budget = Budget { edits: 1, ..Budget::NONE };

/// Each node has one volume.
pub(super) fn without_a_spare_volume() -> World {
    World::on_site(Site::new(THREE_ZONES, 1, 9), THREE_ZONES)
}

/// Each node takes one Pod.
pub(super) fn without_a_spare_node() -> World {
    World::on_site(Site::new(THREE_ZONES, 9, 1), THREE_ZONES)
}

pub(super) fn with_a_waiting_successor() -> World {
    let mut world = without_a_spare_node();
    world.member_to_replace = Some(1);
    world
}

#[test]
fn a_scale_in_keeps_all_zones() {
    const NODES: &[&str] = &["a1", "b1", "a2", "b2", "c1"];
    let mut world = World::on_site(Site::new(NODES, 9, 9), NODES);
    world.spec.replicas = 3;
    explore_from(world, Scope::Site, Budget { races: 1, ..Budget::NONE });
}

#[test]
fn a_replacement_keeps_all_zones() {
    let mut world = World::on_site(Site::new(THREE_ZONES, 9, 9), THREE_ZONES);
    world.member_to_replace = Some(1);
    explore_from(world, Scope::Site, Budget { races: 1, ..Budget::NONE });
}

#[test]
fn a_waiting_pod_blocks_no_edit() {
    explore_from(with_a_waiting_successor(), Scope::Site, EDIT);
}

#[test]
fn a_waiting_pod_displaces_no_voter() {
    explore_from(with_a_waiting_successor(), Scope::Site, FAULT);
}

#[test]
fn an_outage_without_a_spare_volume_costs_no_voter() {
    explore_from(without_a_spare_volume(), Scope::Site, FAULT);
}

#[test]
fn an_unhealthy_member_on_the_only_eligible_node_is_replaced() {
    let mut world = without_a_spare_node();
    world.cut_off(&world.name(1));
    explore_from(world, Scope::Site, FAULT);
}
