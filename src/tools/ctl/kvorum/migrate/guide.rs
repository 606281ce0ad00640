//! `migrate check` and the guided `migrate switch`.

use std::time::Duration;

use kvorum_core::transfer::migration::MigrationStatus;
use kvorum_core::transfer::{FailureReason, TransferError};
use kvorum_migrate::{Console, Question};
use parking_lot::Mutex;
use tokio::sync::oneshot;

use super::connect::read_migration;
use super::output::{command_line, print_status};
use super::step::{perform, step};
use super::switch::{FENCE_NOTICE, read_options};
use crate::base::command::Command;
use crate::base::fail::{Exit, Failure};
use crate::base::flags::parse_duration;
use crate::base::screen::printable;
use crate::base::session::Session;
use crate::base::stderr::say;
use crate::base::stdout::print;
use crate::base::terminal;

/// With the rest of the status, this fits in a Pod's termination message.
const REPORT_BYTES_MAX: usize = 3000;

pub(super) fn commands() -> [Command; 2] {
    [
        step("check", "Reports what would go wrong in a switch, and changes nothing", check),
        step("switch", "Checks, copies, forwards, switches and keeps a way back", switch)
            .details("It asks before it locks or unlocks the source. After an interruption, run it again."),
    ]
}

#[derive(clap::Args)]
#[command(next_help_heading = "Check")]
struct CheckOptions {
    /// How long to look for direct writes
    #[arg(long, default_value = "5s", value_parser = parse_duration)]
    quiet_period: Duration,
    /// Succeed despite findings, and shorten them to fit a termination message
    #[arg(long)]
    report_only: bool,
}

async fn check(mut session: Session, options: CheckOptions) -> Result<(), Failure> {
    let migration = read_migration(&mut session);
    let work = async {
        let mut status = migration?.check(options.quiet_period).await?;
        if options.report_only {
            status.check.iter_mut().for_each(|report| report.shorten(REPORT_BYTES_MAX));
        }
        Ok(status)
    };
    let status = perform(&session, work).await?;
    let report = status.check.clone().unwrap_or_default();
    if session.write_out() == "json" {
        print_status(&session, status)?
    } else {
        print(String::from_iter(report.lines().map(|line| printable(&line) + "\n")))?
    }
    match report.findings.len() {
        count @ 1.. if !options.report_only => Err(Failure::failed(format!(
            "{count} {}; nothing was changed",
            if count == 1 { "finding" } else { "findings" }
        ))),
        _ => Ok(()),
    }
}

#[derive(clap::Args)]
#[command(next_help_heading = "Switch")]
struct SwitchOptions {
    /// Switch without asking, once all clients have moved
    #[arg(short, long)]
    yes: bool,
    /// Confirm that no client can reach the source after the switch
    #[arg(long)]
    clients_cut_off: bool,
    /// How long no client may use the source directly before the switch
    #[arg(long, default_value = "10s", value_parser = parse_duration)]
    quiet_period: Duration,
    /// Abort the switch if the source is locked for longer without a promotion
    #[arg(long, default_value = "5s", value_parser = parse_duration)]
    timeout: Duration,
}

async fn switch(mut session: Session, options: SwitchOptions) -> Result<(), Failure> {
    let migration = read_migration(&mut session);
    let console = Terminal { options: &options, shown: Mutex::default() };
    let work =
        async { migration?.guide(read_options(options.timeout, options.quiet_period)?, &console).await };
    let status: MigrationStatus = perform(&session, work).await.map_err(advise_resuming)?;
    if session.write_out() == "json" {
        return print_status(&session, status);
    }
    let [back, finish, follow] = ["return", "finish", "follow"].map(|verb| command_line(&session, verb, ""));
    print(format!(
        "Go back with `{back}`, or end the migration with `{finish}`.\nThe target is the primary, and the source has \
         revision {}. Keep `{follow}` running, so that the source stays current.\n",
        status.source_revision.unwrap_or_default()
    ))
}

fn advise_resuming(failure: Failure) -> Failure {
    if !matches!(failure.exit, Exit::Interrupted) {
        return failure;
    }
    let advice = "the completed steps stay in force; repeat this command to continue";
    Failure::new(failure.exit, format!("{}; {advice}", failure.message()))
}

struct Terminal<'a> {
    options: &'a SwitchOptions,
    /// The last line.
    shown: Mutex<String>,
}

impl Console for Terminal<'_> {
    fn say(&self, text: &str) {
        if std::mem::replace(&mut *self.shown.lock(), text.to_owned()) != text {
            text.lines().for_each(|line| say(&(printable(line) + "\n")));
        }
    }

    async fn ask(&self, question: Question) -> Result<(), TransferError> {
        let (is_confirmed, flag, text, state) = match question {
            Question::Switch => (
                self.options.yes,
                "yes",
                format!("Switch now? Note that {FENCE_NOTICE}."),
                "the source is still the primary",
            ),
            Question::ClientsCutOff => (
                self.options.clients_cut_off,
                "clients-cut-off",
                "The way back unlocks the source, and a write that a client sends there is lost. Only the target \
                 and its follower may connect to it. Have you blocked all applications from reaching the source?"
                    .to_owned(),
                "the target is the primary, and the source stays locked",
            ),
        };
        if is_confirmed {
            return Ok(());
        }
        say(&format!("{text} Type yes to continue: "));
        // The follower keeps running meanwhile. A detached thread cannot delay the exit.
        let (sender, line) = oneshot::channel();
        std::thread::spawn(move || sender.send(terminal::read_line().unwrap_or_default()));
        if line.await.is_ok_and(|line| terminal::is_yes(&line)) {
            return Ok(());
        }
        say("\n");
        Err(FailureReason::ConfirmationRequired
            .error(format!("not confirmed, so {state}; repeat this command and type yes, or add --{flag}")))
    }
}
