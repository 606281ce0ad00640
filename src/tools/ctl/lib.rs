//! `kvorumctl`: the commands of etcdctl, the snapshot commands of etcdutl, and Kvorum's own tools.
//!
//! Scripts depend on standard output and exit codes, so these match etcdctl 3.7. Under the name `etcdctl`, so does
//! the last line of standard error.
//! docs/reference/kvorumctl.md lists the exceptions.

mod accept;
mod alarm;
mod auth;
mod backup;
pub mod bench;
mod certificate_hint;
mod check;
mod child;
mod cli;
mod command_line;
mod concurrency;
mod diagnosis;
mod discovery;
mod downgrade;
mod endpoint;
mod events;
mod fail;
mod first_contact;
mod globals;
pub mod help;
mod interrupt;
mod kv;
mod lease;
mod member;
mod member_arg;
mod migrate;
mod mirror;
mod print;
mod recover;
pub mod screen;
mod security;
mod session;
mod snapshot;
mod status;
mod stopped;
mod tenant;
mod terminal;
mod text;
pub mod time;
mod top;
mod transfer;
mod txn;
mod undo;
pub mod waiting;
mod watch;

pub use self::status::summary::State as StatusState;

use std::ffi::OsString;
use std::io::Write;
use std::os::unix::ffi::OsStringExt;

use cli::Invocation;
pub use cli::{command_tree, past_flags};
pub use command_line::CommandLine;
use fail::{Exit, Failure};
use globals::Environment;
use kvorum_core::types::{ETCD_VERSION, KVORUM_VERSION};
pub use kvorum_undo::Connection;
use session::Session;
use text::lossy;
pub use undo::Remote;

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
        ["etcdctl", cli::etcdutl::PROGRAM].into_iter().find(|name| *name == program).unwrap_or("kvorumctl");
    let line: Vec<_> = words.collect();
    let typed = typed.unwrap_or_else(|| {
        CommandLine::new(&undo::output::shell_word(&path), line.iter().cloned().map(OsString::from_vec))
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
    match cli::parse(program, line, environment)? {
        Invocation::Help(text) => print(text),
        Invocation::Run(handler, session) => {
            let _notice = waiting::show(session.notice());
            let session = Session { remote: remote.map(Box::new), line: Box::new(typed.clone()), ..session };
            handler(session).map_err(|failure| failure.with_commands(&typed))
        }
    }
}

fn block_on(work: impl Future<Output = Result<(), Failure>>) -> Result<(), Failure> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(|error| Failure::new(Exit::Failed, format!("starting the runtime: {error}")))?;
    let result = runtime.block_on(work);
    // A thread that waits for standard input must not keep the program.
    runtime.shutdown_background();
    result
}

fn api_version() -> &'static str {
    ETCD_VERSION.rsplit_once('.').map_or(ETCD_VERSION, |(minor, _)| minor)
}

fn version(session: Session) -> Result<(), Failure> {
    let api = api_version();
    let ours = if session.program == "etcdctl" {
        String::new()
    } else {
        format!("kvorumctl version: {KVORUM_VERSION}\n")
    };
    print(format!("etcdctl version: {ETCD_VERSION}\nAPI version: {api}\n{ours}"))
}

/// Writes to standard output and flushes it. A broken pipe ends the program silently.
fn print(bytes: impl AsRef<[u8]>) -> Result<(), Failure> {
    let _pause = waiting::pause_for(bytes.as_ref());
    let mut out = std::io::stdout().lock();
    out.write_all(bytes.as_ref()).and_then(|()| out.flush()).map_err(|error| match error.kind() {
        std::io::ErrorKind::BrokenPipe => Failure::silent(Exit::Failed),
        _ => Failure::new(Exit::Failed, format!("write /dev/stdout: {error}")),
    })
}

/// Writes to standard error, ignoring failures.
fn say(text: &str) {
    let _pause = waiting::pause_for(text.as_bytes());
    let _ = std::io::stderr().lock().write_all(text.as_bytes());
}
