//! Bootstraps a new cluster.
//!
//! All initial members start together, discover each other as `spec.bootstrap` specifies, and wait for a
//! bootstrap grant. Once the status, a volume or a member reports a cluster ID, bootstrap never runs again.

mod attempt;
mod discovery;
mod edits;
mod grant;
mod refused;
mod stranded;

use std::time::Duration;

pub(crate) use attempt::founding;

use self::attempt::{Attempt, lost_after_grant};
use super::action::{act, wait};
use super::{adoption, data, drift, health, safety};
use crate::advice::Advice;
use crate::effective::EffectiveSpec;
use crate::import::record;
use crate::names::MemberName;
use crate::observed::{BootstrapStage, MemberPod, Observed, PodState, VolumeAnnotations};
use crate::reason::{Reason, WaitingOn};
use crate::step::{InitialClusterState, Plan, StartOptions, Step};
use kvorum_api::OperationKind;
use kvorum_core::recovery::Epoch;

/// While members run that are about to meet or to form.
const CHECK_COMING_AFTER: Duration = Duration::from_millis(100);

/// While no process runs yet: the platform tells when one does, and hurries those that are late.
const CHECK_STARTING_AFTER: Duration = Duration::from_secs(2);

/// Members that do not come for so long after the formation began are looked at less often.
const COMES_WITHIN: jiff::SignedDuration = jiff::SignedDuration::from_secs(60);

pub(super) fn plan(effective: &EffectiveSpec, observed: &Observed, drifted: &[String]) -> Option<Plan> {
    let split = split_identity(observed).map(|detail| (detail, Advice::ChooseCluster));
    if let Some((detail, advice)) =
        split.or_else(|| Some((two_clusters(observed)?, Advice::ChooseOldOrRestored)))
    {
        return Some(wait(Reason::SplitIdentity { detail }, Some(advice.into()), None, None));
    }
    if let Some(plan) = data::check_volumes(observed) {
        return Some(plan);
    }
    if effective.spec.hibernate {
        return None;
    }
    if let Some(plan) = adoption::inspect(effective, observed) {
        return Some(plan);
    }
    if formed(observed) {
        return None;
    }
    Some(form(effective, observed, drifted))
}

fn form(effective: &EffectiveSpec, observed: &Observed, drifted: &[String]) -> Plan {
    let attempt = Attempt::of(effective, observed);
    bootstrap_hindered(effective, observed, &attempt)
        .or_else(|| without_volumes(observed, &attempt))
        .or_else(|| stranded::plan(observed, &attempt))
        .or_else(|| edits::shrink(effective, observed, &attempt).filter(|_| !begun_lately(observed)))
        .or_else(|| edits::recreate_claims(effective, observed, &attempt))
        .or_else(|| obsolete(effective, observed, &attempt))
        .or_else(|| discovery::plan(effective, observed, &attempt))
        .or_else(|| start(effective, observed, &attempt))
        .or_else(|| surround(effective, observed, drifted))
        .or_else(|| grant_if_cleared(observed, &attempt))
        .unwrap_or_else(|| {
            let waiting_on = waits_for(observed, &attempt.names);
            let plan = wait(attempt.reason(), Some(waiting_on), Some(OperationKind::Form), None);
            let runs = |pod: &MemberPod| !pod.state.is_starting();
            let check_again_after = match attempt.names.iter().any(|name| is_coming(observed, name)) {
                true if begun_lately(observed) => CHECK_COMING_AFTER,
                _ if !observed.pods().map(|(_, pod)| pod).any(runs) => CHECK_STARTING_AFTER,
                _ => plan.check_again_after,
            };
            Plan { check_again_after, ..plan }
        })
}

/// A refusal is reported at once. Otherwise the stores are read while the members start.
fn grant_if_cleared(observed: &Observed, attempt: &Attempt) -> Option<Plan> {
    let grant = grant::plan(observed, attempt);
    match data::hold_empty_start(observed, attempt.reason()) {
        Some(hold) if grant.is_some() || hold.reason != attempt.reason() => Some(hold),
        _ => grant,
    }
}

/// What no waiting mends, or not soon.
fn bootstrap_hindered(effective: &EffectiveSpec, observed: &Observed, attempt: &Attempt) -> Option<Plan> {
    let lost = lost_after_grant(observed, &attempt.names);
    if lost.len() >= safety::quorum(attempt.names.len()) {
        let advice = Advice::RecreateCluster;
        let person = Some(advice.into());
        return Some(wait(
            Reason::FoundingDiskLost { members: lost },
            person,
            Some(OperationKind::Form),
            None,
        ));
    }
    refused::plan(effective, observed, attempt)
}

