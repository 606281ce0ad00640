//! The seeds that `make test` runs, and what must happen in them.

/// Seeds that have found a bug, or that find a patch in `mutations/`. The first runs twice.
pub(crate) const REGRESSIONS: &[u64] =
    &[231, 245, 201, 204, 207, 211, 215, 336, 1006, 136421757, 10033, 10035];

/// Seeds that add faults and rare events.
pub(crate) const COVERAGE: &[u64] = &[10002, 10020, 10022, 10048, 10052, 10059, 10065, 10070, 10102];

/// Each of these, and each fault, must be counted in at least one of the seeds.
pub(crate) const REQUIRED: &[&str] = &[
    "WAL segment reused",
    "alarm cleared itself",
    "alarm ended with its member",
    "bytes lost silently",
    "checkpoint fetched at a start",
    "checkpoint restored",
    "clock gained",
    "compaction",
    "connection timed out",
    "copy found its twin",
    "copy served in place of its stopped twin",
    "copy started in strict mode while its twin was down",
    "damage repaired by a running member",
    "defragmentation",
    "dial dropped",
    "exit after a disk error",
    "failed member replaced",
    "feature level raised by an upgrade",
    "fsync failed",
    "graceful shutdown",
    "hash compared",
    "leader damaged",
    "leadership transferred",
    "lease expired",
    "lease outlived an outage",
    "member added",
    "member became a voter",
    "member moved before its update",
    "member removed",
    "member replaced beside a damaged leader",
    "member returned with free space",
    "member stepped aside",
    "member updated",
    "power cut with torn writes",
    "read checked",
    "read refused a damaged value",
    "single fault during a membership change",
    "slow disk operation",
    "snapshot installed",
    "stopped member damaged",
    "synced quorum checked beside a full disk",
    "value compressed in a segment",
    "value compressed in the WAL",
    "value stored as a delta",
    "watch compacted",
    "watch revision checked",
    "write acknowledged",
    "write cancelled before it was sent",
    "write found the disk full",
    "write sent to a copy",
    "writes resumed after a single fault",
    "writes resumed after healing a majority",
];
