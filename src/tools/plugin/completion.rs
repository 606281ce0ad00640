//! Shell completion in the protocol that kubectl uses for plugins: one candidate per line, then a directive.

use std::ffi::OsString;
use std::time::Duration;

use anyhow::Result;
use clap::{Arg, ArgMatches, Command, CommandFactory, FromArgMatches};
use kube::ResourceExt;
use kvorum_api::{KvorumBackup, KvorumBackupSchedule, KvorumCluster};

use crate::cli::Cli;
use crate::kubeconfig::Connection;
use crate::output;
use crate::session::{Namespaced, Session, status_of};

/// kubectl runs the program of this name, which is a link to the plugin.
pub(crate) const PROGRAM: &str = "kubectl_complete-kvorum";
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(3);

#[derive(Debug, PartialEq)]
enum Candidates {
    Words(Vec<String>),
    /// The values of the argument with this ID.
    ValuesOf(String),
}

pub(crate) async fn run(words: &[OsString]) -> Result<()> {
    let mut words: Vec<String> = words.iter().map(|word| word.to_string_lossy().into_owned()).collect();
    let mut partial = words.pop().unwrap_or_default();
    if let Some((flag, value)) = partial.clone().split_once('=') {
        words.push(flag.to_owned());
        partial = value.to_owned();
    }
    let found = match candidates(&words, &partial) {
        Candidates::Words(found) => found,
        Candidates::ValuesOf(id) if ["file", "kubeconfig"].contains(&id.as_str()) => {
            return output::print(":0");
        }
        Candidates::ValuesOf(id) => tokio::time::timeout(LOOKUP_TIMEOUT, look_up(&id, &words))
            .await
            .ok()
            .and_then(Result::ok)
            .unwrap_or_default(),
    };
    found.iter().filter(|word| word.starts_with(&partial)).try_for_each(|word| output::print(word))?;
    // Do not fall back to file names.
    output::print(":4")
}

fn candidates(words: &[String], partial: &str) -> Candidates {
    let mut root = Cli::command();
    root.build();
    let (mut command, mut position, mut words) = (&root, 0, words.iter());
    while let Some(word) = words.next() {
        if word == "--" {
            return Candidates::Words(Vec::new());
        } else if let Some(flag) = flag_with_value(command, word) {
            if words.next().is_none() {
                return values_of(flag);
            }
        } else if let Some(subcommand) = command.find_subcommand(word) {
            command = subcommand;
        } else if !word.starts_with('-') {
            position += 1;
        }
    }
    if partial.starts_with('-') {
        let describe = |flag: &Arg| Some(format!("--{}\t{}", flag.get_long()?, flag.get_help()?));
        return Candidates::Words(command.get_arguments().filter_map(describe).collect());
    }
    let describe = |command: &Command| Some(format!("{}\t{}", command.get_name(), command.get_about()?));
    match command.get_positionals().nth(position) {
        Some(argument) => values_of(argument),
        None => Candidates::Words(command.get_subcommands().filter_map(describe).collect()),
    }
}

fn flag_with_value<'a>(command: &'a Command, word: &str) -> Option<&'a Arg> {
    command.get_opts().filter(|flag| !flag.is_require_equals_set()).find(|flag| {
        flag.get_long().is_some_and(|long| word == format!("--{long}"))
            || flag.get_short().is_some_and(|short| word == format!("-{short}"))
    })
}

fn values_of(argument: &Arg) -> Candidates {
    match argument.get_possible_values().as_slice() {
        [] => Candidates::ValuesOf(argument.get_id().to_string()),
        values => Candidates::Words(values.iter().map(|value| value.get_name().to_owned()).collect()),
    }
}

async fn look_up(id: &str, words: &[String]) -> Result<Vec<String>> {
    if id == "context" {
        return Ok(kube::config::Kubeconfig::read()?
            .contexts
            .into_iter()
            .map(|context| context.name)
            .collect());
    }
    let matches = Cli::command().no_binary_name(true).ignore_errors(true).try_get_matches_from(words)?;
    let session = &Session::open(&Connection::from_arg_matches(&matches)?, None).await?;
    match id {
        "cluster" | "like" => names::<KvorumCluster>(session).await,
        "backup" => names::<KvorumBackup>(session).await,
        "schedule" => names::<KvorumBackupSchedule>(session).await,
        "member" => {
            let cluster = session.cluster(cluster_name(&matches)).await?;
            Ok(status_of(&cluster).members.into_iter().map(|member| member.name).collect())
        }
        "namespace" => {
            let clusters =
                kube::Api::<KvorumCluster>::all(session.client.clone()).list(&Default::default()).await?;
            let mut namespaces: Vec<String> = clusters.iter().filter_map(ResourceExt::namespace).collect();
            namespaces.dedup();
            Ok(namespaces)
        }
        _ => Ok(Vec::new()),
    }
}

fn cluster_name(matches: &ArgMatches) -> Option<&str> {
    matches.subcommand()?.1.get_one::<String>("cluster").map(String::as_str)
}

async fn names<K: Namespaced>(session: &Session) -> Result<Vec<String>> {
    Ok(session.list::<K>("").await?.iter().map(ResourceExt::name_any).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_position_in_the_line_selects_the_candidates() {
        let cases = [
            ("", "", "move-leader"),
            ("status", "--", "--watch"),
            ("status -o", "", r#"["json", "yaml"]"#),
            ("-n status replace --no-wait", "", r#"ValuesOf("cluster")"#),
            ("replace --timeout 1m db", "", r#"ValuesOf("member")"#),
            ("ctl db -- get", "-", "Words([])"),
        ];
        for (line, partial, expected) in cases {
            let words: Vec<String> = line.split_whitespace().map(Into::into).collect();
            let found = format!("{:?}", candidates(&words, partial));
            assert!(found.contains(expected), "{line}: {found}");
        }
    }
}
