//! Replaces clap's suggestions, which go by spelling alone, if a mistake has a likelier meaning.

use clap::error::{ContextKind, ContextValue};

use crate::base::command::Command;

pub(super) fn improve(error: &mut clap::Error, command: &Command) {
    let (kind, tips) = match (error.get(ContextKind::InvalidSubcommand), error.get(ContextKind::InvalidArg)) {
        (Some(ContextValue::String(word)), _) => {
            (ContextKind::SuggestedSubcommand, find_in_groups(command, word))
        }
        (_, Some(ContextValue::String(word))) if error.kind() == clap::error::ErrorKind::UnknownArgument => {
            (ContextKind::SuggestedArg, find_flags(command, word))
        }
        _ => return,
    };
    if !tips.is_empty() {
        error.remove(ContextKind::Suggested);
        error.insert(kind, ContextValue::Strings(tips));
    }
}

/// Finds `backup restore` for `restore`.
fn find_in_groups(root: &Command, word: &str) -> Vec<String> {
    let groups =
        root.subcommands.iter().filter(|group| group.subcommands.iter().any(|verb| verb.name == word));
    // `delete` more likely means `del` than a command that deletes users or backups.
    let shorter = root.subcommands.iter().filter(|command| word.starts_with(command.name));
    let nested = groups.map(|group| format!("{} {word}", group.name));
    shorter.map(|command| command.name.to_owned()).chain(nested).collect()
}

/// Finds `--to-time` for `--to`, and `-w` for kubectl's `-o`.
fn find_flags(command: &Command, word: &str) -> Vec<String> {
    if matches!(word, "-o" | "--output" | "--format") {
        return vec!["-w".to_owned()];
    }
    let prefix = format!("{word}-");
    let shown = command.flags.iter().filter(|flag| !flag.is_hide_set());
    shown.map(|flag| format!("--{}", flag.get_id())).filter(|name| name.starts_with(&prefix)).collect()
}
