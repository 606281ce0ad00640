//! The commands of the program when it runs under the name `etcdutl`.

use std::path::Path;

use kvorum_bootstrap::OfflineDirectory;
use kvorum_core::types::ETCD_VERSION;

use super::file_lock_timeout;
use crate::base::command::{Command, command, group};
use crate::base::fail::Failure;
use crate::base::flags::{path, switch, text};
use crate::base::session::Session;
use crate::base::stderr::say;
use crate::base::stdout::print;

pub(crate) const PROGRAM: &str = "etcdutl";

/// Keeps those commands of the client's `root` that etcdutl has, and adds its others.
pub(crate) fn root(mut root: Command) -> Command {
    root.subcommands.retain(|command| matches!(command.name, "snapshot" | "hashkv" | "completion" | "help"));
    for command in &mut root.subcommands {
        command.subcommands.retain(|subcommand| subcommand.name != "save");
    }
    let data_dir = || path("data-dir", "", "Data directory of a stopped member");
    let own = [
        command("defrag", "Checks that a stopped member needs no defragmentation", defragment)
            .flags([data_dir(), file_lock_timeout()]),
        command("migrate", "Not supported: Kvorum's data directory has no etcd schema", migrate).flags([
            data_dir(),
            text("target-version", "", "etcd version to migrate to"),
            switch("force", "Ignore a migration failure"),
            file_lock_timeout(),
        ]),
        command("version", "Prints the version", version).flags([file_lock_timeout()]),
    ];
    group(PROGRAM, "Works on snapshot files and data directories", root.subcommands.into_iter().chain(own))
}

pub(crate) fn api_version() -> &'static str {
    ETCD_VERSION.rsplit_once('.').map_or(ETCD_VERSION, |(minor, _)| minor)
}

fn version(_: Session) -> Result<(), Failure> {
    print(format!("etcdutl version: {ETCD_VERSION}\nAPI version: {}\n", api_version()))
}

/// Maintenance scripts run this between a stop and a start, so it succeeds if etcdutl would.
fn defragment(session: Session) -> Result<(), Failure> {
    let directory = session.flags.non_empty("data-dir");
    let directory = directory.ok_or_else(|| Failure::failed("required flag(s) \"data-dir\" not set"))?;
    let failed =
        |reason: String| Failure::failed(format!("Failed to defragment etcd data[{directory}] ({reason})"));
    if !Path::new(directory).join("member/identity.json").exists() {
        return Err(failed(
            "not a Kvorum data directory; for etcd's files, use etcd's own etcdutl".to_owned(),
        ));
    }
    OfflineDirectory::check_stopped(Path::new(directory)).map_err(|error| failed(error.to_string()))?;
    say("Nothing to defragment: a running Kvorum member frees space after each compaction\n");
    Ok(())
}

fn migrate(_: Session) -> Result<(), Failure> {
    Err(Failure::failed(
        "this is Kvorum's etcdutl, which cannot migrate a data directory to an etcd version. Save a snapshot, and \
         restore and migrate it with etcd's own etcdutl (docs/move/README.md)",
    ))
}
