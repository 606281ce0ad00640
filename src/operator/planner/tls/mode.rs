//! Turns TLS on or off in a running cluster.
//!
//! ```text
//! Off  <-- rolling update -->  Permissive  <-- rolling update -->  Strict
//!                          peer URLs change here
//! ```
//!
//! A permissive member serves both schemes on each port, so all members can reach each other after every step.
//! The mode is recorded on the PVCs. It therefore survives operator restarts, hibernation and adoption.

use kvorum_api::{DefaultTls, TlsSpec};

use crate::assess::assess;
use crate::feature::{TLS_LEVEL, cluster_level};
use crate::observed::membership::{ListedMember, Membership};
use crate::observed::{Listed, Member, Observed};
use crate::settings::{TlsMode, TlsSettings};

pub(crate) fn is_https(member: &Listed) -> bool {
    member.peer_urls.iter().all(|url| url.starts_with("https://"))
}

/// Returns whether the cluster needs certificates. It still does while TLS is being turned off.
pub fn is_in_use(observed: &Observed) -> bool {
    let assessment = assess(observed);
    assessment.protections().has_tls() || assessment.has_tls_members()
}

/// Returns whether most voters run without TLS although their data requires it. No change of the mode leads there, so
/// their PVCs have outdated annotations, for example from an export that is older than the volumes.
pub(crate) fn is_record_outdated(observed: &Observed) -> bool {
    let is_too_open = |member: &&Member| {
        member.pod.as_ref().is_some_and(|pod| pod.settings.tls().mode.is_off())
            && member.running().is_some_and(|status| status.has_https_peer_urls && !status.learner)
    };
    let too_open = observed.members.values().filter(is_too_open);
    let voters =
        too_open.clone().filter_map(Member::annotations).map(|annotations| annotations.voters.len()).max();
    voters.is_some_and(|voters| too_open.count() * 2 > voters)
}

/// Returns the settings that members have once the spec is fully applied.
pub(crate) fn desired(tls: Option<&TlsSpec>, default_tls: Option<DefaultTls>) -> TlsSettings {
    let advertise_plaintext = tls.is_some() && default_tls == Some(DefaultTls::Peers);
    TlsSettings { advertise_plaintext, ..TlsSettings::of(tls) }
}

/// Returns the settings that members start with now.
pub(crate) fn staged(observed: &Observed) -> TlsSettings {
    let protections = assess(observed).protections();
    let tls = protections.tls();
    let mode = if is_in_use(observed) { next_mode(observed, tls.as_deref()) } else { TlsMode::Off };
    if mode.is_off() {
        return TlsSettings::default();
    }
    // While TLS is being turned off, clients keep the identity in their certificates.
    let running = || observed.pods().map(|(_, pod)| pod.settings.tls()).find(|tls| !tls.mode.is_off());
    let settings = match tls.as_deref() {
        Some(tls) => desired(Some(tls), protections.default_tls),
        None => running().unwrap_or_default(),
    };
    let allow_plaintext_clients = settings.allow_plaintext_clients || mode == TlsMode::Permissive;
    TlsSettings { mode, allow_plaintext_clients, ..settings }
}

fn next_mode(observed: &Observed, tls: Option<&TlsSpec>) -> TlsMode {
    let goal = TlsSettings::of(tls).mode;
    let membership = Membership::of(observed);
    let current = recorded_mode(observed, membership.as_ref()).unwrap_or(goal);
    // Initial members derive their IDs from their peer URLs, so the scheme is fixed during bootstrap.
    if current == goal || observed.cluster_id().is_none() {
        return current;
    }
    let can_enable = !observed.tls.is_unusable && cluster_level(observed) >= Some(TLS_LEVEL);
    match (current, membership) {
        (TlsMode::Strict, _) => TlsMode::Permissive,
        (TlsMode::Off, Some(membership)) if can_enable && membership.unmanaged.is_empty() => {
            TlsMode::Permissive
        }
        (TlsMode::Permissive, Some(membership)) if have_urls_moved(&membership, goal) => goal,
        _ => current,
    }
}

/// Takes the highest mode, so that a PVC with missing annotations cannot open a plaintext port.
fn recorded_mode(observed: &Observed, membership: Option<&Membership<'_>>) -> Option<TlsMode> {
    let is_member = |name| {
        membership
            .map_or_else(|| !observed.is_reservation(name), |membership| membership.member(name).is_some())
    };
    let in_use = assess(observed)
        .volumes()
        .filter(|found| found.role.is_in_use() && is_member(found.name))
        .filter(|found| !found.volume.is_terminating() && !found.volume.is_lost())
        .filter_map(|found| found.annotations());
    // A member that was replaced runs for a moment after its removal, in an earlier mode.
    let pods = || observed.pods().filter(|(name, _)| membership.is_none_or(|all| all.member(name).is_some()));
    let running = || pods().map(|(_, pod)| pod.settings.tls().mode);
    match in_use.map(|annotations| annotations.tls).max() {
        None => running().max(),
        // A change of the mode passes through neither of these states, so the annotations were erased or reverted.
        Some(_) if running().min() == Some(TlsMode::Strict) => Some(TlsMode::Strict),
        Some(TlsMode::Off) if running().max() == Some(TlsMode::Strict) || was_enforced(observed) => {
            Some(TlsMode::Strict)
        }
        annotated => annotated,
    }
}

fn was_enforced(observed: &Observed) -> bool {
    observed.memory().cluster_id.is_some() && observed.facts().tls_enforced
}

/// Returns whether all members dial each other with the scheme of `goal`.
fn have_urls_moved(membership: &Membership<'_>, goal: TlsMode) -> bool {
    let lists = membership.members.iter().filter_map(|member| member.status?.list.as_ref());
    let have_moved = lists.flat_map(|list| &list.members).all(|member| is_https(member) != goal.is_off());
    // An unhealthy member may have missed an update, unless the change was reverted before any URL moved.
    let is_reverted =
        membership.members.iter().filter_map(|member| member.pod).any(|pod| pod.settings.tls().mode == goal);
    have_moved && (is_reverted || membership.members.iter().all(ListedMember::healthy))
}
