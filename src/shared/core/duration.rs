//! Durations as Go's flags write them: `1h30m`, `250ms`, `-1.5s`.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

/// A signed number of nanoseconds, read and printed in Go's notation.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct GoDuration {
    pub nanos: i64,
}

const UNITS: [(&str, f64); 8] =
    [("ns", 1.0), ("us", 1e3), ("µs", 1e3), ("μs", 1e3), ("ms", 1e6), ("s", 1e9), ("m", 60e9), ("h", 3600e9)];

impl GoDuration {
    /// None: negative or zero.
    pub fn positive(self) -> Option<Duration> {
        u64::try_from(self.nanos).ok().filter(|nanos| *nanos > 0).map(Duration::from_nanos)
    }

    /// Returns `None` if the text is invalid or overflows. [`str::parse`] also returns the reason.
    pub fn parse(text: &str) -> Option<GoDuration> {
        text.parse().ok()
    }

    /// Parses Go's notation after optional days of 24 hours, as in `1d12h`.
    pub fn parse_with_days(text: &str) -> Result<GoDuration, String> {
        let invalid = || "expected a duration of at most 290 years, such as 90s, 1h30m or 7d".to_owned();
        let nanos = |text: &str| GoDuration::parse(text).map(|duration| duration.nanos);
        let is_number = |text: &str| text.bytes().all(|byte| byte.is_ascii_digit() || byte == b'.');
        let total = match text.split_once('d') {
            None => nanos(text),
            Some((days, rest)) if is_number(days) && !rest.starts_with(['-', '+']) => {
                let days = nanos(&format!("{days}h")).and_then(|hours| hours.checked_mul(24));
                let rest = if rest.is_empty() { Some(0) } else { nanos(rest) };
                days.zip(rest).and_then(|(days, rest)| days.checked_add(rest))
            }
            Some(_) => None,
        };
        total.map(|nanos| GoDuration { nanos }).ok_or_else(invalid)
    }

    /// Rewrites whole days as hours for a flag that takes no days. Any other text is returned unchanged.
    pub fn days_to_hours(text: &str) -> String {
        match text.split_once('d').map(|(days, rest)| (days.parse::<u32>(), rest)) {
            Some((Ok(days), "")) => format!("{}h", u64::from(days) * 24),
            Some((Ok(_), _)) => {
                GoDuration::parse_with_days(text).map_or_else(|_| text.to_owned(), |total| total.to_string())
            }
            _ => text.to_owned(),
        }
    }
}

impl FromStr for GoDuration {
    /// The error text of Go's `time.ParseDuration`.
    type Err = String;

    fn from_str(text: &str) -> Result<GoDuration, String> {
        let invalid = || format!("time: invalid duration {text:?}");
        let mut rest = text.strip_prefix(['-', '+']).unwrap_or(text);
        match rest {
            "0" => return Ok(GoDuration { nanos: 0 }),
            "" => return Err(invalid()),
            _ => {}
        }
        let is_numeric = |c: char| c.is_ascii_digit() || c == '.';
        let mut nanos = 0_i64;
        while !rest.is_empty() {
            let (number, after) = rest.split_at(rest.find(|c| !is_numeric(c)).unwrap_or(rest.len()));
            let (unit, after) = after.split_at(after.find(is_numeric).unwrap_or(after.len()));
            let scale = match UNITS.iter().find(|(name, _)| *name == unit) {
                _ if matches!(number, "" | ".") => return Err(invalid()),
                Some((_, scale)) => *scale,
                None if unit.is_empty() => return Err(format!("time: missing unit in duration {text:?}")),
                None => return Err(format!("time: unknown unit {unit:?} in duration {text:?}")),
            };
            nanos = scaled(number, scale).and_then(|part| nanos.checked_add(part)).ok_or_else(invalid)?;
            rest = after;
        }
        Ok(GoDuration { nanos: if text.starts_with('-') { -nanos } else { nanos } })
    }
}

