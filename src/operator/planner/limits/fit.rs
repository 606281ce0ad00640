//! Whether the data fits a lower quota, memory limit or volume, and the smallest one that it fits.

use kvorum_core::space::{scale, threshold};

const MIB: u64 = 1 << 20;

/// The data must take less of a new limit, or the change would lead straight to a warning.
pub(crate) const FITS_PERCENT: u64 = threshold::GROW;

/// Returns whether `used` is below `percent` of `allowed`.
pub(crate) fn fits(used: u64, allowed: u64, percent: u64) -> bool {
    used < scale(allowed, percent, 100)
}

/// Returns the smallest setting that `used` fits. `allowed` gives the bytes that a setting allows.
///
/// The result has two significant digits in MiB, so that growing data rarely changes a message.
pub(crate) fn smallest(used: u64, allowed: impl Fn(u64) -> u64) -> Option<u64> {
    let mut sizes = (0..10).flat_map(|power| (1..100).map(move |digits| digits * 10_u64.pow(power) * MIB));
    sizes.find(|size| fits(used, allowed(*size), FITS_PERCENT))
}

/// Formats a size as a Kubernetes quantity, without rounding.
pub(crate) fn quantity(bytes: u64) -> String {
    if bytes.is_multiple_of(MIB) { format!("{}Mi", bytes / MIB) } else { bytes.to_string() }
}
