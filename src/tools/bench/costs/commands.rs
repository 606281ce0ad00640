//! Rows that compare kvorumctl with etcdctl and etcdutl. They count only the tool's CPU time.

use anyhow::Result;
use serde_json::Value;

use super::keys::check_count;
use super::turn::{Cost, Turn};
use crate::{pods, program};

pub(super) async fn get_json(turn: &Turn) -> Result<Cost> {
    turn.fill(turn.size, pods::tiny, 0).await?;
    turn.repeat_command(async || {
        let response: Value = serde_json::from_slice(&get_all(turn, "json").await?)?;
        check_count(response["kvs"].as_array().map_or(0, Vec::len), turn.size)
    })
    .await
}

pub(super) async fn get_fields(turn: &Turn) -> Result<Cost> {
    turn.write_pods().await?;
    print_fields(turn).await
}

pub(super) async fn get_binary_fields(turn: &Turn) -> Result<Cost> {
    turn.fill(turn.size, pods::encrypted, 0).await?;
    print_fields(turn).await
}

async fn print_fields(turn: &Turn) -> Result<Cost> {
    turn.repeat_command(async || {
        let output = String::from_utf8(get_all(turn, "fields").await?)?;
        check_count(output.lines().filter(|line| line.starts_with("\"Value\" : ")).count(), turn.size)
    })
    .await
}

pub(super) async fn snapshot_status(turn: &Turn) -> Result<Cost> {
    turn.write_pods().await?;
    let file = save_snapshot(turn).await?;
    turn.repeat_command(async || program::run(&turn.tools.offline, &["snapshot", "status", &file]).await)
        .await
}

pub(super) async fn snapshot_restore(turn: &Turn) -> Result<Cost> {
    turn.fill(turn.size, pods::tiny, 0).await?;
    let file = save_snapshot(turn).await?;
    let directory = turn.path("restored");
    turn.repeat_command(async || {
        program::run(&turn.tools.offline, &["snapshot", "restore", &file, "--data-dir", &directory]).await?;
        Ok(std::fs::remove_dir_all(&directory)?)
    })
    .await
}

async fn get_all(turn: &Turn, format: &str) -> Result<Vec<u8>> {
    let endpoint = &turn.member().endpoint;
    program::capture(
        &turn.tools.online,
        &["get", "--prefix", pods::PREFIX, "-w", format, "--endpoints", endpoint],
    )
    .await
}

/// Returns the path of the new file.
async fn save_snapshot(turn: &Turn) -> Result<String> {
    let file = turn.path("snapshot.db");
    program::run(&turn.tools.online, &["snapshot", "save", &file, "--endpoints", &turn.member().endpoint])
        .await?;
    Ok(file)
}
