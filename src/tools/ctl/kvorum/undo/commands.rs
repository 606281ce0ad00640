//! The `history`, `diff` and `undo` commands and their flags.

use clap::Arg;

use crate::base::command::{Command, online};
use crate::base::flags::{boolean, list, path, revision, switch, text, uint, yes};
use crate::base::security::destination_flags;
use crate::kvorum::backup::commands::{scope_flags, store_flags};
use crate::kvorum::undo;

pub(crate) fn history() -> Command {
    online("history <KEY>", "Lists the versions of a key or prefix, or reads an earlier value", undo::history)
        .flags([
            switch("prefix", "Select all keys with this prefix"),
            revision("at-revision", "Print the keys and values at this revision"),
            text("at-time", "", "Print the keys and values at this time"),
            switch("print-value-only", "With --at-revision or --at-time, print only the values"),
            revision("from-revision", "List the versions from this revision on"),
            text("from-time", "", "List the versions after this time"),
            uint("limit", 0, "List only the newest versions (0: no limit)"),
        ])
        .flags(source_flags())
        .details("It reads the cluster, and --store for compacted revisions and finer times.")
}

pub(crate) fn diff() -> Command {
    online("diff <PREFIX>", "Shows what was created, changed and deleted between two points", undo::diff)
        .flags([
            revision("from-revision", "Compare from this revision"),
            text("from-time", "", "Compare from this time, such as 10m (ago) or 2026-03-01T14:30:00Z"),
            revision("to-revision", "Compare with this revision (default: now)"),
            text("to-time", "", "Compare with this time (default: now)"),
        ])
        .flags(summary_flags())
        .flags(source_flags())
        .details(
            "Without a point, it shows the recent deletions, each with the command that undoes it.\n\
             It reads the cluster, and --store for compacted revisions and finer times.",
        )
}

pub(crate) fn undo() -> Command {
    online("undo <PREFIX> <--to-time=<TIME>|--to-revision=<INT>|--backup=<NAME>>", "Returns a prefix to an earlier point, or copies it elsewhere", undo::undo)
        .flags([
            revision("to-revision", "Return to this revision"),
            text("to-time", "", "Return to this time, such as 10m (ago) or 2026-03-01T14:30:00Z"),
            text("backup", "", "Return to the revision of this backup").value_name("NAME"),
            revision("until-revision", "Undo only the changes up to and including this revision"),
            text("until-time", "", "Undo only the changes up to this time"),
            switch("only-deleted", "Only create the keys that no longer exist"),
            switch("include-leased", "Also change keys that have or had a lease. They are written without one"),
            switch("dry-run", "Only show the plan and its ID"),
            text("confirm", "", "Apply or resume the plan with this ID").value_name("ID"),
            yes("Do not ask. The plan is then applied only with --confirm"),
            path("rescue-dir", "", "Keep the values here until the undo is complete (default: ~/.local/state/kvorum/undo)"),
            switch("skip-space-check", "Write even if the plan is not known to fit. A full cluster refuses all clients' puts"),
            uint("rate", 10_000, "Maximum number of keys per second (0: no limit)"),
            uint("max-txn-ops", 128, "Maximum number of keys per transaction"),
            text("dest-prefix", "", "Write to this prefix instead"),
            list("dest-endpoints", "", "Write to this cluster instead"),
        ])
        .flags(destination_flags())
        .flags(summary_flags())
        .flags(source_flags())
        .details(
            "It shows a plan, and asks on a terminal. Elsewhere, it needs --dry-run or --confirm.\n\
             It writes new revisions in several transactions, so it is not atomic. A key that changed after the\n\
             plan was made is left alone, and the exit code is then 1.\n\
             A copy with --dest-prefix or --dest-endpoints needs no time or revision.",
        )
        .exact()
}

pub(crate) fn serve() -> Command {
    online(
        "serve-past",
        "Serves a store's records to the kubectl plugin on standard input and output",
        undo::serve,
    )
    .flags(scope_flags())
    .flags([text("socket", "", "Serve one connection on this Unix socket instead")])
}

pub(crate) fn relay() -> Command {
    online("relay <SOCKET>", "Joins the socket of serve-past to standard input and output", undo::relay)
}

/// Returns the flags of `history`, `diff` or `undo` that apply with a remote store, without the global ones.
pub fn past_flags(command: &str) -> Vec<Arg> {
    let local: Vec<_> = store_flag_names()
        .filter(|name| name != "scratch-dir")
        .chain(["schedule".into(), "undo-command".into()])
        .collect();
    let named = [history(), diff(), undo()].into_iter().filter(|found| found.name == command);
    named
        .flat_map(|found| found.flags)
        .filter(|flag| !local.iter().any(|name| flag.get_id() == name))
        .collect()
}

/// Returns the flags that `ETCDCTL_` variables set, as they do for the `backup` commands.
pub(crate) fn store_flag_names() -> impl Iterator<Item = String> {
    reader_flags().map(|flag| flag.get_id().to_string())
}

fn reader_flags() -> impl Iterator<Item = Arg> {
    store_flags().into_iter().filter(|flag| flag.get_id() != "result-file")
}

fn source_flags() -> impl Iterator<Item = Arg> {
    let own = [
        switch("cluster-only", "Do not read a store"),
        text("undo-command", "", "What the kubectl plugin has in place of `kvorumctl undo`").hide(true),
        text("schedule", "", "Read only the backups and archive of this schedule"),
        text("history", "", "Read this history of the store, even if it is not proven to be this cluster's"),
    ];
    own.into_iter().chain(reader_flags())
}

fn summary_flags() -> [Arg; 3] {
    [
        boolean("prefix", true, "Select all keys with this prefix. With --prefix=false, select one key"),
        switch("summary", "Show only the counts, and not each key"),
        uint("depth", 1, "Segments after the prefix that form a group in the summary"),
    ]
}
