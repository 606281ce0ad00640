//! The parts of the status that describe individual members, their volumes and their pending changes.
//!
//! `status.members[].unreachableSince` is not only for users. It stores the timer after which a member is replaced, and
//! the next reconcile reads it back.

use std::collections::{BTreeMap, BTreeSet};

use jiff::SignedDuration;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kvorum_api::{
    KvorumClusterSpec, MemberHealth, MemberRole, MemberState, MemberStatus, OnDrain, PendingChange,
    Quarantined, Storage,
};
use kvorum_core::types::Release;

use super::volume_health;
use crate::assess::{AssessedVolume, assess};
use crate::condition::bounded;
use crate::effective::EffectiveSpec;
use crate::feature::{minimum_release, required_level};
use crate::names::{MemberName, REPLACE, RESTART};
use crate::observed::membership::{ListedMember, Membership};
use crate::observed::{Growth, Observed, PodState, RunningStatus};
use crate::plan::{Kept, kept, unreachable_since};
use crate::settings::Settings;
use crate::step::Step;
use crate::timing;
use crate::validate::bytes;

/// Returns `status.members`: each member that is listed, has a Pod or a volume to return with, or is started by `step`.
///
/// Without a member list, each member keeps its last role and ID, because a member that does not respond is not gone.
pub(super) fn members(
    observed: &Observed,
    membership: Option<&Membership<'_>>,
    step: Option<&Step>,
) -> Vec<MemberStatus> {
    let started = step.map(Step::starts).unwrap_or_default();
    let may_return = assess(observed).volumes().filter(|found| {
        found.role.is_active()
            && (found.is_own
                || found.annotations().is_some_and(|annotations| annotations.cluster_id.is_some()))
    });
    let existing = observed.pods().map(|(name, _)| name).chain(may_return.map(|found| found.name)).cloned();
    let listed = membership.iter().flat_map(|membership| &membership.members);
    let mut names = BTreeSet::from_iter(existing);
    names.extend(started.iter().copied().cloned());
    names.extend(listed.map(|member| member.name.clone()));
    names.into_iter().map(|name| member(observed, membership, &name, started.contains(&&name))).collect()
}

/// A member that this step starts is already reported as the next reconcile will find it, which saves a status write.
fn member(
    observed: &Observed,
    membership: Option<&Membership<'_>>,
    name: &MemberName,
    is_started: bool,
) -> MemberStatus {
    let text = name.to_string();
    let before = observed.last_status.members.iter().find(|before| before.name == text);
    let member = membership.and_then(|membership| membership.member(name));
    let (role, id) = match (membership, member) {
        (_, Some(member)) if member.listed.learner => {
            (MemberRole::Learner, Some(member.listed.id.to_string()))
        }
        (_, Some(member)) => (MemberRole::Voter, Some(member.listed.id.to_string())),
        (Some(_), None) => (MemberRole::Unlisted, None),
        (None, None) => (
            before.map_or(MemberRole::Unlisted, |before| before.role),
            before.and_then(|before| before.id.clone()),
        ),
    };
    let status = observed.member(name).running();
    let pod = if is_started { None } else { observed.pod(name) };
    let state = match is_started {
        true => MemberState::Starting,
        false => state(pod.map(|pod| &pod.state), status, membership.zip(member)),
    };
    let volume = volume_health::of_member(observed.member(name), before);
    let shows_node = status.is_some() || before.is_some_and(|before| before.node.is_some());
    let has_claim = match observed.volume(name) {
        Some(volume) => !volume.is_ephemeral,
        None => is_started && assess(observed).medium().is_none(),
    };
    MemberStatus {
        vote_pending: match membership {
            Some(_) => member.is_some_and(|member| member.listed.is_vote_pending() && !member.healthy()),
            None => before.is_some_and(|before| before.vote_pending) && status.is_none(),
        },
        stepped_aside: volume.stepped_aside,
        damage: volume.damage,
        repairs: i64::try_from(volume.repairs).ok().filter(|repairs| *repairs > 0),
        last_repaired: (volume.repairs > 0).then_some(volume.last_repaired),
        role,
        id,
        leader: membership.and_then(Membership::leader).is_some_and(|leader| leader.name == *name),
        health: health(state, status),
        state,
        version: status.map(|status| status.version.clone()),
        // The node first appears when the member responds, so that scheduling causes no status write of its own.
        node: pod.filter(|pod| shows_node && !pod.state.is_starting()).and_then(|pod| pod.node.clone()),
        unreachable_since: match membership.zip(member) {
            // The members are stopped on purpose.
            _ if observed.hibernates() => None,
            Some((membership, member)) => unreachable_since(membership, member).map(Time),
            // The timer survives an election, and the removal of its member. A longer loss of the quorum resets it.
            None if may_be_electing(observed) => before.and_then(|before| before.unreachable_since.clone()),
            None => None,
        },
        unhealthy_since: match status.is_some_and(|status| status.healthy) || observed.hibernates() {
            true => None,
            false => before.and_then(|before| before.unhealthy_since.clone()).or(Some(Time(observed.now))),
        },
        claim: has_claim.then(|| text.clone()),
        name: text,
    }
}

