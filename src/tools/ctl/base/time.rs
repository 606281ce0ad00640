//! Parses times as people and programs write them. A time of day always needs a zone, because the reader of a UTC log
//! and the reader of a wall clock mean different instants by it.

use jiff::civil::{Date, DateTime, Time};
use jiff::fmt::strtime;
use jiff::tz::{AmbiguousOffset, Offset, TimeZone};
use jiff::{Span, Timestamp};
use kvorum_core::units::parse_span;

const FORMS: &str =
    "use an age such as 10m, or an RFC 3339 time with an offset, such as 2026-03-01T14:30:00Z";
/// The output of `date` in common locales, of `git log` and of Go's `log`, without the zone.
const LAYOUTS: [&str; 6] = [
    "%a %b %d %T %Y",
    "%a %b %d %I:%M:%S %p %Y",
    "%a %d %b %Y %T",
    "%a %d %b %T %Y",
    "%a %d %b %Y %I:%M:%S %p",
    "%Y/%m/%d %T%.f",
];
const CLOCKS: [&str; 4] = ["%T%.f", "%H:%M", "%I:%M:%S %p", "%I:%M %p"];

/// Parses an instant, or an age relative to `now`. The error says what to write instead.
pub(crate) fn parse(text: &str, now: Timestamp) -> Result<Timestamp, String> {
    parse_in(text, now, &TimeZone::system())
}

/// Parses the `--to-time` of a restore. Unless it is RFC 3339, prints the instant, which a rerun must use.
pub fn read_target(text: &str) -> Result<Timestamp, String> {
    let time = parse(text, Timestamp::now()).map_err(|problem| format!("--to-time={text:?}: {problem}"))?;
    if text.parse::<Timestamp>().is_err() {
        crate::base::stderr::say(&format!(
            "{text:?} means --to-time={time}. Use that if you repeat the command.\n"
        ));
    }
    Ok(time)
}

/// Returns whether the text means another instant on another day.
pub(crate) fn is_relative(text: &str) -> bool {
    parse(text, Timestamp::now()) != parse(text, Timestamp::UNIX_EPOCH)
}

fn parse_in(text: &str, now: Timestamp, local: &TimeZone) -> Result<Timestamp, String> {
    // `history` marks an upper bound with `<`.
    let text = text.trim().trim_start_matches('<');
    let instant = (text.parse().ok())
        .or_else(|| parse_epoch(text))
        .or_else(|| parse_age(&text.to_ascii_lowercase(), now))
        // The time in the name of a backup.
        .or_else(|| Offset::UTC.to_timestamp(DateTime::strptime("%Y%m%d-%H%M%S", text).ok()?).ok());
    if let Some(instant) = instant {
        return Ok(instant);
    }
    let spaced = separate_zone(text);
    let words = spaced.split([' ', ',']).filter(|word| !word.is_empty()).map(strip_utc);
    let (zones, rest): (Vec<&str>, Vec<&str>) = words.partition(|word| is_zone(word));
    // Go prints an offset and then an abbreviation.
    let name = zones.iter().find(|zone| zone.starts_with(['+', '-'])).or(zones.first()).copied();
    let zone = name.and_then(|name| find_zone(name, local));
    let today = zone.as_ref().unwrap_or(local).to_datetime(now).date();
    let civil = parse_civil(&rest.join(" "), today).ok_or(FORMS)?;
    let offsets = match zone.as_ref().unwrap_or(local).to_ambiguous_timestamp(civil).offset() {
        AmbiguousOffset::Unambiguous { offset } => vec![offset],
        AmbiguousOffset::Fold { before, after } => vec![before, after],
        AmbiguousOffset::Gap { .. } => Vec::new(),
    };
    let mut instants = Vec::from_iter(offsets.iter().filter_map(|offset| offset.to_timestamp(civil).ok()));
    // Several zones share an abbreviation such as CST, so only this machine's is understood.
    instants.retain(|time| zone.is_some() || name == Some(local.to_offset_info(*time).abbreviation()));
    let problem = match (&instants[..], name) {
        ([instant], _) => return Ok(*instant),
        (_, None) => {
            return Err(format!(
                "it has no time zone; add UTC or local, or use an RFC 3339 time with an offset, such as {civil}Z for UTC"
            ));
        }
        _ if zone.is_some() => "a change of the clocks skips or repeats it".to_owned(),
        (_, Some(name)) => format!("the zone {name} is unknown or ambiguous"),
    };
    // The user has named a zone, so an example in UTC would be another instant.
    Err(format!("{problem}; use an RFC 3339 time with that zone's offset: {civil}+HH:MM or {civil}-HH:MM"))
}

