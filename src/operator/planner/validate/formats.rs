//! Checks quantities and durations. The CRD uses patterns for these, which cannot carry a helpful message.

use kvorum_api::{AutoCompactionMode, KvorumClusterSpec, PodSettings};
use kvorum_core::duration::GoDuration;
use kvorum_core::units::parse_bytes;

/// Checks the formats that every stored spec must satisfy.
pub(super) fn check(spec: &KvorumClusterSpec) -> Vec<String> {
    let mut errors = crate::protection::contradictions(spec);
    let retention = &spec.auto_compaction.retention;
    if spec.auto_compaction.mode == AutoCompactionMode::Periodic
        && !is_retention(&GoDuration::days_to_hours(retention))
    {
        errors.push(format!(
            "spec.autoCompaction.retention is {retention}: must be a number of hours, or a span such as 30m, 8h or 7d"
        ));
    }
    let size = &spec.storage.size;
    if !is_size(size) {
        errors.push(format!("spec.storage.size is {size}: must be a quantity such as 8Gi"));
    }
    if let Some(quota) = spec.storage.quota.as_ref().filter(|quota| !is_size(quota)) {
        errors.push(format!("spec.storage.quota is {quota}: must be a quantity such as 2Gi"));
    }
    errors
}

/// Accepts a number, or an unsigned duration in `ms`, `s`, `m` and `h`.
fn is_retention(text: &str) -> bool {
    let has_only = |others: &str| text.chars().all(|c| c.is_ascii_digit() || others.contains(c));
    has_only("") || has_only(".msh") && GoDuration::parse(text).is_some()
}

/// Checks `spec.pod.resources`, which is validated only when it changes.
pub(super) fn resource_errors(pod: &PodSettings) -> impl Iterator<Item = String> {
    let lists = pod.resources.iter().flat_map(|all| [("limits", &all.limits), ("requests", &all.requests)]);
    lists.flat_map(|(kind, amounts)| {
        let invalid = amounts.iter().flatten().filter(|(_, amount)| quantity(&amount.0).is_none());
        invalid.map(move |(name, amount)| {
            format!(
                "spec.pod.resources.{kind}.{name} is {}: must be a quantity such as 1Gi or 500m",
                amount.0
            )
        })
    })
}

/// Returns whether `text` is a size that the CRD accepts: a plain number, with no suffix below a byte.
pub(super) fn is_size(text: &str) -> bool {
    let number = text.trim_end_matches(|c: char| c.is_ascii_alphabetic());
    number.starts_with(|c: char| c.is_ascii_digit())
        && number.chars().all(|c| c.is_ascii_digit() || c == '.')
        && !text.ends_with(['n', 'u', 'm'])
        && quantity(text).is_some()
}

/// Kubernetes accepts only these spellings.
const SIZE_SUFFIXES: [&str; 13] = ["", "k", "Ki", "M", "Mi", "G", "Gi", "T", "Ti", "P", "Pi", "E", "Ei"];

/// Returns the value of any non-negative Kubernetes quantity. The API server stores `1.2Gi` as `1288490188800m`.
///
/// Rounding to whole bytes would change the flags that are derived from `0.7Gi`, and restart the members. So sizes that
/// differ by less than a byte count as equal.
pub fn quantity(text: &str) -> Option<f64> {
    let text = text.strip_prefix('+').unwrap_or(text);
    let suffix = text.trim_start_matches(|c: char| c.is_ascii_digit() || c == '.');
    let number: f64 = text[..text.len() - suffix.len()].parse().ok()?;
    match suffix {
        "m" => Some(number / 1e3),
        "u" => Some(number / 1e6),
        "n" => Some(number / 1e9),
        _ if SIZE_SUFFIXES.contains(&suffix) => Some(number * parse_bytes(&format!("1{suffix}"))? as f64),
        // Only an exponent is left, as in `12e8`.
        _ => text.parse().ok(),
    }
}
