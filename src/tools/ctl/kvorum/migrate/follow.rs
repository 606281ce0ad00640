//! `migrate follow` and `migrate status`.

use std::convert::Infallible;
use std::time::Duration;

use kvorum_core::transfer::migration::{MigrationPhase, MigrationStatus};
use kvorum_core::transfer::switch::SwitchMode;
use kvorum_core::transfer::{FailureReason, TransferError};
use kvorum_migrate::{self as migrate, FollowOptions, Migration};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use super::connect::{TransferOptions, read_clients, read_migration};
use super::output::{fields, print_status};
use super::source::{self, SYNOPSIS, SourceOptions};
use crate::base::command::{Command, online, online_with};
use crate::base::fail::Failure;
use crate::base::interrupt::Interrupt;
use crate::base::options::{OTHER, flags_of};
use crate::base::session::Session;
use crate::base::stderr::{log_line, say};
use crate::kvorum::transfer;

const LOG_INTERVAL_MIN: Duration = Duration::from_millis(500);
const LOG_INTERVAL_MAX: Duration = Duration::from_secs(10);

pub(super) fn commands() -> [Command; 2] {
    let follow = online_with("follow", "Copies a running etcd and follows it until promotion", follow)
        .flags(flags_of::<SourceOptions>())
        .flags(flags_of::<TransferOptions>())
        .exact();
    let status = online("status", "Shows the phase, and the lag if a source is given", status)
        .flags(flags_of::<SourceOptions>());
    [Command { synopsis: SYNOPSIS, ..follow }, status]
}

#[derive(clap::Args)]
#[command(next_help_heading = "Copy")]
struct Options {
    /// Also copy users, roles and lease TTLs, so that the target can fail over
    #[arg(long)]
    standby: bool,
    /// Discard the data copied so far, even if it came from another source
    #[arg(long)]
    restart: bool,
    /// Serve reads before promotion even if the source is protected, without its permissions
    #[arg(long)]
    allow_reads: bool,
    /// IP address and port that serve the status as JSON at /status
    #[arg(long, default_value = "", help_heading = OTHER)]
    status_listen: String,
}

async fn follow(mut session: Session, options: Options) -> Result<(), Failure> {
    let migration = read_migration(&mut session);
    let Options { standby, restart, allow_reads, status_listen } = options;
    let options = FollowOptions { restart, allow_reads, standby };
    let result_file = session.options::<TransferOptions>().result_file;
    let mut interrupt = transfer::begin(&result_file)?;
    let work = async {
        let migration = migration?;
        let (report, latest) = watch::channel(MigrationStatus::default());
        transfer::serve_status(&status_listen, move || latest.borrow().clone()).await?;
        tokio::select! {
            result = follow_across_password_change(&session, migration, options, &report, &mut interrupt) => result,
            never = log_progress(report.subscribe()) => match never {},
        }
    };
    print_status(&session, transfer::report(&result_file, work.await)?)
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

async fn status(mut session: Session) -> Result<(), Failure> {
    let (target, source) = read_clients(&mut session)?;
    let mut status = migrate::status(&target, source.as_ref()).await.map_err(Failure::failed)?;
    if status.error.is_none() {
        status.error = migrate::find_forwarding_problem(&target, &status).await;
    }
    print_status(&session, status)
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
