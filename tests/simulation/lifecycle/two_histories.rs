//! Cases in which an outdated directory meets a current one: a majority is rolled back, or a copy has stood in.

use kvorum_bootstrap::ClusterState;
use kvorum_core::reason::ReasonCode;
use kvorum_core::recovery::Epoch;
use kvorum_storage::fs_forgetful::Forgetful;
use rand::Rng;

use super::ledger;
use super::process::node;
use super::site::{Site, copy_disk, has_leader, position, shows, url, without};
use crate::trace::{count, fail};
use crate::world::Id;

fn reports(id: Id, code: ReasonCode) -> bool {
    shows(id, |state| state.reason_code == Some(code))
}

/// Rolls back all members but one. They often use the same terms again, and may have purged their logs when it returns.
pub(super) fn roll_back_majority(site: &mut Site) {
    let ids = site.create_cluster(site.config.size);
    let intact = site.pick(&ids);
    let others = without(&ids, &[intact]);
    ids.iter().for_each(|id| site.stop(*id));
    let (disks, writes) =
        (Vec::from_iter(others.iter().map(|id| copy_disk(*id))), ledger::required(&Epoch::default()));
    site.start(&ids);
    // Each round syncs the commit index of the one before.
    (0..2).for_each(|_| site.verify(&ids));
    let held = position(intact).applied;
    site.verify(&ids);
    site.stop(intact);
    others.iter().zip(disks).for_each(|(id, disk)| site.replace_disk(*id, disk));
    ledger::roll_back(&Epoch::default(), writes);
    site.start(&others);
    site.verify(&others);
    let limit_millis = site.pick(&[0, 8000]);
    site.pause(limit_millis);

    node(intact, |node| node.may_diverge = true);
    let has_verdict = || reports(intact, ReasonCode::DataDiverged);
    site.start_with_cuts(intact, 30, has_verdict);
    site.wait_for("the verdict", has_verdict);
    site.verify(&others);
    // The verdict must hold without a leader to repeat it.
    ids.iter().for_each(|id| site.stop(*id));
    site.start(&[intact]);
    site.wait_for("the stored verdict", has_verdict);
    if !position(intact).is_intact() || position(intact).last_index < held {
        fail(
            "durability",
            format_args!("the only copy had entry {held}, and now has {:?}", position(intact)),
        );
    }
    count("only copy kept");
}

/// A copy runs at a new address and completes a bare quorum. Its original then returns beside the members that are behind.
pub(super) fn stand_in(site: &mut Site) {
    let (ids, copy) = (site.create_cluster(site.config.size), 9);
    let order = site.shuffled(&ids);
    let (original, (behind, holders)) = (order[0], order[1..].split_at(ids.len() / 2));
    let disk = copy_disk(original);
    // The copy may be older than its original.
    if site.rng.random() {
        site.verify(&ids);
    }
    site.stop(original);
    install_copy(site, &ids, original, copy, disk);

    if site.rng.random() {
        behind.iter().for_each(|id| site.stop(*id));
        site.start(&[copy]);
        if site.wait_at_most(8 * site.config.link_unit(), || has_leader(copy))
            || !shows(copy, |state| state.blocked.is_some())
        {
            fail("copy", "the copy does not wait for a quorum without it");
        }
        count("moved member waited for a quorum");
        // With five voters, one never hears of the new incarnation.
        site.start(&behind[..1]);
    }
    site.start_with_cuts(copy, 30, || has_leader(copy));
    site.wait_for("the copy to be admitted", || has_leader(copy));
    behind.iter().for_each(|id| site.stop(*id));
    site.verify(&[holders, &[copy]].concat());
    holders.iter().for_each(|id| site.stop(*id));
    if site.rng.random() {
        site.stop(copy);
    }
    site.start(&[behind, &[original]].concat());
    site.cluster.run_for(6 * site.config.link_unit());
    site.start(&[holders, &[copy]].concat());
    site.verify(&[&order[1..], &[copy]].concat());
    site.wait_for("the refusal of the original", || reports(original, ReasonCode::DataCopied));
    count("original refused after its copy stood in");
}

