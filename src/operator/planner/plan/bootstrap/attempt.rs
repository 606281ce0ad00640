//! The current bootstrap attempt: its members, discovery method, token and grants.
//!
//! The attempt is recorded in `status.founding` before the operator acts on it.

use std::collections::BTreeSet;

use kvorum_api::{Bootstrap, DiscoveryBootstrap, Founding, Leave, OperationKind, SrvBootstrap};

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
    /// 0 where a token is no matter; else from 1 on.
    pub(super) number: u32,
    pub(super) way: PeerDiscovery,
    /// The token of the operator's own service.
    pub(super) own_token: Option<String>,
    /// Whose lost disk it was that made this attempt necessary, while it is the reason to do something.
    again_for: Option<MemberName>,
}

impl Attempt {
    pub(super) fn of(effective: &EffectiveSpec, observed: &Observed) -> Self {
        let initial_members = initial_members::ordinals(effective, observed);
        let names: Vec<_> = initial_members.iter().map(|ordinal| observed.member_name(*ordinal)).collect();
        let bootstrap = &effective.spec.bootstrap;
        let latched = latched(observed);
        let lost = has_own_service(bootstrap).then(|| to_begin_again(observed, &names, latched)).flatten();
        let attempt = match has_own_service(bootstrap) {
            true => latched.max(1) + u32::from(lost.is_some()),
            false => 0,
        };
        let own_token = has_own_service(bootstrap).then(|| format!("{}-{attempt}", effective.uid));
        let way = way(bootstrap, observed, own_token.as_deref());
        let behind = |name: &&MemberName| is_of_earlier_attempt(observed, name, attempt);
        let again_for = lost.or_else(|| names.iter().find(behind).cloned()).filter(|_| attempt > 1);
        Self { initial_members, names, number: attempt, way, own_token, again_for }
    }

    pub(super) fn reason(&self) -> Reason {
        match &self.again_for {
            Some(member) => Reason::BeginAgain { member: member.clone(), attempt: self.number },
            None => Reason::Form { members: self.names.len() },
        }
    }

    /// Its process, if there is one, was made for an attempt that was given up.
    pub(super) fn is_of_earlier_attempt(&self, observed: &Observed, name: &MemberName) -> bool {
        observed.pod(name).is_some() && is_of_earlier_attempt(observed, name, self.number)
    }
}

fn has_own_service(bootstrap: &Bootstrap) -> bool {
    bootstrap.discovery.as_ref().is_some_and(|discovery| discovery.service.is_some())
}

/// A disk is marked before its process is made, and marked anew only when that is gone.
fn is_of_earlier_attempt(observed: &Observed, name: &MemberName, attempt: u32) -> bool {
    let annotations = observed.member(name).annotations();
    annotations.is_some_and(|annotations| annotations.attempt < attempt)
}

/// The attempt that was begun last, by the status and by the disks.
fn latched(observed: &Observed) -> u32 {
    let volume_annotations = observed.annotations().map(|(_, annotations)| annotations);
    let annotated = volume_annotations
        .filter(|annotations| annotations.owner == observed.cluster.uid)
        .map(|annotations| annotations.attempt)
        .max();
    let status = observed.memory().bootstrap.map_or(0, |founding| founding.attempt);
    annotated.unwrap_or(0).max(u32::try_from(status).unwrap_or(0))
}

/// A founder of this attempt whose disk was lost after it had registered; and nobody has formed, for
/// all others say so themselves.
fn to_begin_again(observed: &Observed, names: &[MemberName], attempt: u32) -> Option<MemberName> {
    let lost = |name: &&MemberName| {
        let refused = observed
            .member(name)
            .uninitialized()
            .filter(|uninitialized| uninitialized.stage == BootstrapStage::Refused);
        refused
            .is_some_and(|uninitialized| Refusal::classify(uninitialized.reason_code) == Refusal::VolumeLost)
            && !is_of_earlier_attempt(observed, name, attempt)
    };
    let lost = names.iter().find(lost)?;
    let has_no_grant = names.iter().all(|name| granted_directory(observed, name).is_none());
    let nobody_has_formed = names.iter().all(|name| observed.member(name).uninitialized().is_some())
        && lost_after_grant(observed, names).len() < safety::quorum(names.len());
    (has_no_grant || nobody_has_formed).then(|| lost.clone())
}

fn way(bootstrap: &Bootstrap, observed: &Observed, own_token: Option<&str>) -> PeerDiscovery {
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

/// What the status is to hold of the formation; `None` once there is a cluster.
pub(crate) fn founding(effective: &EffectiveSpec, observed: &Observed, plan: &Plan) -> Option<Founding> {
    if observed.cluster_id().is_some() || plan.operation != Some(OperationKind::Form) {
        return observed.memory().bootstrap.cloned().filter(|_| observed.cluster_id().is_none());
    }
    let attempt = Attempt::of(effective, observed);
    let by = match &attempt.way {
        PeerDiscovery::List => None,
        PeerDiscovery::Token { url } => Some(url.clone()),
        PeerDiscovery::Keys { token, .. } => Some(token.clone()),
        PeerDiscovery::Records { domain, .. } => Some(domain.clone()),
    };
    let granted = |name: &MemberName| match &plan.step {
        Step::Grant { grants } => {
            grants.iter().find(|grant| grant.member == *name).map(|grant| grant.directory_id.clone())
        }
        _ => None,
    };
    let goes_on = !attempt.names.iter().any(|name| is_of_earlier_attempt(observed, name, attempt.number));
    let given = |name: &MemberName| granted_directory(observed, name).filter(|_| goes_on);
    let granted = attempt.names.iter().filter_map(|name| {
        let volume = granted(name).or_else(|| given(name))?;
        Some(Leave { member: name.to_string(), disk: volume })
    });
    let attempt = i32::try_from(attempt.number.max(1)).unwrap_or(i32::MAX);
    Some(Founding { attempt, by, leave: granted.collect() })
}

/// Returns the ID of the member's data directory that last got a grant, from its volume or the status.
pub(super) fn granted_directory(observed: &Observed, name: &MemberName) -> Option<String> {
    let annotated = observed.volume(name).and_then(|volume| volume.annotations.as_ref()?.grant.clone());
    let text = name.to_string();
    let recorded = || {
        let founding = observed.memory().bootstrap?;
        Some(founding.leave.iter().find(|grant| grant.member == text)?.disk.clone())
    };
    annotated.or_else(recorded)
}

/// Returns the initial members that have lost the data directory that got a grant.
pub(super) fn lost_after_grant(observed: &Observed, initial_members: &[MemberName]) -> Vec<MemberName> {
    let lost = |name: &&MemberName| {
        let Some(given) = granted_directory(observed, name) else { return false };
        let shows_another = observed
            .member(name)
            .uninitialized()
            .is_some_and(|uninitialized| uninitialized.directory_id.as_ref() != Some(&given));
        shows_another || observed.volume(name).is_none_or(|volume| observed.is_gone(volume))
    };
    initial_members.iter().filter(lost).cloned().collect()
}
