//! Derives a fault schedule from a seed. Member 0 is the leader at the start of each step.

use std::time::Duration;

use kvorum_testkit::network::LinkFault;
use rand::rngs::StdRng;
use rand::seq::SliceRandom;
use rand::{Rng, SeedableRng};

use crate::disk::HUNG;

const STEPS: u64 = 5;

#[derive(Clone, Copy, Debug)]
enum Kind {
    Kill,
    Inbound,
    SlowDisk,
    Bridge,
    Replace,
    Pause,
    Outbound,
    SlowLinks,
    KillMajority,
    RandomLinks,
    Split,
}

/// Consecutive seeds cycle through the kinds, so that each kind runs equally often.
const KINDS: [Kind; 11] = {
    use Kind::*;
    [Kill, Inbound, SlowDisk, Bridge, Replace, Pause, Outbound, SlowLinks, KillMajority, RandomLinks, Split]
};

#[derive(Clone, Copy, Debug)]
pub(crate) enum Fault {
    Kill(usize),
    Pause(usize),
    SlowDisk(usize, Duration),
    /// Affects the traffic from the first member to the second.
    Link(usize, usize, LinkFault),
}

#[derive(Debug)]
pub(crate) enum Step {
    /// Injects the faults together, and heals them after at least `duration`.
    Inject { faults: Vec<Fault>, duration: Duration },
    /// Adds a learner, promotes it and removes `member`. Each delay, if set, is the time from that request
    /// until the leader is killed.
    Replace { member: usize, kill_in_promotion: Option<Duration>, kill_in_removal: Option<Duration> },
    /// Removes a healthy voter. The strict check must refuse that while a minority is down, and accept it afterwards.
    RefusedRemoval,
}

pub(crate) struct Schedule {
    pub(crate) members: usize,
    /// Whether the log is so short that a lagging member needs a snapshot.
    pub(crate) frequent_snapshots: bool,
    /// `--strict-reconfig-check`. Without it, changes also reach a cluster that has not recovered from a fault.
    pub(crate) strict_reconfig: bool,
    pub(crate) steps: Vec<Step>,
}

impl Schedule {
    pub(crate) fn generate(seed: u64, election: Duration) -> Schedule {
        let mut random = StdRng::seed_from_u64(seed);
        let members = if seed.is_multiple_of(2) { 5 } else { 3 };
        let kinds = (0..STEPS).map(|step| KINDS[(seed * STEPS + step) as usize % KINDS.len()]);
        let mut steps: Vec<_> =
            kinds.map(|kind| generate_step(kind, members, election, &mut random)).collect();
        steps.shuffle(&mut random);
        // Four consecutive seeds have both sizes with and without the check.
        let strict_reconfig = seed % 4 >= 2;
        if strict_reconfig {
            steps.push(Step::RefusedRemoval);
        }
        Schedule { members, frequent_snapshots: random.random(), strict_reconfig, steps }
    }
}

fn generate_step(kind: Kind, members: usize, election: Duration, random: &mut StdRng) -> Step {
    // The leader is the most likely target.
    let mut order: Vec<usize> = (0..members).collect();
    let first_shuffled = usize::from(random.random_bool(0.6));
    order[first_shuffled..].shuffle(random);
    let (target, others) = order.split_at(1);
    let (minority, majority) = order.split_at(members / 2);
    let cut = if random.random_bool(0.7) { LinkFault::Drop } else { LinkFault::Reject };
    let delay = election * random.random_range(20..120) / 100;
    let both_ways = |one, other, fault| [links(one, other, fault), links(other, one, fault)].concat();

    let mut faults = match kind {
        Kind::Kill => vec![Fault::Kill(target[0])],
        Kind::KillMajority => {
            order[..random.random_range(majority.len()..=members)].iter().copied().map(Fault::Kill).collect()
        }
        Kind::Pause => vec![Fault::Pause(target[0])],
        Kind::SlowDisk => {
            vec![Fault::SlowDisk(target[0], if random.random_bool(0.3) { HUNG } else { delay })]
        }
        Kind::SlowLinks => both_ways(target, others, LinkFault::Delay(delay / 2)),
        Kind::Inbound => links(others, target, LinkFault::Drop),
        Kind::Outbound => links(target, others, LinkFault::Drop),
        // The target reaches only one other member.
        Kind::Bridge => both_ways(target, &others[..others.len() - 1], cut),
        Kind::Split => both_ways(minority, majority, cut),
        Kind::RandomLinks => {
            both_ways(minority, majority, cut).into_iter().filter(|_| random.random_bool(0.6)).collect()
        }
        Kind::Replace => {
            let mut kill =
                || random.random_bool(0.5).then(|| Duration::from_millis(random.random_range(0..20)));
            return Step::Replace { member: target[0], kill_in_promotion: kill(), kill_in_removal: kill() };
        }
    };
    // Five members tolerate a second failure.
    if let (&[_, second], false) = (minority, matches!(kind, Kind::KillMajority)) {
        let extra = [
            None,
            Some(Fault::Kill(second)),
            Some(Fault::Pause(second)),
            Some(Fault::SlowDisk(second, delay)),
        ];
        faults.extend(extra[random.random_range(0..extra.len())]);
    }
    Step::Inject { faults, duration: election * random.random_range(20..45) / 10 }
}

fn links(senders: &[usize], receivers: &[usize], fault: LinkFault) -> Vec<Fault> {
    senders.iter().flat_map(|&from| receivers.iter().map(move |&to| Fault::Link(from, to, fault))).collect()
}

/// Returns a largest set of members that are mutually connected, running and undelayed, if it is a majority.
pub(crate) fn healthy_majority(members: usize, faults: &[Fault]) -> Option<Vec<usize>> {
    let subsets =
        (0..1u32 << members).map(|bits| (0..members).filter(|member| (bits >> member) & 1 == 1).collect());
    let is_healthy = |subset: &Vec<usize>| {
        !faults.iter().any(|fault| match fault {
            Fault::Kill(member) | Fault::Pause(member) | Fault::SlowDisk(member, _) => {
                subset.contains(member)
            }
            Fault::Link(from, to, _) => subset.contains(from) && subset.contains(to),
        })
    };
    subsets.filter(is_healthy).max_by_key(Vec::len).filter(|subset| subset.len() > members / 2)
}

#[test]
fn healthy_majority_excludes_faulty_members_and_links() {
    let mut faults = links(&[0], &[3, 4], LinkFault::Drop);
    faults.push(Fault::Kill(1));
    assert_eq!(healthy_majority(5, &faults), Some(vec![2, 3, 4]));
    faults.push(Fault::SlowDisk(2, HUNG));
    assert_eq!(healthy_majority(5, &faults), None);
}
