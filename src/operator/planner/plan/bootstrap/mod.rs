//! Bootstraps a new cluster.
//!
//! All initial members start together, discover each other as `spec.bootstrap` specifies, and wait for a
//! bootstrap grant. Once the status, a volume or a member reports a cluster ID, bootstrap never runs again.

mod attempt;
mod discovery;
mod edits;
mod grant;
mod lost;
mod refused;
mod stranded;

use std::time::Duration;

pub(crate) use attempt::bootstrap_status;

use self::attempt::Attempt;
use super::action::{act, ask, wait};
use super::{adoption, data, drift, ephemeral, health};
use crate::advice::Advice;
use crate::assess::assess;
use crate::effective::EffectiveSpec;
use crate::hold::{Hold, Scope};
use crate::import::record;
use crate::names::MemberName;
use crate::observed::{BootstrapStage, MemberPod, Observed, PodState, VolumeAnnotations};
use crate::reason::{Reason, WaitingOn};
use crate::step::{Basis, InitialClusterState, Plan, StartOptions, Step};
use kvorum_api::{ConditionReason, OperationKind};
use kvorum_core::recovery::Epoch;

/// The poll interval while running members are about to contact each other or to bootstrap.
const CHECK_RUNNING_AFTER: Duration = Duration::from_millis(100);

/// The poll interval while no Pod runs yet. The platform triggers a reconcile when one does, and prompts the
/// kubelet if one is late.
const CHECK_STARTING_AFTER: Duration = Duration::from_secs(2);

/// A bootstrap usually ends within this time. Afterwards, the members are polled less often.
const BOOTSTRAPPED_WITHIN: jiff::SignedDuration = jiff::SignedDuration::from_secs(60);

