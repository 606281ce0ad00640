//! Writes the result of a command.

use std::io::Write;

use crate::base::fail::{Exit, Failure};
use crate::base::waiting;

/// Writes to standard output and flushes it. A broken pipe ends the program silently.
pub(crate) fn print(bytes: impl AsRef<[u8]>) -> Result<(), Failure> {
    let _pause = waiting::pause_for(bytes.as_ref());
    let mut out = std::io::stdout().lock();
    out.write_all(bytes.as_ref()).and_then(|()| out.flush()).map_err(|error| match error.kind() {
        std::io::ErrorKind::BrokenPipe => Failure::silent(Exit::Failed),
        _ => Failure::new(Exit::Failed, format!("write /dev/stdout: {error}")),
    })
}
