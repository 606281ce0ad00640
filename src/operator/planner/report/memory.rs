//! `status.memory`, which lets the operator check a lower memory limit while no member runs.

use kvorum_api::MemoryStatus;

use crate::limits::{Kind, decides_alike, reported_memory};
use crate::observed::Observed;

/// A smaller index fits any limit with which a member can start.
const INDEX_BYTES_MIN: i64 = 1 << 20;

/// The last status stays if the index is within 10% or 1 MiB of it, or if no voter has returned its state.
pub(super) fn status(observed: &Observed) -> Option<MemoryStatus> {
    let Some(current) = reported_memory(observed) else {
        let has_state = observed
            .members
            .values()
            .any(|member| member.running().is_some_and(|status| !status.learner) && member.space().is_some());
        return if has_state { None } else { observed.last_status.memory };
    };
    let is_close = |last: &MemoryStatus| {
        MemoryStatus { index_bytes: current.index_bytes, ..*last } == current
            && (last.index_bytes - current.index_bytes).abs() < INDEX_BYTES_MIN.max(current.index_bytes / 10)
            && decides_alike(observed, Kind::Memory, [last.index_bytes, current.index_bytes])
    };
    observed
        .last_status
        .memory
        .filter(is_close)
        .or((current.index_bytes >= INDEX_BYTES_MIN).then_some(current))
}