/// An election takes less time than this, even on slow disks.
const ELECTED_WITHIN: SignedDuration = SignedDuration::from_secs(30);

/// Returns whether an election may explain why there is no member list. That is so unless the last status records a
/// loss of the quorum that began at least [`ELECTED_WITHIN`] ago.
fn may_be_electing(observed: &Observed) -> bool {
    let since = observed.last_status.recovery.as_ref().and_then(|recovery| recovery.since.as_ref());
    since.is_none_or(|since| observed.now.duration_since(since.0) < ELECTED_WITHIN)
}

fn health(state: MemberState, status: Option<&RunningStatus>) -> MemberHealth {
    match status {
        Some(status) if status.healthy => MemberHealth::Healthy,
        None if state != MemberState::Stopped => MemberHealth::Unknown,
        _ => MemberHealth::Unhealthy,
    }
}

fn state(
    pod: Option<&PodState>,
    status: Option<&RunningStatus>,
    member: Option<(&Membership<'_>, &ListedMember<'_>)>,
) -> MemberState {
    match pod {
        None | Some(PodState::Terminated { .. } | PodState::Failing { .. }) => MemberState::Stopped,
        Some(PodState::Stopping) => MemberState::Stopping,
        Some(PodState::Starting { .. }) => MemberState::Starting,
        Some(PodState::Running) => match (status, member) {
            (None, _) => MemberState::Starting,
            // A healthy voter has reached a quorum and applied the committed entries. So it is in sync, even if its
            // index was read at another time than the leader's.
            (Some(status), Some((_, member))) if status.healthy && !member.listed.learner => {
                MemberState::InStep
            }
            (Some(_), Some((membership, member))) if membership.is_in_sync(member) => MemberState::InStep,
            (Some(_), _) => MemberState::CatchingUp,
        },
    }
}

/// Counts the healthy voters that the operator manages.
pub(super) fn healthy_voters(observed: &Observed, membership: Option<&Membership<'_>>) -> usize {
    match membership {
        Some(membership) => membership.managed_voters().filter(|member| member.healthy()).count(),
        None => observed.running().filter(|(_, status)| status.healthy && !status.learner).count(),
    }
}

/// Counts the voters, including unmanaged ones. Without a member list, counts those in `members`.
pub(super) fn voters(members: &[MemberStatus], membership: Option<&Membership<'_>>) -> i32 {
    let published = || members.iter().filter(|member| member.role == MemberRole::Voter).count();
    i32::try_from(membership.map_or_else(published, Membership::voters)).unwrap_or(i32::MAX)
}

/// Returns the version of the running members if they all report the same one.
pub(super) fn common_version(observed: &Observed) -> Option<String> {
    let versions: BTreeSet<_> = observed.running().map(|(_, status)| status.version.as_str()).collect();
    match versions.len() {
        1 => versions.first().map(|version| (*version).to_owned()),
        _ => None,
    }
}

/// Returns the oldest release among the members, but none that the feature level rules out. The last value
/// stands until every member has reported its release.
pub(super) fn release(observed: &Observed, membership: Option<&Membership<'_>>) -> Option<String> {
    let release_of = |member: &ListedMember<'_>| observed.member(&member.name).release();
    let membership = membership.filter(|membership| membership.unmanaged.is_empty());
    let releases: Option<Vec<Release>> =
        membership.and_then(|membership| membership.members.iter().map(release_of).collect());
    match releases.and_then(|releases| releases.into_iter().min()) {
        Some(oldest) => Some(oldest.max(minimum_release(required_level(observed))).to_string()),
        None => observed.last_status.kvorum_version.clone(),
    }
}

