//! `--result-file` and `--status-listen`, through which the operator observes backups, restores and migrations.

use axum::routing::get;
use axum::{Json, Router};
use kvorum_core::transfer::{FailureReason, Outcome, STATUS_PATH, TransferError};
use kvorum_core::types::to_listen_on;
use serde::Serialize;
use tokio::net::TcpListener;

use crate::base::fail::{Exit, Failure};
use crate::base::interrupt::Interrupt;

/// Runs `work` until it ends or a signal arrives, and reports the result.
pub(super) async fn run<T: Serialize>(
    result_file: &str,
    work: impl Future<Output = Result<T, TransferError>>,
) -> Result<T, Failure> {
    let mut interrupt = begin(result_file)?;
    let result = tokio::select! {
        result = work => result,
        () = interrupt.wait() => Err(FailureReason::Interrupted.error("interrupted by a signal")),
    };
    report(result_file, result)
}

/// Catches signals and empties the result file. The caller ends with [`report`].
pub(super) fn begin(result_file: &str) -> Result<Interrupt, Failure> {
    let interrupt = Interrupt::catch()?.with_hangup()?;
    // An unwritable file fails before any work, and an earlier result cannot outlive a crash.
    write_result(result_file, b"")?;
    Ok(interrupt)
}

/// Writes the result as JSON, unless `result_file` is empty.
pub(super) fn report<T: Serialize>(
    result_file: &str,
    result: Result<T, TransferError>,
) -> Result<T, Failure> {
    let outcome = result.as_ref().map_or_else(|error| Outcome::Failed(error.clone()), Outcome::Succeeded);
    let written = write_result(result_file, &serde_json::to_vec(&outcome).map_err(Failure::failed)?);
    let output = result?;
    written.map(|()| output)
}

/// Writes in place, because a termination log is a bind mount and cannot be replaced.
fn write_result(path: &str, contents: &[u8]) -> Result<(), Failure> {
    if path.is_empty() {
        return Ok(());
    }
    std::fs::write(path, contents)
        .map_err(|error| Failure::failed(format!("cannot write --result-file={path}: {error}")))
}

/// Serves `status` as JSON in the background, unless `listen` is empty.
pub(super) async fn serve_status<T: Serialize>(
    listen: &str,
    status: impl Fn() -> T + Clone + Send + Sync + 'static,
) -> Result<(), TransferError> {
    if listen.is_empty() {
        return Ok(());
    }
    let invalid = |error: &dyn std::fmt::Display| {
        FailureReason::InvalidArgument.error(format!("--status-listen={listen}: {error}; use a free IP:PORT"))
    };
    let addresses = to_listen_on(listen.parse().map_err(|error| invalid(&error))?);
    let listener = TcpListener::bind(addresses.as_slice()).await.map_err(|error| invalid(&error))?;
    let respond = move || std::future::ready(axum::response::IntoResponse::into_response(Json(status())));
    tokio::spawn(axum::serve(listener, Router::new().route(STATUS_PATH, get(respond))).into_future());
    Ok(())
}

/// For failures while a command reads its flags and connects.
impl From<Failure> for TransferError {
    fn from(failure: Failure) -> Self {
        let reason = match failure.exit {
            Exit::BadConnection => FailureReason::ClusterUnavailable,
            _ => FailureReason::InvalidArgument,
        };
        reason.error(failure.message())
    }
}
