//! The current bootstrap attempt: its members, discovery method, token and grants.
//!
//! The attempt is recorded in `status.founding` before the operator acts on it.

use std::collections::BTreeSet;

use kvorum_api::{Bootstrap, DiscoveryBootstrap, Founding, Leave, OperationKind, SrvBootstrap};

use crate::assess::assess;
use crate::effective::EffectiveSpec;
use crate::names::MemberName;
use crate::observed::{BootstrapStage, Observed};
use crate::plan::{initial_members, safety};
use crate::reason::{Reason, Refusal};
use crate::step::{PeerDiscovery, Plan, Step};

/// One bootstrap attempt.
pub(super) struct Attempt {
    pub(super) initial_members: BTreeSet<u32>,
    pub(super) names: Vec<MemberName>,
    /// Counts from 1 with the operator-managed discovery service, where each attempt has its own token. Otherwise it is
    /// 0.
    pub(super) number: u32,
    pub(super) way: PeerDiscovery,
    /// The token of the operator-managed discovery service.
    pub(super) own_token: Option<String>,
    /// The member that the status names as the cause of a repeated attempt: one that has lost its volume, or else one
    /// whose volume still has an earlier attempt.
    repeated_for: Option<MemberName>,
}

impl Attempt {
    pub(super) fn of(effective: &EffectiveSpec, observed: &Observed) -> Self {
        let initial_members = initial_members::ordinals(effective, observed);
        let names: Vec<_> = initial_members.iter().map(|ordinal| observed.member_name(*ordinal)).collect();
        let bootstrap = &effective.spec.bootstrap;
        let latest = latest_attempt(observed);
        let lost = has_managed_service(bootstrap)
            .then(|| lost_after_registration(observed, &names, latest))
            .flatten();
        let attempt = match has_managed_service(bootstrap) {
            true => latest.max(1) + u32::from(lost.is_some()),
            false => 0,
        };
        let own_token = has_managed_service(bootstrap).then(|| format!("{}-{attempt}", effective.uid));
        let way = peer_discovery(bootstrap, observed, own_token.as_deref());
        let is_behind = |name: &&MemberName| is_of_earlier_attempt(observed, name, attempt);
        let repeated_for =
            if attempt > 1 { lost.or_else(|| names.iter().find(is_behind).cloned()) } else { None };
        Self { initial_members, names, number: attempt, way, own_token, repeated_for }
    }

    pub(super) fn reason(&self) -> Reason {
        match &self.repeated_for {
            Some(member) => Reason::RetryBootstrap { member: member.clone(), attempt: self.number },
            None => Reason::Form { members: self.names.len() },
        }
    }

    /// Returns whether the member has a Pod that was created for an abandoned attempt.
    pub(super) fn is_of_earlier_attempt(&self, observed: &Observed, name: &MemberName) -> bool {
        observed.pod(name).is_some() && is_of_earlier_attempt(observed, name, self.number)
    }
}

fn has_managed_service(bootstrap: &Bootstrap) -> bool {
    bootstrap.discovery.as_ref().is_some_and(|discovery| discovery.service.is_some())
}

/// A volume is annotated before its Pod is created, and again only after that Pod is gone. So it has the Pod's attempt.
fn is_of_earlier_attempt(observed: &Observed, name: &MemberName, attempt: u32) -> bool {
    let annotations = observed.member(name).annotations();
    annotations.is_some_and(|annotations| annotations.attempt < attempt)
}

/// Returns the highest attempt number in the status or on the volumes.
fn latest_attempt(observed: &Observed) -> u32 {
    let own = assess(observed).volumes().filter(|found| found.is_own);
    let annotated = own.filter_map(|found| Some(found.annotations()?.attempt)).max();
    let published = observed.memory().bootstrap.map_or(0, |founding| founding.attempt);
    annotated.unwrap_or(0).max(u32::try_from(published).unwrap_or(0))
}

/// Returns a member that lost its volume after it registered for this attempt, if starting over is safe. It is safe if no
/// grant was issued, or if all members are uninitialized and fewer than a quorum have lost a granted volume.
fn lost_after_registration(observed: &Observed, names: &[MemberName], attempt: u32) -> Option<MemberName> {
    let is_lost = |name: &&MemberName| {
        let refused = observed
            .member(name)
            .uninitialized()
            .filter(|uninitialized| uninitialized.stage == BootstrapStage::Refused);
        refused
            .is_some_and(|uninitialized| Refusal::classify(uninitialized.reason_code) == Refusal::VolumeLost)
            && !is_of_earlier_attempt(observed, name, attempt)
    };
    let lost = names.iter().find(is_lost)?;
    let has_no_grant = names.iter().all(|name| granted_directory(observed, name).is_none());
    let is_uninitialized = names.iter().all(|name| observed.member(name).uninitialized().is_some())
        && lost_after_grant(observed, names).len() < safety::quorum(names.len());
    (has_no_grant || is_uninitialized).then(|| lost.clone())
}

