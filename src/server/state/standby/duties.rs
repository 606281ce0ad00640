//! What every member decides during a switch, so that it depends neither on the follower nor on a command.

use std::time::Duration;

use kvorum_core::transfer::switch::first_return_record;
use kvorum_core::types::Revision;
use kvorum_proto::kvorumpb::switch_request::Action;

use crate::import::{Import, Mode, Phase};

/// A source that stays behind a deferred compaction frees the history in steps of this many revisions.
const COMPACTION_STEP: i64 = 10_000;
/// A copy has stalled if it has not reached a revision of the source after this many checks.
const STALLED_CHECKS: u32 = 3;

/// What a member has seen of both clusters.
#[derive(Clone, Copy, Debug, Default)]
pub struct Observation {
    /// `None` if the source does not respond.
    pub source_revision: Option<i64>,
    /// The source's latest record of an emergency return.
    pub return_record: Option<u64>,
    pub compacted_revision: i64,
    pub is_short_of_space: bool,
}

impl Import {
    /// Returns the step that ends a mode that has blocked writes for too long.
    pub fn abort_if_overdue(&self, in_mode_for: Duration) -> Option<Action> {
        let timeout = self.switch.as_ref().filter(|switch| switch.mode.blocks_writes())?.timeout();
        (in_mode_for >= timeout)
            .then(|| Action::Abort(format!("the attempt did not complete within {timeout:?}")))
    }

    /// Returns whether members look at the source. That ends once the user has finished the migration.
    pub fn watches_source(&self) -> bool {
        self.switch.as_ref().is_some_and(|switch| {
            let has_ended_alone = switch.fence != 0 && (!switch.source_locked || !switch.message.is_empty());
            let is_open = switch.abandoned || has_ended_alone && !switch.failed_over;
            switch.route().is_some() || switch.mode == Mode::Finished && is_open
        })
    }

    /// Returns the lowest record of an emergency return that would make this cluster give up.
    pub fn first_return_record(&self) -> Option<u64> {
        let switch = self.switch.as_ref().filter(|switch| !switch.abandoned && !switch.failed_over)?;
        let imported = switch.source_auth.filter(|_| self.phase == Phase::Promoted)?;
        Some(first_return_record(imported.revision, switch.overruled_record.unwrap_or(0)))
    }

    pub fn react(&self, seen: Observation) -> Option<Action> {
        if let Some((record, first)) = seen.return_record.zip(self.first_return_record())
            && record >= first
        {
            return Some(Action::Abandon(record));
        }
        let switch = self.switch.as_ref().filter(|switch| switch.mode.has_way_back())?;
        let Revision(deferred) = switch.deferred_compaction?;
        if seen.is_short_of_space {
            return Some(Action::AllowCompaction(deferred));
        }
        let next_step = seen.compacted_revision.max(self.revision.0) + COMPACTION_STEP;
        seen.source_revision
            .filter(|revision| *revision >= deferred.min(next_step))
            .map(Action::AllowCompaction)
    }
}

/// Notices that the follower has stopped while the source is the primary. Local watchers get no events then.
#[derive(Default)]
pub struct CopyLag {
    awaited: i64,
    checks: u32,
}

impl CopyLag {
    /// Records one check, and returns whether the copy has stalled.
    pub fn has_stalled(&mut self, own: Revision, source_revision: Option<i64>) -> bool {
        match source_revision.filter(|_| own.0 >= self.awaited) {
            Some(revision) => *self = CopyLag { awaited: revision, checks: 0 },
            None => self.checks = self.checks.saturating_add(1),
        }
        self.checks >= STALLED_CHECKS
    }
}
