//! The commands and their shared flags. Each command's module defines its own arguments.

use std::time::Duration;

use clap::{Args, Parser, Subcommand};
use kvorum_ctl::past_flags;

use crate::kubeconfig::Connection;
use crate::output::Format;
use crate::{
    backup, confirm, ctl, logs, members, migrate, past, promote, recover, report, restore, status, top,
};

/// Inspect and operate Kvorum clusters.
#[derive(Parser)]
#[command(name = "kubectl-kvorum", bin_name = "kubectl kvorum", version)]
pub(crate) struct Cli {
    #[command(subcommand)]
    pub command: Command,
    /// Output format
    #[arg(short, long, global = true, value_name = "FORMAT", display_order = 100)]
    pub output: Option<Format>,
    #[command(flatten)]
    pub connection: Connection,
}

#[derive(Subcommand)]
pub(crate) enum Command {
    /// Show members, storage, certificates, backups and required actions
    Status(status::Args),
    /// Show the largest prefixes, the hottest keys and the busiest clients
    Top(top::Args),
    /// List the tenants with their usage and quotas
    #[command(after_help = "Example:\n  kubectl kvorum tenants db -o json")]
    Tenants(Target),
    /// Run an etcdctl command against a cluster
    Ctl(ctl::Args),
    /// List the versions of a key or prefix, or print an earlier value
    #[command(args = past_flags("history"))]
    History(past::Args),
    /// Show what has changed under a prefix between two points
    #[command(args = past_flags("diff"))]
    Diff(past::Args),
    /// Return a prefix to an earlier point, while the cluster runs
    #[command(args = past_flags("undo"))]
    Undo(past::Args),
    /// Take a backup now
    Backup(backup::Args),
    /// Restore a backup or a point in time, into a new cluster or in place
    Restore(Box<restore::Args>),
    /// Finish a migration from etcd and make the cluster writable
    Promote(promote::Args),
    /// Check and switch from etcd without a stop, go back to it, or fail over
    Migrate(migrate::Args),
    /// Review and confirm the recovery plan after quorum loss
    Recover(recover::Args),
    /// Review and confirm a decision that the operator is waiting for
    Confirm(confirm::Args),
    /// Replace a member with a new one on a new PVC
    Replace(members::ReplaceArgs),
    /// Transfer leadership to another member
    MoveLeader(members::MoveLeaderArgs),
    /// Print the logs of all members, merged by time
    Logs(logs::Args),
    /// Write a support bundle without secrets or stored values
    Report(report::Args),
}

#[derive(Args)]
pub(crate) struct Target {
    /// Name of the KvorumCluster. Optional if the namespace has only one
    pub cluster: Option<String>,
}

#[derive(Args)]
pub(crate) struct Wait {
    /// Return as soon as the request is recorded
    #[arg(long)]
    pub no_wait: bool,
    /// How long to wait. The operation continues after a timeout
    #[arg(long, default_value = "30m", value_parser = parse_duration)]
    pub timeout: Duration,
}

pub(crate) fn parse_duration(text: &str) -> Result<Duration, String> {
    let duration = text.parse::<kube::core::Duration>().ok().filter(|duration| !duration.is_negative());
    duration.map(Into::into).ok_or_else(|| "use a duration such as 30s, 5m or 1h".to_owned())
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;

    #[test]
    fn help_wraps_to_the_terminal_width() {
        let commands =
            Cli::command().get_subcommands().map(|command| command.get_name().to_owned()).collect::<Vec<_>>();
        for command in commands.iter().map(String::as_str).chain([""]) {
            for flag in ["-h", "--help"] {
                let words = ["kubectl-kvorum", command, flag].into_iter().filter(|word| !word.is_empty());
                let help = Cli::command().term_width(60).try_get_matches_from(words).unwrap_err().to_string();
                assert!(help.contains("Options:"), "{help}");
                // clap never wraps the usage line.
                let too_long = help.lines().find(|line| line.len() > 60 && !line.starts_with("Usage:"));
                assert_eq!(too_long, None, "{command} {flag}");
            }
        }
    }
}
