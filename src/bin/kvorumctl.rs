//! `kvorumctl`, the command-line client; under the names `etcdctl` and `etcdutl` it replaces those programs.

use std::process::ExitCode;

fn main() -> ExitCode {
    ExitCode::from(kvorum_ctl::run(std::env::args_os()))
}
