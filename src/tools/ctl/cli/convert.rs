//! `convert undo`: returns a member that was converted in place to etcd's original files.

use std::path::Path;

use super::flags::{path, switch};
use super::{Command, group};
use crate::fail::Failure;
use crate::{Session, print};

pub(super) fn command() -> Command {
    let undo = super::command(
        "undo",
        "Moves etcd's original files back into a stopped member's directory",
        undo,
    )
    .flags([
        path("data-dir", "", "The server's --data-dir"),
        path("wal-dir", "", "The server's --wal-dir, if it has one"),
        switch("dry-run", "Only check that no write would be lost"),
    ])
    .details(
        "Fails if the cluster has changed since the conversion. Check all members with --dry-run first.",
    );
    group("convert", "Manages the in-place conversion from etcd", [undo.exact()])
}

fn undo(session: Session) -> Result<(), Failure> {
    let flags = &session.flags;
    let Some(directory) = flags.non_empty("data-dir").filter(|_| session.args().is_empty()) else {
        return Err(Failure::bad_args("convert undo takes --data-dir=DIR and no arguments"));
    };
    let (wal_dir, dry_run) = (flags.non_empty("wal-dir").map(Path::new), flags.bool("dry-run"));
    kvorum_bootstrap::undo_conversion(Path::new(directory), wal_dir, dry_run).map_err(Failure::failed)?;
    print(match dry_run {
        true => format!("{directory} has no writes since the conversion and can return to etcd\n"),
        false => format!("{directory} holds etcd's original files again\n"),
    })
}