/// Founders run and no disk tells who the founders are: the disks are gone, or were looked at too early. Others
/// under new names would be a second set of founders, so the processes go first; nothing is lost by that.
fn without_volumes(observed: &Observed, attempt: &Attempt) -> Option<Plan> {
    let known = attempt.names.iter().any(|name| observed.volume(name).is_some());
    let mut running = observed.pods().filter(|(_, pod)| !pod.state.is_terminated()).peekable();
    if known || running.peek().is_none() || attempt.names.iter().any(|name| observed.pod(name).is_some()) {
        return None;
    }
    let kind = OperationKind::Form;
    if let Some((name, _)) = running.clone().find(|(_, pod)| !pod.state.is_stopping()) {
        return Some(act(Step::Stop { member: name.clone() }, attempt.reason(), kind, Some(name)));
    }
    let members = running.map(|(name, _)| name.clone()).collect();
    Some(wait(attempt.reason(), Some(WaitingOn::Stopping { members }), Some(kind), None))
}

/// A process that runs into nothing with what it was started with: it was made from an earlier spec, or for
/// an earlier attempt. Nothing is lost by making it again.
fn obsolete(effective: &EffectiveSpec, observed: &Observed, attempt: &Attempt) -> Option<Plan> {
    let obsolete = |name: &&MemberName| {
        stuck_outdated(effective, observed, name)
            || attempt.is_of_earlier_attempt(observed, name)
            || has_wrong_mode(observed, name)
    };
    let stops = |name: &MemberName| observed.pod(name).is_some_and(|pod| pod.state.is_stopping());
    let (stopping, stuck): (Vec<_>, Vec<_>) = attempt.names.iter().filter(obsolete).cloned().partition(stops);
    let reason = attempt.reason();
    match stuck.first() {
        Some(stuck) => {
            Some(act(Step::Stop { member: stuck.clone() }, reason, OperationKind::Form, Some(stuck)))
        }
        None if stopping.is_empty() => None,
        None => {
            let waiting_on = WaitingOn::Stopping { members: stopping };
            Some(wait(reason, Some(waiting_on), Some(OperationKind::Form), None))
        }
    }
}

/// Returns whether the member runs in standby without a restore in the spec, or the reverse. Until its grant, a restart
/// changes that.
fn has_wrong_mode(observed: &Observed, name: &MemberName) -> bool {
    let annotations = observed.member(name).annotations();
    let is_wrong = annotations.is_some_and(|annotations| {
        annotations.restore.is_pending != observed.spec.bootstrap.restore.is_some()
    });
    is_wrong && observed.pod(name).is_some() && !observed.has_granted()
}

fn start(effective: &EffectiveSpec, observed: &Observed, attempt: &Attempt) -> Option<Plan> {
    let absent = |name: &&MemberName| {
        observed.pod(name).is_none_or(|pod| pod.state.is_terminated()) || observed.volume(name).is_none()
    };
    let initial_members: Vec<_> = attempt.names.iter().filter(absent).collect();
    if initial_members.is_empty() {
        return None;
    }
    // A member that got its grant for a restore would bootstrap at once, although the restore has been removed.
    if observed.has_granted()
        && let Some(hold) = data::hold_empty_start(observed, attempt.reason())
    {
        return Some(hold);
    }
    let initial_members =
        initial_members.into_iter().map(|name| start_options(effective, observed, name, attempt)).collect();
    let owned_resources = drift::owned_resources(effective, observed);
    Some(act(Step::Form { owned_resources, initial_members }, attempt.reason(), OperationKind::Form, None))
}

fn surround(effective: &EffectiveSpec, observed: &Observed, drifted: &[String]) -> Option<Plan> {
    if drifted.is_empty() {
        return None;
    }
    let owned_resources = drift::owned_resources(effective, observed);
    let step = Step::Apply { owned_resources, drifted: drifted.to_vec() };
    Some(act(step, Reason::Drift, OperationKind::Form, None))
}

/// It was made from an earlier spec and does not run, or has given up: nothing is lost by making it again.
fn stuck_outdated(effective: &EffectiveSpec, observed: &Observed, name: &MemberName) -> bool {
    let refused = refused::why(observed, name).is_some();
    observed.pod(name).is_some_and(|pod| {
        let stuck = matches!(pod.state, PodState::Starting { .. } | PodState::Failing { .. });
        (stuck || refused) && pod.settings != effective.settings
    })
}

fn begun_lately(observed: &Observed) -> bool {
    let last = observed.memory().operation_of(OperationKind::Form);
    let began = last.and_then(|last| last.started_at.as_ref());
    began.is_some_and(|began| observed.now.duration_since(began.0) < COMES_WITHIN)
}

/// Its process runs, and what comes next of it comes in moments and is told by nobody.
fn is_coming(observed: &Observed, name: &MemberName) -> bool {
    let runs = observed.pod(name).is_some_and(|pod| pod.state == PodState::Running);
    let waits = observed
        .member(name)
        .uninitialized()
        .is_some_and(|uninitialized| uninitialized.stage == BootstrapStage::Searching);
    runs && !waits
}

