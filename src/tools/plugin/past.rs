//! `history`, `diff` and `undo`: run the kvorumctl command in this process, with the credentials of `ctl`.
//!
//! If the command needs more than the cluster has kept, `reader` connects it to the store of the cluster's schedule.

use std::ffi::OsString;

use anyhow::{Result, anyhow, ensure};
use clap::parser::ValueSource;
use clap::{Arg, ArgMatches};
use futures::FutureExt;
use kvorum_api::KvorumBackupSchedule;
use kvorum_ctl::{Remote, past_flags};
use tokio::sync::oneshot;

use crate::backup::{find_schedule, schedules_of};
use crate::output::Format;
use crate::session::{Session, check_name, describe, only, status_of};
use crate::{ctl, reader};

#[derive(clap::Args)]
pub(crate) struct Args {
    /// Name of the KvorumCluster
    cluster: String,
    /// The key or prefix
    key: OsString,
    /// Read this KvorumBackupSchedule's store. Defaults to the cluster's only schedule, or its only one with an archive
    #[arg(long)]
    schedule: Option<String>,
    /// Secret whose key `identity` holds the private key of encrypted backups. Defaults to the schedule's
    #[arg(long, value_name = "NAME")]
    identity_secret: Option<String>,
    /// Output format of kvorumctl
    #[arg(short, long, value_name = "FORMAT", conflicts_with = "output", hide = true)]
    write_out: Option<String>,
    #[command(flatten)]
    passed: Passed,
    /// Other kvorumctl flags, such as --user
    #[arg(last = true)]
    flags: Vec<OsString>,
}

/// The flags of kvorumctl that the line has. `cli` adds their definitions to each command.
struct Passed(Vec<OsString>);

impl clap::Args for Passed {
    fn augment_args(command: clap::Command) -> clap::Command {
        command
    }

    fn augment_args_for_update(command: clap::Command) -> clap::Command {
        command
    }
}

impl clap::FromArgMatches for Passed {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let known: Vec<Arg> = ["history", "diff", "undo"].into_iter().flat_map(past_flags).collect();
        let names = matches.ids().filter(|id| known.iter().any(|flag| flag.get_id() == *id));
        let given = names
            .map(clap::Id::as_str)
            .filter(|name| matches.value_source(name) == Some(ValueSource::CommandLine));
        let words = given.flat_map(|name| {
            matches.get_raw(name).into_iter().flatten().map(move |value| {
                let mut word = OsString::from(format!("--{name}="));
                word.push(value);
                word
            })
        });
        Ok(Self(words.collect()))
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        Self::from_arg_matches(matches).map(|passed| *self = passed)
    }
}

pub(crate) async fn run(session: &Session, name: &str, args: Args) -> Result<u8> {
    let mut command = command(name, &args, session.format)?;
    let secret = args.identity_secret.as_deref().map(check_name).transpose()?;
    let cluster = session.cluster(Some(&args.cluster)).await?;
    let status = status_of(&cluster);
    let members = ctl::all_members(&cluster, &status)?;
    let schedule = match &args.schedule {
        Some(name) => Ok(find_schedule(session, &args.cluster, Some(name)).await?),
        // An error counts only if the command needs the store.
        None => match schedules_of(session, &args.cluster).await {
            Ok(all) if all.is_empty() => {
                command
                    .insert(1, format!("--undo-command={}", undo_command(session.namespace(), &args)).into());
                return ctl::execute(session, &cluster, &members, command, None).await;
            }
            listed => listed.and_then(|all| default_schedule(&args.cluster, all)),
        },
    };
    let (request, requested) = oneshot::channel();
    let connect = async move {
        let (reply, connection) = oneshot::channel();
        let _ = request.send(reply);
        connection.await.map_err(|error| error.to_string())?
    };
    let remote = Remote {
        connect: Box::new(|| connect.boxed()),
        undo_command: undo_command(session.namespace(), &args),
    };
    let serve = async {
        let Ok(reply) = requested.await else { return };
        match schedule {
            Ok(schedule) => reader::serve(session, &schedule, secret, reply).await,
            Err(error) => drop(reply.send(Err(describe(&error)))),
        }
    };
    tokio::join!(ctl::execute(session, &cluster, &members, command, Some(remote)), serve).0
}

/// Only an archive has every revision.
fn default_schedule(cluster: &str, mut all: Vec<KvorumBackupSchedule>) -> Result<KvorumBackupSchedule> {
    if all.iter().any(|schedule| schedule.spec.archive.is_some()) {
        all.retain(|schedule| schedule.spec.archive.is_some());
    }
    only(all).map_err(|names| anyhow!("{cluster} has several schedules; set --schedule to one of {names}"))
}

fn command(name: &str, args: &Args, format: Option<Format>) -> Result<Vec<OsString>> {
    ensure!(format != Some(Format::Yaml), "--output=yaml does not apply to {name}; use --output=json");
    let mut words = vec![OsString::from(name)];
    let format = format.map(|_| "json").or(args.write_out.as_deref());
    words.extend(format.map(|format| format!("--write-out={format}").into()));
    words.extend(args.passed.0.iter().chain(&args.flags).cloned());
    words.extend(["--".into(), args.key.clone()]);
    Ok(words)
}

/// Returns the start of the commands that kvorumctl suggests.
fn undo_command(namespace: &str, args: &Args) -> String {
    let mut line = format!("kubectl kvorum undo {} -n {namespace}", args.cluster);
    line.extend(args.schedule.iter().map(|name| format!(" --schedule={name}")));
    line.extend(args.identity_secret.iter().map(|name| format!(" --identity-secret={name}")));
    line
}

#[cfg(test)]
mod tests {
    use clap::Parser;
    use kube::ResourceExt;
    use serde_json::json;

    use super::*;
    use crate::cli::{Cli, Command};

    #[test]
    fn only_the_flags_of_kvorumctl_are_passed_to_it() {
        let line = "kubectl-kvorum undo db /app/ --only-deleted -n prod --to-revision 812 --schedule=s -w json -- --user=app";
        let cli = Cli::parse_from(line.split(' '));
        let Command::Undo(args) = cli.command else { panic!("the command is undo") };
        let expected = "undo --write-out=json --only-deleted=true --to-revision=812 --user=app -- /app/";
        assert_eq!(command("undo", &args, cli.output).unwrap(), expected.split(' ').collect::<Vec<_>>());
        assert_eq!(undo_command("prod", &args), "kubectl kvorum undo db -n prod --schedule=s");
        assert!(command("undo", &args, Some(Format::Yaml)).is_err());
        assert!(Cli::try_parse_from("kubectl-kvorum diff db /app/ --confirm=a".split(' ')).is_err());
    }

    #[test]
    fn the_default_schedule_is_the_only_one_with_an_archive() {
        let choose = |archives: &[bool]| {
            let all = archives.iter().enumerate().map(|(index, has_archive)| {
                let archive = has_archive.then(|| json!({}));
                let spec =
                    json!({ "clusterName": "db", "schedule": "@daily", "store": {}, "archive": archive });
                serde_json::from_value(json!({ "metadata": { "name": index.to_string() }, "spec": spec }))
                    .unwrap()
            });
            default_schedule("db", all.collect()).ok().map(|schedule| schedule.name_any())
        };
        assert_eq!([choose(&[false]), choose(&[false, true])], [Some("0".into()), Some("1".into())]);
        assert_eq!([choose(&[false, false]), choose(&[true, true])], [None, None]);
    }
}
