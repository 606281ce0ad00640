//! The commands and their shared flags. Each command's module defines its own arguments.

use std::time::Duration;

use clap::{Args, Parser, Subcommand};
use kvorum_core::units;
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
    /// Declare whether a cluster that saves to a backup store is production or a copy
    Declare(crate::declare::Args),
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
    /// Restart the members one at a time
    Restart(crate::restart::Args),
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
    #[arg(long, default_value = "30m", value_name = "DURATION", value_parser = parse_duration)]
    pub timeout: Duration,
}

pub(crate) fn parse_duration(text: &str) -> Result<Duration, String> {
    let nanos = units::parse_duration(text).ok().and_then(|duration| u64::try_from(duration.nanos).ok());
    nanos.map(Duration::from_nanos).ok_or_else(|| "use a duration such as 30s, 5m, 1h or 7d".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_may_have_days() {
        let seconds = |text: &str| parse_duration(text).ok().map(|duration| duration.as_secs());
        assert_eq!(
            ["0", "1m30s", "1d", "-1s", "7"].map(seconds),
            [Some(0), Some(90), Some(86_400), None, None]
        );
    }
}
