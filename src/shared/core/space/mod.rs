//! The account of space that the server, the operator and the tools share. Does no I/O.
//!
//! This file has the three limits at which a member refuses puts, and how full each one is.
//!
//! | Module | Decides |
//! |---|---|
//! | [`price`] | What a write takes of each limit |
//! | [`threshold`] | What happens as a limit fills, and in which order |
//! | [`allowance`] | What a tenant may hold |
//! | [`memory`] | How the memory limit is divided |

pub mod allowance;
pub mod memory;
pub mod price;
pub mod threshold;

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::types::MemberId;

/// The space quota without `--quota-backend-bytes`, as in etcd.
pub const DEFAULT_QUOTA_BYTES: u64 = 2 << 30;

/// The lowest `--kvorum-memory-limit-bytes`.
pub const MEMORY_BYTES_MIN: u64 = 32 << 20;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Limit {
    Quota,
    /// The volume, without the WAL, the reserve and the files of other programs.
    Disk,
    /// The key index's share of the memory limit.
    Memory,
}

impl fmt::Display for Limit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Quota => "space quota",
            Self::Disk => "usable disk space",
            Self::Memory => "index memory",
        })
    }
}

/// When a limit is reached if the recent growth continues.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Forecast {
    /// The member has not run for long enough.
    #[default]
    Unknown,
    /// The limit is more than a year away.
    Steady,
    FullInSeconds(u64),
}

/// The use of one limit by one member. Compacted records do not count, because they are reclaimed in the background.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Usage {
    pub limit: Limit,
    pub limit_bytes: u64,
    pub used_bytes: u64,
    /// The part of `used_bytes` that a compaction at the current revision would free. For disk and memory, it is an
    /// estimate.
    pub history_bytes: u64,
    pub forecast: Forecast,
}

impl Usage {
    pub fn percent(&self) -> u64 {
        self.used_bytes.saturating_mul(100) / self.limit_bytes.max(1)
    }

    pub fn history_percent(&self) -> u64 {
        self.history_bytes.saturating_mul(100) / self.limit_bytes.max(1)
    }

    /// Returns the limit of which the largest share is used.
    pub fn tightest(usages: impl IntoIterator<Item = Usage>) -> Option<Usage> {
        usages.into_iter().max_by_key(|usage| scale(1 << 40, usage.used_bytes, usage.limit_bytes))
    }
}

/// The free bytes of each limit of another voter. `None` means that it has no such limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct PeerFree {
    pub member: MemberId,
    pub quota_bytes: Option<u64>,
    pub disk_bytes: Option<u64>,
    pub memory_bytes: Option<u64>,
}

impl PeerFree {
    /// Returns `None` if the member has reported no limits, because it is starting or runs an older release.
    pub fn of(member: MemberId, limits: &[Usage]) -> Option<Self> {
        let [quota_bytes, disk_bytes, memory_bytes] =
            [Limit::Quota, Limit::Disk, Limit::Memory].map(|limit| {
                let usage = limits.iter().find(|usage| usage.limit == limit)?;
                Some(usage.limit_bytes.saturating_sub(usage.used_bytes))
            });
        (!limits.is_empty()).then_some(Self { member, quota_bytes, disk_bytes, memory_bytes })
    }
}

/// Returns `amount * part / whole` without overflow.
pub fn scale(amount: u64, part: u64, whole: u64) -> u64 {
    (u128::from(amount) * u128::from(part) / u128::from(whole.max(1))).try_into().unwrap_or(u64::MAX)
}