pub(super) fn plan(effective: &EffectiveSpec, observed: &Observed, drifted: &[String]) -> Option<Plan> {
    let split = split_identity(observed).map(|detail| (detail, Advice::ChooseCluster));
    if let Some((detail, advice)) =
        split.or_else(|| Some((two_clusters(observed)?, Advice::ChooseOldOrRestored)))
    {
        return Some(ask(Hold {
            reason: ConditionReason::MembershipDrift,
            detail,
            advice,
            scope: Scope::Volumes,
        }));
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
    if is_bootstrapped(observed) {
        return None;
    }
    Some(form(effective, observed, drifted))
}

fn form(effective: &EffectiveSpec, observed: &Observed, drifted: &[String]) -> Plan {
    let attempt = Attempt::of(effective, observed);
    lost::plan(observed, &attempt)
        .or_else(|| refused::plan(effective, observed, &attempt))
        .or_else(|| stop_pods_without_volumes(observed, &attempt))
        .or_else(|| stranded::plan(observed, &attempt))
        .or_else(|| {
            if started_recently(observed) {
                return None;
            }
            edits::shrink(effective, observed, &attempt)
        })
        .or_else(|| edits::recreate_claims(effective, observed, &attempt))
        .or_else(|| stop_obsolete(effective, observed, &attempt))
        .or_else(|| discovery::plan(effective, observed, &attempt))
        .or_else(|| start(effective, observed, &attempt))
        .or_else(|| sync_owned_resources(effective, observed, drifted))
        .or_else(|| grant_if_cleared(observed, &attempt))
        .unwrap_or_else(|| {
            let waiting_on = waits_for(observed, &attempt.names);
            let plan = wait(attempt.reason(), Some(waiting_on), Some(OperationKind::Form), None);

            let check_again_after = match attempt.names.iter().any(|name| is_about_to_advance(observed, name))
            {
                true if started_recently(observed) => CHECK_RUNNING_AFTER,
                _ if observed.pods().all(|(_, pod)| pod.state.is_starting()) => CHECK_STARTING_AFTER,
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

/// Stops the Pods if no volume records who the initial members are, because the volumes are gone or were listed too
/// early. Otherwise members with new names would start as a second set of initial members. Stopping loses no data.
fn stop_pods_without_volumes(observed: &Observed, attempt: &Attempt) -> Option<Plan> {
    let has_volume = attempt.names.iter().any(|name| observed.volume(name).is_some());
    let runs = |(name, pod): &(&MemberName, &MemberPod)| {
        !pod.state.is_terminated() && !assess(observed).is_set_aside(name)
    };
    let mut running = observed.pods().filter(runs).peekable();
    if has_volume || running.peek().is_none() || attempt.names.iter().any(|name| observed.pod(name).is_some())
    {
        return None;
    }
    let kind = OperationKind::Form;
    if let Some((name, _)) = running.clone().find(|(_, pod)| !pod.state.is_stopping()) {
        return Some(act(
            Step::Stop { member: name.clone(), basis: Basis::NoQuorum },
            attempt.reason(),
            kind,
            Some(name),
        ));
    }
    let members = running.map(|(name, _)| name.clone()).collect();
    Some(wait(attempt.reason(), Some(WaitingOn::Stopping { members }), Some(kind), None))
}

/// Stops a Pod that cannot bootstrap as it was started: it is stuck with an earlier spec, belongs to an earlier attempt,
/// or has the wrong standby mode. Recreating it loses no data.
fn stop_obsolete(effective: &EffectiveSpec, observed: &Observed, attempt: &Attempt) -> Option<Plan> {
    let is_obsolete = |name: &&MemberName| {
        let cannot_bootstrap = is_stuck_and_outdated(effective, observed, name)
            || attempt.is_of_earlier_attempt(observed, name)
            || has_wrong_mode(observed, name);
        cannot_bootstrap && !ephemeral::stop_loses_data(observed, name)
    };
    let is_stopping = |name: &MemberName| observed.pod(name).is_some_and(|pod| pod.state.is_stopping());
    let (stopping, stuck): (Vec<_>, Vec<_>) =
        attempt.names.iter().filter(is_obsolete).cloned().partition(is_stopping);
    let reason = attempt.reason();
    match stuck.first() {
        Some(stuck) => Some(act(
            Step::Stop { member: stuck.clone(), basis: Basis::NoQuorum },
            reason,
            OperationKind::Form,
            Some(stuck),
        )),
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
    let is_wrong = annotations
        .is_some_and(|annotations| annotations.restore.is_pending != assess(observed).origin().is_restore());
    is_wrong && observed.pod(name).is_some() && !observed.has_granted()
}

fn start(effective: &EffectiveSpec, observed: &Observed, attempt: &Attempt) -> Option<Plan> {
    let is_absent = |name: &&MemberName| {
        let lacks_volume = observed.volume(name).is_none() && !observed.member(name).is_stopping();
        observed.pod(name).is_none_or(|pod| pod.state.is_terminated()) || lacks_volume
    };
    let initial_members: Vec<_> = attempt.names.iter().filter(is_absent).collect();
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

fn sync_owned_resources(effective: &EffectiveSpec, observed: &Observed, drifted: &[String]) -> Option<Plan> {
    if drifted.is_empty() {
        return None;
    }
    let owned_resources = drift::owned_resources(effective, observed);
    let step = Step::Apply { owned_resources, drifted: drifted.to_vec() };
    Some(act(step, Reason::Drift, OperationKind::Form, None))
}

/// Returns whether the Pod has an earlier spec, and either does not run or has refused to bootstrap.
fn is_stuck_and_outdated(effective: &EffectiveSpec, observed: &Observed, name: &MemberName) -> bool {
    let refused = refused::refusal_of(observed, name).is_some();
    observed.pod(name).is_some_and(|pod| {
        let stuck = matches!(pod.state, PodState::Starting { .. } | PodState::Failing { .. });
        (stuck || refused) && pod.settings != effective.settings
    })
}

fn started_recently(observed: &Observed) -> bool {
    let operation = observed.memory().operation_of(OperationKind::Form);
    let started_at = operation.and_then(|operation| operation.started_at.as_ref());
    started_at.is_some_and(|time| observed.now.duration_since(time.0) < BOOTSTRAPPED_WITHIN)
}

/// Returns whether the member runs and is not searching for its peers. Its next stage then follows within moments, and
/// causes no watch event.
fn is_about_to_advance(observed: &Observed, name: &MemberName) -> bool {
    let runs = observed.pod(name).is_some_and(|pod| pod.state == PodState::Running);
    let is_searching = observed
        .member(name)
        .uninitialized()
        .is_some_and(|uninitialized| uninitialized.stage == BootstrapStage::Searching);
    runs && !is_searching
}

/// Returns what the bootstrap waits for. At first it names all members together, because each change would rewrite the
/// status, and the order in which they start is of no interest.
fn waits_for(observed: &Observed, names: &[MemberName]) -> WaitingOn {
    let failing = names.iter().find_map(|name| match &observed.pod(name)?.state {
        PodState::Failing { detail } => Some(WaitingOn::Pod { member: name.clone(), detail: detail.clone() }),
        _ => None,
    });
    let pending = || names.iter().find_map(|name| health::slow_start(observed, name));
    failing.or_else(pending).unwrap_or_else(|| {
        let has_grant = |name| assess(observed).grant(name).is_some();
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
        match started_recently(observed) {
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
    let previous = observed.member(name).annotations();
    let previous = previous.filter(|annotations| annotations.attempt == attempt.number);
    // After the grant, other members may have bootstrapped in the mode that they were started in.
    let restore =
        match previous.filter(|annotations| annotations.restore.is_pending && observed.has_granted()) {
            Some(annotations) => annotations.restore.clone(),
            None => record::for_new_cluster(observed),
        };
    StartOptions {
        member: name.clone(),
        initial_cluster_state: InitialClusterState::New,
        peer_discovery: attempt.way.clone(),
        initial_cluster: attempt
            .names
            .iter()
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
            grant: previous.and(assess(observed).grant(name)).cloned(),
            epoch: Epoch::default(),
            token: None,
            quarantined: None,
            retired: false,
            tls: effective.settings.tls().mode,
            protections: assess(observed).protections_to_record(),
            origin: observed.own_origin(None),
            copied_from: observed.copied_from().map(str::to_owned),
            restore,
        },
    }
}

/// Stops the operator-managed discovery service once the cluster is bootstrapped.
pub(super) fn stop_discovery(observed: &Observed) -> Option<Plan> {
    // A cluster that hibernates during its bootstrap still needs the registrations when it wakes.
    observed.cluster_id()?;
    let is_up = !observed.registry.service.as_ref()?.state.is_stopping();
    is_up.then(|| act(Step::EndDiscovery, Reason::DiscoveryOver, OperationKind::Form, None))
}

/// Returns whether the status, a member or a volume has a cluster ID. The volume may be that of a previous resource.
fn is_bootstrapped(observed: &Observed) -> bool {
    observed.memory().cluster_id.is_some() || observed.cluster_id().is_some()
}

fn split_identity(observed: &Observed) -> Option<String> {
    let mut ids = observed.running().map(|(name, status)| (name, status.cluster));
    let (first, cluster) = ids.next()?;
    if let Some((other, other_cluster)) = ids.find(|(_, id)| *id != cluster) {
        return Some(format!("{first} belongs to cluster {cluster}, {other} to cluster {other_cluster}"));
    }
    let recorded = observed.memory().cluster_id?;
    (cluster.to_string() != recorded)
        .then(|| format!("{first} belongs to cluster {cluster}, status.clusterId is {recorded}"))
}

/// Only the status says which volumes a restore in place replaces. Without it, either cluster may be the wrong one.
fn two_clusters(observed: &Observed) -> Option<String> {
    if observed.memory().cluster_id.is_some() {
        return None;
    }
    let own = assess(observed).volumes().filter(|found| found.is_own && found.role.is_active());
    let present = own.filter(|found| !observed.is_gone(found.volume) && !found.volume.is_terminating());
    let mut ids = present.filter_map(|found| {
        let reported = || Some(observed.member(found.name).running()?.cluster);
        Some((found.name, found.annotations()?.cluster_id.or_else(reported)?))
    });
    let (old, old_id) = ids.next()?;
    let (new, new_id) = ids.find(|(_, id)| *id != old_id)?;
    Some(format!(
        "the status was lost during a restore in place: {old} has the old cluster {old_id}, and {new} the new \
         cluster {new_id}"
    ))
}
