//! The start and the end of each `backup` command: the variables, the result file and the output format.

use kvorum_client::Client;
use kvorum_core::transfer::TransferError;
use serde::Serialize;

use super::options::invalid;
use super::output;
use super::store::StoreOptions;
use crate::base::fail::{Exit, Failure};
use crate::base::options::{OTHER, non_empty};
use crate::base::print::Format;
use crate::base::session::Session;
use crate::base::stdout::print;
use crate::base::text::lossy;
use crate::kvorum::{first_contact, transfer};

/// The flags of every `backup` command.
#[derive(clap::Args)]
pub(super) struct GroupOptions {
    #[command(flatten)]
    store: StoreOptions,
    /// Write the result or the failure to this file as JSON
    #[arg(long, value_name = "PATH", help_heading = OTHER)]
    result_file: Option<String>,
}

/// Applies the `ETCDCTL_` variables, and returns the store of a command that needs no cluster.
pub(crate) fn read_store(session: &mut Session) -> Result<StoreOptions, Failure> {
    session.printer()?;
    Ok(store_of(session))
}

/// Like [`read_store`], and also returns a client that connects on first use.
pub(super) fn read_cluster_and_store(session: &mut Session) -> Result<(Client, StoreOptions), Failure> {
    let (client, _) = session.open()?;
    Ok((client, store_of(session)))
}

fn store_of(session: &Session) -> StoreOptions {
    let GroupOptions { mut store, result_file } = session.options();
    if result_file.is_some() && store.store_timeout.given.is_none() {
        store.store_timeout.value = first_contact::TIMEOUT;
    }
    store
}

/// It also works before the variables are applied, because that can fail, and the failure belongs in this file.
pub(super) fn result_file(session: &Session) -> String {
    let options: GroupOptions = session.options();
    non_empty(&options.result_file).unwrap_or(session.variable("ETCDCTL_RESULT_FILE")).to_owned()
}

pub(super) async fn wait_for_cluster(session: &Session) {
    if !result_file(session).is_empty() {
        first_contact::wait(session, &[], true).await;
    }
}

pub(super) fn check_args(session: &Session, count_max: usize) -> Result<(), TransferError> {
    match session.args().get(count_max) {
        Some(arg) => Err(invalid(format!("unexpected argument {:?}; see --help", lossy(arg)))),
        None => Ok(()),
    }
}

/// Runs a command and prints its result as JSON or with `describe`.
pub(super) async fn run<T: Serialize>(
    mut session: Session,
    args_max: usize,
    describe: fn(&T) -> String,
    work: impl AsyncFnOnce(&mut Session) -> Result<T, TransferError>,
) -> Result<(), Failure> {
    if matches!(session.write_out().parse(), Ok(Format::Fields | Format::Protobuf)) {
        return Err(Failure::new(Exit::BadFeature, "unsupported output format; use simple, table or json"));
    }
    let result_file = result_file(&session);
    let work = async {
        check_args(&session, args_max)?;
        let result = work(&mut session).await;
        result.map_err(|error| TransferError {
            message: output::with_store(&error.message, &session.flags),
            ..error
        })
    };
    let result = transfer::run(&result_file, work).await?;
    match session.write_out().parse() {
        Ok(Format::Json) => print(serde_json::to_string(&result).map_err(Failure::failed)? + "\n"),
        _ => print(describe(&result)),
    }
}
