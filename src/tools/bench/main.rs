//! `kvorum-bench`, the benchmarks of the server.

use std::process::ExitCode;

fn main() -> ExitCode {
    ExitCode::from(kvorum_bench::run(std::env::args_os()))
}
