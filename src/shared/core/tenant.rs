//! The rules for tenants that the server, the operator and the tools share.

use unit_prefix::NumberPrefix;

use crate::feature::FeatureLevel;
use crate::space::threshold;

pub const FEATURE_LEVEL: FeatureLevel = FeatureLevel(4);
pub const TENANTS_MAX: usize = 1000;
/// Keeps sums of quotas far from an overflow.
pub const QUOTA_BYTES_MAX: u64 = 1 << 60;

/// Returns whether a key can have both prefixes.
pub fn overlap(a: &[u8], b: &[u8]) -> bool {
    a.starts_with(b) || b.starts_with(a)
}

/// Returns the use of a limit up to which small overwrites pass.
pub fn with_grace(limit_bytes: u64) -> u64 {
    threshold::part(limit_bytes, threshold::TENANT_GRACE)
}

/// Formats a size in the binary units in which quotas are usually set.
pub fn format_size(bytes: u64) -> String {
    match NumberPrefix::binary(bytes as f64) {
        NumberPrefix::Standalone(_) => format!("{bytes} B"),
        NumberPrefix::Prefixed(prefix, count) => format!("{count:.1} {prefix}B"),
    }
}

/// Parses a quota such as `400Mi`, `1.5GiB`, `2G` or `1048576`.
pub fn parse_size(text: &str) -> Result<u64, String> {
    crate::units::parse_bytes(text)
        .filter(|bytes| (1..=QUOTA_BYTES_MAX).contains(bytes))
        .ok_or_else(|| "use a size from 1 byte to 1Ei, such as 400Mi or 2Gi".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_are_parsed_exactly_or_refused() {
        for (text, bytes) in
            [("400Mi", 400 << 20), ("1.5GiB", 3 << 29), ("2k", 2000), ("7", 7), ("1Ei", 1 << 60)]
        {
            assert_eq!(parse_size(text), Ok(bytes), "{text}");
        }
        for text in
            ["", "0", "-1Gi", "400m", "Gi", "2Ei", "1.5", "1..5G", "1e3", "5i", "99999999999999999999"]
        {
            assert!(parse_size(text).is_err(), "{text}");
        }
        assert_eq!([0, 1023, 3 << 29, u64::MAX].map(format_size), ["0 B", "1023 B", "1.5 GiB", "16.0 EiB"]);
    }
}
