//! Rows on a member whose data directory is in memory, as with `storage.medium: Memory`.

use anyhow::{Context, Result, ensure};

use super::turn::{Cost, Turn, spec};
use super::{keys, objects};
use crate::cluster::{Cluster, Spec};
use crate::{machine, resources};

/// The operator gives the server the part of the container's limit that the files do not take. It leaves fsync on.
const KVORUM_FLAGS: &[&str] = &["--kvorum-memory-limit-bytes=1073741824"];

pub(super) async fn put(turn: &mut Turn) -> Result<Cost> {
    move_to_memory(turn).await?;
    keys::put_small(turn).await
}

pub(super) async fn update(turn: &mut Turn) -> Result<Cost> {
    move_to_memory(turn).await?;
    objects::update(turn, resources::json).await
}

async fn move_to_memory(turn: &mut Turn) -> Result<()> {
    let given = &turn.setting.tmpfs;
    let parent = given.canonicalize().with_context(|| format!("--tmpfs {}", given.display()))?;
    let kind = machine::file_system(&parent);
    ensure!(kind == "tmpfs", "{} is on {kind}; set --tmpfs to a directory on tmpfs", given.display());
    let flags: &[&str] = if turn.tools.is_etcd { &[] } else { KVORUM_FLAGS };
    turn.cluster = Cluster::prepare(Spec { parent: Some(parent), ..spec(&turn.cluster.spec.binary, flags) })?;
    turn.cluster.launch().await
}
