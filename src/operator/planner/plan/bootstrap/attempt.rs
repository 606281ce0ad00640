//! The current bootstrap attempt: its members, discovery method, token and grants.
//!
//! The attempt is recorded in `status.founding` before the operator acts on it.

use std::collections::BTreeSet;

use kvorum_api::{Bootstrap, DiscoveryBootstrap, Founding, Leave, OperationKind, SrvBootstrap};

use crate::names::MemberName;
use crate::observed::{Observed, Stand};
use crate::plan::{initial_members, safety};
use crate::reason::{Reason, Refusal};
use crate::step::{Plan, Step, Way};
use crate::validate::Validated;

/// One bootstrap attempt.
pub(super) struct Attempt {
    pub(super) founders: BTreeSet<u32>,
    pub(super) names: Vec<MemberName>,
    /// 0 where a token is no matter; else from 1 on.
    pub(super) number: u32,
    pub(super) way: Way,
    /// The token of the operator's own service.
    pub(super) own_token: Option<String>,
    /// Whose lost disk it was that made this attempt necessary, while it is the reason to do something.
    again_for: Option<MemberName>,
}

impl Attempt {
    pub(super) fn of(validated: &Validated, observed: &Observed) -> Self {
        let founders = initial_members::ordinals(validated, observed);
        let names: Vec<_> = founders.iter().map(|ordinal| observed.member(*ordinal)).collect();
        let bootstrap = &validated.spec.bootstrap;
        let latched = latched(observed);
        let lost = has_own_service(bootstrap).then(|| to_begin_again(observed, &names, latched)).flatten();
        let attempt = match has_own_service(bootstrap) {
            true => latched.max(1) + u32::from(lost.is_some()),
            false => 0,
        };
        let own_token = has_own_service(bootstrap).then(|| format!("{}-{attempt}", validated.uid));
        let way = way(bootstrap, observed, own_token.as_deref());
        let behind = |name: &&MemberName| is_of_earlier_attempt(observed, name, attempt);
        let again_for = lost.or_else(|| names.iter().find(behind).cloned()).filter(|_| attempt > 1);
        Self { founders, names, number: attempt, way, own_token, again_for }
    }

    pub(super) fn reason(&self) -> Reason {
        match &self.again_for {
            Some(member) => Reason::BeginAgain { member: member.clone(), attempt: self.number },
            None => Reason::Form { members: self.names.len() },
        }
    }

    /// Its process, if there is one, was made for an attempt that was given up.
    pub(super) fn is_of_earlier_attempt(&self, observed: &Observed, name: &MemberName) -> bool {
        observed.processes.contains_key(name) && is_of_earlier_attempt(observed, name, self.number)
    }
}

fn has_own_service(bootstrap: &Bootstrap) -> bool {
    bootstrap.discovery.as_ref().is_some_and(|discovery| discovery.service.is_some())
}

/// A disk is marked before its process is made, and marked anew only when that is gone.
fn is_of_earlier_attempt(observed: &Observed, name: &MemberName, attempt: u32) -> bool {
    let mark = observed.disks.get(name).and_then(|disk| disk.mark.as_ref());
    mark.is_some_and(|mark| mark.attempt < attempt)
}

/// The attempt that was begun last, by the status and by the disks.
fn latched(observed: &Observed) -> u32 {
    let marks = observed.disks.values().filter_map(|disk| disk.mark.as_ref());
    let marked = marks.filter(|mark| mark.owner == observed.cluster.uid).map(|mark| mark.attempt).max();
    let told = observed.status.founding.as_ref().map_or(0, |founding| founding.attempt);
    marked.unwrap_or(0).max(u32::try_from(told).unwrap_or(0))
}

/// A founder of this attempt whose disk was lost after it had registered; and nobody has formed, for
/// all others say so themselves.
fn to_begin_again(observed: &Observed, names: &[MemberName], attempt: u32) -> Option<MemberName> {
    let lost = |name: &&MemberName| {
        let refused = observed.unborn(name).filter(|unborn| unborn.stand == Stand::Refused);
        refused.is_some_and(|unborn| Refusal::classify(unborn.reason_code) == Refusal::DiskLost)
            && !is_of_earlier_attempt(observed, name, attempt)
    };
    let lost = names.iter().find(lost)?;
    let nobody_had_leave = names.iter().all(|name| granted_disk(observed, name).is_none());
    let nobody_has_formed = names.iter().all(|name| observed.unborn(name).is_some())
        && lost_after_grant(observed, names).len() < safety::quorum(names.len());
    (nobody_had_leave || nobody_has_formed).then(|| lost.clone())
}

