//! Creates a member of a new cluster from an etcd snapshot.
//!
//! [`restore`] reads a snapshot file, and `convert` a data directory of etcd. Both write a checkpoint and
//! an identity in stage `restored`. At the first start, `quorum` waits for a majority with the same data.
//!
//! Member and cluster IDs depend only on the flags, so the old cluster may have the same ones. The snapshot's
//! fingerprint is therefore part of the epoch, which every peer connection checks. [`kvorum_raft::Lineage`] keeps
//! two restores of the same snapshot apart.

pub(crate) mod quorum;

use std::io;
use std::path::PathBuf;

use kvorum_core::host_url::HostUrl;
use kvorum_core::membership::Member;
use kvorum_core::types::{ClusterId, MemberId, Revision};
use kvorum_snapshot::{Checksum, FileError, Progress, Snapshot};
use kvorum_storage::Staging;
use kvorum_storage::segments::Segments;

use crate::directory::identity::{DirectoryId, IdentityFile};
use crate::directory::ids;
use crate::flags::{describe_url_mismatch, parse_initial_cluster};
use crate::host::Host;

/// The argument and flags of `etcdutl snapshot restore`.
#[derive(Clone, Debug)]
pub struct RestoreOptions {
    pub snapshot: PathBuf,
    pub data_dir: PathBuf,
    /// Must be empty or missing. The server creates the WAL at its first start.
    pub wal_dir: Option<PathBuf>,
    pub name: String,
    pub initial_cluster: String,
    pub initial_cluster_token: String,
    /// Comma-separated.
    pub initial_advertise_peer_urls: String,
    pub skip_hash_check: bool,
    pub bump_revision: u64,
    pub mark_compacted: bool,
}

#[derive(Clone, Debug)]
pub struct RestoredMember {
    pub member: MemberId,
    pub cluster: ClusterId,
    pub revision: Revision,
    /// All initial members in order of ID, including this one.
    pub peers: Vec<Member>,
}

/// The texts are etcdutl's if it has one.
#[derive(Debug, thiserror::Error)]
pub enum RestoreError {
    #[error("--mark-compacted required if --revision-bump > 0")]
    BumpFlags,
    #[error("{0}")]
    InvalidMembers(String),
    #[error("data-dir {0:?} not empty or could not be read")]
    DataDirNotEmpty(PathBuf),
    #[error("wal-dir {0:?} exists")]
    WalDirExists(PathBuf),
    #[error(transparent)]
    Snapshot(#[from] FileError),
    #[error("cannot write data-dir {0:?}: {1}")]
    Write(PathBuf, io::Error),
}

/// Creates a data directory from a snapshot file. Leaves nothing behind if it fails. Blocks.
pub fn restore(options: &RestoreOptions, progress: Progress<'_>) -> Result<RestoredMember, RestoreError> {
    restore_on(&Host::default(), options, progress)
}

/// Like [`restore`], but writes to the volume of `host`. The snapshot is always a real file.
pub fn restore_on(
    host: &Host,
    options: &RestoreOptions,
    progress: Progress<'_>,
) -> Result<RestoredMember, RestoreError> {
    if options.mark_compacted != (options.bump_revision > 0) {
        return Err(RestoreError::BumpFlags);
    }
    let (member, peers) = initial_members(options).map_err(RestoreError::InvalidMembers)?;
    if !Staging::is_vacant_on(&*host.volume, &options.data_dir) {
        return Err(RestoreError::DataDirNotEmpty(options.data_dir.clone()));
    }
    if let Some(wal_dir) =
        options.wal_dir.clone().filter(|wal_dir| !Staging::is_vacant_on(&*host.volume, wal_dir))
    {
        return Err(RestoreError::WalDirExists(wal_dir));
    }
    let checksum = if options.skip_hash_check { Checksum::Ignore } else { Checksum::Require };
    let write_error = |error| RestoreError::Write(options.data_dir.clone(), error);
    let staging = Staging::create_on(host.volume.clone(), &options.data_dir).map_err(write_error)?;
    let segments = staging.open_segments().map_err(write_error)?;
    let snapshot = kvorum_snapshot::load_file(
        &options.snapshot,
        checksum,
        options.bump_revision,
        Some(&segments),
        progress,
    )
    .map_err(|failure| match failure.error {
        kvorum_snapshot::Error::Spill(error) => write_error(error),
        _ => failure.into(),
    })?;
    let cluster = ids::cluster_id(peers.iter().map(|peer| peer.id));
    let restored = RestoredMember { member, cluster, revision: snapshot.image.store().revision(), peers };
    write_member(host, &staging, segments, snapshot, &restored, DirectoryId(host.random()))
        .map_err(write_error)?;
    staging.commit().map_err(write_error)?;
    Ok(restored)
}

/// Returns this member's ID and all members, as etcdutl computes them.
fn initial_members(options: &RestoreOptions) -> Result<(MemberId, Vec<Member>), String> {
    let (name, token) = (&options.name, &options.initial_cluster_token);
    let advertised = options.initial_advertise_peer_urls.split(',').map(HostUrl::parse);
    let advertised = advertised.collect::<Result<Vec<_>, _>>()?;
    let cluster = parse_initial_cluster(&options.initial_cluster, name)?;
    if let Some(message) =
        describe_url_mismatch(name, &advertised, &cluster, "use the same URLs in both flags")
    {
        return Err(message);
    }
    let to_member = |(id, name, urls): (MemberId, String, Vec<HostUrl>)| Member {
        id,
        name,
        peer_urls: urls.iter().map(ToString::to_string).collect(),
        ..Member::default()
    };
    let mut members: Vec<Member> = ids::founding_ids(&cluster, token).into_iter().map(to_member).collect();
    members.sort_by_key(|member| member.id);
    Ok((ids::member_id(cluster.urls_of(name).unwrap_or_default(), token), members))
}

pub(crate) fn write_member(
    host: &Host,
    staging: &Staging,
    segments: Segments,
    snapshot: Snapshot,
    restored: &RestoredMember,
    nonce: DirectoryId,
) -> io::Result<()> {
    let RestoredMember { member, cluster, peers, .. } = restored;
    kvorum_raft::write_imported_checkpoint_on(
        host.volume.clone(),
        &staging.snap(),
        &segments,
        snapshot.image,
        peers,
    )?;
    let identity = IdentityFile::restored(*cluster, *member, peers.clone(), snapshot.fingerprint, nonce);
    host.write_json(&staging.identity(), &identity)
}
