//! A standby is a cluster that imports another store's history through its Raft log.
//!
//! ```text
//! empty --Begin--> Loading --Follow--> Following --Promote--> Promoted
//!                  (Load)              (Replay, Compact)
//! ```
//!
//! Begin also leads back from Loading and Following, under a new session. Every [`Step`] is a log entry and the
//! [`Import`] is in every checkpoint, so an import survives whatever other replicated state does. A step is validated
//! before it changes anything. No lease expires until promotion.
//!
//! From feature level 3, a [`Build`] takes the place of Load and Follow, and keeps the snapshot out of the log.
//!
//! [`Switch`] extends this with forwarding, a fence at the source, and a way back from Promoted to Following.
//! A [`Seal`] closes the copy of a protected source to strangers.

mod adoption;
mod builder;
mod claim;
mod drift;
mod duties;
mod leases;
mod promotion;
mod retention;
mod route;
mod seal;
mod steps;
mod switch;
#[cfg(test)]
mod tests;
mod upload;

use std::ops::Range;

pub(crate) use adoption::needed_build;
pub use adoption::{Adopted, Build, BuildId};
pub use builder::FileBuilder;
pub use drift::{Drift, Verdict};
pub use duties::{CopyLag, Observation};
use kvorum_core::feature::FeatureLevel;
use kvorum_core::reason::ReasonCode;
use kvorum_core::transfer::switch::GUARDS_FEATURE_LEVEL;
pub use kvorum_core::transfer::switch::SwitchMode as Mode;
use kvorum_core::types::Revision;
pub use kvorum_proto::kvorumpb::step::Request;
use kvorum_proto::kvorumpb::switch_request::Action;
pub(crate) use retention::defer_compaction;
pub use route::{Destination, Effect, Route};
pub use seal::Seal;
use serde::{Deserialize, Serialize};
pub(crate) use steps::apply;
pub use switch::{SourceAuth, Switch};
use upload::Upload;

use crate::engine::TRANSFER_FEATURE_LEVEL;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Phase {
    #[default]
    Loading,
    Following,
    Promoted,
}

/// The replicated state of an import. It stays after promotion.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Import {
    pub phase: Phase,
    /// The log index of its Begin.
    pub session: u64,
    pub source: String,
    /// The last imported revision.
    pub revision: Revision,
    pub loaded_records: u64,
    pub allow_reads: bool,
    /// The leases that promotion had to create.
    pub missing_leases: u64,
    pub(crate) upload: Option<Upload>,
    /// The ID of the last upload that was applied.
    applied_upload: u64,
    /// Absent until the first Switch step, which needs feature level 2.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub switch: Option<Switch>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub seal: Option<Seal>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub build: Option<Build>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub adopted: Option<Adopted>,
}

impl Import {
    pub fn mode(&self) -> Mode {
        self.switch.as_ref().map_or(Mode::Idle, |switch| switch.mode)
    }

    /// Returns whether an emergency return has made the source the primary.
    pub fn is_abandoned(&self) -> bool {
        self.switch.as_ref().is_some_and(|switch| switch.abandoned)
    }

    /// Returns the cluster ID that ends the `source` of a migration.
    pub fn source_cluster_id(&self) -> Option<u64> {
        u64::from_str_radix(self.source.rsplit(' ').next()?, 16).ok()
    }

    /// Returns the number of mode changes.
    pub fn epoch(&self) -> u64 {
        self.switch.as_ref().map_or(0, |switch| switch.epoch)
    }

    /// Returns the import if it has this session.
    pub fn for_session(import: Option<Import>, session: u64) -> Result<Import, Refusal> {
        let current = import.as_ref().map(|import| import.session);
        import.filter(|import| import.session == session).ok_or_else(|| {
            let cause =
                current.map_or("no import has begun".to_owned(), |id| format!("the current session is {id}"));
            Refusal::new(ReasonCode::StandbyFenced, format!("import session {session} is not valid: {cause}"))
        })
    }

    pub fn require_phase(&self, phase: Phase) -> Result<(), Refusal> {
        let wrong_phase = |message: &str| Err(Refusal::wrong_phase(message));
        match self.phase {
            current if current == phase => Ok(()),
            Phase::Loading => wrong_phase("the snapshot is still loading; call Follow first"),
            Phase::Following => wrong_phase("the snapshot is already loaded; call Begin to load another"),
            Phase::Promoted => Err(Refusal::promoted()),
        }
    }
}