/// Parses a time without its zone. A time of day alone is on `today`.
fn parse_civil(text: &str, today: Date) -> Option<DateTime> {
    let parse_clock = |clock: &str| {
        // systemd puts the weekday before the date.
        DateTime::strptime(format!("%a %F {clock}"), text)
            .or_else(|_| DateTime::strptime(format!("%F {clock}"), text))
            .or_else(|_| Time::strptime(clock, text).map(|time| today.to_datetime(time)))
            .ok()
    };
    (text.parse::<DateTime>().ok())
        .or_else(|| LAYOUTS.iter().find_map(|layout| DateTime::strptime(layout, text).ok()))
        .or_else(|| CLOCKS.into_iter().find_map(parse_clock))
        .or_else(|| Some(today.to_datetime(text.parse::<Time>().ok().filter(|_| text.contains(':'))?)))
}

/// Without `@`, the number of digits gives the unit. A shorter number is more likely a revision or an age.
fn parse_epoch(text: &str) -> Option<Timestamp> {
    let number = text.strip_prefix('@').unwrap_or(text);
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    let places = match whole.trim_start_matches('0').len() {
        _ if !whole.bytes().chain(fraction.bytes()).all(|byte| byte.is_ascii_digit()) => return None,
        digits @ (10 | 13 | 16 | 19) => 19 - digits,
        1..10 if number != text => 9,
        _ => return None,
    };
    let nanos: i64 = format!("{whole}{fraction:0<places$.places$}").parse().ok()?;
    Timestamp::from_nanosecond(nanos.into()).ok()
}

fn parse_age(text: &str, now: Timestamp) -> Option<Timestamp> {
    let age: Span = match text.split_once(' ') {
        None if text == "now" => Span::new(),
        Some(("a" | "an", unit)) => parse_span(&format!("1 {unit}"))?,
        _ if text.contains('+') || !text.ends_with(char::is_alphabetic) => return None,
        _ => parse_span(text.strip_prefix("now-").unwrap_or(text))?,
    };
    Some(now.to_zoned(TimeZone::UTC).checked_sub(age.abs()).ok()?.timestamp())
}

/// Puts a space before a zone that is attached to the time of day.
fn separate_zone(text: &str) -> String {
    let clock = text.find(':').unwrap_or(text.len());
    let end = text[clock..].find(|char: char| !char.is_ascii_digit() && !":.".contains(char));
    let (time, zone) = text.split_at(end.map_or(text.len(), |end| clock + end));
    format!("{time} {}", zone.replace(['[', ']'], " "))
}

/// Reduces `UTC+1` to its offset, which is ahead of UTC. Only the `TZ` variable reverses the sign.
fn strip_utc(word: &str) -> &str {
    let offset = ["UTC", "utc", "GMT"].into_iter().find_map(|name| word.strip_prefix(name));
    offset.filter(|offset| offset.starts_with(['+', '-'])).unwrap_or(word)
}

fn is_zone(word: &str) -> bool {
    word.starts_with(['+', '-'])
        || matches!(word, "utc" | "local")
        || word.starts_with(char::is_alphabetic) && word.contains('/')
        || word.bytes().all(|byte| byte.is_ascii_uppercase()) && !matches!(word, "AM" | "PM")
}

