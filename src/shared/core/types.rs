//! Identities and positions, each its own type, so that one can never be passed for another.
//! What two floors of the house share and neither owns lies here.

use std::fmt;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::num::ParseIntError;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

/// Identity of one member for its whole life; never used again after it was removed.
/// Printed as etcd does: lower-case hex without leading zeros.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct MemberId(pub u64);

/// Identity of a cluster, made from the identities of its first members.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct ClusterId(pub u64);

/// Identity of a lease; 0 means no lease.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct LeaseId(pub i64);

/// A Raft term.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Term(pub u64);

/// A position in the replicated log as clients see it: the first entry is 1, as in etcd
/// (openraft counts from 0; `raft` adds the one).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct LogIndex(pub u64);

/// A position in the history of the key space: one per committed write. A new store is at 1.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Revision(pub i64);

impl fmt::Display for MemberId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:x}", self.0)
    }
}

impl fmt::Display for ClusterId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:x}", self.0)
    }
}

impl fmt::Display for Revision {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl fmt::Display for Term {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl fmt::Display for LogIndex {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl From<u64> for MemberId {
    fn from(id: u64) -> Self {
        Self(id)
    }
}

impl FromStr for MemberId {
    type Err = std::num::ParseIntError;
    fn from_str(text: &str) -> Result<Self, Self::Err> {
        u64::from_str_radix(text, 16).map(MemberId)
    }
}

impl FromStr for ClusterId {
    type Err = std::num::ParseIntError;
    fn from_str(text: &str) -> Result<Self, Self::Err> {
        u64::from_str_radix(text, 16).map(ClusterId)
    }
}

/// The version that clients are told and that they gate features on (docs/start/compatibility.md).
pub const ETCD_VERSION: &str = "3.7.5";

/// The version that all members of a cluster of ours speak.
pub const CLUSTER_VERSION: &str = "3.7.0";

/// A version of ours by the part that decides who may serve together: patches change nothing between
/// members.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Release {
    pub major: u32,
    pub minor: u32,
}

impl Release {
    /// That of this program.
    pub fn own() -> Release {
        KVORUM_VERSION.parse().expect("cargo allows no other versions")
    }
}

impl fmt::Display for Release {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.major, self.minor)
    }
}

/// Of `1.2`, `1.2.3` or `1.2.3-rc.1`.
impl FromStr for Release {
    type Err = ParseIntError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let mut parts = text.split('.').map(|part| part.split(['-', '+']).next().unwrap_or_default());
        let mut number = || parts.next().unwrap_or_default().parse();
        Ok(Release { major: number()?, minor: number()? })
    }
}

/// Our own version, shown beside [`ETCD_VERSION`].
pub const KVORUM_VERSION: &str = env!("CARGO_PKG_VERSION");

/// Request metadata that makes a membership call conditional: it is refused when the membership is no
/// longer the one of this [`LogIndex`] (decimal).
pub const IF_MEMBERSHIP_HEADER: &str = "kvorum-if-membership";

/// Answer metadata of a member list: the [`LogIndex`] at which the membership last changed (decimal).
pub const MEMBERSHIP_HEADER: &str = "kvorum-membership";

/// Request metadata by which a caller says that it manages the membership, and who it is. Members that are
/// managed refuse changes without it.
pub const MANAGER_HEADER: &str = "kvorum-manager";

/// A role that no user has. Its permissions name the users and roles that the operator manages, so a backup carries
/// that list with them.
pub const MANAGED_ROLE: &str = "kvorum.dev/managed";

/// Precedes the name of a user in a key of [`MANAGED_ROLE`].
pub const MANAGED_USER_PREFIX: &str = "kvorum.dev/user/";

/// Where to listen for `address`: the first of these that the machine has. `0.0.0.0` and `[::]` both mean all of its
/// addresses, as in Go and so in etcd: the socket of the latter takes IPv4 as well.
pub fn to_listen_on(address: SocketAddr) -> Vec<SocketAddr> {
    match address.ip().is_unspecified() {
        true => vec![
            (Ipv6Addr::UNSPECIFIED, address.port()).into(),
            (Ipv4Addr::UNSPECIFIED, address.port()).into(),
        ],
        false => vec![address],
    }
}
