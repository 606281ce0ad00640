//! Cluster feature levels, which make rolling updates between releases safe.
//!
//! The level is replicated state. It limits the commands, peer messages and file formats that members may use.
//! A 0.2 member in a level 0 cluster writes only what 0.1 reads, so it can be rolled back. The leader raises
//! the level once every member allows it. The level never goes down.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::types::Release;

/// A set of commands, peer messages and file formats. Each level includes the lower ones.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct FeatureLevel(pub u32);

/// The first release that supports each level, indexed by level.
const FIRST_RELEASES: [Release; 5] = [
    Release { major: 0, minor: 1 },
    Release { major: 0, minor: 2 },
    Release { major: 0, minor: 3 },
    Release { major: 0, minor: 4 },
    Release { major: 0, minor: 5 },
];

impl FeatureLevel {
    /// The level of Kvorum 0.1, which does not report one.
    pub const BASE: Self = Self(0);
    /// The highest level that this release supports.
    pub const LATEST: Self = Self(FIRST_RELEASES.len() as u32 - 1);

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
    /// Returns whether each of the two members can read everything that the other may send.
    pub fn is_compatible_with(self, peer: Self) -> bool {
        self.stored <= peer.supported && peer.stored <= self.supported
    }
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
    fn an_old_member_is_compatible_until_the_level_is_raised() {
        let old = MemberLevels::default();
        let new = MemberLevels { allowed: FeatureLevel(1), supported: FeatureLevel(1), ..old };
        let raised = MemberLevels { stored: FeatureLevel(1), ..new };
        assert!(old.is_compatible_with(new) && new.is_compatible_with(raised));
        assert!(!old.is_compatible_with(raised) && !raised.is_compatible_with(old));
    }
}
