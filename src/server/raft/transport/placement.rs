//! Decides copies and moves: which data directory counts as a member, and where. Does no I/O.
//!
//! A directory that starts somewhere else is a moved member or a copy, and nothing in it says which. So a quorum of the
//! *other* voters gives it the member's next *incarnation* number, and refuses all lower ones from then on. That quorum
//! holds every committed entry, so it does not matter what either directory lacks.
//!
//! 1. Each incarnation has one [`Home`]: the registered URL, or the URL at which a quorum admitted it. A directory that
//!    starts elsewhere waits for an admission, and never admits itself. At its home, it needs none after a restart.
//! 2. A process that finds its own process ID at its registered URL is not away. But a clone's name can lead to the clone
//!    on its own host, so each peer counts that process only once its own probe finds it there.
//! 3. A process does not campaign until another member has dialed it, because a clone can have its original's flags.
//! 4. A directory that a move to another URL has superseded is a copy for good, as is one whose twin is running.
//! 5. A directory that only a change of IP address has superseded loses its home, and is not marked. It neither votes
//!    nor counts until it is admitted again. It never displaces a running twin.
//! 6. A leader that meets another leader's vote in its term starts a new term. If that other leader has written to the
//!    voter's log, the voter has diverged instead.
//! 7. An admitted directory may be too old to know which directories of the *other* members are superseded. So its process
//!    learns their numbers with its admission, and the directory gets its home only once it has applied that entry.
//! 8. With strict peer URLs, no process is admitted while it is away. One that advertises another spelling of its
//!    registered URL counts once the acceptor's probe has found it there, also at its first start.
//!
//! An older copy at its home is a rolled-back volume. As in any Raft cluster, a majority of those loses writes.
//!
//! [`super::twin`] sends the probes, and [`crate::membership::moving`] runs the admission. `model` checks these rules.

#[cfg(test)]
mod model;

use std::num::NonZeroU64;

use kvorum_state::apply::{INCARNATION_FEATURE_LEVEL, Incarnation};

use super::address::Location;
use super::message::{Basis, Hello, Link, Welcome};
use super::move_message::{MoveReply, MoveRequest};
use crate::codec::Home;
use crate::types::{RaftTerm, Vote};

/// Why a process opens no link.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Wait {
    /// It advertises none of its registered URLs. A peer's probe may still find it there.
    Away,
    /// It was admitted at another URL.
    LeftHome,
    /// The member has run at another IP address since.
    Outdated,
}

/// Whether this process may count for a quorum where it runs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Placement {
    pub wait: Option<Wait>,
    /// A peer has demanded a new incarnation.
    pub is_refused: bool,
    /// No other member has dialed it yet.
    pub is_unreached: bool,
    /// Its latest probe of its registered URL has found itself.
    pub has_found_itself: bool,
    pub basis: Basis,
}

/// Where a process starts, from feature level 4.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Origin {
    pub home: Home,
    /// The home that its advertised URLs would be.
    pub here: Home,
    /// It advertises none of its registered URLs.
    pub is_away: bool,
    /// The other voters are enough for a quorum.
    pub can_be_admitted: bool,
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum Event {
    /// Another member has opened a link.
    Dialed,
    /// Another member's probe has found this process at its registered URL.
    Found,
    /// Its own probe has ended, and has found itself or not.
    ProbedItself(bool),
    Refused,
    /// A request for an admission has ended, with any result.
    Asked,
    /// A quorum has admitted it, or a newer member list has its URL.
    Admitted,
    Outdated,
}

impl Placement {
    pub(crate) fn at_start(Origin { home, here, is_away, can_be_admitted }: Origin) -> Self {
        let wait = match home {
            Home::Nowhere => Some(Wait::Outdated),
            Home::At(_) if home == here => None,
            // Two voters both hold every committed entry, so an older copy of one costs nothing.
            Home::At(_) if can_be_admitted => Some(Wait::LeftHome),
            Home::At(_) | Home::Registered => is_away.then_some(Wait::Away),
        };
        let basis = if home == here { Basis::Admitted } else { Basis::Listed };
        Self { wait, basis, is_unreached: true, ..Self::default() }
    }

    #[must_use]
    pub(crate) fn after(self, event: Event) -> Self {
        match (event, self.wait) {
            (Event::Admitted, _) => {
                Self { basis: Basis::Admitted, has_found_itself: self.has_found_itself, ..Self::default() }
            }
            (Event::Outdated, _) => Self { wait: Some(Wait::Outdated), is_unreached: true, ..self },
            (Event::Refused, _) => Self { is_refused: true, ..self },
            (Event::Asked, _) => Self { is_refused: false, ..self },
            (Event::ProbedItself(true), Some(Wait::Away)) => {
                Self { has_found_itself: true, basis: Basis::Found, ..self }
            }
            (Event::ProbedItself(has_found_itself), _) => Self { has_found_itself, ..self },
            (Event::Found, Some(Wait::Away)) => {
                Self { wait: None, is_unreached: false, basis: Basis::Found, ..self }
            }
            (Event::Found, None) if self.is_refused && self.basis == Basis::Listed => {
                Self { is_unreached: false, basis: Basis::Found, ..self }
            }
            (Event::Found | Event::Dialed, None) => Self { is_unreached: false, ..self },
            (Event::Found | Event::Dialed, Some(_)) => self,
        }
    }

