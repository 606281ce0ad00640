//! Reads from the cluster that is being migrated. Nothing here changes it.

use std::collections::BTreeSet;
use std::io::{self, Write};
use std::path::Path;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use kvorum_client::{Client, Error, ErrorKind};
use kvorum_core::transfer::{FailureReason, TransferError};
use kvorum_proto::{etcdserverpb as pb, kvorumpb};
use kvorum_snapshot::{AuthImage, Checksum};
use kvorum_transfer::ScratchFile;
use kvorum_transfer::feed::{self, Position, ZERO};
use kvorum_transfer::load::{LoadError, blocking};

/// A leader that is cut off does not know it at once.
const LEADER_TIMEOUT: Duration = Duration::from_secs(1);
/// Older releases cannot report their auth status.
const VERSION_MIN: (u64, u64) = (3, 5);

pub(crate) fn denied(cause: impl std::fmt::Display) -> TransferError {
    FailureReason::SourceDenied.error(format!(
        "the source denied access: {cause}; use the password or certificate of a user with the root role"
    ))
}

pub(crate) fn unavailable(cause: impl std::fmt::Display) -> TransferError {
    FailureReason::SourceUnavailable.error(format!("cannot read the source: {cause}"))
}

pub(crate) fn failure(error: Error) -> TransferError {
    if error.is_denied() { denied(error) } else { unavailable(error) }
}

pub(crate) async fn head(source: &Client) -> Result<Position, TransferError> {
    feed::head(source).await.map_err(failure)
}

/// Returns the first member that serves a linearizable read, which proves that it has every acknowledged write.
pub(crate) async fn current_member(source: &Client) -> Result<(Client, Position), TransferError> {
    let mut last = Error::NoEndpoint;
    // The slower probes run to their end, because etcd 3.5 counts a cancelled call as failed, and alerts on that.
    let probe = |member: Client| tokio::spawn(async move { (feed::head(&member).await, member) });
    let mut probes: FuturesUnordered<_> = source.clone().patient(false).each().map(probe).collect();
    while let Some(Ok((head, member))) = probes.next().await {
        match head {
            Ok(head) => return Ok((member, head)),
            Err(error) if error.is_denied() => return Err(denied(error)),
            Err(error) => last = error,
        }
    }
    Err(unavailable(last))
}

/// Like [`current_member`], but prefers the leader. Every other member passes writes and lease requests on to it.
pub(crate) async fn current_leader(source: &Client) -> Result<(Client, Position), TransferError> {
    if let Some(leader) = source.find_leader().await
        && let Ok(head) = feed::head(&leader.clone().with_call_timeout(LEADER_TIMEOUT)).await
    {
        return Ok((leader, head));
    }
    current_member(source).await
}

/// Accepts a version that it cannot parse, because a compatible server may have its own scheme.
pub(crate) fn check_version(version: &str) -> Result<(), TransferError> {
    let mut numbers = version.split('.').map(|number| number.parse::<u64>().ok());
    if numbers.next().flatten().zip(numbers.next().flatten()).is_none_or(|found| found >= VERSION_MIN) {
        return Ok(());
    }
    let (major, minor) = VERSION_MIN;
    Err(FailureReason::UnsupportedVersion.error(format!(
        "the source runs etcd {version}, but a migration needs {major}.{minor} or later; upgrade the source first"
    )))
}

pub(crate) async fn auth_status(member: &Client) -> Result<pb::AuthStatusResponse, TransferError> {
    member.call(&pb::AuthStatusRequest {}).await.map_err(failure)
}

pub(crate) async fn leases(member: &Client) -> Result<BTreeSet<i64>, TransferError> {
    crate::leases::list(member).await.map_err(failure)
}

/// Returns the compacted revision, capped at `limit`, if it is above `known`.
///
/// This is a binary search with reads of one key. HashKV reports the same number, but scans the whole database.
pub(crate) async fn find_compaction(source: &Client, known: i64, limit: i64) -> Result<Option<i64>, Error> {
    let (mut low, mut high) = (known.max(1), limit);
    if low >= high || !is_compacted(source, low).await? {
        return Ok(None);
    }
    while high - low > 1 {
        let middle = low.midpoint(high);
        if is_compacted(source, middle).await? {
            low = middle;
        } else {
            high = middle;
        }
    }
    Ok(Some(high))
}

async fn is_compacted(source: &Client, revision: i64) -> Result<bool, Error> {
    match source
        .range(&pb::RangeRequest { key: ZERO, revision, count_only: true, ..Default::default() })
        .await
    {
        Err(error) if error.kind() == ErrorKind::Compacted => Ok(true),
        result => result.map(|_| false),
    }
}

/// Saves a snapshot and verifies its checksum.
pub(crate) async fn download(
    member: &Client,
    directory: &Path,
    progress: impl Fn(u64, u64),
) -> Result<ScratchFile, TransferError> {
    check_version(&member.status().await.map_err(failure)?.version)?;
    let cannot_write = |error: io::Error| {
        FailureReason::LocalIoError.error(format!(
            "cannot save the source's snapshot in {directory:?}: {error}; set --scratch-dir to a directory with \
             space for the source's database"
        ))
    };
    let mut file = ScratchFile::create(directory)?;
    let mut stream = member.snapshot().await.map_err(failure)?;
    let mut received = 0;
    while let Some(chunk) = stream.next().await.transpose().map_err(failure)? {
        file.0.write_all(&chunk.blob).map_err(cannot_write)?;
        received += chunk.blob.len() as u64;
        progress(received, received.saturating_add(chunk.remaining_bytes));
    }
    let verified = blocking(move || kvorum_snapshot::verify(&file.path(), &|_, _| {}).map(|()| file));
    verified.await.map_err(|damage| unavailable(damage.error))
}

/// Reads the users and roles. etcd reveals the password hashes only in a snapshot.
pub(crate) async fn read_auth(member: &Client, scratch_dir: &Path) -> Result<AuthImage, TransferError> {
    let status = auth_status(member).await?;
    if !status.enabled && status.auth_revision <= 1 {
        return Ok(AuthImage { revision: status.auth_revision, ..Default::default() });
    }
    match member.call(&kvorumpb::ExportAuthRequest {}).await {
        Ok(kvorumpb::Auth { enabled, revision, users, roles }) => {
            Ok(AuthImage { enabled, revision, users, roles })
        }
        Err(error) if error.kind() == ErrorKind::Unimplemented => {
            let file = download(member, scratch_dir, |_, _| {}).await?;
            let scan = move || kvorum_snapshot::scan(&file.path(), Checksum::Ignore, |_| Ok(()), &|_, _| {});
            Ok(blocking(scan).await.map_err(LoadError::from)?.auth)
        }
        Err(error) => Err(failure(error)),
    }
}
