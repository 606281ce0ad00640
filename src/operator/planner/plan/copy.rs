//! Keeps a copied cluster away from its original, and gives it its own address once it is independent.
//!
//! Members on copied volumes run only in inspect-only mode, in which they contact no peer. `recover` then offers a plan,
//! which forces a new cluster in a new epoch. Its only member is still listed under the original's peer URL.

use kvorum_api::OperationKind;

use super::action::act;
use crate::effective::EffectiveSpec;
use crate::observed::Observed;
use crate::observed::membership::Membership;
use crate::reason::Reason;
use crate::step::{Basis, Plan, Step};

/// Stops the Pods that were copied with the volumes. One that Velero is filling may stay if it cannot join its original.
pub(super) fn stop_members(observed: &Observed) -> Option<Plan> {
    let origin = observed.copy_origin()?.to_owned();
    let running = observed.pods().filter(|(name, pod)| {
        !pod.is_inspect_only
            && !pod.file_restore.is_some_and(|restore| restore.has_strict_peer_urls)
            && !pod.state.is_stopping()
            && observed.foreign_origin(name).is_some()
    });
    let members: Vec<_> = running.map(|(name, _)| name.clone()).collect();
    let is_filling = |name| observed.pod(name).is_some_and(|pod| pod.file_restore.is_some());
    let reason = if members.iter().any(is_filling) {
        Reason::UnsafeFileRestore { origin }
    } else {
        Reason::Copied { origin }
    };
    (!members.is_empty()).then(|| {
        act(Step::Hibernate { members, basis: Basis::WrongVolume }, reason, OperationKind::Recover, None)
    })
}

/// Updates the peer URL of the only member before a second one joins. That one would otherwise dial the original cluster.
pub(super) fn update_peer_url(effective: &EffectiveSpec, membership: &Membership<'_>) -> Option<Plan> {
    let ([member], []) = (membership.members.as_slice(), membership.unmanaged.as_slice()) else {
        return None;
    };
    let observed = membership.observed;
    // Until a recovery, the initial members keep the URLs from the user's SRV records.
    let has_srv_urls = effective.spec.bootstrap.srv.is_some() && observed.epoch().is_first();
    if has_srv_urls || observed.name_by_url(member.listed).is_some() || !member.healthy() {
        return None;
    }
    let peer_url = effective.settings.tls().mode.url(&observed.addressing.peer_url(&member.name));
    let step = Step::UpdatePeerUrl { member: member.name.clone(), id: member.listed.id, peer_url };
    let reason = Reason::PeerUrlDiffers { member: member.name.clone() };
    Some(act(step, reason, OperationKind::Maintain, Some(&member.name)))
}
