//! `backup restore`: loads a backup, a point of an archive or a snapshot into a new cluster.

use kvorum_backup::{Bump, Identities, RestoreOptions, RestoreSource, Selection, Target};
use kvorum_core::transfer::{FailureReason, Risk, TransferError, check_name, check_object_path};
use kvorum_snapshot::Checksum;

use super::options::{
    PointOptions, RESTORE_RISKS, RISKS, RoleOptions, invalid, name_arg, out_of_range, required,
};
use super::output::{self, progress};
use super::run::{read_cluster_and_store, run, wait_for_cluster};
use super::store::StoreOptions;
use super::variables;
use crate::base::command::{Command, online_with};
use crate::base::fail::Failure;
use crate::base::options::{OTHER, Revision};
use crate::base::session::Session;
use crate::base::stderr::{say, warn};
use crate::kvorum::accept;

/// Leaves three quarters of the revisions for later use.
const BUMP_MAX: i64 = 1 << 61;

const SNAPSHOT: &str = "Snapshot file";
const REVISIONS: &str = "Revisions";

#[derive(clap::Args)]
struct Options {
    #[command(flatten)]
    role: RoleOptions,
    #[command(flatten)]
    point: PointOptions,
    #[arg(long, value_name = "NAMES", value_delimiter = ',', help = RESTORE_RISKS, help_heading = RISKS)]
    accept: Vec<String>,
    /// Any etcd snapshot or packed backup, plain, zstd, gzip, zip or age: a path in --store, or else a file
    #[arg(long, value_name = "PATH", help_heading = SNAPSHOT)]
    snapshot: Option<String>,
    /// Accept a --snapshot without a valid checksum
    #[arg(long, help_heading = SNAPSHOT)]
    skip_hash_check: bool,
    /// Load no data, and only raise the revision, so that clients of a lost cluster relist
    #[arg(long, help_heading = REVISIONS)]
    empty: bool,
    /// Raise the revision by this much and compact, so that watchers relist; 0 keeps the history
    /// (default: at least 1000000000, and beyond earlier restores by the clock)
    #[arg(long, help_heading = REVISIONS)]
    bump_revision: Option<i64>,
    /// Also apply the bump to this revision, the highest that clients have seen
    #[arg(long, default_value = "0", help_heading = REVISIONS)]
    above_revision: Revision,
    /// Renumber revisions of more than 14 digits, which a restore by Kvorum 0.4 gave
    #[arg(long, help_heading = OTHER)]
    lower_revisions: bool,
    /// Confirm --lower-revisions: fencing tokens fall, and all clients must restart
    #[arg(long, help_heading = OTHER)]
    clients_will_restart: bool,
}

pub(super) fn command() -> Command {
    online_with(
        "restore [NAME] <--store=<STORE>|--snapshot=<PATH>|--empty>",
        "Restores into a new cluster that runs with --kvorum-standby",
        restore,
    )
    .exact()
}

async fn restore(session: Session, options: Options) -> Result<(), Failure> {
    let mut line = (*session.line).clone();
    let work = async |session: &mut Session| {
        let (client, store) = read_cluster_and_store(session)?;
        wait_for_cluster(session).await;
        let request = options.request(session, &store)?;
        // A relative time would select another point when the command runs again.
        if let RestoreSource::Backups { selection: Selection { target: Target::Time(time), .. }, .. } =
            &request.source
        {
            line = line.and(&format!("--to-time={time}"));
        }
        let restored = kvorum_backup::restore(&client, &request, &progress()).await?;
        warn(&restored.warnings);
        restored.access.iter().for_each(|note| say(&output::restored_access(note, &line)));
        Ok(restored)
    };
    let result = run(session, 1, output::restored, work).await;
    result.map_err(|failure| failure.with_commands(&line))
}

impl Options {
    fn request(&self, session: &Session, store: &StoreOptions) -> Result<RestoreOptions, TransferError> {
        let bump = self.bump()?;
        let above_revision = check_revisions("above-revision", self.above_revision.0)?;
        if bump == Bump::By(0) && above_revision > 0 {
            return Err(invalid("--above-revision needs a bump; remove it or --bump-revision=0"));
        }
        Ok(RestoreOptions {
            is_repeatable: variables::is_repeatable(),
            replaced_cluster_id: variables::replaced_cluster_id(),
            source: self.source(session, store)?,
            role: self.role.read()?,
            accepted: accept::read(&self.accept, &Risk::OF_RESTORE)?,
            bump,
            above_revision,
            above_time: variables::floor_time(),
            // Of the service credentials, only the operator's can restore.
            is_operator: session.flags.non_empty("credential-file").is_some(),
            scratch_dir: store.scratch_dir(),
        })
    }

