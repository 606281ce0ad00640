//! Decides the response to a handshake. Does no I/O.

use super::message::{Hello, Link, Welcome};

/// What the acceptor has found out about a dialer. A fact that it has not looked for refuses nothing.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Findings {
    pub is_other_cluster: bool,
    /// It has dialed another member.
    pub is_misdirected: bool,
    pub is_other_epoch: bool,
    pub is_removed: bool,
    pub is_incompatible: bool,
    /// It advertises none of its registered URLs.
    pub is_away: bool,
    /// Either side has `--kvorum-strict-peer-urls`.
    pub is_strict: bool,
    /// The control link leads to another process. A link to a process that has died takes a moment to break.
    pub is_linked_to_other: bool,
    /// A probe has found another process at its registered URL.
    pub has_twin: bool,
    /// Another data directory has a later incarnation.
    pub is_superseded: bool,
    /// It has not asked for an incarnation, because its directory predates the feature level or its current URLs.
    pub is_unconfirmed: bool,
    pub is_other_restore: bool,
    pub has_diverged: bool,
}

impl Hello {
    pub(super) fn is_probe(&self) -> bool {
        self.process.is_some_and(|process| process.is_probe)
    }

    /// Returns whether the link can affect a quorum.
    pub(super) fn counts(&self) -> bool {
        !self.is_probe() && !matches!(self.link, Link::Move | Link::Repair)
    }
}

pub(super) fn decide(hello: &Hello, found: &Findings) -> Welcome {
    match find_refusal(hello, found) {
        Some(refusal) => refusal,
        None if hello.is_probe() && found.is_away => Welcome::Unregistered,
        None => Welcome::Accepted,
    }
}

/// Returns the first refusal that applies.
pub(super) fn find_refusal(hello: &Hello, found: &Findings) -> Option<Welcome> {
    let is_barred = found.has_twin || found.is_strict || found.is_linked_to_other;
    let needs_incarnation = found.is_superseded || (found.is_away && found.is_unconfirmed);
    let refusals = [
        (found.is_other_cluster, Welcome::OtherCluster),
        (found.is_misdirected, Welcome::OtherMember),
        (found.is_other_epoch, Welcome::OtherEpoch),
        (found.is_removed, Welcome::Removed),
        (found.is_incompatible, Welcome::Incompatible),
        // Kvorum 0.3 knows neither of the next two responses.
        (found.is_away && is_barred && hello.process.is_none(), Welcome::OtherMember),
        (found.is_away && found.has_twin, Welcome::Copy),
        (found.is_away && is_barred, Welcome::Unregistered),
        (hello.counts() && needs_incarnation, Welcome::NeedsIncarnation),
        (found.is_other_restore, Welcome::OtherRestore),
        (found.has_diverged, Welcome::Diverged),
    ];
    refusals.into_iter().find_map(|(applies, refusal)| applies.then_some(refusal))
}
