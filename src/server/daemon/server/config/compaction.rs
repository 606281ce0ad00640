//! Validates the auto-compaction flags.

use std::time::Duration;

use kvorum_core::duration::GoDuration;
use kvorum_core::units;
use kvorum_flags::Settings;

use super::AutoCompaction;

pub(super) fn min_retention(settings: &Settings) -> Result<Option<AutoCompaction>, String> {
    use AutoCompaction::{Periodic, Revision};
    const FLAG: &str = "kvorum-auto-compaction-min-retention";
    if !settings.is_set(FLAG) {
        return default_min_retention(settings);
    }
    let text = settings.text(FLAG);
    match (retention(settings, FLAG), retention(settings, "auto-compaction-retention")?) {
        (Ok(None), _) if !text.starts_with('-') => Ok(None),
        (Ok(Some(Periodic(floor))), Some(Periodic(usual))) if floor <= usual => Ok(Some(Periodic(floor))),
        (Ok(Some(Revision(floor))), Some(Revision(usual))) if floor <= usual => Ok(Some(Revision(floor))),
        _ => Err(format!(
            "--{FLAG}={text}: use a value from 0 to --auto-compaction-retention, which is {:?}",
            settings.text("auto-compaction-retention")
        )),
    }
}

/// The operator cannot know every way in which the retention is set, so this value need not agree with it.
fn default_min_retention(settings: &Settings) -> Result<Option<AutoCompaction>, String> {
    const FLAG: &str = "kvorum-default-compaction-min-retention";
    let text = settings.text(FLAG);
    let nanos = GoDuration::parse(&text).and_then(|period| u64::try_from(period.nanos).ok());
    let nanos = nanos.ok_or_else(|| format!("--{FLAG}={text}: use a duration such as 5m, or 0"))?;
    Ok((nanos > 0).then(|| AutoCompaction::Periodic(Duration::from_nanos(nanos))))
}

pub(super) fn retention(settings: &Settings, flag: &str) -> Result<Option<AutoCompaction>, String> {
    let mode = settings.text("auto-compaction-mode");
    let retention = match settings.text(flag) {
        text if text.is_empty() => "0".to_owned(),
        text => text,
    };
    let nanos = match (mode.as_str(), retention.parse::<i64>()) {
        ("periodic", Ok(hours)) if hours >= 0 => hours.saturating_mul(3_600_000_000_000),
        ("revision", Ok(revisions)) if revisions >= 0 => revisions,
        ("periodic" | "revision", _) => {
            let problem = format!("error parsing CompactionRetention: time: invalid duration {retention:?}");
            let period = units::parse_duration(&retention).ok().filter(|_| mode == "periodic");
            match (GoDuration::parse(&retention), period) {
                (Some(duration), _) => duration.nanos,
                (None, Some(period)) if flag.starts_with("kvorum-") => period.nanos,
                (None, Some(period)) => return Err(units::advise_go_syntax(&problem, period)),
                (None, None) if mode == "revision" => {
                    return Err(format!("{problem}; use a whole number of revisions, such as 10000"));
                }
                (None, None) => {
                    return Err(format!("{problem}; use a whole number of hours, or a duration such as 30m"));
                }
            }
        }
        ("", _) => return Err("undefined auto-compaction-mode".to_owned()),
        _ => return Err(format!("unknown auto-compaction-mode {mode:?}")),
    };
    Ok(match (mode.as_str(), u64::try_from(nanos)) {
        (_, Ok(0) | Err(_)) => None,
        ("revision", Ok(_)) => Some(AutoCompaction::Revision(nanos)),
        (_, Ok(nanos)) => Some(AutoCompaction::Periodic(Duration::from_nanos(nanos))),
    })
}
