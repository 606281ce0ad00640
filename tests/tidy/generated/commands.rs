//! Generates the commands and flags of docs/reference/commands.md from the programs' help.

use clap::{Arg, Command};

use super::{code_list, compare_tables, escape, sentence, table};

#[test]
fn the_commands_match_their_help() {
    compare_tables(
        "docs/reference/commands.md",
        &[
            ("kvorumctl", describe("kvorumctl", &kvorum_ctl::command_tree())),
            ("plugin", describe("kubectl kvorum", &kvorum_plugin::command_tree())),
            ("operator", describe("kvorum-operator", &kvorum_reconciler::command_tree())),
        ],
    );
}

/// Renders a command's help and flags, followed by a section for each subcommand.
fn describe(path: &str, command: &Command) -> String {
    let about = command.get_long_about().or(command.get_about()).map(ToString::to_string).unwrap_or_default();
    assert!(!about.is_empty(), "{path} needs a help text");
    let mut blocks = Vec::from_iter(about.split("\n\n").map(paragraph));
    let synopsis = synopsis(command);
    if !command.has_subcommands() && !synopsis.is_empty() {
        blocks.push(format!("Usage: `{path} {synopsis}`\n"));
    }
    let arguments = Vec::from_iter(command.get_arguments().filter(|arg| !arg.is_hide_set()).map(argument));
    if !arguments.is_empty() {
        blocks.push(table(["Flag or argument", "Description"], arguments));
    }
    for subcommand in command.get_subcommands().filter(|command| !command.is_hide_set()) {
        let path = format!("{path} {}", subcommand.get_name());
        blocks.push(format!("### {path}\n\n{}", describe(&path, subcommand)));
    }
    blocks.join("\n")
}

/// Keeps the layout of a paragraph that has indented lines.
fn paragraph(text: &str) -> String {
    if text.lines().any(|line| line.starts_with(' ')) {
        format!("```text\n{text}\n```\n")
    } else {
        format!("{}\n", sentence(&escape(text)))
    }
}

fn synopsis(command: &Command) -> String {
    if let Some(usage) = command.get_overridden_usage() {
        return usage.to_string();
    }
    let positionals = command.get_positionals().filter(|arg| !arg.is_hide_set()).map(|arg| {
        let separator = if arg.is_last_set() { "-- " } else { "" };
        let name = value_name(arg);
        if arg.is_required_set() { format!("{separator}<{name}>") } else { format!("[{separator}{name}]") }
    });
    Vec::from_iter(positionals).join(" ")
}

fn value_name(arg: &Arg) -> String {
    let name = arg.get_value_names().and_then(<[_]>::first);
    name.map_or_else(|| arg.get_id().as_str().to_uppercase(), ToString::to_string)
}

fn argument(arg: &Arg) -> [String; 2] {
    // A flag with an optional value, such as `--watch[=BOOL]`, is normally typed without it.
    let needs_value = arg.get_action().takes_values() && !arg.is_require_equals_set();
    let short = arg.get_short().map(|short| format!("`-{short}`, ")).unwrap_or_default();
    let name = match arg.get_long() {
        Some(long) if needs_value => format!("{short}`--{long} {}`", value_name(arg)),
        Some(long) => format!("{short}`--{long}`"),
        None => format!("`{}`", value_name(arg)),
    };
    let help = arg.get_long_help().or(arg.get_help()).map(ToString::to_string).unwrap_or_default();
    let mut sentences = vec![sentence(&escape(&help))];
    let values = arg.get_possible_values();
    if needs_value && !values.is_empty() {
        sentences.push(format!("One of {}.", code_list(values.iter().map(|value| value.get_name()))));
    }
    let defaults = arg.get_default_values();
    if defaults.iter().any(|value| !value.is_empty()) && !arg.is_hide_default_value_set() {
        sentences.push(format!("Default: {}.", code_list(defaults.iter().map(|value| value.display()))));
    }
    sentences.extend(arg.get_env().map(|variable| format!("Variable: `{}`.", variable.display())));
    [name, sentences.join(" ")]
}
