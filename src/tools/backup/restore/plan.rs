//! Chooses the base backup and the segments for a recovery target.

use std::fmt;

use jiff::Timestamp;
use kvorum_core::transfer::{FailureReason as Reason, TransferError, Window};

use crate::Result;
use crate::archive::segment::Record;
use crate::catalog::{Backup, Catalog, Span};
use crate::layout::{Manifest, SegmentName};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Target {
    /// The latest recoverable point or, if a backup is named, that backup alone.
    Latest,
    Revision(i64),
    Time(Timestamp),
}

impl Target {
    pub(crate) fn includes(self, record: &Record) -> bool {
        match self {
            Target::Latest => true,
            Target::Revision(revision) => record.revision <= revision,
            Target::Time(time) => record.time() <= time,
        }
    }

    fn is_within(self, window: &Window) -> bool {
        match self {
            Target::Latest => true,
            Target::Revision(revision) => (window.start_revision..=window.end_revision).contains(&revision),
            Target::Time(time) => (window.start_time..=window.end_time).contains(&time),
        }
    }

    fn is_reached(self, revision: i64, time: Timestamp) -> bool {
        match self {
            Target::Latest => false,
            Target::Revision(target) => revision >= target,
            Target::Time(target) => time >= target,
        }
    }

    fn is_exactly(self, backup: &Manifest) -> bool {
        self == Target::Time(backup.info.time)
            || (self == Target::Revision(backup.info.revision) && backup.min_revision == backup.info.revision)
    }
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Target::Latest => f.write_str("the latest point"),
            Target::Revision(revision) => write!(f, "revision {revision}"),
            Target::Time(time) => write!(f, "time {time}"),
        }
    }
}

#[derive(Debug, PartialEq)]
pub(crate) struct Plan {
    pub base: Manifest,
    pub chain: String,
    /// In order and without gaps. They may overlap each other and the base, and go beyond the target.
    pub segments: Vec<SegmentName>,
}

impl Plan {
    fn backup_only(backup: &Backup) -> Plan {
        Plan { base: backup.manifest.clone(), chain: String::new(), segments: Vec::new() }
    }

    fn replay(base: &Backup, span: Span<'_>, target: Target) -> Plan {
        let (mut revision, mut time) = (base.manifest.min_revision, base.info().time);
        let mut segments = Vec::new();
        for segment in &span.chain.segments {
            if segment.after > revision || target.is_reached(revision, time) {
                break;
            }
            if segment.last > revision {
                segments.push(*segment);
                (revision, time) = (segment.last, segment.time);
            }
        }
        Plan { base: base.manifest.clone(), chain: span.chain.id.clone(), segments }
    }
}

/// If several histories contain the target, the newest is used unless `name` selects a base.
pub(crate) fn choose(catalog: &Catalog, name: Option<&str>, target: Target) -> Result<Plan> {
    let named = name.map(|name| catalog.backup(Some(name))).transpose()?;
    let spans = catalog.spans();
    let replay = spans.iter().rev().find_map(|&span| {
        let base = match named {
            Some(base) => span.window_from(base).filter(|window| target.is_within(window)).map(|_| base),
            None => catalog.bases(span).rfind(|(_, window)| target.is_within(window)).map(|(base, _)| base),
        };
        base.map(|base| (base, span))
    });
    let backup = match (named, target) {
        (Some(backup), Target::Latest) => return Ok(Plan::backup_only(backup)),
        (Some(backup), _) => Some(backup).filter(|backup| target.is_exactly(&backup.manifest)),
        (None, Target::Latest) => catalog.backups.last(),
        (None, _) => catalog.backups.iter().rfind(|backup| target.is_exactly(&backup.manifest)),
    };
    let (plan, revision, time) = match (replay, backup) {
        (Some((base, span)), _) if backup.is_none_or(|backup| backup.info().time <= span.end_time) => {
            (Plan::replay(base, span, target), span.last, span.end_time)
        }
        (_, Some(backup)) => (Plan::backup_only(backup), backup.info().revision, backup.info().time),
        (_, None) => {
            catalog.backup(name)?;
            return Err(outside_window(catalog, name, target));
        }
    };
    if target == Target::Latest {
        catalog.check_readable_after(time)?;
        if let Some(span) =
            spans.iter().find(|span| span.after > revision && span.shares_history(&plan.base.info))
        {
            return Err(Reason::BackupCorrupt.error(format!(
                "chain {} lacks revisions {} to {}; restore to revision {revision} to accept the loss of later writes",
                span.chain.id,
                revision + 1,
                span.after
            )));
        }
    }
    Ok(plan)
}

fn outside_window(catalog: &Catalog, name: Option<&str>, target: Target) -> TransferError {
    let describe = |(_, Window { start_revision, end_revision, start_time, end_time })| {
        format!("revisions {start_revision} to {end_revision} ({start_time} to {end_time})")
    };
    let windows: Vec<_> = catalog.windows().into_iter().rev().take(5).map(describe).collect();
    let base = name.map(|name| format!(" of backup {name}")).unwrap_or_default();
    let advice = if windows.is_empty() {
        "the store has no usable archive, so restore a backup without a target".to_owned()
    } else {
        format!("the store has {}", windows.join(", "))
    };
    Reason::TargetOutsideWindow.error(format!("{target} is outside the recoverable window{base}; {advice}"))
}
