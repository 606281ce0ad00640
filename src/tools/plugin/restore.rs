//! `restore`: creates a KvorumCluster with `spec.bootstrap.restore`, or restores an existing one in place.

use anyhow::{Context, Result, bail};
use jiff::Timestamp;
use kube::ResourceExt;
use kvorum_api::{
    Bootstrap, ConditionType, ImportPhase, ImportStatus, InPlaceRestore, KvorumBackup, KvorumBackupSchedule,
    KvorumCluster, KvorumClusterSpec, Phase, RestoreBootstrap, RestoreRole, SourceReference,
};
use kvorum_core::transfer::Risk;

use crate::appliers::Conflicts;
use crate::backup::{Create, StoreFlags};
use crate::session::{Progress, Session, condition, is_true, status_of, target, user_error};
use crate::{in_place, output};

#[derive(clap::Args)]
#[command(group = clap::ArgGroup::new("source").required(true).args(["backup", "schedule", "store", "pvc"]))]
pub(crate) struct Args {
    /// Name of the new KvorumCluster, or of the existing one with --in-place
    name: String,
    /// Replace the data of the existing cluster, and keep its name, Services and Secrets
    #[arg(long, conflicts_with_all = ["snapshot", "like", "defaults", "replicas"])]
    in_place: bool,
    /// The cluster replaces the one that was backed up, so later restores choose its backups
    #[arg(long, conflicts_with = "copy")]
    replace: bool,
    /// The cluster is a copy, so later restores keep choosing the original's backups
    #[arg(long)]
    copy: bool,
    /// Risks that must not stop the restore: OldAccess, LostAccessChanges, OpenAccess, LostLimits or WithheldObjects
    #[arg(long, value_name = "NAMES", value_delimiter = ',', value_parser = parse_risk)]
    accept: Vec<String>,
    /// Renumber revisions of more than 14 digits. Fencing tokens fall, and all clients must restart
    #[arg(long, requires = "in_place")]
    lower_revisions: bool,
    /// Do not ask for confirmation
    #[arg(short, long)]
    yes: bool,
    /// Restore this KvorumBackup
    #[arg(long)]
    backup: Option<String>,
    /// Restore the latest state that this KvorumBackupSchedule has saved
    #[arg(long)]
    schedule: Option<String>,
    #[command(flatten)]
    location: StoreFlags,
    /// Secret whose key `identity` holds the private key of an encrypted backup. Defaults to the source's
    #[arg(long, value_name = "NAME")]
    identity_secret: Option<String>,
    /// Path of an etcd snapshot in the store or PVC
    #[arg(long, value_name = "PATH", conflicts_with_all = ["backup", "schedule"])]
    snapshot: Option<String>,
    /// Restore this history, if the store has several
    #[arg(long, value_name = "ID", value_parser = parse_history, conflicts_with_all = ["backup", "snapshot"])]
    history: Option<String>,
    /// Restore to this revision
    #[arg(long, value_name = "REVISION", conflicts_with = "to_time")]
    to_revision: Option<i64>,
    /// Restore to this time, such as 10m (ago) or 2026-03-01T09:30:00Z
    #[arg(long, value_name = "TIME", value_parser = kvorum_ctl::time::read_target)]
    to_time: Option<Timestamp>,
    /// Copy the settings of this cluster. Defaults to the cluster that was backed up
    #[arg(long, value_name = "CLUSTER")]
    like: Option<String>,
    /// Use the default settings instead: mutual TLS, and no passwords
    #[arg(long, conflicts_with = "like")]
    defaults: bool,
    /// Number of members
    #[arg(long)]
    replicas: Option<i32>,
    #[command(flatten)]
    conflicts: Conflicts,
    #[command(flatten)]
    create: Create,
}

impl Args {
    fn role(&self) -> Option<RestoreRole> {
        self.replace.then_some(RestoreRole::Replacement).or(self.copy.then_some(RestoreRole::Copy))
    }
}

fn parse_risk(text: &str) -> Result<String, String> {
    Risk::parse(text.trim(), &Risk::OF_RESTORE).map(|risk| risk.to_string())
}

fn parse_history(text: &str) -> Result<String, &'static str> {
    let is_id = text.len() == 16 && text.bytes().all(|digit| digit.is_ascii_hexdigit());
    is_id
        .then(|| text.to_ascii_lowercase())
        .ok_or("use the 16 hexadecimal digits that `kvorumctl backup list` shows")
}

pub(crate) async fn run(session: &Session, args: Args) -> Result<()> {
    if args.in_place {
        let request = InPlaceRestore {
            role: args.role(),
            accept: args.accept,
            lower_revisions: args.lower_revisions,
            backup: args.backup.map(|name| SourceReference { name }),
            schedule: args.schedule.map(|name| SourceReference { name }),
            store: args.location.to_store(),
            identity_secret: args.identity_secret,
            history: args.history,
            to_revision: args.to_revision,
            to_time: args.to_time.map(|time| time.to_string()),
            ..InPlaceRestore::default()
        };
        return in_place::run(session, &args.name, request, args.yes, &args.create, &args.conflicts).await;
    }
    let origin = match (&args.backup, &args.schedule) {
        (Some(name), _) => Some(session.get::<KvorumBackup>(name).await?.spec.cluster_name),
        (_, Some(name)) => Some(session.get::<KvorumBackupSchedule>(name).await?.spec.cluster_name),
        _ => None,
    };
    let mut template = KvorumClusterSpec::default();
    if !args.defaults {
        // Falling back silently could publish protected data without its passwords.
        const HINT: &str = "no cluster to copy the settings from; use --like=CLUSTER or --defaults";
        let name = args.like.clone().or(origin).context(HINT)?;
        let original = session.get::<KvorumCluster>(&name).await.context(HINT)?;
        let (spec, dropped) =
            crate::clone::clone_spec(crate::clone::stated_spec(original), &name, &args.name);
        let except =
            if dropped.is_empty() { String::new() } else { format!(", except {}", dropped.join(", ")) };
        output::note(format!("Using the settings of {name}{except}."));
        template = spec;
    }
    args.create.run(session, KvorumCluster::new(&args.name, new_spec(&args, template)), progress).await
}

