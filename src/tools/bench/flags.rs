//! Checks of flag values that the benchmarks share.

use std::ops::RangeInclusive;

/// A flag has an unusable value. The text names the flag, the value and the fix.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(crate) struct BadFlag(pub String);

pub(crate) fn parse_number(flag: &str, text: &str, range: RangeInclusive<f64>) -> Result<f64, BadFlag> {
    let number = text.parse().ok().filter(|number| range.contains(number));
    let (least, most) = range.into_inner();
    number.ok_or_else(|| BadFlag(format!("{flag} is {text:?}; use a number from {least} to {most}")))
}
