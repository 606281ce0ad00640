//! `migrate follow`, `migrate status` and `migrate promote`. The other commands are in `switch` and `guide`.

pub(crate) mod commands;
mod connect;
pub(super) mod guide;
mod source;
pub(super) mod switch;

use std::convert::Infallible;
use std::time::Duration;

use jiff::Timestamp;
use kvorum_core::transfer::migration::{MigrationPhase, MigrationStatus};
use kvorum_core::transfer::next_step::NextStep;
use kvorum_core::transfer::switch::SwitchMode;
use kvorum_core::transfer::{FailureReason, TransferError};
use kvorum_migrate::{self as migrate, FollowOptions, Migration};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use self::connect::{read_clients, read_migration};
use crate::base::fail::Failure;
use crate::base::flags::Flags;
use crate::base::interrupt::Interrupt;
use crate::base::session::Session;
use crate::base::stderr::{log_line, say};
use crate::base::stdout::print;
use crate::kvorum::transfer;

const LOG_INTERVAL_MIN: Duration = Duration::from_millis(500);
const LOG_INTERVAL_MAX: Duration = Duration::from_secs(10);

pub(super) async fn follow(mut session: Session) -> Result<(), Failure> {
    let (migration, flags) = (read_migration(&mut session), &session.flags);
    let options = FollowOptions {
        restart: flags.bool("restart"),
        allow_reads: flags.bool("allow-reads"),
        standby: flags.bool("standby"),
    };
    let mut interrupt = transfer::begin(flags.text("result-file"))?;
    let work = async {
        let migration = migration?;
        let (report, latest) = watch::channel(MigrationStatus::default());
        transfer::serve_status(flags.text("status-listen"), move || latest.borrow().clone()).await?;
        tokio::select! {
            result = follow_across_password_change(&session, migration, options, &report, &mut interrupt) => result,
            never = log_progress(report.subscribe()) => match never {},
        }
    };
    print_status(&session, transfer::report(flags.text("result-file"), work.await)?)
}

/// A follower that copies its own new password into the target ends the validity of the old one there.
async fn follow_across_password_change(
    session: &Session,
    mut migration: Migration,
    mut options: FollowOptions,
    report: &watch::Sender<MigrationStatus>,
    interrupt: &mut Interrupt,
) -> Result<MigrationStatus, TransferError> {
    let mut renewed = source::target_with_new_password(session)?;
    loop {
        let result = migration.follow_until(options, report, interrupt.wait()).await;
        let is_denied =
            result.as_ref().is_err_and(|error| error.reason == FailureReason::ClusterAccessDenied);
        // Only a target that has proved to be the source's copy gets the source's password.
        let has_followed = report.borrow().phase != MigrationPhase::Pending;
        let Some(target) = renewed.take().filter(|_| is_denied && has_followed) else { return result };
        let note = "the target has copied the source's password; give the new one to --user from now on";
        say(&log_line("info", note, &[]));
        (migration.target, options.restart) = (target, false);
    }
}

pub(super) async fn promote(mut session: Session) -> Result<(), Failure> {
    let (migration, flags) = (read_migration(&mut session), &session.flags);
    let work = async {
        let migration = migration?;
        if !flags.bool("fence") && !migration.is_forwarding().await? {
            return migration.promote(flags.duration("quiet-period")).await;
        }
        let options = switch::read_options(flags)?;
        say(&log_line("warn", switch::FENCE_NOTICE, &[]));
        migration.promote_fenced(options).await
    };
    run_step(&session, work).await
}

/// Runs a command that changes the state of a migration, and reports its result.
async fn run_step(
    session: &Session,
    work: impl Future<Output = Result<MigrationStatus, TransferError>>,
) -> Result<(), Failure> {
    print_status(session, perform(session, work).await?)
}

/// Runs `work` unless `--start-before` has passed, and writes the result file.
async fn perform(
    session: &Session,
    work: impl Future<Output = Result<MigrationStatus, TransferError>>,
) -> Result<MigrationStatus, Failure> {
    let work = async {
        crate::kvorum::first_contact::wait(session).await;
        if let Some(deadline) = session.flags.non_empty("start-before") {
            check_deadline(deadline, Timestamp::now())?;
        }
        work.await
    };
    transfer::run(session.flags.text("result-file"), work).await
}

pub(super) async fn status(mut session: Session) -> Result<(), Failure> {
    let (target, source) = read_clients(&mut session)?;
    let mut status = migrate::status(&target, source.as_ref()).await.map_err(Failure::failed)?;
    if status.error.is_none() {
        status.error = migrate::find_forwarding_problem(&target, &status).await;
    }
    print_status(&session, status)
}

fn check_deadline(text: &str, now: Timestamp) -> Result<(), TransferError> {
    match crate::base::time::parse(text, now) {
        Ok(deadline) if now <= deadline => Ok(()),
        Ok(deadline) => Err(FailureReason::PromotionRefused.error(format!(
            "promotion refused: the request expired at {deadline}; stop all writers and promote again"
        ))),
        Err(_) => Err(FailureReason::InvalidArgument.error(format!(
            "--start-before={text:?} is not a time; use RFC 3339, such as 2026-01-31T12:00:00Z"
        ))),
    }
}

