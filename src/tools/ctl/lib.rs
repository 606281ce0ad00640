//! `kvorumctl`: the commands of etcdctl, the snapshot commands of etcdutl, and Kvorum's own tools.
//!
//! Scripts depend on standard output and exit codes, so these match etcdctl 3.7. Under the name `etcdctl`, so does
//! the last line of standard error.
//! docs/reference/kvorumctl.md lists the exceptions.

mod base;
mod etcdctl;
mod kvorum;
mod offline;
mod tree;

use std::ffi::OsString;
use std::os::unix::ffi::OsStringExt;

pub use kvorum_undo::Connection;

pub use self::base::command_line::CommandLine;
use self::base::fail::{Exit, Failure};
use self::base::globals::Environment;
pub use self::base::session::Remote;
use self::base::session::Session;
use self::base::stderr::say;
use self::base::stdout::print;
use self::base::text::{lossy, shell_word};
pub use self::base::{help, screen, time, waiting};
pub use self::kvorum::bench;
pub use self::kvorum::status::summary::State as StatusState;
pub use self::kvorum::undo::past_flags;
use self::offline::etcdutl;
use self::tree::Invocation;
pub use self::tree::command_tree;

/// Runs one command line (with the program's name in front) and returns the exit code.
pub fn run(argv: impl IntoIterator<Item = OsString>) -> u8 {
    execute(argv, None, None)
}

/// Like [`run`], for a program that runs kvorumctl on behalf of its own command line, which refusals then repeat.
/// With a `remote` store, `history`, `diff` and `undo` read that unless the line has `--store`.
pub fn run_for(typed: CommandLine, argv: impl IntoIterator<Item = OsString>, remote: Option<Remote>) -> u8 {
    execute(argv, Some(typed), remote)
}

fn execute(
    argv: impl IntoIterator<Item = OsString>,
    typed: Option<CommandLine>,
    remote: Option<Remote>,
) -> u8 {
    let mut words = argv.into_iter().map(OsString::into_vec);
    let path = words.next().unwrap_or_default();
    let program = base_name(&lossy(&path));
    let program =
        ["etcdctl", etcdutl::PROGRAM].into_iter().find(|name| *name == program).unwrap_or("kvorumctl");
    let line: Vec<_> = words.collect();
    let typed = typed.unwrap_or_else(|| {
        CommandLine::new(&shell_word(&path), line.iter().cloned().map(OsString::from_vec))
    });
    match environment().and_then(|environment| dispatch(program, &line, environment, typed, remote)) {
        Ok(()) => 0,
        Err(failure) => {
            say(&failure.text);
            failure.exit.code()
        }
    }
}

fn environment() -> Result<Environment, Failure> {
    let environment = kvorum_flags::texts(std::env::vars_os(), |name| name.starts_with("ETCDCTL_"));
    environment.map_err(|problem| Failure::new(Exit::Failed, problem))
}

fn base_name(path: &str) -> String {
    path.rsplit('/').next().unwrap_or_default().to_owned()
}

fn dispatch(
    program: &'static str,
    line: &[Vec<u8>],
    environment: Environment,
    typed: CommandLine,
    remote: Option<Remote>,
) -> Result<(), Failure> {
    match tree::parse(program, line, environment)? {
        Invocation::Help(text) => print(text),
        Invocation::Run(handler, session) => {
            let _notice = waiting::show(session.notice());
            let session = Session { remote: remote.map(Box::new), line: Box::new(typed.clone()), ..session };
            handler(session).map_err(|failure| failure.with_commands(&typed))
        }
    }
}
