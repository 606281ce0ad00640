//! `kvorumctl history`, `diff` and `undo`: the command line of the `kvorum-undo` crate.

mod advice;
mod context;
pub(crate) mod diff;
pub(crate) mod history;
mod namespace;
mod output;
mod plan;
pub(crate) mod run;
mod safeguards;
pub(crate) mod socket;

use clap::Arg;

use crate::kvorum::backup::store::StoreOptions;

/// Returns the flags of `history`, `diff` or `undo` that apply with a remote store, without the global ones.
pub fn past_flags(command: &str) -> Vec<Arg> {
    let local: Vec<_> = StoreOptions::names()
        .filter(|name| name != "scratch-dir")
        .chain(["schedule".into(), "undo-command".into()])
        .collect();
    let named = [history::command(), diff::command(), run::command()]
        .into_iter()
        .filter(|found| found.name == command);
    named
        .flat_map(|found| found.flags)
        .filter(|flag| !local.iter().any(|name| flag.get_id() == name))
        .collect()
}
