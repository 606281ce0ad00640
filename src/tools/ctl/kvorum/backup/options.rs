//! The flags that several `backup` commands share, and their validation.

use std::fmt::Display;
use std::num::NonZeroUsize;
use std::time::Duration;

use kvorum_backup::{Retention, Role, Selection, Target};
use kvorum_core::transfer::{FailureReason, TransferError, check_name};
use kvorum_core::units::describe_ambiguous_minutes;

use crate::base::flags::parse_duration;
use crate::base::options::{Revision, Setting, Tracked, non_empty};
use crate::base::session::Session;
use crate::base::text::lossy;
use crate::base::time;

pub(super) type Result<T, E = TransferError> = std::result::Result<T, E>;

/// The heading of the flags that choose what a command reads.
pub(super) const SELECTION: &str = "Selection";
/// The heading of the flags that let a refused command go on.
pub(super) const RISKS: &str = "Risks";

/// The help of `--accept` for the risks of a restore.
pub(super) const RESTORE_RISKS: &str = "OldAccess: use the users and roles of the base backup. LostAccessChanges: go on \
    without their last changes. OpenAccess: leave authentication disabled. LostLimits: go on without tenant limits. \
    WithheldObjects: skip denied or cold objects";

pub(super) fn invalid(message: impl Display) -> TransferError {
    FailureReason::InvalidArgument.error(message)
}

pub(super) fn out_of_range(flag: &str, value: impl Display, advice: &str) -> TransferError {
    invalid(format!("--{flag}={value}: use {advice}"))
}

pub(super) fn required<'a>(flag: &str, value: &'a Option<String>) -> Result<&'a str> {
    non_empty(value).ok_or_else(|| invalid(format!("--{flag} is required")))
}

/// An empty value is an error, so that an unset shell variable does not select the default.
pub(super) fn name(flag: &str, value: &Option<String>) -> Result<Option<String>> {
    if let Some(name) = value {
        check_name(name).map_err(|problem| invalid(format!("--{flag}: {problem}")))?;
    }
    Ok(value.clone())
}

pub(super) fn name_arg(session: &Session) -> Option<String> {
    session.args().first().map(|name| lossy(name))
}

/// Returns the backup that the argument or `--backup` names.
pub(super) fn backup_name(session: &Session, flag: &Option<String>) -> Result<Option<String>> {
    match (name_arg(session), name("backup", flag)?) {
        (Some(_), Some(_)) => Err(invalid("set only one of the argument NAME and --backup")),
        (argument, flag) => Ok(argument.or(flag)),
    }
}

pub(super) fn required_schedule(schedule: &Option<String>) -> Result<String> {
    name("schedule", schedule)?.ok_or_else(|| invalid("--schedule is required for retention and archiving"))
}

pub(crate) fn check_history(id: &Option<String>) -> Result<Option<String>> {
    let Some(id) = id else { return Ok(None) };
    if id.len() != 16 || !id.bytes().all(|byte| byte.is_ascii_hexdigit()) {
        return Err(out_of_range(
            "history",
            id,
            "the 16 hexadecimal digits that `kvorumctl backup list` shows",
        ));
    }
    Ok(Some(id.to_ascii_lowercase()))
}

#[derive(clap::Args)]
#[command(next_help_heading = SELECTION)]
pub(crate) struct Scope {
    /// Consider only the backups and archive of this schedule
    #[arg(long)]
    pub schedule: Option<String>,
    /// Consider only this history, if the store has data of several clusters
    #[arg(long)]
    pub history: Option<String>,
}

impl Scope {
    /// Selects `backup`, or else the latest point.
    pub(crate) fn select(&self, backup: Option<String>) -> Result<Selection> {
        Ok(Selection {
            backup,
            history: check_history(&self.history)?,
            schedule: name("schedule", &self.schedule)?,
            target: Target::Latest,
            place: super::variables::target_place(),
        })
    }
}

/// The point that `restore` and `verify` read.
#[derive(clap::Args)]
#[command(next_help_heading = SELECTION)]
pub(super) struct PointOptions {
    /// Recover up to this time, such as 10m (ago) or 2026-03-01T14:30:00Z
    #[arg(long)]
    to_time: Option<String>,
    /// Recover up to and including this revision
    #[arg(long)]
    to_revision: Option<Revision>,
    /// Same as the argument NAME (default: the latest recoverable point)
    #[arg(long, value_name = "NAME")]
    backup: Option<String>,
    #[command(flatten)]
    scope: Scope,
}

