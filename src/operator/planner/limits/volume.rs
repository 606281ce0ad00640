//! The space quota that a volume gets if the spec names none.
//!
//! A volume must hold the data twice: at feature level 0 for two checkpoints, and otherwise for a snapshot that is
//! received beside the old data. The memory limit plays no part, because the server enforces it itself.

use kvorum_core::space::DEFAULT_QUOTA_BYTES;

const GIB: f64 = (1 << 30) as f64;

/// Returns the quota for a volume of `size` bytes.
pub fn derived_quota(size: f64, values_on_disk: bool) -> u64 {
    // Every operator release has set this much. Raising it would restart Pods on an operator upgrade.
    let base = (((size - GIB / 2.0) / 2.0).max(size / 4.0) as u64).min(DEFAULT_QUOTA_BYTES);
    // The WAL and the reserve take 1 GiB. A fifth of the rest is for garbage and the file system.
    if values_on_disk { base.max(((size - GIB) * 2.0 / 5.0) as u64) } else { base }
}