    /// Returns whether only an admission ends the wait. The process is then no twin of another one.
    pub(crate) fn needs_quorum(self) -> bool {
        matches!(self.wait, Some(Wait::LeftHome | Wait::Outdated))
    }
}

/// Returns the home of a process that is admitted at `here`. Once that is registered, a planned move needs no admission.
pub(crate) fn home_of_admitted(here: Home, is_away: bool) -> Home {
    if is_away { here } else { Home::Registered }
}

/// Returns the home to store with a new number, in place of `earlier`.
pub(crate) fn home_until_caught_up(earlier: Home) -> Home {
    if earlier == Home::Registered { earlier } else { Home::Nowhere }
}

/// What an acceptor knows of the place from which a peer has dialed it.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Sighting {
    /// The dialer advertises none of its registered URLs, and the acceptor's probe has not found it there.
    pub is_away: bool,
    /// Either side has `--kvorum-strict-peer-urls`.
    pub is_strict: bool,
    /// The control link leads to another process. A link to a process that has died takes a moment to break.
    pub is_linked_to_other: bool,
    /// A probe has found another process at its registered URL.
    pub has_twin: bool,
    /// Another data directory has a later incarnation.
    pub is_superseded: bool,
    /// The cluster is at the feature level of incarnations.
    pub has_incarnations: bool,
}

impl Sighting {
    /// Returns whether the acceptor must look for the dialer at its registered URL.
    pub(super) fn needs_probe(self, hello: &Hello) -> bool {
        let may_be_there = match hello.claims.basis {
            Basis::Found => hello.counts() || self.is_strict,
            // At its first start, a process has no member list, so it opens its links without looking for itself.
            Basis::Listed => self.is_strict && hello.link != Link::Move,
            Basis::Admitted => false,
        };
        self.is_away && may_be_there
    }

    /// Returns whether an acceptor that cannot probe yet may assume that the dialer is at its registered URL. Below
    /// the feature level of incarnations, a copy opens its links wherever it starts.
    pub(super) fn may_skip_probe(self, hello: &Hello) -> bool {
        self.needs_probe(hello)
            && (hello.claims.basis == Basis::Found || hello.levels.stored >= INCARNATION_FEATURE_LEVEL)
    }

    pub(super) fn find_refusal(self, hello: &Hello) -> Option<Welcome> {
        let is_barred = self.has_twin || self.is_strict || self.is_linked_to_other;
        let may_be_away = match hello.claims.basis {
            Basis::Admitted => true,
            Basis::Found => false,
            // A process that starts away waits, so this one has seen its URLs or the feature level change while it ran.
            Basis::Listed => hello.levels.stored >= INCARNATION_FEATURE_LEVEL && hello.process.is_away,
        };
        let needs_incarnation = self.is_superseded || (self.is_away && self.has_incarnations && !may_be_away);
        match self.is_away && is_barred {
            true if self.has_twin => Some(Welcome::Copy),
            true => Some(Welcome::Unregistered),
            false => (hello.counts() && needs_incarnation).then_some(Welcome::NeedsIncarnation),
        }
    }
}

/// Responds to a request for an incarnation. Returns `None` if its number is still free.
pub(crate) fn settle(current: Incarnation, request: MoveRequest) -> Option<MoveReply> {
    if current.number == request.number && NonZeroU64::new(current.id) == request.id {
        return Some(MoveReply::Committed);
    }
    let refusal = match Location::of(current) {
        Some(_) => MoveReply::Outdated { current: current.number },
        None => MoveReply::Superseded,
    };
    (current.number >= request.number).then_some(refusal)
}

/// Returns whether two members have been elected in one term, which only rolled-back volumes can cause.
pub(crate) fn are_rival_leaders(one: &Vote, other: &Vote) -> bool {
    one.committed && other.committed && one.leader_id.term == other.leader_id.term && one != other
}

/// Returns the vote that ends a leader's term. openraft cannot order the votes of two leaders, and would ignore `theirs`.
pub(crate) fn resolve_rivalry(own: &Vote, theirs: Vote) -> Vote {
    match are_rival_leaders(own, &theirs) {
        true => Vote::new(RaftTerm(own.leader_id.term.0 + 1), theirs.leader_id.voted_for),
        false => theirs,
    }
}
