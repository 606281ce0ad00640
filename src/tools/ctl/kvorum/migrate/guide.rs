//! `migrate check` and the guided `migrate switch`.

use kvorum_core::transfer::migration::MigrationStatus;
use kvorum_core::transfer::{FailureReason, TransferError};
use kvorum_migrate::{Console, Question};
use parking_lot::Mutex;
use tokio::sync::oneshot;

use super::connect::read_migration;
use super::switch::{FENCE_NOTICE, read_options};
use super::{command_line, perform, print_status};
use crate::base::fail::{Exit, Failure};
use crate::base::flags::Flags;
use crate::base::screen::printable;
use crate::base::session::Session;
use crate::base::stderr::say;
use crate::base::stdout::print;
use crate::base::terminal;

/// With the rest of the status, this fits in a Pod's termination message.
const REPORT_BYTES_MAX: usize = 3000;

pub(crate) async fn check(mut session: Session) -> Result<(), Failure> {
    let (migration, flags) = (read_migration(&mut session), &session.flags);
    let work = async {
        let mut status = migration?.check(flags.duration("quiet-period")).await?;
        status
            .check
            .iter_mut()
            .filter(|_| flags.bool("report-only"))
            .for_each(|report| report.shorten(REPORT_BYTES_MAX));
        Ok(status)
    };
    let status = perform(&session, work).await?;
    let report = status.check.clone().unwrap_or_default();
    if flags.text("write-out") == "json" {
        print_status(&session, status)?
    } else {
        print(String::from_iter(report.lines().map(|line| printable(&line) + "\n")))?
    }
    match report.findings.len() {
        count @ 1.. if !flags.bool("report-only") => Err(Failure::failed(format!(
            "{count} {}; nothing was changed",
            if count == 1 { "finding" } else { "findings" }
        ))),
        _ => Ok(()),
    }
}

pub(crate) async fn switch(mut session: Session) -> Result<(), Failure> {
    let (migration, flags) = (read_migration(&mut session), &session.flags);
    let console = Terminal { flags, shown: Mutex::default() };
    let status: MigrationStatus =
        perform(&session, async { migration?.guide(read_options(flags)?, &console).await })
            .await
            .map_err(advise_resuming)?;
    if flags.text("write-out") == "json" {
        return print_status(&session, status);
    }
    let [back, finish, follow] = ["return", "finish", "follow"].map(|verb| command_line(flags, verb, ""));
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
    flags: &'a Flags,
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
        let (flag, text, state) = match question {
            Question::Switch => ("yes", format!("Switch now? Note that {FENCE_NOTICE}."), "the source is still the primary"),
            Question::ClientsCutOff => (
                "clients-cut-off",
                "The way back unlocks the source, and a write that a client sends there is lost. Only the target \
                 and its follower may connect to it. Have you blocked all applications from reaching the source?"
                    .to_owned(),
                "the target is the primary, and the source stays locked",
            ),
        };
        if self.flags.bool(flag) {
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
