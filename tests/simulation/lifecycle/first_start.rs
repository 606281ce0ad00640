//! Cases in which members start on empty disks.

use kvorum_bootstrap::ClusterState;
use kvorum_core::membership::Change;
use rand::Rng;

use super::ledger;
use super::process::node;
use super::site::{Site, has_leader, shows, without};
use crate::trace::count;

/// Creates a cluster again and again. One member loses power after its first write, then after its second, and so on
/// until it has found a leader.
pub(super) fn cut_each_write_of_a_first_start(site: &mut Site) {
    let size = site.pick(&[1, 2, 3, 3]);
    let victim = site.rng.random_range(1..=size);
    for writes in site.cut_points() {
        let ids = site.install_cluster(size);
        ledger::clear();
        site.cut_power_after(victim, writes);
        site.start(&ids);
        if !site.wait_for_cut(victim, || has_leader(victim)) {
            return;
        }
        count("power cut in a first start");
        site.verify(&ids);
    }
}

/// The same for a member that joins a running cluster, and is removed again after each attempt.
pub(super) fn cut_each_write_of_a_join(site: &mut Site) {
    let size = site.pick(&[1, 3]);
    let (ids, new) = (site.create_cluster(size), size + 1);
    for writes in site.cut_points() {
        let is_learner = site.rng.random();
        let member = site.add(new, &ids, is_learner);
        // A member that is started with `new` by mistake is invited to join.
        let state = site.pick(&[ClusterState::Existing, ClusterState::Existing, ClusterState::New]);
        node(new, |node| node.flags.state = state);
        site.cut_power_after(new, writes);
        site.start(&[new]);
        let was_cut = site.wait_for_cut(new, || has_leader(new));
        site.verify(&[new]);
        if !was_cut {
            return site.verify(&ids);
        }
        count("power cut in a join");
        site.change(ids[0], Change::Remove(member));
    }
}

/// Wipes, isolates and powers off members while they bootstrap. One disk is never wiped. The cluster may be lost, so
/// only the ledger's checks apply.
pub(super) fn wipe_and_cut_at_random(site: &mut Site) {
    replace_a_directory_before_all_have_met(site);
    for _ in 0..2 {
        let ids = site.install_cluster(site.config.size);
        ledger::clear();
        let keeper = site.pick(&ids);
        site.start(&ids);
        for _ in 0..site.rng.random_range(2..12) {
            let limit_millis = site.pick(&[50, 300, 1500]);
            site.pause(limit_millis);
            let id = site.pick(&ids);
            match site.rng.random_range(0..6) {
                0..2 if id != keeper => site.wipe(id),
                2 => site.isolate(id, &without(&ids, &[id])),
                3 => site.reconnect(),
                _ => {
                    let writes = site.rng.random_range(1..20);
                    site.cut_power_after(id, writes);
                }
            }
            site.start(&[id]);
        }
        site.reconnect();
        site.cluster.run_for(5 * site.config.link_unit());
        count(if has_leader(keeper) { "first start survived wipes" } else { "first start stopped by wipes" });
    }
}

/// No cluster can exist while a member has never started, so a wipe must not keep one from forming.
fn replace_a_directory_before_all_have_met(site: &mut Site) {
    let ids = site.install_cluster(site.config.size);
    let order = site.shuffled(&ids);
    let (late, wiped) = (order[0], order[1]);
    site.start(&order[1..]);
    site.wait_for("the others to meet", || shows(wiped, |state| state.waiting_for.len() == 1));
    site.wipe(wiped);
    site.start(&[late, wiped]);
    site.verify(&ids);
    count("directory replaced before the cluster existed");
}