fn way(bootstrap: &Bootstrap, observed: &Observed, own_token: Option<&str>) -> Way {
    match bootstrap {
        Bootstrap { discovery: Some(DiscoveryBootstrap { url: Some(url), .. }), .. } => {
            Way::Token { url: url.clone() }
        }
        Bootstrap { discovery: Some(DiscoveryBootstrap { etcd: Some(etcd), .. }), .. } => {
            Way::Keys { endpoints: etcd.endpoints.clone(), token: etcd.token.clone() }
        }
        Bootstrap { discovery: Some(_), .. } => {
            let service = observed.addressing.discovery_url(&observed.cluster.name);
            Way::Token { url: format!("{service}/{}", own_token.unwrap_or_default()) }
        }
        Bootstrap { srv: Some(SrvBootstrap { domain: Some(domain), .. }), .. } => {
            Way::Records { domain: domain.clone(), server: None }
        }
        Bootstrap { srv: Some(_), .. } => {
            let (addressing, name) = (&observed.addressing, &observed.cluster.name);
            Way::Records { domain: addressing.records_domain(name), server: addressing.name_server() }
        }
        Bootstrap { .. } => Way::List,
    }
}

/// What the status is to hold of the formation; `None` once there is a cluster.
pub(crate) fn founding(validated: &Validated, observed: &Observed, plan: &Plan) -> Option<Founding> {
    if observed.cluster_id().is_some() || plan.operation != Some(OperationKind::Form) {
        return observed.status.founding.clone().filter(|_| observed.cluster_id().is_none());
    }
    let attempt = Attempt::of(validated, observed);
    let by = match &attempt.way {
        Way::List => None,
        Way::Token { url } => Some(url.clone()),
        Way::Keys { token, .. } => Some(token.clone()),
        Way::Records { domain, .. } => Some(domain.clone()),
    };
    let granted = |name: &MemberName| match &plan.step {
        Step::Grant { grants } => {
            grants.iter().find(|grant| grant.member == *name).map(|grant| grant.disk.clone())
        }
        _ => None,
    };
    let goes_on = !attempt.names.iter().any(|name| is_of_earlier_attempt(observed, name, attempt.number));
    let given = |name: &MemberName| granted_disk(observed, name).filter(|_| goes_on);
    let leave = attempt.names.iter().filter_map(|name| {
        let disk = granted(name).or_else(|| given(name))?;
        Some(Leave { member: name.to_string(), disk })
    });
    let attempt = i32::try_from(attempt.number.max(1)).unwrap_or(i32::MAX);
    Some(Founding { attempt, by, leave: leave.collect() })
}

/// Returns the ID of the member's data directory that last got a grant, from its volume or the status.
pub(super) fn granted_disk(observed: &Observed, name: &MemberName) -> Option<String> {
    let marked = observed.disks.get(name).and_then(|disk| disk.mark.as_ref()?.leave.clone());
    let text = name.to_string();
    let recorded = || {
        let founding = observed.status.founding.as_ref()?;
        Some(founding.leave.iter().find(|leave| leave.member == text)?.disk.clone())
    };
    marked.or_else(recorded)
}

/// Returns the initial members that have lost the data directory that got a grant.
pub(super) fn lost_after_grant(observed: &Observed, founders: &[MemberName]) -> Vec<MemberName> {
    let lost = |name: &&MemberName| {
        let Some(given) = granted_disk(observed, name) else { return false };
        let shows_another = observed.unborn(name).is_some_and(|unborn| unborn.disk.as_ref() != Some(&given));
        shows_another || observed.disks.get(name).is_none_or(|disk| observed.is_gone(disk))
    };
    founders.iter().filter(lost).cloned().collect()
}
