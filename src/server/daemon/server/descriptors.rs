//! Divides the file descriptor limit, so that connections cannot use up what storage and Raft need.

use std::io;

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// Descriptors that are never given to clients, as in etcd.
const RESERVED: usize = 150;
/// The smallest size of each auxiliary pool. It comes out of [`RESERVED`].
const AUXILIARY_MIN: usize = 12;
/// Metrics connections, peer HTTP connections, and peer connections in their handshake.
const AUXILIARY_POOLS: usize = 3;
/// Linux allows no more descriptors than this.
const LIMIT_MAX: u64 = 1 << 30;

/// The number of connections that may be open at once.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Budget {
    /// For all client ports together.
    pub(super) clients: usize,
    /// For each auxiliary pool.
    pub(super) auxiliary: usize,
}

impl Budget {
    /// Raises the soft limit to the hard limit, as the Go runtime does, and divides it.
    pub(super) fn claim(quota_bytes: Option<u64>) -> io::Result<Budget> {
        let maximum = getrlimit(Resource::Nofile).maximum;
        if let Err(error) = setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum }) {
            tracing::warn!(%error, "failed to raise the file descriptor limit");
        }
        let limit = getrlimit(Resource::Nofile).current.unwrap_or(LIMIT_MAX).min(LIMIT_MAX);
        Budget::divide(limit as usize, quota_bytes).ok_or_else(|| {
            io::Error::other(format!(
                "file descriptor limit of etcd process is too low; please set higher: \
                 the limit (ulimit -n) is {limit} and must be above {RESERVED}"
            ))
        })
    }

    fn divide(limit: usize, quota_bytes: Option<u64>) -> Option<Budget> {
        let available = limit.checked_sub(RESERVED).filter(|available| *available > 0)?;
        let available = available - quota_bytes.map_or(usize::MAX, segment_files).min(available / 2);
        let extra = available / 64;
        Some(Budget { clients: available - AUXILIARY_POOLS * extra, auxiliary: AUXILIARY_MIN + extra })
    }
}

/// Estimates how many segment files can be open. A small volume holds up to 64, and 16 more may be undersized.
/// On a large volume they have 64 MiB each, and hold the data, as much garbage, and a snapshot being received.
fn segment_files(quota_bytes: u64) -> usize {
    80 + 3 * (quota_bytes >> 26) as usize
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_larger_quota_reserves_descriptors_for_its_segments() {
        for quota in [Some(100 << 30), None] {
            let Budget { clients, auxiliary } = Budget::divide(65_536, quota).unwrap();
            assert!(clients > 30_000 && clients + AUXILIARY_POOLS * auxiliary + 3 * 1600 < 65_536);
        }
    }

    #[test]
    fn full_pools_leave_descriptors_for_storage_and_raft() {
        assert_eq!(Budget::divide(RESERVED, None), None);
        for limit in [RESERVED + 1, 1024, 1 << 30] {
            let Budget { clients, auxiliary } = Budget::divide(limit, Some(0)).unwrap();
            assert!(clients > 0 && clients + AUXILIARY_POOLS * auxiliary + 100 <= limit, "{limit}");
        }
    }
}
