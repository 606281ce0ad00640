//! Identifies existing volumes whose annotations name no cluster, such as those behind hand-made PVCs.
//!
//! A member in inspect-only mode reads each one. It serves no client and contacts no peer. The result is written on the
//! PVC, after which `assess::previous` decides how the volumes may be used.
//!
//! A resource that is deleted while it waits for its backup stores leaves volumes without a bootstrap grant. Their
//! annotations may be older than their data, so they are read too before they are deleted.
//!
//! A resource that is deleted just after its grants leaves volumes without a cluster ID. If such a volume still has the
//! data directory that got the grant, its annotations are completed, or it is deleted if its member never bootstrapped.

use std::collections::BTreeMap;

use jiff::SignedDuration;
use kvorum_api::{ConditionReason, NextAction, OperationKind};
use kvorum_core::recovery::Position;

use super::action::{act, ask, wait};
use super::{health, start_options};
use crate::advice::Advice;
use crate::assess::previous::UNKNOWN_OWNER;
use crate::assess::{AssessedVolume, VolumeRole, assess};
use crate::effective::EffectiveSpec;
use crate::hold::{Hold, Scope};
use crate::names::MemberName;
use crate::observed::{Observed, Response, Volume, VolumeAnnotations};
use crate::reason::{Reason, WaitingOn};
use crate::step::{Basis, OwnedResources, Plan, StartOptions, Step};

const OPERATION: OperationKind = OperationKind::Recover;

/// A volume without a grant is left as it is if no member has read it in this time.
const UNUSED_TIMEOUT: SignedDuration = SignedDuration::from_secs(60);

/// Returns `None` once all volumes are identified.
pub(super) fn inspect(effective: &EffectiveSpec, observed: &Observed) -> Option<Plan> {
    if observed.owns_data() || observed.list().is_some() {
        return None;
    }
    let volumes = assess(observed)
        .volumes()
        .filter(|found| found.role == VolumeRole::Unidentified || seems_unused(observed, found));
    let mut volume_annotations = BTreeMap::new();
    let mut plans = Vec::new();
    for found @ AssessedVolume { name, volume, .. } in volumes {
        let annotations = identify(effective, observed, name).or_else(|| retire_unused(observed, &found));
        if let Some(annotations) = annotations
            && !volume.is_terminating()
        {
            volume_annotations.insert(name.clone(), annotations);
        } else {
            plans.push(read(effective, observed, name));
        }
    }
    plans.into_iter().min_by_key(|plan| plan.step == Step::Nothing).or_else(|| {
        let reason = Reason::InspectingVolume { member: volume_annotations.keys().next()?.clone() };
        let drifted = volume_annotations.keys().map(|name| format!("annotations of PVC {name}")).collect();
        let owned_resources = OwnedResources { volume_annotations, ..OwnedResources::default() };
        Some(act(Step::Apply { owned_resources, drifted }, reason, OPERATION, None))
    })
}

/// Returns whether the PVC belongs to a previous resource, and never got a bootstrap grant.
fn seems_unused(observed: &Observed, AssessedVolume { volume, role, .. }: &AssessedVolume<'_>) -> bool {
    *role == VolumeRole::Unused
        && volume.claim.as_ref().is_some_and(|claim| claim.ever_bound)
        && !volume.is_terminating()
        && !observed.is_out_of_reach(volume)
        && observed.cluster_id().is_none()
}

/// Returns the annotations of a volume whose member reports the data directory that got the bootstrap grant.
fn granted<'a>(observed: &'a Observed, name: &MemberName) -> Option<&'a VolumeAnnotations> {
    let directory_id = match observed.response(name)? {
        Response::Held { position, .. } if position.epoch.is_first() => &position.disk,
        Response::Uninitialized(uninitialized) => uninitialized.directory_id.as_ref()?,
        _ => return None,
    };
    if assess(observed).grant(name) == Some(directory_id) {
        observed.member(name).annotations()
    } else {
        None
    }
}

