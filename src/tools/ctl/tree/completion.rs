//! `completion`: generates a shell completion script.

use clap::builder::PossibleValuesParser;
use clap::{Arg, ArgAction, ValueHint};
use clap_complete::Shell;
use kvorum_core::transfer::check::Hazard;

use super::root;
use crate::base::command::Command;
use crate::base::fail::{Exit, Failure};
use crate::base::flags;
use crate::base::globals::global_flags;
use crate::base::session::Session;
use crate::base::stdout::print;
use crate::base::text::lossy;

pub(super) fn run(session: Session) -> Result<(), Failure> {
    let name = lossy(&session.args().join(&b' '));
    let shell = name.parse().map_err(|_| {
        Failure::new(
            Exit::Failed,
            format!("unknown shell {name:?}; expected bash, zsh, fish, powershell or elvish"),
        )
    })?;
    print(script(session.program, shell))
}

pub(super) fn script(program: &'static str, shell: Shell) -> Vec<u8> {
    let root = root(program).flags(global_flags());
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut describe_command(&root), program, &mut script);
    script
}

fn describe_command(command: &Command) -> clap::Command {
    let is_group = command.handler.is_none();
    let takes_paths = ["<FILE", "<DIR"].iter().any(|name| command.synopsis.contains(name));
    let hint = if takes_paths { ValueHint::AnyPath } else { ValueHint::Other };
    let args = match command.name {
        "completion" => Arg::new("shell").value_parser(clap::value_parser!(Shell)),
        _ => Arg::new("args").action(ArgAction::Append).value_hint(hint),
    };
    clap::Command::new(command.name)
        .about(command.about)
        .disable_help_subcommand(true)
        .args(
            command
                .flags
                .iter()
                .filter(|flag| !flag.is_hide_set())
                .map(|flag| describe_flag(flag).global(is_group)),
        )
        .args((!is_group).then_some(args))
        .subcommands(command.subcommands.iter().map(describe_command))
}

/// Describes the usual way to type a flag, which is narrower than what the parser accepts.
fn describe_flag(flag: &Arg) -> Arg {
    let name = flag.get_id().as_str();
    let arg = Arg::new(name.to_owned())
        .long(name.to_owned())
        .short(flag.get_short())
        .help(flag.get_help().cloned().unwrap_or_default());
    match name {
        _ if flags::is_boolean(flag) => arg.action(ArgAction::SetTrue),
        _ if flag.get_value_hint() == ValueHint::AnyPath => arg.value_hint(ValueHint::AnyPath),
        "write-out" => arg.value_parser(["fields", "json", "protobuf", "simple", "table"]),
        "accept" => arg.value_parser(PossibleValuesParser::new(Hazard::ALL.map(|name| name.to_string()))),
        "store" => arg.value_hint(ValueHint::DirPath),
        "consistency" => arg.value_parser(["l", "s"]),
        "order" => arg.value_parser(["ASCEND", "DESCEND"]),
        "sort-by" => arg.value_parser(["CREATE", "KEY", "MODIFY", "VALUE", "VERSION"]),
        "load" => arg.value_parser(["small", "medium", "large", "xLarge"]),
        _ => arg.value_hint(ValueHint::Other),
    }
}
