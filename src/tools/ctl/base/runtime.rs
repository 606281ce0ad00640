//! Runs the async part of a command.

use crate::base::fail::{Exit, Failure};

pub(crate) fn block_on(work: impl Future<Output = Result<(), Failure>>) -> Result<(), Failure> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(|error| Failure::new(Exit::Failed, format!("starting the runtime: {error}")))?;
    let result = runtime.block_on(work);
    // A thread that waits for standard input must not keep the program.
    runtime.shutdown_background();
    result
}
