//! Describes how a member of an existing cluster starts, and the annotations of its PVC.

use crate::assess::assess;
use crate::effective::EffectiveSpec;
use crate::names::MemberName;
use crate::observed::membership::{ListedMember, Membership};
use crate::observed::{Observed, VolumeAnnotations};
use crate::step::{InitialClusterState, PeerDiscovery, StartOptions};

/// Returns the peer URL that a Pod with the current settings advertises.
pub(super) fn peer_url(effective: &EffectiveSpec, observed: &Observed, name: &MemberName) -> String {
    effective.settings.tls().mode.url(&observed.addressing.peer_url(name))
}

/// Returns the options for a listed member's first start or restart.
pub(super) fn join(
    effective: &EffectiveSpec,
    membership: &Membership<'_>,
    member: &ListedMember<'_>,
) -> StartOptions {
    let annotations = volume_annotations(effective, membership, member);
    joining(effective, &member.name, listed_peers(membership), annotations)
}

/// Returns the options for a reservation, with the member list that the cluster will have once the member is added.
pub(super) fn reserve(
    effective: &EffectiveSpec,
    membership: &Membership<'_>,
    name: &MemberName,
    replaces: Option<&MemberName>,
) -> StartOptions {
    let mut peers = listed_peers(membership);
    peers.retain(|(peer, _)| replaces.is_none_or(|old| *peer != old.to_string()));
    peers.push((name.to_string(), peer_url(effective, membership.observed, name)));
    // These annotations are not kept up to date, so they must never count as the newest membership.
    let annotations = VolumeAnnotations { next_ordinal: 0, ..cluster_annotations(effective, membership) };
    joining(effective, name, peers, annotations)
}

/// Returns the options for a start while there is no member list. The peers are the voters that the PVC names.
pub(super) fn resume(
    effective: &EffectiveSpec,
    observed: &Observed,
    name: &MemberName,
    annotations: &VolumeAnnotations,
) -> StartOptions {
    let mut ordinals = annotations.voters.clone();
    ordinals.insert(name.ordinal());
    let peers = ordinals.into_iter().map(|ordinal| observed.member_name(ordinal));
    let peers = peers.map(|name| (name.to_string(), peer_url(effective, observed, &name))).collect();
    let annotations =
        VolumeAnnotations { owner: observed.owner_to_record(annotations), ..annotations.clone() };
    StartOptions { hold: observed.is_fenced(), ..joining(effective, name, peers, annotations) }
}

/// Returns options with `--initial-cluster-state=existing`.
pub(super) fn joining(
    effective: &EffectiveSpec,
    member: &MemberName,
    initial_cluster: Vec<(String, String)>,
    annotations: VolumeAnnotations,
) -> StartOptions {
    StartOptions {
        member: member.clone(),
        initial_cluster_state: InitialClusterState::Existing,
        peer_discovery: PeerDiscovery::List,
        initial_cluster,
        token: effective.uid.clone(),
        settings: effective.settings.clone(),
        hold: false,
        avoid: Default::default(),
        annotations,
    }
}

/// Takes the URLs from the member list, because SRV records may have given the initial members other ones.
fn listed_peers(membership: &Membership<'_>) -> Vec<(String, String)> {
    let managed = membership.members.iter().map(|member| (member.name.to_string(), member.listed));
    let all = managed.chain(membership.unmanaged.iter().map(|listed| (listed.display_name(), *listed)));
    all.flat_map(|(name, listed)| listed.peer_urls.iter().map(move |url| (name.clone(), url.clone())))
        .collect()
}

/// Returns the annotations of a listed member's PVC.
pub(super) fn volume_annotations(
    effective: &EffectiveSpec,
    membership: &Membership<'_>,
    member: &ListedMember<'_>,
) -> VolumeAnnotations {
    VolumeAnnotations {
        member_id: Some(member.listed.id),
        attempt: member.attempt(),
        grant: assess(membership.observed).grant(&member.name).cloned(),
        quarantined: member.volume.and_then(|volume| volume.annotations.as_ref()?.quarantined),
        origin: membership.observed.own_origin(member.volume),
        ..cluster_annotations(effective, membership)
    }
}

fn cluster_annotations(effective: &EffectiveSpec, membership: &Membership<'_>) -> VolumeAnnotations {
    let observed = membership.observed;
    VolumeAnnotations {
        voters: membership.managed_voters().map(|member| member.name.ordinal()).collect(),
        next_ordinal: observed.first_unused_ordinal(),
        tls: effective.settings.tls().mode,
        origin: observed.own_origin(None),
        restore: crate::import::record::for_members(observed),
        ..VolumeAnnotations::unknown(observed)
    }
}
