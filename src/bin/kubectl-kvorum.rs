//! `kubectl kvorum`, the kubectl plugin.

use std::process::ExitCode;

fn main() -> ExitCode {
    ExitCode::from(kvorum_plugin::run(std::env::args_os().collect()))
}
