//! Finds out, while etcd still runs, whether a conversion would be refused.
//!
//! `cluster` asks the given endpoints, `directory` reads one member's files, and `process` reads that member's flags and
//! TLS files. Nothing here takes a lock or writes to the directory. How etcd will stop cannot be known beforehand.

mod cluster;
mod directory;
mod process;

use std::fmt::Display;
use std::path::Path;

use kvorum_client::Client;
use kvorum_storage::Layout;
use serde::Serialize;

use cluster::Survey;
use directory::Files;
use process::Process;

/// The result of one check, with what it found or what to do.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(tag = "result", content = "message", rename_all = "lowercase")]
#[must_use]
pub enum ConversionVerdict {
    Passed(String),
    Failed(String),
    /// An observation failed.
    Unknown(String),
}

/// The error is never [`ConversionVerdict::Passed`].
type Checked<T = String> = Result<T, ConversionVerdict>;

fn failed(message: impl Display) -> ConversionVerdict {
    ConversionVerdict::Failed(message.to_string())
}

fn unknown(message: impl Display) -> ConversionVerdict {
    ConversionVerdict::Unknown(message.to_string())
}

/// Returns what an earlier check has read. That check reports the cause if there is nothing.
fn needs<'a, T>(input: &'a Checked<T>, check: &str) -> Checked<&'a T> {
    input.as_ref().map_err(|_| unknown(format!("the {check} check must pass first")))
}

/// Checks the member that runs on `root`, and its cluster. `scratch` is a file for a snapshot. It blocks on file reads.
/// Also returns what to do with the member if a check has not passed.
pub async fn check_conversion(
    client: &Client,
    root: &Path,
    wal_dir: Option<&Path>,
    scratch: &Path,
) -> (Vec<(&'static str, ConversionVerdict)>, &'static str) {
    let layout = Layout::new(root, wal_dir);
    let starting = cluster::find_starting_kvorum(client).await;
    let survey = match &starting {
        Some(report) => Err(failed(report)),
        None => Survey::take(client).await,
    };
    let files = Files::read(&layout);
    let advice = match &files {
        Err(_) if survey.is_err() && layout.identity().exists() => {
            "this member needs no conversion; see `kvorumctl status`"
        }
        _ if starting.is_some() => "the conversion has begun; follow Kvorum's report in the cluster check",
        Ok(files) if process::find_lock_holder(&files.database).is_none() => {
            "no etcd was found on this directory; unless the conversion has begun, start etcd and repeat the check as root"
        }
        _ => "do not start the conversion yet",
    };
    let process = needs(&files, "directory").and_then(|files| Process::read(&files.database));
    let (cluster, directory) = (|| needs(&survey, "cluster"), || needs(&files, "directory"));
    let database = async { cluster()?.check_database(directory()?.member, scratch).await }.await;
    let results = [
        ("cluster", survey.as_ref().map(Survey::describe).map_err(Clone::clone)),
        ("version", cluster().and_then(|survey| survey.check_version(files.as_ref().ok()))),
        ("members", cluster().and_then(Survey::check_members)),
        ("alarms", async { cluster()?.check_alarms().await }.await),
        ("hashes", async { cluster()?.check_hashes().await }.await),
        ("directory", files.as_ref().map(Files::describe).map_err(Clone::clone)),
        ("identity", directory().and_then(|files| files.check_identity(cluster()?))),
        ("database", database),
        ("volume", directory().and_then(|files| files.check_volume(root))),
        ("flags", process.as_ref().map(Process::describe).map_err(Clone::clone)),
        ("tls", needs(&process, "flags").and_then(Process::check_tls)),
    ];
    let verdicts = results
        .map(|(name, result)| (name, result.map_or_else(|verdict| verdict, ConversionVerdict::Passed)));
    (verdicts.into(), advice)
}
