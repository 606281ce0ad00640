//! What the commands that check or change a migration share: their flags, the deadline and the result file.

use jiff::Timestamp;
use kvorum_core::transfer::migration::MigrationStatus;
use kvorum_core::transfer::{FailureReason, TransferError};

use super::connect::TransferOptions;
use super::output::print_status;
use super::source::{SYNOPSIS, SourceOptions};
use crate::base::command::{Command, online_with};
use crate::base::fail::Failure;
use crate::base::options::{flags_of, non_empty};
use crate::base::session::Session;
use crate::kvorum::{first_contact, transfer};

#[derive(clap::Args)]
struct StepOptions {
    #[command(flatten)]
    source: SourceOptions,
    #[command(flatten)]
    transfer: TransferOptions,
    /// Refuse to start after this time (RFC 3339)
    #[arg(long)]
    start_before: Option<String>,
}

/// Defines a command that has the flags of every step after those of `T`.
pub(super) fn step<T: clap::Args + 'static>(
    name: &'static str,
    about: &'static str,
    run: impl AsyncFn(Session, T) -> Result<(), Failure> + 'static,
) -> Command {
    Command { synopsis: SYNOPSIS, ..online_with(name, about, run) }.flags(flags_of::<StepOptions>()).exact()
}

/// Runs a command that changes the state of a migration, and reports its result.
pub(super) async fn run_step(
    session: &Session,
    work: impl Future<Output = Result<MigrationStatus, TransferError>>,
) -> Result<(), Failure> {
    print_status(session, perform(session, work).await?)
}

/// Runs `work` unless `--start-before` has passed, and writes the result file.
pub(super) async fn perform(
    session: &Session,
    work: impl Future<Output = Result<MigrationStatus, TransferError>>,
) -> Result<MigrationStatus, Failure> {
    let options: StepOptions = session.options();
    let result_file = &options.transfer.result_file;
    let work = async {
        if !result_file.is_empty() {
            // The source of a failover is lost, and so is the target of an emergency return.
            let source = match &options.source.source_endpoints {
                Some(endpoints) if session.command != "failover" => endpoints.as_slice(),
                _ => &[],
            };
            first_contact::wait(session, source, session.command != "emergency-return").await;
        }
        if let Some(deadline) = non_empty(&options.start_before) {
            check_deadline(deadline, Timestamp::now())?;
        }
        work.await
    };
    transfer::run(result_file, work).await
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