    fn bump(&self) -> Result<Bump, TransferError> {
        const LOWER: &str = "--lower-revisions gives the cluster and its keys lower revisions than clients have seen. \
            Fencing tokens fall, and a client that is not restarted misses events. To confirm, add --clients-will-restart";
        match (self.bump_revision, self.lower_revisions, self.clients_will_restart) {
            (Some(_), true, _) => Err(invalid("set only one of --bump-revision and --lower-revisions")),
            (None, true, true) => Ok(Bump::Lower),
            (None, true, false) => {
                Err(FailureReason::ConfirmationRequired.error(LOWER).answered_by("--clients-will-restart"))
            }
            (_, false, true) => Err(invalid("--clients-will-restart applies only to --lower-revisions")),
            (Some(count), false, false) => check_revisions("bump-revision", count).map(Bump::By),
            (None, false, false) => Ok(Bump::Clock),
        }
    }

    fn source(&self, session: &Session, store: &StoreOptions) -> Result<RestoreSource, TransferError> {
        if self.empty {
            let sources = [
                (name_arg(session).is_some(), "the argument NAME"),
                (self.snapshot.is_some(), "--snapshot"),
                (store.is_given(), "--store or ETCDCTL_STORE"),
            ];
            let given = sources.into_iter().find_map(|(is_given, name)| is_given.then_some(name));
            return match given.or(self.point.find_given()) {
                Some(other) => Err(invalid(format!("set only one of --empty and {other}"))),
                None => Ok(RestoreSource::Empty),
            };
        }
        if let Some(name) = name_arg(session) {
            check_name(&name).map_err(|problem| {
                invalid(format!("the backup name {problem}; to restore a file, use --snapshot"))
            })?;
            if self.snapshot.is_some() {
                return Err(invalid("set only one of the argument NAME and --snapshot"));
            }
        }
        if self.snapshot.is_none() {
            if self.skip_hash_check {
                return Err(invalid("--skip-hash-check applies only to --snapshot"));
            }
            let selection = self.point.select(session)?;
            return Ok(RestoreSource::Backups { store: store.config()?, selection });
        }
        if let Some(flag) = self.point.find_given() {
            return Err(invalid(format!("set only one of --snapshot and {flag}")));
        }
        let path = required("snapshot", &self.snapshot)?.to_owned();
        let config = store.is_given().then(|| store.config()).transpose()?;
        if config.is_some() {
            check_object_path(&path)
                .map_err(|problem| invalid(format!("--snapshot is relative to --store: {problem}")))?;
        }
        // The file may be a pipe, which can be read only once.
        let identities = if config.is_some() { Identities::default() } else { store.identities()? };
        let checksum = if self.skip_hash_check { Checksum::Ignore } else { Checksum::Require };
        Ok(RestoreSource::Snapshot { store: config, identities, path, checksum })
    }
}

fn check_revisions(flag: &str, count: i64) -> Result<i64, TransferError> {
    match count {
        0..=BUMP_MAX => Ok(count),
        _ => Err(out_of_range(flag, count, &format!("0 to {BUMP_MAX}"))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tree::tests::session;

    #[test]
    fn unclear_restores_are_refused() {
        for (flags, expected) in [
            ("--to-time=2026-03-01T14:30:00", "with an offset"),
            ("--to-time=", "--to-time"),
            ("--to-revision=0", "--to-revision=0"),
            ("--to-revision=1 --to-time=2026-03-01T14:30:00Z", "only one"),
            ("--backup=", "--backup"),
            ("a --backup=b", "only one"),
            ("a --snapshot=b", "only one"),
            ("./a.db", "use --snapshot"),
            ("--copy --replace", "only one"),
            ("--history=", "--history"),
            ("--history=abc", "16 hexadecimal digits"),
            ("--snapshot=a --backup=b", "only one"),
            ("--snapshot=../a", "relative to --store"),
            ("--lower-revisions --bump-revision=5", "only one"),
            ("--clients-will-restart", "only to --lower-revisions"),
            ("--skip-hash-check", "only to --snapshot"),
            ("--bump-revision=-1", "--bump-revision=-1"),
            ("--above-revision=-1", "--above-revision=-1"),
            ("--above-revision=5 --bump-revision=0", "needs a bump"),
        ] {
            let session = session(&format!("backup restore --store=file:///b {flags}"));
            let error = session.options::<Options>().request(&session, &session.options()).err().unwrap();
            assert!(error.message.contains(expected), "{flags}: {error}");
        }
    }
}
