//! The log entries that drive an import, and their feature levels.

use std::ops::Range;

use kvorum_core::feature::FeatureLevel;
use kvorum_core::transfer::switch::GUARDS_FEATURE_LEVEL;
use kvorum_proto::kvorumpb::step::Request;
use kvorum_proto::kvorumpb::switch_request::Action;

use crate::levels::TRANSFER_FEATURE_LEVEL;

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

pub(crate) fn feature_level(request: &Request) -> FeatureLevel {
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
