//! Runs the command given to `watch` or `lock`, and reports failures in the words of Go's os/exec.

mod tree;

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::process::ExitStatusExt;
use std::process::{ExitStatus, Stdio};

use crate::base::fail::{Exit, describe_io};
use crate::base::text::{lossy, quote};

pub(super) struct ChildError {
    pub exit: Exit,
    pub reason: String,
}

/// Runs a program with additional environment variables and without standard input.
pub(super) async fn run(
    program: &[u8],
    args: &[Vec<u8>],
    variables: &[(&str, Vec<u8>)],
) -> Result<(), ChildError> {
    run_until(program, args, variables, std::future::pending()).await
}

/// Like [`run`], but stops the program and the processes that it has started if `stop` resolves first.
pub(super) async fn run_until(
    program: &[u8],
    args: &[Vec<u8>],
    variables: &[(&str, Vec<u8>)],
    stop: impl Future<Output = ()>,
) -> Result<(), ChildError> {
    let _pause = crate::base::waiting::pause();
    let failed = |error| ChildError { exit: Exit::Failed, reason: describe_spawn_error(program, &error) };
    let mut child = tokio::process::Command::new(OsStr::from_bytes(program))
        .args(args.iter().map(|arg| OsStr::from_bytes(arg)))
        .envs(variables.iter().map(|(name, value)| (name, OsStr::from_bytes(value))))
        .stdin(Stdio::null())
        .spawn()
        .map_err(failed)?;
    tokio::select! {
        _ = child.wait() => {}
        () = stop => tree::stop(&mut child).await,
    }
    let status = child.wait().await.map_err(failed)?;
    if status.success() {
        return Ok(());
    }
    let code = status.code().and_then(|code| u8::try_from(code).ok()).unwrap_or(u8::MAX);
    Err(ChildError { exit: Exit::Child(code), reason: describe_status(status) })
}

fn describe_status(status: ExitStatus) -> String {
    match (status.code(), status.signal()) {
        (Some(code), _) => format!("exit status {code}"),
        (None, Some(2)) => "signal: interrupt".to_owned(),
        (None, Some(9)) => "signal: killed".to_owned(),
        (None, Some(15)) => "signal: terminated".to_owned(),
        (None, signal) => format!("signal: signal {}", signal.unwrap_or_default()),
    }
}

fn describe_spawn_error(program: &[u8], error: &std::io::Error) -> String {
    if error.kind() == std::io::ErrorKind::NotFound && !program.contains(&b'/') {
        return format!("exec: {}: executable file not found in $PATH", quote(program));
    }
    format!("fork/exec {}: {}", lossy(program), describe_io(error))
}
