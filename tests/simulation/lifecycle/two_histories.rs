//! Cases in which an outdated directory meets a current one: a majority is rolled back, or a copy has stood in.

use kvorum_bootstrap::ClusterState;
use kvorum_core::reason::ReasonCode;
use kvorum_core::recovery::Epoch;
use rand::Rng;

use super::ledger;
use super::process::node;
use super::site::{Site, copy_disk, has_leader, position, shows, without};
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
    if !position(intact).is_whole() || position(intact).last_index < held {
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
    site.install(copy, ClusterState::New, &ids);
    site.replace_disk(copy, disk);
    let (name, incarnation) = node(original, |node| (node.flags.name.clone(), node.incarnation));
    node(copy, |node| (node.flags.name, node.incarnation) = (name, incarnation));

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