fn install_copy(site: &mut Site, members: &[Id], original: Id, copy: Id, disk: Forgetful) {
    site.install(copy, ClusterState::New, members);
    site.replace_disk(copy, disk);
    let name = node(original, |node| node.flags.name.clone());
    let incarnation = node(original, |node| node.incarnation);
    node(copy, |node| {
        node.flags.name = name;
        node.incarnation = incarnation;
    });
}

/// Stops a member, and runs a copy of it on another machine.
fn start_stand_in(site: &mut Site, members: &[Id], original: Id, copy: Id) {
    site.stop(original);
    install_copy(site, members, original, copy, copy_disk(original));
    site.start_with_cuts(copy, 30, || has_leader(copy));
    site.verify(&[copy]);
    // It stores its new home within a heartbeat of catching up.
    site.cluster.run_for(site.config.timing.election);
}

/// Two stand-ins acknowledge writes by themselves. Both originals then return beside the third member, which lags.
pub(super) fn two_stand_ins(site: &mut Site) {
    let ids = site.create_cluster(3);
    start_stand_in(site, &ids, 1, 8);
    // The second stand-in dials only registered URLs.
    let id = position(8).member_id.parse().expect("a member ID");
    node(3, |node| node.update = Some((id, url(8))));
    site.wait_for("the member update", || node(3, |node| node.update.is_none()));
    (0..2).for_each(|_| site.verify(&[2, 3, 8]));
    start_stand_in(site, &ids, 2, 9);
    site.stop(3);
    site.verify(&[8, 9]);
    site.stop(8);
    site.stop(9);
    site.start(&ids);
    site.cluster.run_for(8 * site.config.link_unit());
    site.start(&[8, 9]);
    site.verify(&[3, 8, 9]);
}

/// An admission holds through a restart without a quorum of the others, but not after the directory has moved back.
pub(super) fn restart_stand_in(site: &mut Site) {
    let ids = site.create_cluster(3);
    start_stand_in(site, &ids, 1, 9);
    site.stop(2);
    site.stop(9);
    site.start(&[9]);
    site.verify(&[3, 9]);

    site.stop(9);
    site.replace_disk(1, copy_disk(9));
    site.start(&[1, 2]);
    site.verify(&ids);
    site.stop(2);
    site.verify(&[1, 3]);
    site.stop(1);
    site.stop(3);
    site.start(&[2, 9]);
    site.cluster.run_for(8 * site.config.link_unit());
    site.start(&[1, 3]);
    site.verify(&ids);
}

/// A rolled-back majority elects a second leader in a term whose first leader the third member has seen.
pub(super) fn reuse_term(site: &mut Site) {
    let ids = site.create_cluster(3);
    ids.iter().for_each(|id| site.stop(*id));
    let disks = Vec::from_iter(ids.iter().map(|id| copy_disk(*id)));
    let writes = ledger::required(&Epoch::default());
    let leads = |id: &Id| {
        shows(*id, |state| {
            !state.position.leader.is_empty() && state.position.leader == state.position.member_id
        })
    };
    site.start(&ids);
    site.wait_for("a leader", || ids.iter().any(leads));
    let first = ids.iter().copied().find(leads).expect("a leader");
    ids.iter().for_each(|id| site.stop(*id));
    let others = without(&ids, &[first]);
    others.iter().for_each(|id| site.replace_disk(*id, disks[*id as usize - 1].clone()));
    ledger::roll_back(&Epoch::default(), writes);
    site.start(&others);
    site.verify(&others);

    node(first, |node| {
        node.may_diverge = true;
        node.must_verify = true;
    });
    site.start(&[first]);
    site.wait_for("the first leader to serve or to report its writes", || {
        !node(first, |node| node.must_verify) || reports(first, ReasonCode::DataDiverged)
    });
    site.verify(&others);
    count("member with a vote for another leader returned");
}