fn new_spec(args: &Args, spec: KvorumClusterSpec) -> KvorumClusterSpec {
    let restore = RestoreBootstrap {
        role: args.role(),
        accept: args.accept.clone(),
        backup: args.backup.clone().map(|name| SourceReference { name }),
        schedule: args.schedule.clone().map(|name| SourceReference { name }),
        store: args.location.to_store(),
        identity_secret: args.identity_secret.clone(),
        snapshot: args.snapshot.clone(),
        history: args.history.clone(),
        to_revision: args.to_revision,
        to_time: args.to_time.map(|time| time.to_string()),
        ..RestoreBootstrap::default()
    };
    KvorumClusterSpec {
        replicas: args.replicas.unwrap_or(spec.replicas),
        bootstrap: Bootstrap { restore: Some(restore), ..Bootstrap::default() },
        ..spec
    }
}

fn progress(cluster: &KvorumCluster) -> Result<Progress> {
    let (name, status) = (cluster.name_any(), status_of(cluster));
    let message = |kind| condition(cluster, kind).map(|found| found.message.clone()).unwrap_or_default();
    if let Some(pending) = status.pending_confirmation {
        bail!("{}\nTo continue, run `kubectl kvorum confirm {}`.", pending.message, target(cluster));
    }
    let restore = status.restore.unwrap_or_default();
    if restore.phase == ImportPhase::Failed {
        let cause = message(ConditionType::DataImported);
        bail!(
            "{cause}\nThe operator keeps trying. Fix the source or run `kubectl delete kvc {}`.",
            target(cluster)
        );
    }
    let imported = condition(cluster, ConditionType::DataImported);
    if let Some(kept) = imported.filter(|found| found.reason == kvorum_api::ConditionReason::ExistingDataKept)
    {
        bail!("{}", kept.message);
    }
    if let Some(cause) = user_error(cluster) {
        bail!("{cause}\nThe restore continues once you fix this.");
    }
    if status.phase == Some(Phase::Refused) {
        bail!("{}", message(ConditionType::Ready));
    }
    Ok(match is_true(cluster, ConditionType::Ready) {
        true => Progress::Done(format!(
            "{name} is restored to {} and ready at {}. It has no backup schedule, and generated passwords and CAs are new.{}",
            describe_point(&restore),
            status.endpoints.join(", "),
            describe_notes(&restore)
        )),
        false => Progress::Running(message(ConditionType::Ready)),
    })
}

fn describe_notes(restore: &ImportStatus) -> String {
    let access = restore.access.iter().map(|access| format!("\nNote: {access}"));
    access.chain(restore.warning.iter().map(|warning| format!("\nWarning: {warning}"))).collect()
}

/// Describes the state that a restore reached.
pub(crate) fn describe_point(restore: &ImportStatus) -> String {
    let mut text = format!("revision {}", restore.revision.unwrap_or_default());
    text.extend(restore.history.as_ref().map(|id| format!(" of history {id}")));
    text.extend(restore.time.as_ref().map(|time| format!(" as of {:.0}", time.0)));
    text
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;
    use crate::cli::{Cli, Command};

    #[test]
    fn the_new_cluster_keeps_security_settings_but_not_the_old_state() {
        let line = "kvorum restore new --copy --accept=OldAccess,OpenAccess --schedule=daily --history=00112233AABBCCDD --to-time=2026-03-01T10:30:00+01:00";
        let Command::Restore(args) = Cli::parse_from(line.split(' ')).command else { panic!() };
        let old = "{tls: {}, auth: {}, replicas: 5, hibernate: true, deletionProtection: true, \
                   recovery: {source: db-1}, \
                   service: {type: LoadBalancer}, bootstrap: {srv: {domain: example.com}}}";
        let new = "{tls: {}, auth: {}, replicas: 5, \
                   bootstrap: {static: {}, restore: {role: Copy, accept: [OldAccess, OpenAccess], schedule: {name: daily}, history: '00112233aabbccdd', \
                   toTime: '2026-03-01T09:30:00Z'}}}";
        let (spec, _) = crate::clone::clone_spec(serde_yaml::from_str(old).unwrap(), "db", "new");
        assert_eq!(new_spec(&args, spec), serde_yaml::from_str(new).unwrap());
    }

    #[test]
    fn a_finished_restore_names_the_point_that_it_reached() {
        let mut cluster = crate::fixture::cluster();
        let restore =
            "{phase: Completed, revision: 645, history: '00112233aabbccdd', time: '2026-03-01T09:29:58Z'}";
        cluster.status.as_mut().unwrap().restore = serde_yaml::from_str(restore).unwrap();
        let Ok(Progress::Done(message)) = progress(&cluster) else { panic!() };
        assert!(
            message.contains("revision 645 of history 00112233aabbccdd as of 2026-03-01T09:29:58Z"),
            "{message}"
        );
    }
}