/// Multiplies a decimal number by `scale`, rounding down.
fn scaled(number: &str, scale: f64) -> Option<i64> {
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    if fraction.contains('.') {
        return None;
    }
    let whole: i64 = if whole.is_empty() { 0 } else { whole.parse().ok()? };
    // Later digits are below a nanosecond. Integer arithmetic keeps `1.001s` exact.
    let fraction = &fraction[..fraction.len().min(18)];
    let part: i128 = if fraction.is_empty() { 0 } else { fraction.parse().ok()? };
    let part = part * scale as i128 / 10_i128.pow(fraction.len() as u32);
    whole.checked_mul(scale as i64)?.checked_add(part as i64)
}

impl From<Duration> for GoDuration {
    fn from(duration: Duration) -> Self {
        GoDuration { nanos: i64::try_from(duration.as_nanos()).unwrap_or(i64::MAX) }
    }
}

impl fmt::Display for GoDuration {
    /// As Go prints it: `1h0m0s`, `1.5s`, `100ms`, `0s`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let sign = if self.nanos < 0 { "-" } else { "" };
        let nanos = self.nanos.unsigned_abs();
        match nanos {
            0 => write!(f, "0s"),
            1..1_000 => write!(f, "{sign}{nanos}ns"),
            1_000..1_000_000 => write!(f, "{sign}{}µs", decimal(nanos, 1_000)),
            1_000_000..1_000_000_000 => write!(f, "{sign}{}ms", decimal(nanos, 1_000_000)),
            _ => {
                let (minutes, rest) = (nanos / 60_000_000_000, nanos % 60_000_000_000);
                let seconds = decimal(rest, 1_000_000_000);
                match (minutes / 60, minutes % 60) {
                    (0, 0) => write!(f, "{sign}{seconds}s"),
                    (0, minutes) => write!(f, "{sign}{minutes}m{seconds}s"),
                    (hours, minutes) => write!(f, "{sign}{hours}h{minutes}m{seconds}s"),
                }
            }
        }
    }
}

/// `nanos / unit` without trailing zeros.
fn decimal(nanos: u64, unit: u64) -> String {
    let digits = unit.ilog10() as usize;
    let fraction = format!("{:0digits$}", nanos % unit);
    match fraction.trim_end_matches('0') {
        "" => (nanos / unit).to_string(),
        fraction => format!("{}.{fraction}", nanos / unit),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_are_gos() {
        for (text, nanos, shown) in [
            ("1h30m", 5_400_000_000_000, "1h30m0s"),
            ("250ms", 250_000_000, "250ms"),
            ("1.5s", 1_500_000_000, "1.5s"),
            ("-2m", -120_000_000_000, "-2m0s"),
            ("0", 0, "0s"),
            ("10µs", 10_000, "10µs"),
            ("1ns", 1, "1ns"),
        ] {
            let duration = GoDuration::parse(text).expect(text);
            assert_eq!((duration.nanos, duration.to_string().as_str()), (nanos, shown), "{text}");
        }
        for text in ["", "5", "s", ".s", "1x", "1s ", "1..2s", "9999999999999999999h"] {
            assert_eq!(GoDuration::parse(text), None, "{text}");
        }
    }

    #[test]
    fn formatting_round_trips() {
        for text in ["0s", "7ns", "1.5µs", "301.443846ms", "-1.5s", "1m30s", "1h0m0s"] {
            assert_eq!(text.parse::<GoDuration>().unwrap().to_string(), text);
        }
    }

    #[test]
    fn errors_match_go() {
        for (text, expected) in [
            ("1", r#"time: missing unit in duration "1""#),
            ("x", r#"time: invalid duration "x""#),
            (".s", r#"time: invalid duration ".s""#),
            ("3000000h", r#"time: invalid duration "3000000h""#),
            ("5y", r#"time: unknown unit "y" in duration "5y""#),
        ] {
            assert_eq!(text.parse::<GoDuration>().unwrap_err(), expected);
        }
    }
}