/// Logs the status if its phase, mode or error changes, and otherwise at a fixed interval.
async fn log_progress(mut updates: watch::Receiver<MigrationStatus>) -> Infallible {
    let mut logged = MigrationStatus::default();
    loop {
        let mode = |status: &MigrationStatus| status.switch.as_ref().map(|switch| switch.mode);
        let has_changed = |status: &MigrationStatus| {
            status.phase != logged.phase
                || status.error != logged.error
                || mode(status) != mode(&logged)
                || status.is_spare != logged.is_spare
        };
        drop(timeout(LOG_INTERVAL_MAX, updates.wait_for(has_changed)).await);
        logged = without_old_abort(updates.borrow().clone(), &logged);
        let fields = fields(&logged);
        let fields: Vec<_> = fields.iter().map(|(name, value)| (*name, value.as_str())).collect();
        say(&log_line(if logged.error.is_some() { "warn" } else { "info" }, "migration status", &fields));
        sleep(LOG_INTERVAL_MIN).await;
    }
}

/// The target keeps the cause of an abort until its mode changes again. The log has it only when it happens.
fn without_old_abort(mut status: MigrationStatus, previous: &MigrationStatus) -> MigrationStatus {
    if let Some(switch) = &mut status.switch
        && switch.mode != SwitchMode::Finished
        && previous.switch.as_ref().is_none_or(|before| before.epoch == switch.epoch)
    {
        switch.message = None;
    }
    status
}

fn command_line(flags: &Flags, verb: &str, arguments: &str) -> String {
    let is_plain = |path: &str| path.chars().all(|char| char.is_alphanumeric() || "/._-".contains(char));
    let file = match flags.non_empty("config-file") {
        Some(path) if is_plain(path) => format!(" --config-file={path}"),
        Some(path) => format!(" --config-file='{}'", path.replace('\'', r"'\''")),
        None => String::new(),
    };
    format!("kvorumctl migrate {verb}{file} {arguments}").trim_end().to_owned()
}

/// `command` returns the command line for a verb of `migrate` and its flags.
pub(crate) fn next_step(status: &MigrationStatus, command: impl Fn(&str, &str) -> String) -> Option<String> {
    let (step, follow) = (NextStep::of(status.phase, status.switch.as_ref()), command("follow", ""));
    let text = step.describe(command)?;
    Some(match (step, status.switch.as_ref().and_then(|switch| switch.has_follower)) {
        (NextStep::Returned, _) => text,
        (_, Some(false)) => format!("no follower reaches both clusters, so run `{follow}`; then {text}"),
        // A follower that has just died still counts as running.
        (NextStep::ReturnOrFinish, _) => {
            format!("keep `{follow}` running, or the source falls behind; {text}")
        }
        _ => text,
    })
}

fn print_status(session: &Session, mut status: MigrationStatus) -> Result<(), Failure> {
    if status.phase != MigrationPhase::Unknown {
        status.next_step =
            next_step(&status, |verb, arguments| command_line(&session.flags, verb, arguments));
    }
    if session.flags.text("write-out") == "json" {
        return print(serde_json::to_string(&status).map_err(Failure::failed)? + "\n");
    }
    print(fields(&status).iter().map(|(name, value)| format!("{name}: {value}\n")).collect::<String>())
}

fn fields(status: &MigrationStatus) -> Vec<(&'static str, String)> {
    let fields = [
        ("phase", Some(format!("{:?}", status.phase))),
        ("progress", status.progress_percent.map(|percent| format!("{percent}%"))),
        ("revision", Some(status.revision.to_string())),
        ("source-cluster-id", status.source_cluster_id.clone()),
        ("source-revision", status.source_revision.map(|revision| revision.to_string())),
        ("lag-revisions", status.lag_revisions.map(|lag| lag.to_string())),
        ("lag-seconds", status.lag_seconds.map(|lag| lag.to_string())),
        ("spare", status.is_spare.then(|| "true".to_owned())),
        ("error", status.error.clone()),
    ];
    let switch = status.switch.iter().flat_map(switch::fields);
    let next = [("next-step", status.next_step.clone())];
    fields.into_iter().chain(switch).chain(next).filter_map(|(name, value)| Some((name, value?))).collect()
}

#[cfg(test)]
mod tests {
    use kvorum_core::transfer::switch::SwitchStatus;

    use super::*;

    #[test]
    fn an_abort_is_logged_only_when_it_happens() {
        let at = |mode: SwitchMode, epoch: u64| MigrationStatus {
            switch: Some(SwitchStatus { mode, epoch, message: Some("cause".into()), ..Default::default() }),
            ..Default::default()
        };
        let is_logged = |mode: SwitchMode, previous: MigrationStatus| {
            without_old_abort(at(mode, 3), &previous).switch.unwrap().message.is_some()
        };
        assert!(is_logged(SwitchMode::Forwarding, at(SwitchMode::Switching, 2)));
        assert!(!is_logged(SwitchMode::Forwarding, at(SwitchMode::Forwarding, 3)));
        assert!(!is_logged(SwitchMode::Forwarding, MigrationStatus::default()));
        assert!(is_logged(SwitchMode::Finished, MigrationStatus::default()));
    }
}
