//! The rules for tenants that the server, the operator and the tools share.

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
    let power = bytes.max(1).ilog(1024);
    let unit = ["B", "KiB", "MiB", "GiB", "TiB", "PiB", "EiB"][power as usize];
    format!("{:.*} {unit}", usize::from(power > 0), bytes as f64 / 1024_u64.pow(power) as f64)
}

/// Parses a quota such as `400Mi`, `1.5GiB`, `2G` or `1048576`.
pub fn parse_size(text: &str) -> Result<u64, String> {
    let (number, unit) = text.split_at(text.find(char::is_alphabetic).unwrap_or(text.len()));
    let unit = unit.strip_suffix('B').unwrap_or(unit);
    let (base, letter) = match unit.strip_suffix('i') {
        Some(letter) if !letter.is_empty() => (1024_u128, letter),
        _ => (1000, if unit == "k" { "K" } else { unit }),
    };
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    let parse = || {
        let power = ["", "K", "M", "G", "T", "P", "E"].iter().position(|known| *known == letter)?;
        let digits = crate::number::parse_uint(&format!("{whole}{fraction}"), 10).ok()?;
        let bytes =
            u128::from(digits) * base.pow(power as u32) / 10_u128.checked_pow(fraction.len() as u32)?;
        // A fraction of a byte means that the unit was forgotten.
        u64::try_from(bytes).ok().filter(|_| power > 0 || fraction.is_empty())
    };
    parse()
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
        for text in [
            "",
            "0",
            "-1Gi",
            "400m",
            "Gi",
            "2Ei",
            "1.5",
            "1..5G",
            "1e3",
            "5i",
            "4 Mi",
            "99999999999999999999",
        ] {
            assert!(parse_size(text).is_err(), "{text}");
        }
        assert_eq!([0, 1023, 3 << 29, u64::MAX].map(format_size), ["0 B", "1023 B", "1.5 GiB", "16.0 EiB"]);
    }
}
