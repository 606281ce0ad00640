//! Rows on a backup store with many histories. The size is their number.
//!
//! Each history is one backup of its own short-lived member. A save reads the whole store, so the members save to
//! separate directories, which are then merged. The last cluster saves to the result, and acknowledges the others.

use std::path::Path;
use std::{fs, io};

use anyhow::{Context, Result, ensure};
use futures::{StreamExt, TryStreamExt, stream};
use serde_json::Value;

use super::turn::{Cost, Turn, spec};
use crate::cluster::{Cluster, Member, temporary_directory};
use crate::output::say;
use crate::traffic::put;
use crate::{pods, program};

const MEMBERS_AT_ONCE: usize = 8;
const LAST_BACKUP: &str = "last";

/// `backup verify` chooses as a restore does, and needs no cluster.
pub(super) async fn choose(turn: &Turn) -> Result<Cost> {
    let store = prepare_store(turn).await?;
    turn.repeat_command(async || {
        let verified = read_store(turn, "verify", &store).await?;
        let name = &verified["backup"]["name"];
        ensure!(name.as_str() == Some(LAST_BACKUP), "a restore would take the backup {name}");
        Ok(())
    })
    .await
}

pub(super) async fn list(turn: &Turn) -> Result<Cost> {
    let store = prepare_store(turn).await?;
    turn.repeat_command(async || {
        let listed = read_store(turn, "list", &store).await?["histories"].as_array().map_or(0, Vec::len);
        ensure!(listed == turn.size, "the list has {listed} of {} histories", turn.size);
        Ok(())
    })
    .await
}

/// Creates the store, unless an earlier turn has. Returns its flag.
async fn prepare_store(turn: &Turn) -> Result<String> {
    let finished = turn.setting.fixtures.join(format!("histories-{}", turn.size));
    if !finished.exists() {
        say(&format!("  creating {} histories", turn.size));
        let store = turn.directory.path().join("store");
        let additions = stream::iter(1..turn.size).map(|number| add_history(turn, &store, number));
        let others: Vec<String> = additions.buffer_unordered(MEMBERS_AT_ONCE).try_collect().await?;
        let flags: Vec<_> = others.iter().map(|history| format!("--acknowledge={history}")).collect();
        save(turn, turn.member(), &store, LAST_BACKUP, &flags).await?;
        fs::rename(&store, &finished).context("moving the store")?;
    }
    Ok(store_flag(&finished))
}

/// Returns the ID of the new history.
async fn add_history(turn: &Turn, store: &Path, number: usize) -> Result<String> {
    let attempt = async || {
        let cluster = Cluster::start(spec(&turn.cluster.spec.binary, &["--unsafe-no-fsync"])).await?;
        let directory = temporary_directory()?;
        let own = directory.path().join("store");
        let outcome = save(turn, &cluster.members[0], &own, &format!("backup-{number}"), &[]).await;
        let history = cluster.finish(outcome, false)?;
        merge(&own, store).context("merging two stores")?;
        anyhow::Ok(history)
    };
    // Members that start together can choose the same free port, and one of them then exits.
    match attempt().await {
        Ok(history) => Ok(history),
        Err(_) => attempt().await,
    }
}

/// Writes one key, and backs up. Returns the ID of the backup's history.
async fn save(turn: &Turn, member: &Member, store: &Path, name: &str, flags: &[String]) -> Result<String> {
    member.client.put(&put(pods::key(0), name.to_owned().into())).await?;
    let store = store_flag(store);
    let mut arguments = vec!["backup", "save", store.as_str(), "--name", name, "-w", "json"];
    arguments.extend(["--endpoints", member.endpoint.as_str()]);
    arguments.extend(flags.iter().map(String::as_str));
    let saved: Value = serde_json::from_slice(&program::capture(&turn.tools.online, &arguments).await?)?;
    Ok(saved["backup"]["history"].as_str().context("the backup has no history")?.to_owned())
}

async fn read_store(turn: &Turn, command: &str, store: &str) -> Result<Value> {
    let output = program::capture(&turn.tools.online, &["backup", command, store, "-w", "json"]).await?;
    Ok(serde_json::from_slice(&output)?)
}

fn store_flag(store: &Path) -> String {
    format!("--store=file://{}", store.display())
}

/// Moves the files of one directory tree into another.
fn merge(from: &Path, to: &Path) -> io::Result<()> {
    if !from.is_dir() {
        return fs::rename(from, to);
    }
    fs::create_dir_all(to)?;
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        merge(&entry.path(), &to.join(entry.file_name()))?;
    }
    Ok(())
}
