//! Lists the commands, and has those that describe the program itself.

mod completion;
mod guide;
mod parse;
#[cfg(test)]
pub(crate) mod tests;
mod tips;
mod verbs;

use kvorum_core::types::{ETCD_VERSION, KVORUM_VERSION};

use self::parse::resolve;
pub(crate) use self::parse::{Invocation, parse};
use crate::base::command::{Command, command, group};
use crate::base::fail::Failure;
use crate::base::globals::global_flags;
use crate::base::session::Session;
use crate::base::stderr::say;
use crate::base::stdout::print;
use crate::base::text::lossy;
use crate::etcdctl;
use crate::kvorum::{backup, bench, discovery, migrate, status, tenant, top, undo};
use crate::offline::{self, convert, etcdutl, recover};

fn root(program: &'static str) -> Command {
    let sections = [
        etcdctl::key_value(),
        etcdctl::maintenance(),
        offline::snapshot_commands(),
        etcdctl::concurrency(),
        etcdctl::authentication(),
        own_commands().into_iter().map(Command::own).map(Command::accept_yes).collect(),
        etcdctl::utility(),
        program_commands(),
    ];
    let root =
        group(program, "A command-line client for Kvorum and etcd clusters", sections.into_iter().flatten());
    if program == etcdutl::PROGRAM { etcdutl::root(root) } else { root }
}

/// Returns the commands that etcdctl does not have.
fn own_commands() -> Vec<Command> {
    vec![
        backup::command().hidden(undo::socket::serve_command()).hidden(undo::socket::relay_command()),
        undo::history::command(),
        undo::diff::command(),
        undo::run::command(),
        migrate::command(),
        convert::command(),
        status::command(),
        top::command(),
        tenant::command(),
        recover::command(),
        discovery::command(),
        bench::command(),
    ]
}

fn program_commands() -> Vec<Command> {
    vec![
        command("completion <SHELL>", "Prints a shell completion script", completion::run).details(
            "SHELL is bash, zsh, fish, powershell or elvish. To try it in bash:\n\n\
             $ source <(kvorumctl completion bash)",
        ),
        command("version", "Prints versions", version),
        command("options", "Lists the options of all commands", options),
        command("help [COMMAND]", "Shows help for a command", help),
    ]
}

fn version(session: Session) -> Result<(), Failure> {
    let api = etcdutl::api_version();
    let ours = if session.program == "etcdctl" {
        String::new()
    } else {
        format!("kvorumctl version: {KVORUM_VERSION}\n")
    };
    print(format!("etcdctl version: {ETCD_VERSION}\nAPI version: {api}\n{ours}"))
}

fn help(session: Session) -> Result<(), Failure> {
    let topic = resolve(session.program, session.args());
    match topic.rest.first() {
        Some(name) => say(&format!("Unknown help topic {:?}\n\n{}", lossy(name), topic.help())),
        None => print(topic.help())?,
    }
    Ok(())
}

/// Returns all commands with their help and their own flags, for the manual. It cannot parse a command line.
pub fn command_tree() -> clap::Command {
    fn describe(command: &Command) -> clap::Command {
        clap::Command::new(command.name)
            .about(command.help_text())
            .override_usage(command.synopsis)
            .args(&command.flags)
            .subcommands(command.subcommands.iter().map(describe))
    }
    describe(&root("kvorumctl").flags(global_flags()))
}

fn options(_: Session) -> Result<(), Failure> {
    let mut options = clap::Command::new("options")
        .args(global_flags())
        .disable_help_flag(true)
        .help_template("The following options can be passed to any command:\n\n{options}");
    print(options.render_help().to_string())
}