fn find_zone(name: &str, local: &TimeZone) -> Option<TimeZone> {
    match name {
        "Z" | "UTC" | "utc" | "GMT" => Some(TimeZone::UTC),
        "local" => Some(local.clone()),
        _ if name.contains('/') => TimeZone::get(name).ok(),
        // jiff needs two digits for the hour.
        _ if matches!(name.as_bytes(), [b'+' | b'-', b'0'..=b'9'] | [b'+' | b'-', b'0'..=b'9', b':', ..]) => {
            find_zone(&format!("{}0{}", &name[..1], &name[1..]), local)
        }
        _ => ["%z", "%:::z"]
            .iter()
            .find_map(|form| strtime::parse(form, name).ok()?.offset())
            .map(TimeZone::fixed),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> Result<String, String> {
        let berlin = TimeZone::posix("CET-1CEST,M3.5.0,M10.5.0/3").unwrap();
        parse_in(text, "2026-03-01T14:40:00Z".parse().unwrap(), &berlin).map(|time| time.to_string())
    }

    #[test]
    fn every_common_form_gives_the_same_instant() {
        let forms = "10m|-10m|now-10m|10m ago|10 Minutes ago|9m60s|PT10M|@1772375400|1772375400.0|1772375400000|\
            0001772375400000000|<2026-03-01T14:30:00.000000Z|2026-03-01 14:30:00 UTC|2026-03-01 15:30 +01:00|\
            2026-03-01 09:30:00 -0500 EST|2026-03-01 15:30 local|14:30Z|16:30+02|15:30:00 CET|20260301-143000|\
            Sun Mar  1 15:30:00 CET 2026|Sun Mar  1 02:30:00 PM UTC 2026|Sun 01 Mar 2026 02:30:00 PM UTC|\
            Sun, 01 Mar 2026 14:30:00 +0000|Sun Mar 1 15:30:00 2026 +0100|2026/03/01 14:30:00 GMT|\
            2026-03-01 15:30 UTC+1|20:00 GMT+5:30|9:30 UTC-5|2026-03-01 9:30 -0500|2:30pm UTC|\
            2026-03-01 02:30 PM UTC|Sun 2026-03-01 14:30:00 UTC|60s9m";
        let wrong = forms.split('|').filter(|text| read(text).as_deref() != Ok("2026-03-01T14:30:00Z"));
        assert_eq!(Vec::from_iter(wrong), [""; 0]);
        assert_eq!(read("a day ago").unwrap(), "2026-02-28T14:40:00Z");
        assert_eq!(read("2026-10-25 02:30 CEST").unwrap(), "2026-10-25T00:30:00Z");
        assert_eq!(["10m", "14:30Z", "@1772375400"].map(is_relative), [true, true, false]);
    }

    #[test]
    fn an_unknown_zone_gets_no_example_that_means_another_instant() {
        let error = read("2026-03-01 09:30 EST").unwrap_err();
        assert!(error.split(' ').all(|word| read(word).is_err()), "{error}");
    }

    #[test]
    fn an_ambiguous_time_is_refused() {
        for (texts, problem) in [
            ("14:30|14:30:00|2026-03-01|2026-03-01T14:30:00", "no time zone"),
            ("2026-03-01 14:30 CST|14:30 CEST", "unknown or ambiguous"),
            ("2026-10-25 02:30 local|2026-03-29 02:30 local", "skips or repeats"),
            ("|10|812|@|+10m|in 10m|yesterday|01/03/2026 14:30 UTC|14:30 PM UTC|0|99999y|é:é", "an age"),
        ] {
            for text in texts.split('|') {
                assert!(read(text).is_err_and(|error| error.contains(problem)), "{text}: {:?}", read(text));
            }
        }
    }
}
