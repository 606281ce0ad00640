//! Opens the data directory at startup. If it holds etcd's files and no other member can have a later write, converts
//! it at once.

use std::path::Path;
use std::sync::Arc;

use kvorum_core::membership::Member;
use kvorum_core::types::{ClusterId, MemberId};
use kvorum_snapshot::etcd_wal::WalSummary;
use kvorum_snapshot::{Applied, Checksum};
use kvorum_state::apply::Image;
use kvorum_storage::{DataDir, EtcdFiles, Layout, OpenError, Staging, write_json_durably};

use super::agreement::Record;
use super::safety::{Content, Report};
use crate::decide::restore::check_first_start;
use crate::directory::identity::DirectoryId;
use crate::directory::store::OWNER_FILE;
use crate::flags::{BootstrapFlags, Recover};
use crate::host::Host;
use crate::steps::restore::{RestoredMember, write_member};

const HOW_TO_MIGRATE: &str = "No file was changed. Start etcd on this directory and stop it with SIGTERM. Or run \
     etcdctl snapshot save, and restore that file with kvorumctl snapshot restore (docs/move/convert.md)";

/// The term of the entries that `etcdutl snapshot restore` writes. etcd's first election raises it.
pub(super) const TERM_OF_RESTORE: u64 = 1;

pub(super) type Failure = Box<dyn std::error::Error + Send + Sync>;

/// A data directory that this process has locked.
pub enum Opened {
    Kvorum(DataDir),
    /// [`crate::Bootstrapper::data_dir`] converts it together with the other members.
    Etcd(Arc<EtcdMember>),
}

impl Opened {
    pub fn layout(&self) -> &Layout {
        match self {
            Self::Kvorum(data) => data.layout(),
            Self::Etcd(etcd) => &etcd.layout,
        }
    }
}

/// The files of a stopped etcd member.
pub struct EtcdMember {
    pub(super) layout: Layout,
    pub(super) files: EtcdFiles,
    pub(super) wal: WalSummary,
    /// The members are in order of ID, and have no client URLs because each publishes them when it starts.
    pub(super) applied: Applied,
    pub(super) me: MemberId,
    pub(super) cluster: ClusterId,
}

impl EtcdMember {
    /// Returns the advice that replaces a clean restart, if that does not help this release of etcd.
    pub(super) fn upgrade_advice(&self) -> Option<String> {
        super::version::upgrade_advice(self.applied.cluster_version.as_deref()?)
    }

    pub(super) fn report(&self, revision: i64, fingerprint: u64) -> Report {
        let Applied { index, members, .. } = self.applied.clone();
        Report {
            member: self.me,
            database: Content { index, revision, fingerprint, members },
            commit: self.wal.commit,
            term: self.wal.last_term,
            entries: self.wal.entries.clone(),
            votes: self.wal.votes.clone(),
            is_closed: self.files.is_closed
                || self.files.closed_by_runs_after().is_some_and(|time| self.wal.has_started_after(time)),
        }
    }
}

/// Opens the server's data directory, and converts it if it belongs to etcd and needs no other member. Blocks.
pub fn open_data_dir(
    root: &Path,
    wal_dir: Option<&Path>,
    flags: &BootstrapFlags,
) -> Result<Opened, OpenError> {
    let layout = Layout::new(root, wal_dir);
    let failed = |error: Failure| OpenError::Import { folder: root.to_owned(), reason: error.to_string() };
    if let Some(etcd) = read_etcd(&layout, flags).map_err(failed)? {
        if etcd.wal.last_term <= TERM_OF_RESTORE {
            check_first_start(&etcd.applied.members, flags).map_err(|reason| failed(reason.into()))?;
        }
        // If etcd was killed before its first commit, only the flags show whether it had peers.
        let is_single =
            etcd.applied.members.is_empty() && flags.members().is_ok_and(|listed| listed.len() == 1);
        if is_single || !needs_peers(&etcd.wal, etcd.me, &etcd.applied.members) {
            convert_alone(&etcd).map_err(failed)?;
        } else if flags.recover == Recover::No {
            return Ok(Opened::Etcd(Arc::new(etcd)));
        } else {
            let reason = "a new cluster cannot be forced from one member's etcd files. No file was changed. Run \
                          etcd with --force-new-cluster, stop it with SIGTERM, and start Kvorum without the flag";
            return Err(failed(reason.into()));
        }
    }
    open_converted(&layout).map(Opened::Kvorum)
}

pub(super) fn open_converted(layout: &Layout) -> Result<DataDir, OpenError> {
    let data = DataDir::open(&layout.root, layout.wal_dir.as_deref())?;
    if let Some(error) = data.permission_warning() {
        tracing::warn!(error, "check file permission");
    }
    Ok(data)
}

