//! Cases in which a member's data directory is wiped, rolled back or copied.

use kvorum_bootstrap::{ClusterState, Recover};
use kvorum_core::membership::Change;
use kvorum_core::reason::ReasonCode;
use kvorum_core::recovery::{Epoch, Evidence};
use kvorum_storage::Volume;
use rand::Rng;

use super::process::node;
use super::site::{Site, copy_disk, has_leader, is_refused, position, shows, without};
use super::volume::Tree;
use super::{disaster, ledger};
use crate::trace::{count, fail};
use crate::world::{Id, machine};

/// Wipes any number of members but one. They restart, perhaps while the members that know them are down.
pub(super) fn wipe(site: &mut Site) {
    let ids = site.create_cluster(site.config.size);
    let order = site.shuffled(&ids);
    let (wiped, kept) = order.split_at(site.pick(&[1, 1, ids.len() / 2 + 1, ids.len() - 1]));
    let member = position(wiped[0]).member_id.parse().expect("a member ID");
    for id in wiped {
        wipe_all_or_part(site, *id);
        let state = site.pick(&[ClusterState::New, ClusterState::Existing]);
        node(*id, |node| node.flags.state = state);
    }
    if site.rng.random() {
        kept.iter().for_each(|id| site.stop(*id));
    }
    site.start(wiped);
    site.cluster.run_for(3 * site.config.link_unit());
    site.start(kept);
    if wiped.len() > 1 {
        // Without a leader, a restarted member may have no member list to reject the others with.
        return site.cluster.run_for(5 * site.config.link_unit());
    }
    site.wait_for("the wiped member's refusal", || is_refused(wiped[0]));
    count("wiped member refused");
    site.change(kept[0], Change::Remove(member));
    site.add(wiped[0], kept, false);
    site.start(wiped);
    site.verify(&ids);
}

/// The WAL and the data directory may be on different volumes, so either can be lost alone.
fn wipe_all_or_part(site: &mut Site, id: Id) {
    let (wal, data) = (site.layout.wal(), site.layout.root.clone());
    let Some(part) = site.pick(&[None, None, Some(&wal), Some(&data)]) else { return site.wipe(id) };
    site.stop(id);
    Tree(machine(id, |machine| machine.disk.mount())).remove_tree(part).expect("the directory exists");
    site.replace_disk(id, copy_disk(id));
    site.count_as_wiped(id);
}

/// Wipes a new member at any moment of its join. It must join again or be refused, and the cluster must go on.
pub(super) fn wipe_a_joining_member(site: &mut Site) {
    let ids = site.create_cluster(3);
    for _ in 0..4 {
        let member = site.add(4, &ids, false);
        site.start(&[4]);
        let limit_millis = site.pick(&[800, 2000]);
        site.pause(limit_millis);
        site.wipe(4);
        // The new directory may reach only voters that have never seen the old one.
        let unreachable = site.pick(&ids);
        site.isolate(4, &[unreachable]);
        site.start(&[4]);
        site.pause(2000);
        site.reconnect();
        site.wait_for("the member to join or be refused", || has_leader(4) || is_refused(4));
        count(if has_leader(4) { "wiped member joined" } else { "wiped member refused" });
        site.verify(&ids);
        site.change(ids[0], Change::Remove(member));
    }
}

/// Puts back a copy of one member's disk, which may be from before the cluster existed.
pub(super) fn roll_back(site: &mut Site) {
    let ids = site.install_cluster(site.config.size);
    let victim = site.pick(&ids);
    site.start(&ids);
    site.wait_for("an identity", || shows(victim, |state| !state.position.disk.is_empty()));
    for _ in 0..3 {
        let limit_millis = site.pick(&[0, 200, 2000]);
        site.pause(limit_millis);
        let copy = copy_disk(victim);
        site.verify(&ids);
        site.pause(1500);
        let position = position(victim);
        // If the leader forgets a write that only one follower has, the others can elect a leader without it.
        if position.leader == position.member_id {
            site.stop(victim);
            site.verify(&without(&ids, &[victim]));
        }
        site.replace_disk(victim, copy);
        site.start_with_cuts(victim, 20, || has_leader(victim));
        site.verify(&ids);
        count("rolled-back member caught up");
    }
}

/// Starts a copy of a member on another machine, where it must mark itself, and then makes it an independent cluster.
pub(super) fn copy(site: &mut Site) {
    let (ids, copy) = (site.create_cluster(3), 4);
    let (original, writes) = (site.pick(&ids), ledger::required(&Epoch::default()));
    site.verify(&ids);
    site.pause(500);
    site.install(copy, ClusterState::New, &ids);

    // Under another name, it is a volume that was mounted for the wrong member.
    site.replace_disk(copy, copy_disk(original));
    site.start(&[copy]);
    site.wait_for("the refusal of another member's directory", || is_refused(copy));

    site.stop(copy);
    let (name, incarnation) = node(original, |node| (node.flags.name.clone(), node.incarnation));
    node(copy, |node| (node.flags.name, node.incarnation) = (name, incarnation));
    let is_marked = || shows(copy, |state| state.reason_code == Some(ReasonCode::DataCopied));
    site.start_with_cuts(copy, 12, is_marked);
    site.wait_for("the mark", is_marked);

    // The mark must hold without the twin.
    site.stop(copy);
    site.stop(original);
    site.start(&[copy]);
    site.wait_for("the refusal of the copy", is_marked);
    if !position(copy).is_intact() {
        fail("copy", format_args!("the intact copy reports {}", position(copy).checksum));
    }
    site.start(&[original]);

    site.stop(copy);
    if site.rng.random() {
        node(copy, |node| node.flags.recover = Recover::Forced);
        site.start_with_cuts(copy, 100, || has_leader(copy));
    } else {
        let plan = disaster::make_plan(site, &[copy], &Evidence::default());
        disaster::apply(site, &plan);
    }
    site.wait_for("the copy to lead", || has_leader(copy));
    ledger::inherit(&position(copy).epoch, writes, "copy");
    site.verify(&[&ids[..], &[copy]].concat());
    count("copy became an independent cluster");
}
