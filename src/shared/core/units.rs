//! The sizes and durations that Kvorum's own flags take, which include those that Kvorum prints.
//!
//! etcd's flags keep Go's syntax, so that a configuration still works after a return to etcd.

use jiff::{Span, SpanRelativeTo};

use crate::duration::GoDuration;
use crate::number::parse_uint;

// With the longest month and year, a retention is never shorter than on the calendar.
const MONTH_DAYS: i32 = 31;
const YEAR_DAYS: i32 = 366;
/// A larger number before `m` is unlikely to mean months.
const MISTAKEN_MONTHS_MAX: i32 = 24;

/// Parses a size such as `1048576`, `400Mi`, `8.0 MiB` or `2gb`. A unit with `i` is binary, and any other is decimal.
pub fn parse_bytes(text: &str) -> Option<u64> {
    let (number, unit) = text.split_at(text.find(char::is_alphabetic).unwrap_or(text.len()));
    let number = number.trim();
    let unit = if ["byte", "bytes"].contains(&&*unit.to_ascii_lowercase()) { "B" } else { unit };
    // The library also takes `1 000`, `1e3` and `5i`, and rounds `1.5` to 2 bytes although the unit was forgotten.
    let is_number = parse_uint(&number.replacen('.', "", 1), 10).is_ok();
    let is_unit = match unit {
        "" | "b" | "B" => !number.trim_end_matches('.').contains('.'),
        // Kubernetes reads `400m` as 0.4 bytes.
        "m" => false,
        _ => unit.chars().all(char::is_alphabetic) && !unit.starts_with(['i', 'I']),
    };
    if is_number && is_unit { parse_size::parse_size(format!("0{number}{unit}")).ok() } else { None }
}

/// Parses a duration such as `1h30m`, `1.5d`, `7 days`, `6mo` or `PT10M`. Months and years stay calendar units.
pub fn parse_span(text: &str) -> Option<Span> {
    let text = text.trim().to_ascii_lowercase();
    match GoDuration::parse_with_days(&text) {
        Ok(duration) => Span::new().try_nanoseconds(duration.nanos).ok(),
        // jiff would read 14:30:00 as a duration.
        Err(_) if text.contains(':') => None,
        Err(_) => text.parse().ok(),
    }
}

/// Parses a [span](parse_span) as a fixed length. It can be negative only in Go's notation.
pub fn parse_duration(text: &str) -> Result<GoDuration, String> {
    let has = |unit: &str| text.split(|char: char| !char.is_alphabetic()).any(|word| word == unit);
    let follows_years = (has("y") || has("Y")) && has("m");
    if follows_years || (has("M") && !text.starts_with('P')) {
        return Err("the unit is ambiguous; use mo for months or min for minutes".to_owned());
    }
    parse_span(text)
        .filter(|span| !span.is_negative() || GoDuration::parse(text).is_some())
        // jiff would read 1,000s as one second.
        .filter(|_| !text.replace(", ", " ").contains(','))
        .and_then(measure)
        .ok_or_else(|| "expected a duration of at most 290 years, such as 90s, 1h30m, 7d or 6mo".to_owned())
}

fn measure(span: Span) -> Option<GoDuration> {
    let days = i32::from(span.get_years()) * YEAR_DAYS + span.get_months() * MONTH_DAYS + span.get_days();
    let span = span.years(0).months(0).try_days(days).ok()?;
    let length = span.to_duration(SpanRelativeTo::days_are_24_hours()).ok()?;
    Some(GoDuration { nanos: i64::try_from(length.as_nanos()).ok()? })
}

/// Adds the value that one of etcd's flags would take to etcd's error text.
pub fn advise_go_syntax(problem: &str, value: impl std::fmt::Display) -> String {
    format!("{problem}; this setting has etcd's syntax, so use {value}")
}

/// Describes a backup retention such as `6m`, which means months in restic. Such a retention must delete nothing.
pub fn describe_ambiguous_minutes(setting: &str, text: &str) -> Option<String> {
    let count: i32 = text.trim().strip_suffix('m')?.trim().parse().ok()?;
    let plural = if count == 1 { "" } else { "s" };
    (1..=MISTAKEN_MONTHS_MAX).contains(&count).then(|| {
        format!(
            "{setting} is {text}, which means {count} minute{plural}; for {count} month{plural}, use {}d",
            count * MONTH_DAYS
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_size_may_have_a_space_and_any_case() {
        assert_eq!(["2G", "2g", "2gb", "2 GB"].map(parse_bytes), [Some(2_000_000_000); 4]);
        assert_eq!(["8Mi", "8mib", "8.0 MiB"].map(parse_bytes), [Some(8 << 20); 3]);
        assert_eq!([".5k", "500 bytes", "500B"].map(parse_bytes), [Some(500); 3]);
        assert_eq!(["400m", "1 000", "1,5G", "1.5 B", "2 G B", "16Ei"].map(parse_bytes), [None; 6]);
    }

    #[test]
    fn durations_are_parsed_exactly_or_refused() {
        for (texts, expected) in [
            ("0|0s|0 days", "0s"),
            ("-1s", "-1s"),
            ("6m|6min|6 Minutes|PT6M|.1h", "6m0s"),
            ("1d12h|1.5d|1 day, 12 hours|60m35h", "36h0m0s"),
            ("1w|7d|7 days", "168h0m0s"),
            ("6mo|6 months|186d", "4464h0m0s"),
            ("1y|366d", "8784h0m0s"),
        ] {
            for text in texts.split('|') {
                assert_eq!(parse_duration(text).expect(text).to_string(), expected, "{text}");
            }
        }
        for text in "|7|6M|1y6m|6m7d|-1w|5m ago|01:30:00|1,000s|300y|19998y|é".split('|') {
            assert!(parse_duration(text).is_err(), "{text}");
        }
    }

    #[test]
    fn only_a_few_bare_minutes_are_ambiguous() {
        let describe = |text: &str| describe_ambiguous_minutes("maxAge", text);
        assert_eq!(describe("6m").unwrap(), "maxAge is 6m, which means 6 minutes; for 6 months, use 186d");
        assert!(describe("1m").is_some() && describe("24m").is_some());
        for text in ["25m", "6min", "6mo", "1h6m", "360s", "0m"] {
            assert_eq!(describe(text), None, "{text}");
        }
    }
}