fn read_etcd(layout: &Layout, flags: &BootstrapFlags) -> Result<Option<EtcdMember>, Failure> {
    let Some(files) = EtcdFiles::find(&layout.root, layout.wal_dir.as_deref())? else { return Ok(None) };
    check_no_kvorum_member(layout, &files)?;
    check_flags(flags)?;
    tracing::info!(path = %files.database.display(), "reading etcd database");
    let wal = WalSummary::read(&files.segments).map_err(|error| format!("{error}. {HOW_TO_MIGRATE}"))?;
    let (me, cluster) = wal.owner.ok_or(
        "the WAL is missing and may hold writes that the database lacks. No file was changed. Check --wal-dir",
    )?;
    let mut applied = kvorum_snapshot::applied(&files.database)?;
    normalize_members(&mut applied, &wal, &files);
    Ok(Some(EtcdMember { layout: layout.clone(), files, wal, applied, me, cluster }))
}

pub(super) fn check_no_kvorum_member(layout: &Layout, files: &EtcdFiles) -> Result<(), Failure> {
    for identity in [layout.identity(), files.wal_dir.join(OWNER_FILE)] {
        if identity.try_exists()? {
            let (identity, database) = (identity.display(), files.database.display());
            return Err(format!(
                "{identity} belongs to a Kvorum member. Move {database} and etcd's WAL away to start that \
                 member, or restore into an empty directory"
            )
            .into());
        }
    }
    Ok(())
}

pub(super) fn normalize_members(applied: &mut Applied, wal: &WalSummary, files: &EtcdFiles) {
    wal.correct_members(&mut applied.members, applied.index, &files.database.with_file_name(""));
    applied.members.iter_mut().for_each(|member| member.client_urls.clear());
    applied.members.sort_by_key(|member| member.id);
}

fn convert_alone(etcd: &EtcdMember) -> Result<(), Failure> {
    let Applied { index, members, .. } = &etcd.applied;
    let advice = etcd
        .upgrade_advice()
        .map_or(HOW_TO_MIGRATE.into(), |advice| format!("No file was changed. {advice}"));
    check_complete(&etcd.wal, *index).map_err(|reason| format!("{reason}. {advice}"))?;
    if members.is_empty() {
        return Err(format!("the database lists no members. {advice}").into());
    }
    let staging = Staging::create(&etcd.layout.root)?;
    let segments = staging.open_segments()?;
    let database = &etcd.files.database;
    let snapshot =
        kvorum_snapshot::load_file(database, Checksum::VerifyIfPresent, 0, Some(&segments), &|_, _| {})?;
    let revision = snapshot.image.store().revision();
    let content = etcd.report(revision.0, snapshot.fingerprint).database;
    let restored =
        RestoredMember { member: etcd.me, cluster: etcd.cluster, revision, peers: members.clone() };
    let nonce = DirectoryId(rand::random());
    write_member(&Host::default(), &staging, segments, snapshot, &restored, nonce)?;
    write_json_durably(&staging.conversion(), &Record::new(&etcd.wal, content, nonce))?;
    let archive = staging.replace_etcd(etcd.layout.wal_dir.as_deref())?;
    tracing::info!(revision = revision.0, original_files = %archive.display(), "imported etcd data directory");
    Ok(())
}

fn check_flags(flags: &BootstrapFlags) -> Result<(), String> {
    let (allowed, needed) = (flags.max_feature_level, Image::FEATURE_LEVEL);
    if flags.hold {
        Err("--kvorum-hold forbids changes to the directory; remove the flag".to_owned())
    } else if allowed < needed {
        Err(format!("--kvorum-max-feature-level is {allowed}; set it to {needed} or higher"))
    } else {
        Ok(())
    }
}

/// Returns false for the only member of a cluster, and for a directory that has never seen an election, as after
/// `etcdutl snapshot restore`.
fn needs_peers(wal: &WalSummary, me: MemberId, members: &[Member]) -> bool {
    let is_voter = members.iter().any(|member| member.id == me && !member.is_learner);
    !is_voter || (members.len() > 1 && wal.last_term > TERM_OF_RESTORE)
}

/// The database must have applied the last entry. Entries beyond the stored commit index count too, because etcd does
/// not sync that index.
fn check_complete(wal: &WalSummary, applied: u64) -> Result<(), String> {
    let last = wal.last_index;
    if last > applied {
        Err(format!(
            "the WAL may hold writes that the database lacks: it ends at index {last}, the database at {applied}"
        ))
    } else if last < applied {
        Err(format!("the WAL is incomplete: it ends at index {last}, the database at {applied}"))
    } else {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_fresh_restore_or_a_single_member_converts_alone() {
        let needs = |last_term, ids: &[u64]| {
            let members = ids.iter().map(|id| Member { id: MemberId(*id), ..Member::default() });
            needs_peers(
                &WalSummary { last_term, ..WalSummary::default() },
                MemberId(1),
                &members.collect::<Vec<_>>(),
            )
        };
        assert!(!needs(1, &[1, 2, 3]) && !needs(5, &[1]));
        assert!(needs(2, &[1, 2, 3]) && needs(5, &[2]) && needs(5, &[]));
    }

    #[test]
    fn the_database_must_end_where_the_wal_does() {
        let check = |last_index| check_complete(&WalSummary { last_index, ..WalSummary::default() }, 3);
        assert_eq!(check(3), Ok(()));
        assert!(check(4).unwrap_err().contains("the WAL may hold writes"));
        assert!(check(2).unwrap_err().contains("incomplete"));
    }
}
