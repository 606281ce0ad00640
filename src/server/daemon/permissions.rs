//! Explains a failure to write to the data directory: which user lacks access to which path, and how to fix that.
//!
//! Any step of a start can be the first to fail, for example on a single file that root has restored. So the
//! directories are examined once, after the failure.

use std::path::{Path, PathBuf};
use std::{fs, io};

use rustix::fs::{Access, access};
use rustix::io::Errno;
use rustix::process::{getegid, geteuid};

/// Adds advice to `error` if it reports denied access, and a path in one of `directories` is not writable.
pub(crate) fn explain(error: String, directories: &[PathBuf]) -> String {
    let advice = directories.iter().find_map(|directory| {
        // Some errors keep only the text of their cause.
        let cause = [Errno::ACCESS, Errno::ROFS]
            .into_iter()
            .find(|cause| error.contains(&io::Error::from(*cause).to_string()))?;
        advise(&std::path::absolute(directory).ok()?, cause)
    });
    match advice {
        Some(advice) => format!("{error}; {advice}"),
        None => error,
    }
}

fn advise(directory: &Path, cause: Errno) -> Option<String> {
    let existing = directory.ancestors().find(|path| path.exists())?;
    let denied = if existing == directory {
        find_denied(directory, cause)?
    } else {
        is_denied(existing, cause).then(|| existing.to_owned())?
    };
    let user = geteuid().as_raw();
    let group = getegid().as_raw();
    let path = directory.display();
    let fix = if cause == Errno::ROFS {
        "Mount its volume read-write".to_owned()
    } else {
        let create = if existing == directory { String::new() } else { format!("mkdir -p {path} && ") };
        // The operator's status shows 300 characters of the error.
        format!(
            "Run `{create}chown -R {user}:{group} {path}`. For a hostPath volume, chown its directory on the node"
        )
    };
    Some(format!("user ID {user} cannot write to {}. {fix}", denied.display()))
}

/// Returns `path`, or a path below it, that this process cannot use. Follows no link below `path`.
fn find_denied(path: &Path, cause: Errno) -> Option<PathBuf> {
    if is_denied(path, cause) {
        return Some(path.to_owned());
    }
    let children = fs::read_dir(path).ok()?.flatten().map(|entry| entry.path());
    children
        .filter(|child| !child.is_symlink() && !child.ends_with("lost+found"))
        .find_map(|child| find_denied(&child, cause))
}

fn is_denied(path: &Path, cause: Errno) -> bool {
    let search = if path.is_dir() { Access::EXEC_OK } else { Access::empty() };
    access(path, Access::READ_OK | Access::WRITE_OK | search) == Err(cause)
}
