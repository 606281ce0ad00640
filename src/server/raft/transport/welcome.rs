//! Decides the response to a handshake. Does no I/O.

use super::message::{Hello, Welcome};
use super::placement::Sighting;

/// What the acceptor has found out about a dialer. A fact that it has not looked for refuses nothing.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Findings {
    pub is_other_cluster: bool,
    /// It has dialed another member.
    pub is_misdirected: bool,
    pub is_other_epoch: bool,
    pub is_removed: bool,
    pub is_incompatible: bool,
    pub sighting: Sighting,
    pub is_other_restore: bool,
    pub has_diverged: bool,
}

pub(super) fn decide(hello: &Hello, found: &Findings) -> Welcome {
    match find_refusal(hello, found) {
        Some(refusal) => refusal,
        None if hello.is_probe() && found.sighting.is_away => Welcome::Unregistered,
        None => Welcome::Accepted,
    }
}

/// Returns the first refusal that applies.
pub(super) fn find_refusal(hello: &Hello, found: &Findings) -> Option<Welcome> {
    let refusals = [
        found.is_other_cluster.then_some(Welcome::OtherCluster),
        found.is_misdirected.then_some(Welcome::OtherMember),
        found.is_other_epoch.then_some(Welcome::OtherEpoch),
        found.is_removed.then_some(Welcome::Removed),
        found.is_incompatible.then_some(Welcome::Incompatible),
        found.sighting.find_refusal(hello),
        found.is_other_restore.then_some(Welcome::OtherRestore),
        found.has_diverged.then_some(Welcome::Diverged),
    ];
    refusals.into_iter().flatten().next()
}
