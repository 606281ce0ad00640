//! `convert`: checks an etcd member before its conversion in place, and returns a converted one to etcd's files.

use std::os::fd::AsRawFd;
use std::path::{Path, PathBuf};

use kvorum_bootstrap::ConversionVerdict;

use crate::base::command::{self, Command, group, online};
use crate::base::fail::Failure;
use crate::base::flags::{path, switch};
use crate::base::print::Format;
use crate::base::session::Session;
use crate::base::stdout::print;

pub(crate) fn command() -> Command {
    let undo = command::command(
        "undo --data-dir=<PATH>",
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
    let check = online("check --data-dir=<PATH>", "Checks whether a running etcd member can be converted", check)
    .flags([
        path("data-dir", "", "etcd's --data-dir"),
        path("wal-dir", "", "etcd's --wal-dir, if it has one"),
        path("scratch-dir", "", "Directory for a temporary snapshot; the default is $TMPDIR or /tmp"),
    ])
    .details(
        "Run it as root on each member's host, with the endpoints of all members. It changes nothing, and exits with 1 \
         if a check has failed or its result is unknown. -w json prints JSON.",
    );
    group("convert", "Manages the in-place conversion from etcd", [check, undo.exact()])
}

async fn check(mut session: Session) -> Result<(), Failure> {
    let [directory, wal_dir, scratch_dir] =
        ["data-dir", "wal-dir", "scratch-dir"].map(|flag| session.flags.non_empty(flag).map(PathBuf::from));
    let Some(directory) = directory.filter(|_| session.args().is_empty()) else {
        return Err(Failure::bad_args("convert check takes --data-dir=DIR and no arguments"));
    };
    let (client, printer) = session.open()?;
    // The file has no name, so an interrupted check leaves no copy of the data behind.
    let scratch_dir = scratch_dir.unwrap_or_else(std::env::temp_dir);
    let file = tempfile::tempfile_in(&scratch_dir).map_err(|error| {
        Failure::failed(format!("cannot create a file in {scratch_dir:?}: {error}; set --scratch-dir"))
    })?;
    let scratch = PathBuf::from(format!("/proc/self/fd/{}", file.as_raw_fd()));
    let (checks, advice) =
        kvorum_bootstrap::check_conversion(&client, &directory, wal_dir.as_deref(), &scratch).await;
    if printer.format == Format::Json {
        let checks: serde_json::Map<_, _> =
            checks.iter().map(|(name, verdict)| (name.to_string(), serde_json::json!(verdict))).collect();
        print(format!("{}\n", serde_json::json!({ "checks": checks })))?;
    } else {
        for (name, verdict) in &checks {
            let (result, message) = match verdict {
                ConversionVerdict::Passed(message) => ("passed", message),
                ConversionVerdict::Failed(message) => ("FAILED", message),
                ConversionVerdict::Unknown(message) => ("UNKNOWN", message),
            };
            print(format!("{result:<8} {name:<10} {message}\n"))?;
        }
        print(
            "Not checked: the other members' files and flags, the clients' certificates, and how etcd will stop.\n",
        )?;
    }
    let open = checks.iter().filter(|(_, verdict)| !matches!(verdict, ConversionVerdict::Passed(_)));
    match open.map(|(name, _)| *name).collect::<Vec<_>>().join(", ") {
        names if names.is_empty() => Ok(()),
        names => Err(Failure::failed(format!("{advice}. These checks did not pass: {names}"))),
    }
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
        false => format!(
            "{directory} holds etcd's original files again\n\
             etcd resumes at its old Raft term. Once it runs, restart clients that reject a lower term, such as Patroni\n"
        ),
    })
}