/// At first all are waited for together: that one of them has come a moment before the others is no news, and each
/// news is written down.
fn waits_for(observed: &Observed, names: &[MemberName]) -> WaitingOn {
    let failing = names.iter().find_map(|name| match &observed.pod(name)?.state {
        PodState::Failing { detail } => Some(WaitingOn::Pod { member: name.clone(), detail: detail.clone() }),
        _ => None,
    });
    let pending = || names.iter().find_map(|name| health::slow_start(observed, name));
    failing.or_else(pending).unwrap_or_else(|| {
        let has_grant = |name| {
            observed.volume(name).and_then(|volume| volume.annotations.as_ref()?.grant.as_ref()).is_some()
        };
        let silent: Vec<_> =
            names.iter().filter(|name| observed.member(name).uninitialized().is_none()).cloned().collect();
        let searching = names.iter().find_map(|name| {
            let uninitialized = observed
                .member(name)
                .uninitialized()
                .filter(|uninitialized| uninitialized.stage == BootstrapStage::Searching)?;
            Some(WaitingOn::Search { member: name.clone(), detail: uninitialized.reason.clone() })
        });
        let formation = WaitingOn::Formation { members: names.to_vec() };
        match begun_lately(observed) {
            true if !names.iter().all(has_grant) => WaitingOn::Starting { members: names.to_vec() },
            true => formation,
            false if !silent.is_empty() => WaitingOn::Starting { members: silent },
            false => searching.unwrap_or(formation),
        }
    })
}

fn start_options(
    effective: &EffectiveSpec,
    observed: &Observed,
    name: &MemberName,
    attempt: &Attempt,
) -> StartOptions {
    let all = attempt.names.iter();
    let held = observed.member(name).annotations();
    let held = held.filter(|annotations| annotations.attempt == attempt.number);
    // After the grant, other members may have bootstrapped in the mode that they were started in.
    let restore = match held.filter(|annotations| annotations.restore.is_pending && observed.has_granted()) {
        Some(annotations) => annotations.restore.clone(),
        None => record::for_new_cluster(observed),
    };
    StartOptions {
        member: name.clone(),
        initial_cluster_state: InitialClusterState::New,
        way: attempt.way.clone(),
        initial_cluster: all
            .map(|name| {
                (name.to_string(), effective.settings.tls().mode.url(&observed.addressing.peer_url(name)))
            })
            .collect(),
        token: effective.uid.clone(),
        settings: effective.settings.clone(),
        hold: false,
        avoid: Default::default(),
        annotations: VolumeAnnotations {
            owner: effective.uid.clone(),
            cluster_id: None,
            member_id: None,
            voters: attempt.initial_members.clone(),
            next_ordinal: attempt
                .initial_members
                .last()
                .map_or(0, |last| last + 1)
                .max(observed.next_ordinal()),
            attempt: attempt.number,
            grant: held.and_then(|annotations| annotations.grant.clone()),
            epoch: Epoch::default(),
            token: None,
            quarantined: None,
            retired: false,
            tls: effective.settings.tls().mode,
            protections: observed.protections_to_record(),
            origin: observed.own_origin(None),
            restore,
        },
    }
}

/// The operator's own discovery service goes when the cluster is formed.
pub(super) fn discovery_over(observed: &Observed) -> Option<Plan> {
    // One that hibernates before it has formed goes on with what the service holds.
    let formed = observed.cluster_id().is_some();
    let service = observed.registry.service.as_ref().filter(|_| formed);
    let stays = service.is_some_and(|service| !service.state.is_stopping());
    stays.then(|| act(Step::EndDiscovery, Reason::DiscoveryOver, OperationKind::Form, None))
}

/// Returns whether the status, a member or a volume has a cluster ID. The volume may be that of a previous resource.
fn formed(observed: &Observed) -> bool {
    observed.memory().cluster_id.is_some() || observed.cluster_id().is_some()
}

fn split_identity(observed: &Observed) -> Option<String> {
    let mut status = observed.running().map(|(name, status)| (name, status.cluster));
    let (first, cluster) = status.next()?;
    if let Some((other, differs)) = status.find(|(_, id)| *id != cluster) {
        return Some(format!("{first} belongs to cluster {cluster}, {other} to cluster {differs}"));
    }
    let known = observed.memory().cluster_id?;
    (cluster.to_string() != known)
        .then(|| format!("{first} belongs to cluster {cluster}, status.clusterId is {known}"))
}

/// Only the status says which volumes a restore in place replaces. Without it, either cluster may be the wrong one.
fn two_clusters(observed: &Observed) -> Option<String> {
    let volumes =
        observed.volumes().filter(|(_, volume)| !observed.is_gone(volume) && !volume.is_terminating());
    let mut ids = volumes.filter_map(|(name, volume)| {
        let annotations = volume
            .annotations
            .as_ref()
            .filter(|annotations| !annotations.retired && annotations.owner == observed.cluster.uid)?;
        Some((name, annotations.cluster_id.or_else(|| Some(observed.member(name).running()?.cluster))?))
    });
    let (old, old_id) = ids.next().filter(|_| observed.memory().cluster_id.is_none())?;
    let (new, new_id) = ids.find(|(_, id)| *id != old_id)?;
    Some(format!(
        "the status was lost during a restore in place: {old} has the old cluster {old_id}, and {new} the new \
         cluster {new_id}"
    ))
}
