//! The operations of the training that move a store, or change the members.

use std::path::Path;

use anyhow::{Result, ensure};
use kvorum_core::types::Revision;

use crate::cluster::{Cluster, Member, replace};
use crate::program;
use crate::traffic::{count_keys, put, wait_until_serving};

/// With a short log, a new member needs a snapshot.
pub(super) const SHORT_LOG: [&str; 2] = ["--snapshot-count=150", "--snapshot-catchup-entries=30"];
/// Enough entries for two checkpoints.
const PURGING_PUTS: usize = 400;

/// Saves a backup and a snapshot in `directory`, and hashes the store as the operator's check does.
pub(super) async fn save(kvorumctl: &str, member: &Member, directory: &Path) -> Result<()> {
    let endpoints = format!("--endpoints={}", member.endpoint);
    program::run(kvorumctl, &["backup", "save", &store_flag(directory), &endpoints]).await?;
    let file = directory.join("snapshot.db").display().to_string();
    program::run(kvorumctl, &["snapshot", "save", &file, &endpoints]).await?;
    member.client.hash_kv(Revision(0)).await?;
    Ok(())
}

/// Restores the backup that [`save`] took of `source` into a standby.
pub(super) async fn restore(
    kvorumctl: &str,
    source: &Member,
    standby: &Member,
    directory: &Path,
) -> Result<()> {
    let endpoints = format!("--endpoints={}", standby.endpoint);
    program::run(kvorumctl, &["backup", "restore", &store_flag(directory), &endpoints]).await?;
    let saved = count_keys(&source.client, "/").await?;
    let restored = count_keys(&standby.client, "/").await?;
    ensure!(restored == saved, "the restore has {restored} of {saved} keys");
    Ok(())
}

fn store_flag(directory: &Path) -> String {
    format!("--store=file://{}", directory.join("backups").display())
}

/// Adds two members to a cluster that has [`SHORT_LOG`].
pub(super) async fn grow(cluster: &mut Cluster) -> Result<()> {
    for number in 0..PURGING_PUTS {
        cluster.client.put(&put(format!("/filler/{number}").into(), "v".into())).await?;
    }
    for _ in 0..2 {
        let member = replace::add_member(cluster).await?;
        wait_until_serving(member).await?;
        ensure!(member.has_received_snapshot().await?, "{} caught up without a snapshot", member.name);
    }
    Ok(())
}

/// Kills the leader, and starts it again once the others serve. A killed member writes no profile, so all restart first.
pub(super) async fn fail_over(cluster: &mut Cluster) -> Result<()> {
    cluster.stop().await?;
    cluster.launch().await?;
    let leader = cluster.leadership().await?.leader;
    cluster.members[leader].kill();
    for (index, member) in cluster.members.iter_mut().enumerate() {
        if index != leader {
            wait_until_serving(member).await?;
            member.connect().await?.put(&put("/filler/failover".into(), "v".into())).await?;
        }
    }
    cluster.repair().await?;
    wait_until_serving(&mut cluster.members[leader]).await
}
