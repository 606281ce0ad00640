//! Forces a one-member cluster from the source. `membership` then adds the other members.

use kvorum_api::{OperationKind, RecoveryPlan};
use kvorum_core::recovery::Token;

use super::classify::response_timeout;
use super::stage::{is_terminating, wait_for_saved_source};
use crate::advice::Advice;
use crate::assess::assess;
use crate::effective::EffectiveSpec;
use crate::names::MemberName;
use crate::observed::{BootstrapStage, MemberPod, Observed, PodState, Response, Volume, VolumeAnnotations};
use crate::plan::action::{act, wait};
use crate::plan::start_options;
use crate::reason::{Halt, Reason, RecoveryStage, WaitingOn};
use crate::step::{Basis, Plan, StartOptions, Step};

/// Returns the plan and the source of a rebuild that has started, unless the source is lost or has refused its token.
pub(super) fn started_plan(observed: &Observed) -> Option<(&RecoveryPlan, MemberName)> {
    let plan = observed.memory().recovery?.plan.as_ref()?;
    let source = MemberName::parse(&observed.cluster.name, &plan.source)?;
    let volume = observed.volume(&source).filter(|volume| !volume.is_lost())?;
    let refuses = match observed.response(&source) {
        // A damaged source reports its damage until it gets the token.
        Some(Response::Unusable { position: Some(position), .. }) if position.salvageable => {
            has_token(volume, plan)
        }
        Some(Response::Unusable { .. }) => true,
        Some(Response::Held { refused: Some(_), .. }) => has_token(volume, plan),
        Some(Response::Uninitialized(uninitialized)) => {
            uninitialized.stage == BootstrapStage::Refused && has_token(volume, plan)
        }
        Some(Response::Held { refused: None, .. } | Response::TooOld { .. } | Response::Running(_))
        | None => false,
    };
    // Until it has restarted in its Pod, it repeats its earlier response.
    let may_be_stale = volume.is_ephemeral
        && observed.now.duration_since(plan.begun.as_ref()?.0) < response_timeout(observed);
    (plan.begun.is_some() && (!refuses || may_be_stale)).then_some((plan, source))
}

/// Starts the source with its token. Repeating this is harmless.
pub(super) fn rebuild(
    effective: &EffectiveSpec,
    observed: &Observed,
    plan: &RecoveryPlan,
    source: &MemberName,
) -> Plan {
    let stage = RecoveryStage::Rebuilding { plan: plan.id.clone(), source: source.to_string() };
    let reason = Reason::Recover { lost: Vec::new(), voters: 0, stage, plan: None };
    let kind = OperationKind::Recover;
    let stop = |reason| match is_terminating(observed, source) {
        true => wait(reason, Some(wait_for_saved_source(source)), Some(kind), Some(source)),
        false => {
            act(Step::Stop { member: source.clone(), basis: Basis::NoQuorum }, reason, kind, Some(source))
        }
    };
    let runs = observed.pod(source).is_some_and(|pod| pod.state == PodState::Running);
    let source_has_token = observed.volume(source).is_some_and(|volume| has_token(volume, plan));
    if !runs && let Some(node) = observed.volume(source).and_then(|volume| observed.stopped_node_of(volume)) {
        let advice = Advice::ReturnSource { member: source.clone(), node: node.to_owned() };
        return wait(reason, Some(advice.into()), Some(kind), Some(source));
    }
    let is_ephemeral = observed.member(source).is_ephemeral();
    let is_outdated = |pod: &MemberPod| pod.settings != effective.settings && !is_ephemeral;
    let start = |to_step: fn(StartOptions) -> Step| match start_options(effective, observed, plan, source) {
        Some(start_options) => act(to_step(start_options), reason.clone(), kind, Some(source)),
        None => {
            let advice = Advice::RemovePlan { token: plan.token.clone() };
            wait(reason.clone(), Some(advice.into()), Some(kind), Some(source))
        }
    };
    match observed.pod(source) {
        Some(pod) if pod.state.is_stopping() => {
            let waiting_on = WaitingOn::Stopping { members: vec![source.clone()] };
            wait(reason, Some(waiting_on), Some(kind), Some(source))
        }
        Some(pod) if (pod.is_inspect_only || !source_has_token) && is_ephemeral => {
            start(|StartOptions { member, annotations, .. }| Step::Restart {
                member,
                hold: false,
                annotations: Box::new(annotations),
            })
        }
        Some(pod) if pod.is_inspect_only || !source_has_token => stop(reason),
        Some(pod) if matches!(pod.state, PodState::Running) => {
            let waiting_on = match observed.response(source) {
                // The old settings may be the cause.
                None | Some(Response::TooOld { .. }) if is_outdated(pod) => {
                    return stop(reason);
                }
                Some(Response::TooOld { needs }) => Halt::TooOld { needs: needs.clone() }.manual_action(),
                _ => Some(WaitingOn::Starting { members: vec![source.clone()] }),
            };
            wait(reason, waiting_on, Some(kind), Some(source))
        }
        Some(pod) if !pod.state.is_terminated() => {
            if is_outdated(pod) {
                return stop(reason);
            }
            let detail = match &pod.state {
                PodState::Starting { detail } | PodState::Failing { detail } => detail.clone(),
                state => format!("{state:?}"),
            };
            let waiting_on = WaitingOn::Pod { member: source.clone(), detail };
            wait(reason, Some(waiting_on), Some(kind), Some(source))
        }
        _ => start(Step::Start),
    }
}

/// Returns whether the volume has been given the token of this plan.
fn has_token(volume: &Volume, plan: &RecoveryPlan) -> bool {
    volume.annotations.as_ref().is_some_and(|annotations| annotations.epoch.to_string() == plan.epoch)
}

fn start_options(
    effective: &EffectiveSpec,
    observed: &Observed,
    plan: &RecoveryPlan,
    source: &MemberName,
) -> Option<StartOptions> {
    let token: Token = plan.token.parse().ok()?;
    let previous = observed.member(source).annotations();
    let annotations = VolumeAnnotations {
        owner: previous
            .map_or_else(|| effective.uid.clone(), |annotations| observed.owner_to_record(annotations)),
        cluster_id: observed.cluster_id(),
        member_id: Some(token.member),
        voters: [source.ordinal()].into(),
        next_ordinal: observed.next_ordinal(),
        attempt: 0,
        grant: None,
        epoch: token.epoch,
        token: Some(plan.token.clone()),
        quarantined: None,
        retired: false,
        tls: effective.settings.tls().mode,
        protections: assess(observed).protections_to_record(),
        // A copy stays one if it refuses the token.
        origin: previous.and_then(|annotations| annotations.origin.clone()),
        copied_from: observed.copied_from().map(str::to_owned),
        restore: previous.map(|annotations| annotations.restore.clone()).unwrap_or_default(),
    };
    let initial_cluster =
        vec![(source.to_string(), effective.settings.tls().mode.url(&observed.addressing.peer_url(source)))];
    Some(start_options::joining(effective, source, initial_cluster, annotations))
}