impl PointOptions {
    pub(super) fn select(&self, session: &Session) -> Result<Selection> {
        let backup = backup_name(session, &self.backup)?;
        let target = match (self.to_revision, &self.to_time) {
            (None, None) => Target::Latest,
            (Some(_), Some(_)) => return Err(invalid("set only one of --to-revision and --to-time")),
            (Some(Revision(revision @ 1..)), None) => Target::Revision(revision),
            (Some(Revision(revision)), None) => {
                return Err(out_of_range("to-revision", revision, "1 or more"));
            }
            (None, Some(text)) => Target::Time(time::read_target(text).map_err(invalid)?),
        };
        Ok(Selection { target, ..self.scope.select(backup)? })
    }

    /// Returns the first of these flags that is set.
    pub(super) fn find_given(&self) -> Option<&'static str> {
        let flags = [
            ("--backup", self.backup.is_some()),
            ("--history", self.scope.history.is_some()),
            ("--schedule", self.scope.schedule.is_some()),
            ("--to-revision", self.to_revision.is_some()),
            ("--to-time", self.to_time.is_some()),
        ];
        flags.into_iter().find(|(_, is_given)| *is_given).map(|(flag, _)| flag)
    }
}

#[derive(clap::Args)]
#[command(next_help_heading = "Role of the cluster")]
pub(super) struct RoleOptions {
    /// The cluster replaces its source, so later restores choose its backups
    #[arg(long)]
    replace: bool,
    /// The cluster is a copy, so later restores keep choosing its source's backups
    #[arg(long)]
    copy: bool,
}

impl RoleOptions {
    pub(super) fn read(&self) -> Result<Option<Role>> {
        match (self.replace, self.copy) {
            (true, true) => Err(invalid("set only one of --replace and --copy")),
            (true, false) => Ok(Some(Role::Replacement)),
            (false, is_copy) => Ok(is_copy.then_some(Role::Copy)),
        }
    }
}

#[derive(clap::Args)]
#[command(next_help_heading = "Retention")]
pub(super) struct RetentionOptions {
    /// Prune the schedule, but keep this many backups
    #[arg(long)]
    keep_last: Option<i64>,
    /// Prune the schedule, but keep what restores this period, such as 7d or 6mo
    #[arg(long, value_parser = Tracked(parse_duration))]
    keep_within: Option<Setting<Duration>>,
}

impl RetentionOptions {
    pub(super) fn read(&self, schedule: &Option<String>) -> Result<Option<Retention>> {
        if self.keep_last.is_none() && self.keep_within.is_none() {
            return Ok(None);
        }
        let count = self.keep_last.unwrap_or(1);
        let keep_last = usize::try_from(count).ok().and_then(NonZeroUsize::new);
        let keep_last = keep_last.ok_or_else(|| out_of_range("keep-last", count, "1 or more"))?;
        let keep_within = match self.keep_within.as_ref().map(|period| period.value) {
            Some(Duration::ZERO) => return Err(invalid("--keep-within must be positive, such as 7d")),
            period => period.unwrap_or_default(),
        };
        Ok(Some(Retention { schedule: required_schedule(schedule)?, keep_last, keep_within }))
    }

    /// Fails if `--keep-within` may mean months. Such a retention must delete nothing.
    pub(super) fn check_unit(&self) -> Result<()> {
        let Some(Setting { given: Some(typed), .. }) = &self.keep_within else { return Ok(()) };
        let Some(problem) = describe_ambiguous_minutes("--keep-within", typed) else { return Ok(()) };
        let minutes = format!("{}in", typed.trim());
        let months = format!("{}o", typed.trim());
        Err(invalid(format!("nothing was pruned, because {problem}. For minutes, use {minutes}"))
            .answered_by(format!("--keep-within={months}"))
            .answered_by(format!("--keep-within={minutes}")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tree::tests::session;

    #[test]
    fn a_backup_is_named_by_an_argument_or_a_flag() {
        for words in ["a", "--backup=a"] {
            let session = session(&format!("backup verify {words}"));
            let selection = session.options::<PointOptions>().select(&session).unwrap();
            assert_eq!(selection.backup.as_deref(), Some("a"));
        }
    }

    #[test]
    fn retention_needs_a_schedule_and_positive_limits() {
        let parse = |flags: &str, schedule: Option<&str>| {
            session(&format!("backup save {flags}"))
                .options::<RetentionOptions>()
                .read(&schedule.map(str::to_owned))
        };
        assert!(parse("--keep-last=2", None).is_err());
        for flags in ["--keep-last=0", "--keep-within=-1h"] {
            assert!(parse(flags, Some("s")).is_err(), "{flags}");
        }
        assert!(parse("", Some("s")).unwrap().is_none());
        assert_eq!(parse("--keep-within=1h", Some("s")).unwrap().unwrap().keep_last.get(), 1);
    }
}
