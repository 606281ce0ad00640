//! The modes and the status of a switch, and the two marks that it leaves at the source: fences and return records.

use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use crate::feature::FeatureLevel;

/// The level of seals, followers' claims, deferred compactions and the emergency return.
pub const GUARDS_FEATURE_LEVEL: FeatureLevel = FeatureLevel(3);

/// The first four hexadecimal digits of every fence, "KV" in ASCII.
pub const FENCE_PREFIX: u64 = 0x4b56;
const FENCE_RANDOM_BITS: u32 = 48;
const RECORD_PREFIX: &str = "kvorum-emergency-return-";

pub fn fence_id(random: u64) -> u64 {
    (FENCE_PREFIX << FENCE_RANDOM_BITS) | (random >> (u64::BITS - FENCE_RANDOM_BITS))
}

pub fn is_fence(member_id: u64) -> bool {
    member_id >> FENCE_RANDOM_BITS == FENCE_PREFIX
}

/// Returns the fence that one of the `errors` in a member's status reports, such as `memberID:1 alarm:CORRUPT`.
pub fn parse_fence(error: &str) -> Option<u64> {
    let id = error.split_whitespace().find_map(|word| word.strip_prefix("memberID:"))?.parse().ok()?;
    (is_fence(id) && error.contains("alarm:CORRUPT")).then_some(id)
}

/// Returns the name of the empty role that records an emergency return. Its number is the source's auth revision
/// before it was added. Unlike a key, a role can be added behind the fence, and creates no revision.
pub fn return_record(auth_revision: u64) -> String {
    format!("{RECORD_PREFIX}{auth_revision}")
}

/// Returns the highest number of a return record among `roles`.
pub fn latest_return_record<'a>(roles: impl IntoIterator<Item = &'a String>) -> Option<u64> {
    roles.into_iter().filter_map(|role| role.strip_prefix(RECORD_PREFIX)?.parse().ok()).max()
}

/// Returns the lowest number of a record that concerns a promoted cluster. Lower ones precede its promotion, at which
/// the source had `auth_revision`, or were overruled.
pub fn first_return_record(auth_revision: u64, overruled: u64) -> u64 {
    auth_revision.max(overruled.saturating_add(1))
}

/// Which cluster serves the clients, and what is in progress. The order is that of `kvorumpb.Mode`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum SwitchMode {
    /// The target follows the source and refuses writes.
    #[default]
    Idle,
    /// The target passes client requests to the source.
    Forwarding,
    /// A promotion is locking the source.
    Fencing,
    /// A promotion is locking the source, and the target holds forwarded writes.
    Switching,
    /// The target is promoted and the source is locked. The way back can still be opened.
    Locked,
    /// The follower writes the target's changes to the source.
    Mirroring,
    /// A return was requested, and the follower is catching up.
    Draining,
    /// The target holds writes while the follower completes the return.
    Holding,
    /// The target is promoted, and there is no way back.
    Finished,
    /// A mode of a newer release.
    #[serde(other)]
    Unknown,
}

impl SwitchMode {
    pub const ALL: [Self; 9] = {
        use SwitchMode::*;
        [Idle, Forwarding, Fencing, Switching, Locked, Mirroring, Draining, Holding, Finished]
    };

    /// Converts a value of `kvorumpb.Mode`.
    pub fn from_number(number: i32) -> Self {
        Self::ALL.into_iter().find(|mode| *mode as i32 == number).unwrap_or(Self::Unknown)
    }

    /// Returns whether members pass client requests to the source.
    pub fn is_forwarding(self) -> bool {
        matches!(self, Self::Forwarding | Self::Switching)
    }

    /// Returns whether the mode blocks writes, at the source or at the target.
    pub fn blocks_writes(self) -> bool {
        matches!(self, Self::Fencing | Self::Switching | Self::Holding)
    }

    /// Returns whether the follower writes to the source.
    pub fn is_mirroring(self) -> bool {
        matches!(self, Self::Mirroring | Self::Draining | Self::Holding)
    }

    /// Returns whether the target is promoted, and the source can still become the primary again.
    pub fn has_way_back(self) -> bool {
        self == Self::Locked || self.is_mirroring()
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct SwitchStatus {
    pub mode: SwitchMode,
    /// The number of mode changes.
    pub epoch: u64,
    /// The member ID of the CORRUPT alarm that locks the source, or is about to. In hexadecimal.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub fence: Option<String>,
    /// The target is promoted, and the fence was seen at the source.
    pub source_locked: bool,
    /// The target was promoted without its source, so it may lack acknowledged writes.
    pub failed_over: bool,
    /// The target has imported the source's users and roles.
    pub auth_imported: bool,
    /// Users or roles have changed in the target since then. The source does not get these changes.
    pub auth_changed: bool,
    /// The target has every write that the source acknowledged before this time.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub synced_at: Option<Timestamp>,
    /// How long every write has come through the target. Absent if that is unknown.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub seconds_without_direct_writes: Option<u64>,
    /// The latest revision that a client wrote to the source directly while the target was forwarding.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_direct_revision: Option<i64>,
    /// The target's revisions that the source lacks on the way back. Absent if the source is unreachable.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub mirror_lag_revisions: Option<i64>,
    /// The revisions that the old primary has and the failover left behind. Only `migrate finish` reports it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lost_revisions: Option<i64>,
    /// Why the last attempt was aborted, or why the way back ended.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub message: Option<String>,
    /// Whether a follower has renewed its claim lately. Absent if none has ever claimed, or none is needed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub has_follower: Option<bool>,
    /// A compaction that waits until the source has the revisions before it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub deferred_compaction: Option<i64>,
    /// An emergency return has made the source the primary, so the target refuses clients.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub abandoned: bool,
    /// A return has made the source the primary again.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub returned: bool,
}
