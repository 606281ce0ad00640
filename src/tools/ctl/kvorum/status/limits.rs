//! Finds members whose limits differ from those of the others, or from what a restart would give them.

use kvorum_core::space::{Limit, threshold};
use kvorum_core::tenant::format_size;
use kvorum_core::verdict::Cause;

use super::survey::Probe;

const MEMORY_LIMIT: &str = "kvorum_memory_limit_bytes";

/// Machines of one size report slightly different amounts of memory.
fn is_lower(bytes: u64, other: u64) -> bool {
    bytes + bytes / 16 < other
}

fn read(probe: &Probe, metric: &str) -> Option<u64> {
    probe.values(metric).next().filter(|bytes| *bytes > 0.0).map(|bytes| bytes as u64)
}

/// Names each limit that a member is filling while another member has more of it.
pub(super) fn find_unequal(members: &[(&str, &Probe)]) -> Vec<String> {
    let limits = [
        (Limit::Quota, "etcd_server_quota_backend_bytes", "--quota-backend-bytes"),
        (Limit::Memory, MEMORY_LIMIT, "memory limit"),
    ];
    let describe = |(name, probe): &(&str, &Probe), (limit, metric, setting): (Limit, &str, &str)| {
        let state = probe.state.as_ref()?;
        let is_aside =
            limit == Limit::Memory && state.verdict.is_some_and(|verdict| verdict.has(Cause::MemoryFull));
        state
            .limits
            .iter()
            .find(|usage| usage.limit == limit && (is_aside || usage.percent() >= threshold::WARN))?;
        let own = read(probe, metric)?;
        let reported = members.iter().filter(|(_, other)| other.values(metric).next().is_some());
        let (highest, other) =
            reported.map(|(name, other)| (read(other, metric).unwrap_or(u64::MAX), name)).max()?;
        let size = if highest == u64::MAX { "none".to_owned() } else { format_size(highest) };
        is_lower(own, highest).then(|| {
            format!(
                "The {setting} of {name} is {}, but {other} has {size}. Restart {name} with the same.",
                format_size(own)
            )
        })
    };
    members.iter().flat_map(|member| limits.map(|limit| describe(member, limit))).flatten().collect()
}

/// A member reads its memory limit only when it starts.
pub(super) fn find_resized(name: &str, probe: &Probe) -> Option<String> {
    let running = read(probe, MEMORY_LIMIT)?;
    let next = read(probe, "kvorum_memory_next_limit_bytes")?;
    (is_lower(running, next) || is_lower(next, running)).then(|| {
        format!(
            "The memory of {name} has changed from {} to {}. Restart it to apply that limit.",
            format_size(running),
            format_size(next)
        )
    })
}
