//! `bench versus-etcd`: runs `kvorum-bench versus-etcd`, which is a separate program.

use std::io::ErrorKind;
use std::path::PathBuf;

use kvorum_core::types::KVORUM_VERSION;
use rustix::process::{Pid, Signal, kill_process};
use tokio::process::Command;

use crate::Session;
use crate::fail::{Exit, Failure};
use crate::interrupt::Interrupt;

const PROGRAM: &str = "kvorum-bench";

/// Passes on those of `flags` that are set, and exits as the benchmark does.
///
/// The benchmark is a child and does not replace this process, because the kubectl plugin cleans up afterwards.
pub(crate) async fn versus_etcd(session: &Session, flags: &[String]) -> Result<(), Failure> {
    let set = flags.iter().filter(|name| session.flags.changed(name));
    let arguments = set.map(|name| format!("--{name}={}", session.flags.display(name)));
    let (program, mut interrupt) = (locate(), Interrupt::catch()?);
    let mut child = match Command::new(&program).arg("versus-etcd").args(arguments).spawn() {
        Ok(child) => child,
        Err(error) if error.kind() == ErrorKind::NotFound => return Err(not_installed()),
        Err(error) => return Err(Failure::failed(format!("starting {}: {error}", program.display()))),
    };
    let status = loop {
        tokio::select! {
            status = child.wait() => break status?,
            // The benchmark then stops its clusters and writes the results so far.
            () = interrupt.wait() => {
                if let Some(pid) = child.id().and_then(|id| Pid::from_raw(id.cast_signed())) {
                    let _ = kill_process(pid, Signal::TERM);
                }
            }
        }
    };
    match status.code().and_then(|code| u8::try_from(code).ok()) {
        Some(0) => Ok(()),
        Some(code) => Err(Failure::silent(Exit::Child(code))),
        None => Err(Failure::failed(format!("{PROGRAM} ended with {status}"))),
    }
}

/// Returns the program beside this one, or else its bare name for a search of PATH.
fn locate() -> PathBuf {
    let beside = std::env::current_exe().ok().map(|own| own.with_file_name(PROGRAM));
    beside.filter(|path| path.is_file()).unwrap_or_else(|| PROGRAM.into())
}

fn not_installed() -> Failure {
    let arch = match std::env::consts::ARCH {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        other => other,
    };
    let platform = if cfg!(target_os = "linux") { "" } else { ". It runs only on Linux" };
    Failure::failed(format!(
        "bench versus-etcd needs the program {PROGRAM}, which is neither beside this program nor on PATH. \
         Unpack the release file {PROGRAM}-{KVORUM_VERSION}-linux-{arch}.tar.gz, or run \
         `cargo install --locked --path . --bin {PROGRAM}` in Kvorum's source{platform}"
    ))
}
