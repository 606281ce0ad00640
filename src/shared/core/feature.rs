//! Cluster feature levels, which make rolling updates between releases safe.
//!
//! The level is replicated state. It limits the commands, peer messages and file formats that members may use.
//! The leader raises the level once every member allows it, and the level never goes down. Every log begins at
//! level 0 or 1, so members of any release can run at a low level.
//!
//! What a peer's *binary* supports is a separate question. [`MemberLevels::check_release`] is the only test for an old
//! release: the code behind it assumes that a peer knows every message of level 4, whatever the cluster's level.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::types::Release;

/// A set of commands, peer messages and file formats. Each level includes the lower ones.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct FeatureLevel(pub u32);

/// The first release that supports each level, indexed by level.
const FIRST_RELEASES: [Release; 6] = [
    Release { major: 0, minor: 1 },
    Release { major: 0, minor: 2 },
    Release { major: 0, minor: 3 },
    Release { major: 0, minor: 4 },
    Release { major: 0, minor: 5 },
    Release { major: 0, minor: 8 },
];

/// The level that a peer's binary must support.
const PEER_SUPPORTED_MIN: FeatureLevel = FeatureLevel(4);

impl FeatureLevel {
    /// The level at which a new cluster begins.
    pub const BASE: Self = Self(0);
    /// The highest level that this release supports.
    pub const LATEST: Self = Self(FIRST_RELEASES.len() as u32 - 1);
    /// The level from which a member reports its users, roles and tenant limits for the archive.
    pub const RULES: Self = Self(5);

    /// Returns the first release that supports this level, or `None` if the level is newer than this release.
    pub fn first_release(self) -> Option<Release> {
        FIRST_RELEASES.get(self.0 as usize).copied()
    }

    /// Returns the highest known level that `release` supports.
    pub fn supported_by(release: Release) -> Self {
        Self(FIRST_RELEASES.iter().rposition(|first| *first <= release).unwrap_or(0) as u32)
    }

    pub fn is_base(&self) -> bool {
        *self == Self::BASE
    }
}

impl fmt::Display for FeatureLevel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// The levels that a member reports to its peers and in `/kvorum/state`. The default describes a 0.1 member.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(default)]
pub struct MemberLevels {
    /// The level that a binary must support to open the member's data directory. It is raised before the entry
    /// that raises the cluster's level is stored.
    pub stored: FeatureLevel,
    /// The highest level that the member lets the leader raise the cluster to (`--kvorum-max-feature-level`).
    pub allowed: FeatureLevel,
    /// The highest level that the member's binary supports.
    pub supported: FeatureLevel,
}

impl MemberLevels {
    /// Checks that this release runs beside a peer with these levels. A peer may be held at any lower level.
    ///
    /// # Errors
    /// Fails for Kvorum 0.1 to 0.4.
    pub fn check_release(self) -> Result<(), PeerTooOld> {
        match self.supported.first_release() {
            Some(release) if self.supported < PEER_SUPPORTED_MIN => Err(PeerTooOld { release }),
            _ => Ok(()),
        }
    }

    /// Returns whether each of the two members can read everything that the other may send.
    pub fn is_compatible_with(self, peer: Self) -> bool {
        self.stored <= peer.supported && peer.stored <= self.supported
    }
}

/// Why a peer is refused. The text follows the peer's name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("runs Kvorum {release}")]
pub struct PeerTooOld {
    pub release: Release,
}

impl PeerTooOld {
    /// The refusal and the way out, for the log and for `/kvorum/state`. The list of such peers follows it.
    pub const ADVICE: &str = "refusing peers whose release is too old. To go back, start this member with their \
        release. To upgrade, take a backup, because you cannot undo it, stop all members and start them all on this \
        release (docs/operate/upgrade.md#upgrade-from-an-older-release)";
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn levels_map_to_releases() {
        assert_eq!(FeatureLevel::supported_by(Release::own()), FeatureLevel::LATEST);
        assert_eq!(FeatureLevel::supported_by("0.1.7".parse().unwrap()), FeatureLevel::BASE);
        assert_eq!(FeatureLevel(1).first_release().unwrap().to_string(), "0.2");
        assert_eq!(FeatureLevel(FeatureLevel::LATEST.0 + 1).first_release(), None);
    }

    #[test]
    fn only_the_supported_level_makes_a_peer_too_old() {
        let check = |supported| {
            let held_at_0 = MemberLevels { supported: FeatureLevel(supported), ..MemberLevels::default() };
            held_at_0.check_release().map_err(|old| old.release.to_string())
        };
        assert_eq!([0, 1, 2, 3].map(check), ["0.1", "0.2", "0.3", "0.4"].map(|old| Err(old.to_owned())));
        assert_eq!([4, 5].map(check), [Ok(()), Ok(())]);
    }

    #[test]
    fn an_old_member_is_compatible_until_the_level_is_raised() {
        let old = MemberLevels { supported: FeatureLevel(4), ..MemberLevels::default() };
        let new = MemberLevels { allowed: FeatureLevel(5), supported: FeatureLevel(5), ..old };
        let raised = MemberLevels { stored: FeatureLevel(5), ..new };
        assert!(old.is_compatible_with(new) && new.is_compatible_with(raised));
        assert!(!old.is_compatible_with(raised) && !raised.is_compatible_with(old));
    }
}
