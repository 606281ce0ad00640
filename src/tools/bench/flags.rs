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

/// Returns the rows whose names `list` has, separated by commas or spaces. An empty list selects all rows.
pub(crate) fn select_rows<R: Copy>(
    flag: &str,
    list: &str,
    rows: &[R],
    name_of: fn(&R) -> &str,
) -> Result<Vec<R>, BadFlag> {
    let find = |name: &str| {
        rows.iter().copied().find(|row| name_of(row) == name).ok_or_else(|| {
            let valid = rows.iter().map(name_of).collect::<Vec<_>>().join(", ");
            BadFlag(format!("{flag}: unknown row {name:?}; valid rows are {valid}"))
        })
    };
    let names = list.split(',').flat_map(str::split_whitespace);
    let selected = names.map(find).collect::<Result<Vec<_>, _>>()?;
    Ok(if selected.is_empty() { rows.to_vec() } else { selected })
}
