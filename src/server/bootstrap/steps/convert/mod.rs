//! Converts the data directories of a stopped etcd cluster in place.
//!
//! `open` converts a directory that needs no other member. The members of a larger cluster exchange reports about
//! their files, and then run a two-phase commit without a coordinator:
//!
//! | Phase | The member | Until |
//! |---|---|---|
//! | Survey | Locks etcd's database and serves its report | All members have reported, and `safety` has chosen a database |
//! | Stage | Imports that database into `member.restoring`, under a new data directory ID | All members have staged the same one |
//! | Commit | Records all members' IDs, archives etcd's files and starts as a restored member | |
//!
//! `safety` explains why no acknowledged write is lost, and `agreement` why at most one cluster results. `peers`
//! carries the reports and the database, and `ticket` restricts the database to members. `term` keeps the Raft term
//! from falling. `undo` returns a member to etcd, and `check` looks for refusals while etcd still runs.
#![allow(clippy::disallowed_methods, clippy::disallowed_types, reason = "etcd's files are not simulated")]

mod agreement;
mod check;
mod open;
mod peers;
mod safety;
mod term;
mod ticket;
mod undo;
mod version;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use kvorum_client::ServerState;
use kvorum_core::membership::Member;
use kvorum_snapshot::Checksum;
use kvorum_storage::fs::{Disk, Fs};
use kvorum_storage::{DataDir, OpenError, Staging, read_json, write_json_durably};
use parking_lot::RwLock;

use agreement::{Record, Status, Step};
pub use check::{ConversionVerdict, check_conversion};
use open::{EtcdMember, Failure};
pub use open::{Opened, open_data_dir};
pub(crate) use peers::routes;
use safety::{Content, Report};
pub(crate) use term::{remember_etcd_term, vote_in_etcd_term};
use ticket::Tickets;
pub use undo::{UndoError, undo_conversion};

use crate::directory::identity::{DirectoryId, IdentityFile, PeerRecord};
use crate::flags::BootstrapFlags;
use crate::status::local_member::LocalMember;
use crate::status::progress::ProgressLog;

const RETRY_INTERVAL: Duration = Duration::from_millis(250);

/// The state that the conversion shares with its routes.
pub(crate) struct Conversion {
    local: Arc<LocalMember>,
    /// Set while etcd's files are still in the data directory.
    converting: RwLock<Option<Converting>>,
    tickets: Tickets,
}

impl Conversion {
    pub(crate) fn new(local: Arc<LocalMember>) -> Self {
        Self { tickets: Tickets::new(&local.host), converting: RwLock::default(), local }
    }
}

/// What a member serves to its peers while etcd's files are in place.
#[derive(Clone)]
struct Converting {
    etcd: Arc<EtcdMember>,
    status: Status,
}

/// See [`crate::Bootstrapper::data_dir`].
pub(crate) async fn finish(
    conversion: &Conversion,
    flags: &BootstrapFlags,
    opened: Opened,
) -> Result<DataDir, OpenError> {
    let etcd = match opened {
        Opened::Kvorum(data) => return Ok(data),
        Opened::Etcd(etcd) => etcd,
    };
    let failed =
        |error: Failure| OpenError::Import { folder: etcd.layout.root.clone(), reason: error.to_string() };
    convert(conversion, flags, &etcd).await.map_err(failed)?;
    let data = open::open_converted(&etcd.layout)?;
    conversion.local.directory.reload().map_err(|error| failed(error.into()))?;
    *conversion.converting.write() = None;
    Ok(data)
}

async fn convert(
    conversion: &Conversion,
    flags: &BootstrapFlags,
    etcd: &Arc<EtcdMember>,
) -> Result<(), Failure> {
    let local = &conversion.local;
    let publish = |status| *conversion.converting.write() = Some(Converting { etcd: etcd.clone(), status });
    publish(Status::Reading);
    local.set_report(ServerState::Starting, "reading etcd's database", Vec::new());
    let (report, mut staged) = blocking(etcd, read_files).await?;
    let (mut log, mut statuses) = (ProgressLog::new("conversion from etcd is waiting"), BTreeMap::new());
    loop {
        publish(Status::Pending { report: report.clone(), staged: staged.clone() });
        statuses = peers::survey(conversion, flags, etcd, &report, &statuses).await;
        match agreement::decide(&report, staged.as_ref(), &statuses) {
            Step::Wait { reason, peers } => log.report(local, ServerState::Starting, reason, peers),
            Step::Refuse { code, reason } => {
                let advice = etcd.upgrade_advice();
                let reason =
                    reason.replace(safety::RESTART_ETCD, advice.as_deref().unwrap_or(safety::RESTART_ETCD));
                log.report_refused(local, code, &reason, Vec::new());
            }
            Step::Stage { source, content } => {
                staged = None;
                publish(Status::Pending { report: report.clone(), staged: None });
                let reason = format!("importing the etcd database of {}", safety::describe(&source));
                local.set_report(ServerState::Starting, &reason, Vec::new());
                match stage(conversion, etcd, &report, &source, content).await? {
                    Ok(record) => {
                        staged = Some(record);
                        continue;
                    }
                    Err(reason) => log.report(local, ServerState::Starting, &reason, Vec::new()),
                }
            }
            Step::Commit(record) => return blocking(etcd, move |etcd| commit(etcd, &record)).await,
        }
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
}

async fn blocking<T: Send + 'static>(
    etcd: &Arc<EtcdMember>,
    work: impl FnOnce(&EtcdMember) -> Result<T, Failure> + Send + 'static,
) -> Result<T, Failure> {
    let etcd = etcd.clone();
    tokio::task::spawn_blocking(move || work(&etcd)).await?
}

