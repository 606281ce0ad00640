//! The space quota that a volume gets if the spec names none.
//!
//! A volume must hold the data twice: at feature level 0 for two checkpoints, and otherwise for a snapshot that is
//! received beside the old data. The memory limit plays no part, because the server enforces it itself.

use kvorum_api::{KvorumClusterSpec, StorageMedium};
use kvorum_core::space::{DEFAULT_QUOTA_BYTES, MEMORY_BYTES_MIN};

use crate::validate::bytes;

const GIB: f64 = (1 << 30) as f64;

/// With `Memory`, the files get their whole `size` only if that leaves the server this much of the limit.
const SERVER_BYTES_MIN: f64 = GIB / 8.0;

/// Returns the space for the files of a member without a PVC. It is less than `size` if the container's limit is too low.
pub fn ephemeral_bytes(spec: &KvorumClusterSpec) -> Option<f64> {
    let size = bytes(&spec.storage.size)?;
    Some(match spec.storage.medium? {
        StorageMedium::EmptyDir => limit(spec, "ephemeral-storage").map_or(size, |limit| size.min(limit)),
        StorageMedium::Memory => match limit(spec, "memory") {
            Some(limit) if limit < size + SERVER_BYTES_MIN => size.min(limit / 2.0),
            _ => size,
        },
    })
}

/// Returns the part of the container's memory limit that the member's files may take.
pub(crate) fn files_in_memory(spec: &KvorumClusterSpec) -> u64 {
    let is_in_memory = spec.storage.medium == Some(StorageMedium::Memory);
    if is_in_memory { ephemeral_bytes(spec).unwrap_or_default() as u64 } else { 0 }
}

/// Returns the memory that the server may use itself, if its files take a part of the container's limit.
pub(crate) fn server_memory(spec: &KvorumClusterSpec) -> Option<u64> {
    let files = Some(files_in_memory(spec)).filter(|files| *files > 0)?;
    Some((limit(spec, "memory")? as u64 - files).max(MEMORY_BYTES_MIN))
}

/// Kubernetes takes a limit of zero for none.
fn limit(spec: &KvorumClusterSpec, resource: &str) -> Option<f64> {
    bytes(&spec.pod.resources.as_ref()?.limits.as_ref()?.get(resource)?.0).filter(|bytes| *bytes > 0.0)
}

/// Returns the quota for a volume of `size` bytes.
pub fn derived_quota(size: f64, values_on_disk: bool) -> u64 {
    // Every operator release has set this much. Raising it would restart Pods on an operator upgrade.
    let base = (((size - GIB / 2.0) / 2.0).max(size / 4.0) as u64).min(DEFAULT_QUOTA_BYTES);
    // The WAL and the reserve take 1 GiB. A fifth of the rest is for garbage and the file system.
    if values_on_disk { base.max(((size - GIB) * 2.0 / 5.0) as u64) } else { base }
}