/// What a member lets clients do with keys and leases.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClientAccess {
    /// The cluster is empty and the member expects an import.
    Waiting,
    Loading,
    Following {
        allow_reads: bool,
    },
    /// Members pass requests to the source.
    Forwarding,
    Full,
    /// An emergency return has made the source the primary.
    Abandoned,
}

/// One change to an import.
#[derive(Clone, Debug, PartialEq)]
pub struct Step(pub Request);

// The messages have no floating-point fields.
impl Eq for Step {}

impl Step {
    pub fn name(&self) -> &'static str {
        match self.0 {
            Request::Begin(_) => "StandbyBegin",
            Request::Load(_) => "StandbyLoad",
            Request::Follow(_) => "StandbyFollow",
            Request::Replay(_) => "StandbyReplay",
            Request::Compact(_) => "StandbyCompact",
            Request::Promote(_) => "StandbyPromote",
            Request::Stage(_) => "StandbyStage",
            Request::Switch(_) => "StandbySwitch",
            Request::Seal(_) => "StandbySeal",
            Request::Prepare(_) => "StandbyPrepare",
            Request::Adopt(_) => "StandbyAdopt",
        }
    }

    pub fn feature_level(&self) -> FeatureLevel {
        feature_level(&self.0)
    }

    /// Returns whether the step may store records.
    pub fn may_put(&self) -> bool {
        matches!(self.0, Request::Load(_) | Request::Replay(_) | Request::Stage(_))
    }

    pub(crate) fn is_promotion(&self) -> bool {
        matches!(self.0, Request::Promote(_))
    }

    /// Returns the session and the record offsets of a Load.
    pub fn load_range(&self) -> Option<(u64, Range<u64>)> {
        let Request::Load(load) = &self.0 else { return None };
        Some((load.session, load.offset..load.offset.saturating_add(load.records.len() as u64)))
    }
}

fn feature_level(request: &Request) -> FeatureLevel {
    match request {
        Request::Prepare(_) | Request::Adopt(_) => TRANSFER_FEATURE_LEVEL,
        Request::Seal(_) => GUARDS_FEATURE_LEVEL,
        Request::Replay(replay) if replay.follower != 0 => GUARDS_FEATURE_LEVEL,
        Request::Switch(switch) => match switch.action {
            Some(Action::Claim(_) | Action::AllowCompaction(_) | Action::Abandon(_) | Action::Reclaim(_)) => {
                GUARDS_FEATURE_LEVEL
            }
            _ if switch.follower != 0 => GUARDS_FEATURE_LEVEL,
            _ => FeatureLevel(2),
        },
        Request::Promote(promote) if promote.fence != 0 => FeatureLevel(2),
        _ => FeatureLevel(1),
    }
}

/// Why a request changed nothing.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct Refusal {
    pub reason: ReasonCode,
    message: Box<str>,
}

impl Refusal {
    pub fn new(reason: ReasonCode, message: impl Into<Box<str>>) -> Self {
        Self { reason, message: message.into() }
    }

    pub fn not_promoted() -> Self {
        Self::new(ReasonCode::Standby, "cluster is a standby; this request is refused until it is promoted")
    }

    pub fn abandoned() -> Self {
        Self::new(
            ReasonCode::Standby,
            "an emergency return has made the source of this cluster's migration the primary again; use that cluster",
        )
    }

    fn wrong_phase(message: impl Into<Box<str>>) -> Self {
        Self::new(ReasonCode::StandbyWrongPhase, message)
    }

    fn promoted() -> Self {
        Self::new(
            ReasonCode::StandbyPromoted,
            "cluster is already promoted; create a new cluster to import again",
        )
    }

    fn invalid(problem: String) -> Self {
        Self::new(ReasonCode::StandbyInvalid, format!("invalid import: {problem}"))
    }

    fn out_of_order(field: &str, found: impl std::fmt::Display, expected: impl std::fmt::Display) -> Self {
        Self::new(
            ReasonCode::StandbyOutOfOrder,
            format!("{field} is {found}, but the import expects {expected}"),
        )
    }
}