/// Returns the report, and what an earlier start has staged unless etcd has logged an entry since.
fn read_files(etcd: &EtcdMember) -> Result<(Report, Option<Record>), Failure> {
    let (revision, fingerprint) = kvorum_snapshot::fingerprint(&etcd.files.database)?;
    let staged: Option<Record> = read_json(&etcd.layout.staged_conversion())?;
    let report = etcd.report(revision, fingerprint);
    Ok((report, staged.filter(|staged| staged.log_end == etcd.wal.entries.end())))
}

/// Fills the staging directory. The inner error says why the download failed, which is worth another attempt.
async fn stage(
    conversion: &Conversion,
    etcd: &Arc<EtcdMember>,
    own: &Report,
    source: &Member,
    content: Content,
) -> Result<Result<Record, String>, Failure> {
    let staging = blocking(etcd, |etcd| Ok(Staging::create(&etcd.layout.root)?)).await?;
    let is_remote = own.database.fingerprint != content.fingerprint;
    tracing::info!(source = %source.id, index = content.index, is_remote, "importing etcd database");
    if is_remote
        && let Err(error) = peers::download(conversion, source, &content, &staging.download()).await?
    {
        return Ok(Err(format!("cannot copy the etcd database of {}: {error}", safety::describe(source))));
    }
    blocking(etcd, move |etcd| {
        let database = if is_remote { staging.download() } else { etcd.files.database.clone() };
        let segments = staging.open_segments()?;
        let snapshot =
            kvorum_snapshot::load_file(&database, Checksum::Ignore, 0, Some(&segments), &|_, _| {})?;
        if snapshot.fingerprint != content.fingerprint {
            return Err(
                format!("{} does not match the chosen database; start again", database.display()).into()
            );
        }
        kvorum_raft::write_imported_checkpoint(&staging.snap(), &segments, snapshot.image, &content.members)?;
        if is_remote {
            Disk::default().remove(&database)?;
        }
        let record = Record::new(&etcd.wal, content, DirectoryId(rand::random()));
        write_json_durably(&staging.conversion(), &record)?;
        staging.keep();
        Ok(Ok(record))
    })
    .await
}

fn commit(etcd: &EtcdMember, record: &Record) -> Result<(), Failure> {
    let Content { revision, members, .. } = &record.content;
    let (member, cluster, revision) = (etcd.me, etcd.cluster, *revision);
    let restored =
        IdentityFile::restored(cluster, member, members.clone(), record.epoch_hash(), record.nonce);
    let peers: Vec<PeerRecord> = record.disks.iter().filter(|disk| disk.member != member).cloned().collect();
    let identity = IdentityFile { seen: peers, ..restored };
    let staging = Staging::reopen(&etcd.layout.root)?;
    write_json_durably(&staging.conversion(), record)?;
    write_json_durably(&staging.identity(), &identity)?;
    staging.guard_archive()?;
    let archive = staging.replace_etcd(etcd.layout.wal_dir.as_deref())?;
    tracing::info!(revision, original_files = %archive.display(), "imported etcd data directory");
    Ok(())
}

/// Returns false for a directory from `etcdutl snapshot restore`, which is a restore to its peers.
pub(crate) fn was_converted_with_peers(local: &LocalMember) -> bool {
    read_record(local).is_some_and(|record| !record.disks.is_empty())
}

/// Returns whether the directory was converted from an etcd that had started on it.
pub(crate) fn has_run_as_etcd(local: &LocalMember) -> bool {
    read_record(local).is_some_and(|Record { log_end: (_, term), .. }| term > open::TERM_OF_RESTORE)
}

fn read_record(local: &LocalMember) -> Option<Record> {
    local.host.read_json(&local.directory.layout.conversion()).ok().flatten()
}