/// Returns `status.quarantined`: the volumes that are kept after their members were replaced.
pub(super) fn quarantined(observed: &Observed) -> Vec<Quarantined> {
    let all = kept(&observed.spec.storage.retention, observed);
    // If there are too many, show the oldest, because they are deleted next.
    all.iter().take(QUARANTINED_MAX).map(quarantined_volume).collect()
}

fn quarantined_volume(kept: &Kept<'_>) -> Quarantined {
    let id = |id: Option<String>| id.unwrap_or_else(|| "unknown".to_owned());
    let member = id(kept.annotations.member_id.map(|id| id.to_string()));
    let cluster = id(kept.annotations.cluster_id.map(|id| id.to_string()));
    Quarantined {
        name: kept.name.to_string(),
        holds: format!("data of member {member} of cluster {cluster} at the time of its removal"),
        since: Time(kept.since),
        until: Time(kept.until),
    }
}

/// Returns `spec.storage.size` once all members' bound PVCs have reached it, and the previous value until then.
pub(super) fn provisioned_size(observed: &Observed) -> Option<String> {
    observed.cluster_id()?;
    let size = &observed.grown_spec().storage.size;
    let volumes = observed.pods().filter_map(|(name, _)| observed.volume(name));
    let reached = volumes.filter_map(|volume| {
        let claim = volume.claim.as_ref().filter(|claim| claim.ever_bound)?;
        if volume.smaller.is_some() || crate::resize::is_too_large(observed, claim) {
            return Some(false);
        }
        // A shrink may have left a smaller request on a volume that is large enough.
        Some(claim.shrunk_to_bytes.is_some() || claim.requested_bytes >= bytes(size)? as u64)
    });
    match reached.reduce(|all, reached| all && reached) {
        Some(true) => Some(size.clone()),
        _ => observed.last_status.provisioned_size.clone(),
    }
}

/// Returns the value of the annotation [`RESTART`] once no older Pod is left.
pub(super) fn restarted_for(observed: &Observed) -> Option<String> {
    if observed.member_pods().any(|(_, pod)| observed.requests_restart_of(pod)) {
        return None;
    }
    observed.restart.clone().map(bounded)
}

/// Returns the storage fields that need a restart or a replacement of the member, with their desired values.
fn outdated_storage<'a>(
    observed: &Observed,
    storage: &'a Storage,
    name: &MemberName,
) -> impl Iterator<Item = (&'static str, &'a String)> + use<'a> {
    let volume = observed.volume(name);
    let claim = volume.and_then(|volume| volume.claim.as_ref());
    let has_other_class = claim.is_some_and(|claim| claim.class != storage.class_name);
    let class = if has_other_class { storage.class_name.as_ref() } else { None };
    let needs_restart = observed.pod(name).is_some_and(|pod| pod.quota_outdated)
        && volume.is_some_and(|volume| volume.smaller.is_none());
    let size = needs_restart.then_some(("spec.storage.size", &storage.size));
    class.map(|class| ("spec.storage.className", class)).into_iter().chain(size)
}