fn peer_discovery(bootstrap: &Bootstrap, observed: &Observed, own_token: Option<&str>) -> PeerDiscovery {
    match bootstrap {
        Bootstrap { discovery: Some(DiscoveryBootstrap { url: Some(url), .. }), .. } => {
            PeerDiscovery::Token { url: url.clone() }
        }
        Bootstrap { discovery: Some(DiscoveryBootstrap { etcd: Some(etcd), .. }), .. } => {
            PeerDiscovery::Keys { endpoints: etcd.endpoints.clone(), token: etcd.token.clone() }
        }
        Bootstrap { discovery: Some(_), .. } => {
            let service = observed.addressing.discovery_url(&observed.cluster.name);
            PeerDiscovery::Token { url: format!("{service}/{}", own_token.unwrap_or_default()) }
        }
        Bootstrap { srv: Some(SrvBootstrap { domain: Some(domain), .. }), .. } => {
            PeerDiscovery::Records { domain: domain.clone(), server: None }
        }
        Bootstrap { srv: Some(_), .. } => {
            let (addressing, name) = (&observed.addressing, &observed.cluster.name);
            PeerDiscovery::Records {
                domain: addressing.records_domain(name),
                server: addressing.name_server(),
            }
        }
        Bootstrap { .. } => PeerDiscovery::List,
    }
}

/// Returns `status.founding`, or `None` once the cluster has an ID.
pub(crate) fn bootstrap_status(
    effective: &EffectiveSpec,
    observed: &Observed,
    plan: &Plan,
) -> Option<Founding> {
    if observed.cluster_id().is_some() {
        return None;
    }
    if plan.operation != Some(OperationKind::Form) {
        return observed.memory().bootstrap.cloned();
    }
    let attempt = Attempt::of(effective, observed);
    if plan.has_discarded() {
        let attempt = i32::try_from(attempt.number.max(1) + 1).unwrap_or(i32::MAX);
        return Some(Founding { attempt, by: None, leave: Vec::new() });
    }
    let by = match &attempt.way {
        PeerDiscovery::List => None,
        PeerDiscovery::Token { url } => Some(url.clone()),
        PeerDiscovery::Keys { token, .. } => Some(token.clone()),
        PeerDiscovery::Records { domain, .. } => Some(domain.clone()),
    };
    let new_grant = |name: &MemberName| match &plan.step {
        Step::Grant { grants } => {
            grants.iter().find(|grant| grant.member == *name).map(|grant| grant.directory_id.clone())
        }
        _ => None,
    };
    let is_same_attempt =
        !attempt.names.iter().any(|name| is_of_earlier_attempt(observed, name, attempt.number));
    let earlier_grant =
        |name: &MemberName| if is_same_attempt { granted_directory(observed, name) } else { None };
    let grants = attempt.names.iter().filter_map(|name| {
        let directory_id = new_grant(name).or_else(|| earlier_grant(name))?;
        Some(Leave { member: name.to_string(), disk: directory_id })
    });
    let attempt = i32::try_from(attempt.number.max(1)).unwrap_or(i32::MAX);
    Some(Founding { attempt, by, leave: grants.collect() })
}

/// Returns the ID of the member's data directory that last got a grant, from its volume or the status.
pub(super) fn granted_directory(observed: &Observed, name: &MemberName) -> Option<String> {
    let annotated = assess(observed).grant(name).cloned();
    let text = name.to_string();
    let recorded = || {
        let founding = observed.memory().bootstrap?;
        Some(founding.leave.iter().find(|grant| grant.member == text)?.disk.clone())
    };
    annotated.or_else(recorded)
}

/// Returns the initial members that have lost the data directory that got a grant.
pub(super) fn lost_after_grant(observed: &Observed, initial_members: &[MemberName]) -> Vec<MemberName> {
    let is_lost = |name: &&MemberName| {
        let Some(granted_id) = granted_directory(observed, name) else { return false };
        let has_other_id = observed
            .member(name)
            .uninitialized()
            .is_some_and(|uninitialized| uninitialized.directory_id.as_ref() != Some(&granted_id));
        has_other_id || observed.volume(name).is_none_or(|volume| observed.is_out_of_reach(volume))
    };
    initial_members.iter().filter(is_lost).cloned().collect()
}
