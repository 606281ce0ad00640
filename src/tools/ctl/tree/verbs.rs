//! Matches a word to a subcommand, and reports a group that got none.
//!
//! etcdctl accepts any unambiguous prefix, and a group without a known verb prints its help and succeeds. A cron job
//! would never notice that, so kvorumctl keeps only what working scripts can depend on:
//!
//! | Line | As `kvorumctl` | As `etcdctl` or `etcdutl` |
//! |---|---|---|
//! | `backup`, `backup create` | Fails | Fails |
//! | `member rm` | Fails | Help and a warning |
//! | `member` | Help | Help |

use super::parse::Resolved;
use crate::base::command::Command;
use crate::base::fail::Failure;
use crate::base::flags::Flags;
use crate::base::stderr::{log_line, say};
use crate::base::text::lossy;

/// Verbs of other tools and older guides, and the subcommands that do their job.
const SYNONYMS: [(&[&str], &[&str]); 4] = [
    (&["rm", "del", "delete", "remove"], &["remove", "delete", "revoke"]),
    (&["create", "new", "take", "add"], &["save", "add", "grant"]),
    (&["ls", "show"], &["list", "status", "inspect"]),
    (&["start", "begin", "run"], &["serve", "follow"]),
];

/// Removes the subcommand that `word` selects from its group.
pub(super) fn take_subcommand(group: &mut Command, word: &str) -> Option<Command> {
    match group.hidden.iter().position(|command| command.name == word) {
        Some(index) => Some(group.hidden.swap_remove(index)),
        None => find(group, word).map(|index| group.subcommands.swap_remove(index)),
    }
}

/// Finds a subcommand by its name or by an unambiguous prefix. etcdctl's commands take precedence, so that a new
/// command of Kvorum breaks none of their abbreviations.
fn find(group: &Command, word: &str) -> Option<usize> {
    // These abbreviations are older than `backup` and `diff`.
    let is_named = |command: &Command| {
        command.name == word || matches!((word, command.name), ("b", "bench") | ("di", "discovery"))
    };
    let only = |is_own: bool| {
        let commands = group.subcommands.iter().enumerate();
        let matches =
            commands.filter(|(_, command)| command.name.starts_with(word) && (is_own || !command.is_own));
        match Vec::from_iter(matches)[..] {
            [(index, command)] if !command.is_exact => Some(index),
            _ => None,
        }
    };
    group.subcommands.iter().position(is_named).or_else(|| only(false)).or_else(|| only(true))
}

/// Fails unless the line, which ends at a group, may print the group's help.
pub(super) fn check(resolved: &Resolved, flags: &Result<Flags, clap::Error>) -> Result<(), Failure> {
    let (group, path) = (&resolved.command, resolved.path.join(" "));
    let word = resolved.next_positional().map(|at| &resolved.rest[at]);
    let problem = match (word.or_else(|| flags.as_ref().ok()?.args.first()), flags) {
        (_, Err(help)) if !help.use_stderr() => return Ok(()),
        (Some(word), _) => describe_unknown(group, &path, &lossy(word)),
        (None, Ok(_)) if group.is_own => format!("\"{path}\" needs a command: {}", names(group)),
        (None, _) => return Ok(()),
    };
    if group.is_own || resolved.path[0] == "kvorumctl" {
        return Err(Failure::failed(problem));
    }
    say(&log_line("warn", "nothing was done", &[("error", &problem)]));
    Ok(())
}

fn describe_unknown(group: &Command, path: &str, word: &str) -> String {
    let synonyms = SYNONYMS.iter().filter(|(words, _)| words.contains(&word)).flat_map(|(_, names)| *names);
    let is_close = |name: &&str| {
        !word.is_empty() && (name.starts_with(word) || word.starts_with(name))
            || synonyms.clone().any(|synonym| synonym == name)
    };
    let close = Vec::from_iter(group.subcommands.iter().map(|command| command.name).filter(is_close));
    let advice = match close.is_empty() {
        true => format!("use one of: {}", names(group)),
        false => format!("did you mean {}?", close.join(" or ")),
    };
    format!("unknown command {word:?} for \"{path}\"; {advice}")
}

fn names(group: &Command) -> String {
    Vec::from_iter(group.subcommands.iter().map(|command| command.name)).join(", ")
}