/// Takes over a volume that was found empty, so that `claims` deletes it. One that cannot be read keeps its owner.
fn retire_unused(observed: &Observed, found: &AssessedVolume<'_>) -> Option<VolumeAnnotations> {
    let name = found.name;
    if !seems_unused(observed, found) && granted(observed, name).is_none() {
        return None;
    }
    let annotations = found.annotations()?.clone();
    let pod = observed.pod(name).filter(|pod| pod.is_inspect_only);
    let is_empty = match observed.response(name) {
        Some(Response::Held { position, .. }) => position.is_intact(),
        response => matches!(response, Some(Response::Uninitialized(_))),
    };
    if is_empty && pod.is_some() {
        let owner = observed.cluster.uid.clone();
        return Some(VolumeAnnotations { owner, retired: true, grant: None, ..annotations });
    }
    if found.role == VolumeRole::Unidentified {
        return None;
    }
    let is_late = pod.is_some_and(|pod| pod.is_older(observed.now, UNUSED_TIMEOUT));
    (is_late || observed.member(name).start_failure.is_some())
        .then_some(VolumeAnnotations { retired: true, ..annotations })
}

/// Plans the next step towards reading the volume with a member in inspect-only mode.
fn read(effective: &EffectiveSpec, observed: &Observed, name: &MemberName) -> Plan {
    let member = name.clone();
    let is_terminating = observed.volume(name).is_some_and(Volume::is_terminating);
    let reason = Reason::InspectingVolume { member: member.clone() };
    let waiting_on = match observed.pod(name) {
        Some(pod) if pod.state.is_stopping() => WaitingOn::Stopping { members: vec![member] },
        Some(pod)
            if is_terminating
                || !pod.is_inspect_only
                || pod.state.is_terminated()
                || pod.settings != effective.settings =>
        {
            return act(Step::Stop { member, basis: Basis::NoQuorum }, reason, OPERATION, Some(name));
        }
        None if is_terminating => WaitingOn::VolumeTerminating { member },
        None => {
            let annotations = VolumeAnnotations { cluster_id: None, ..VolumeAnnotations::unknown(observed) };
            let start_options =
                StartOptions { hold: true, ..start_options::resume(effective, observed, name, &annotations) };
            return act(Step::Start(start_options), reason, OPERATION, Some(name));
        }
        Some(_) => match observed.response(name) {
            Some(Response::Held { position, .. }) if position.is_intact() => return refuse_empty(member),
            Some(Response::Uninitialized(_)) => return refuse_empty(member),
            Some(Response::Held { position, .. }) => report_unreadable(name, &position.checksum),
            Some(Response::Unusable { detail, .. }) => report_unreadable(name, detail),
            Some(Response::TooOld { needs }) => {
                report_unreadable(name, &format!("it needs Kvorum {needs} in spec.image"))
            }
            _ => health::slow_start(observed, name).unwrap_or(WaitingOn::Starting { members: vec![member] }),
        },
    };
    wait(reason, Some(waiting_on), Some(OPERATION), Some(name))
}

fn refuse_empty(member: MemberName) -> Plan {
    let detail = format!("volume {member} already exists and holds no member's data");
    ask(Hold {
        reason: ConditionReason::ForeignDisks,
        detail,
        advice: Advice::RemoveVolume { member },
        scope: Scope::Volumes,
    })
}

fn report_unreadable(member: &MemberName, cause: &str) -> WaitingOn {
    let message =
        format!("volume {member} cannot be read: {cause}; fix that, or save its files and delete the PVC");
    Advice::Reported { action: NextAction::FixPod, message }.into()
}

fn position<'a>(observed: &'a Observed, name: &MemberName) -> Option<&'a Position> {
    match observed.response(name)? {
        Response::Unusable { position, .. } => position.as_deref(),
        _ => observed.member(name).position(),
    }
}

/// Unless its grant vouches for its annotations, a volume names only itself as a voter.
fn identify(effective: &EffectiveSpec, observed: &Observed, name: &MemberName) -> Option<VolumeAnnotations> {
    let position = position(observed, name)?;
    let cluster_id = Some(position.cluster_id.parse().ok()?);
    let member_id = Some(position.member_id.parse().ok()?);
    if let Some(annotations) = granted(observed, name) {
        return Some(VolumeAnnotations { cluster_id, member_id, ..annotations.clone() });
    }
    Some(VolumeAnnotations {
        owner: UNKNOWN_OWNER.to_owned(),
        cluster_id,
        member_id,
        voters: [name.ordinal()].into(),
        epoch: position.epoch.clone(),
        tls: effective.settings.tls().mode,
        restore: observed
            .member(name)
            .annotations()
            .map(|annotations| annotations.restore.clone())
            .unwrap_or_default(),
        ..VolumeAnnotations::unknown(observed)
    })
}

/// Returns how many volumes the next sync adopts.
pub(super) fn adopting(observed: &Observed) -> Option<usize> {
    let count = observed.previous_volumes().len();
    (count > 0 && observed.adoption_obstacle().is_none()).then_some(count)
}
