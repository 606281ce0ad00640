//! `kubectl kvorum`, the kubectl plugin.
//!
//! Commands that change a cluster edit its resource and leave the work to the operator. Members are reached by
//! port forwarding, so the plugin needs no route to the Pods.

mod appliers;
mod backup;
mod cli;
mod clone;
mod completion;
mod confirm;
mod declare;
mod ctl;
#[cfg(test)]
mod fixture;
mod forward;
mod guide;
mod in_place;
mod kubeconfig;
mod logs;
mod members;
mod migrate;
mod output;
mod past;
mod promote;
mod reader;
mod proxy;
mod recover;
mod redact;
mod report;
mod restart;
mod restore;
mod session;
mod status;
mod switch;
mod tenants;
mod top;

pub use self::status::probe::Probe as StatusProbe;

use std::ffi::OsString;
use std::io::ErrorKind;
use std::path::Path;

use anyhow::Result;
use clap::{CommandFactory, FromArgMatches};
use kvorum_ctl::CommandLine;
use kvorum_ctl::waiting::{self, Notice};

use self::cli::{Cli, Command};
use self::session::Session;

/// Runs a command line that starts with the program's name, and returns the exit code.
pub fn run(argv: Vec<OsString>) -> u8 {
    let _ = rustls::crypto::aws_lc_rs::default_provider().install_default();
    let error = match run_to_completion(argv) {
        Ok(code) => return code,
        Err(error) => error,
    };
    if error.downcast_ref::<std::io::Error>().is_none_or(|error| error.kind() != ErrorKind::BrokenPipe) {
        output::note(format!("error: {}", session::describe(&error)));
    }
    1
}

/// Returns all commands with their help and flags, for the manual.
pub fn command_tree() -> clap::Command {
    Cli::command()
}

fn run_to_completion(argv: Vec<OsString>) -> Result<u8> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let result = match argv.split_first() {
        Some((program, words)) if Path::new(program).ends_with(completion::PROGRAM) => {
            runtime.block_on(completion::run(words)).map(|()| 0)
        }
        _ => {
            let line = CommandLine::new("kubectl kvorum", argv.iter().skip(1).cloned());
            let matches = guide::parser(output::width()).get_matches_from(argv);
            runtime.block_on(dispatch(Cli::from_arg_matches(&matches)?, line))
        }
    };
    runtime.shutdown_background();
    result
}

async fn dispatch(cli: Cli, line: CommandLine) -> Result<u8> {
    let _notice = waiting::show(match &cli.command {
        Command::Status(_) | Command::Logs(_) => Notice::UntilOutput("Waiting for the cluster"),
        _ => Notice::Always("Still working"),
    });
    let session = &Session { line, ..Session::open(&cli.connection, cli.output).await? };
    match cli.command {
        Command::Ctl(args) => return ctl::run(session, args).await,
        Command::Tenants(target) => return tenants::run(session, target).await,
        Command::Top(args) => return top::run(session, args).await,
        Command::History(args) => return past::run(session, "history", args).await,
        Command::Diff(args) => return past::run(session, "diff", args).await,
        Command::Undo(args) => return past::run(session, "undo", args).await,
        Command::Status(args) => status::run(session, args).await?,
        Command::Backup(args) => backup::run(session, args).await?,
        Command::Restore(args) => restore::run(session, *args).await?,
        Command::Migrate(args) => migrate::run(session, args).await?,
        Command::Promote(args) => promote::run(session, args).await?,
        Command::Recover(args) => recover::run(session, args).await?,
        Command::Declare(args) => declare::run(session, args).await?,
        Command::Confirm(args) => confirm::run(session, args).await?,
        Command::Replace(args) => members::replace(session, args).await?,
        Command::Restart(args) => restart::run(session, args).await?,
        Command::MoveLeader(args) => members::move_leader(session, args).await?,
        Command::Logs(args) => logs::run(session, args).await?,
        Command::Report(args) => report::run(session, args).await?,
    }
    Ok(0)
}