/// Returns `status.pendingChanges`: each field that is not applied yet, with the members that lack it. A change that is
/// blocked also has the cause.
pub(super) fn pending_changes(effective: &EffectiveSpec, observed: &Observed) -> Vec<PendingChange> {
    let mut changes: BTreeMap<(&str, String, Option<String>), Vec<String>> = BTreeMap::new();
    // Compare with the final settings. `effective` holds back the later stages of a change, such as new timing.
    let final_spec = KvorumClusterSpec {
        timing: timing::wanted(observed),
        audit_log: observed.spec.audit_log,
        ..effective.spec.clone()
    };
    let final_settings = Settings::of(&final_spec)
        .with_tls(crate::tls::desired(
            effective.spec.tls.as_ref(),
            assess(observed).protections().default_tls,
        ))
        .with_credentials(effective.settings.has_credentials());
    for (name, pod) in observed.pods() {
        if pod.state.is_stopping() {
            continue;
        }
        for (field, wanted) in outdated_storage(observed, &observed.grown_spec().storage, name) {
            changes.entry((field, format!("{wanted:?}"), None)).or_default().push(name.to_string());
        }
        if let Some(value) = &observed.restart
            && observed.requests_restart_of(pod)
        {
            changes.entry((RESTART, format!("{value:?}"), None)).or_default().push(name.to_string());
        }
        for (field, wanted) in final_settings.differences(&pod.settings) {
            changes.entry((field, wanted.to_owned(), None)).or_default().push(name.to_string());
        }
    }
    for AssessedVolume { name, volume, .. } in
        assess(observed).volumes().filter(|found| found.role.is_active())
    {
        let is_too_large = |claim| crate::resize::is_too_large(observed, claim);
        if observed.pod(name).is_some() && volume.claim.as_ref().is_some_and(is_too_large) {
            let size = format!("{:?}", effective.spec.storage.size);
            let because = crate::resize::shrink_blocker(observed);
            changes.entry(("spec.storage.size", size, because)).or_default().push(name.to_string());
        }
        let Some(growth) = &volume.smaller else { continue };
        let because = match growth {
            // The replacement's PVC is expanded once it is bound.
            _ if volume.claim.as_ref().is_some_and(|claim| !claim.ever_bound)
                && effective.proven_size.is_some() =>
            {
                None
            }
            Growth::Growing => None,
            Growth::Refused(why) => Some(why.clone()),
        };
        let size = format!("{:?}", effective.spec.storage.size);
        changes.entry(("spec.storage.size", size, because)).or_default().push(name.to_string());
    }
    for blocked in crate::limits::stage(observed).held {
        let value = serde_json::Value::from(blocked.value).to_string();
        changes.entry((blocked.field, value, Some(blocked.message))).or_default();
    }
    if let Some(why) = crate::tenants::describe_inherited(observed) {
        changes
            .entry((crate::tenants::FIELD, "\"only the declared tenants\"".to_owned(), Some(why)))
            .or_default();
    }
    if let Some((leader, why)) =
        effective.spec.leader.as_ref().zip(crate::plan::leader_zone_problem(observed))
    {
        changes
            .entry(("spec.leader.preferredZones", format!("{:?}", leader.preferred_zones), Some(why)))
            .or_default();
    }
    if let Some((point, why)) = crate::import::point::describe_edit(observed) {
        changes.entry((crate::import::point::FIELD, format!("{point:?}"), Some(why))).or_default();
    }
    for (field, value, why) in super::loss::blocked_fields(observed) {
        changes.entry((field, value, Some(why))).or_default();
    }
    let on_drain = effective.spec.replacement.on_drain;
    if on_drain != OnDrain::default()
        && let Some(why) = observed.nodes_error.clone()
    {
        changes.entry(("spec.replacement.onDrain", format!("\"{on_drain:?}\""), Some(why))).or_default();
    }
    for (object, why) in observed.refused.iter().chain(observed.rewritten.iter().take(REWRITTEN_MAX)) {
        changes
            .entry((object.as_str(), "\"the operator's desired state\"".to_owned(), Some(why.clone())))
            .or_default();
    }
    if let Some((requested, why)) = invalid_replace_request(observed) {
        changes.entry((REPLACE, format!("{requested:?}"), Some(why))).or_default();
    }
    let changes = changes.into_iter().map(|((field, wanted, because), members)| PendingChange {
        field: field.to_owned(),
        wanted: wanted.chars().take(WANTED_CHARACTERS_MAX).collect(),
        members,
        because: because.map(|why| why.chars().take(WANTED_CHARACTERS_MAX).collect()),
    });
    changes.chain(crate::old_members::guard(observed).map(|old| old.pending_change(observed))).collect()
}

/// Returns the value of the annotation [`REPLACE`] and an explanation if it names a member that has never existed.
/// The name of a member that was already replaced is no error.
fn invalid_replace_request(observed: &Observed) -> Option<(&str, String)> {
    observed.cluster_id()?;
    let requested = observed.replace_annotation.as_deref()?;
    if observed.member_to_replace().is_some_and(|member| member.ordinal() < observed.next_ordinal()) {
        return None;
    }
    let members: Vec<_> = observed.pods().map(|(name, _)| name.to_string()).collect();
    Some((requested, format!("no such member; the members are {}", members.join(", "))))
}

/// A policy may rewrite more objects than the 64 entries of `status.pendingChanges` can name.
const REWRITTEN_MAX: usize = 24;

/// The schema's limit for `status.quarantined`.
const QUARANTINED_MAX: usize = 64;

/// The schema's limit for `wanted` and `because` in `status.pendingChanges`.
const WANTED_CHARACTERS_MAX: usize = 1024;
