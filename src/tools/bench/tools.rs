//! Each server's command-line tools, and how they back it up and restore it.

use anyhow::Result;
use futures::future::try_join_all;

use crate::cluster::{Cluster, Member};
use crate::comparison::{Comparison, Server};
use crate::program;
use crate::traffic::wait_until_serving;

#[derive(clap::Args)]
pub(crate) struct ToolFlags {
    /// The etcdctl binary, which reads and backs up etcd
    #[arg(long, value_name = "PATH", default_value = "etcdctl")]
    etcdctl: String,
    /// The etcdutl binary, which restores etcd
    #[arg(long, value_name = "PATH", default_value = "etcdutl")]
    etcdutl: String,
    /// The kvorumctl binary, which does both for Kvorum
    #[arg(long, value_name = "PATH", default_value = "kvorumctl")]
    kvorumctl: String,
    /// The kvorumctl binary of the earlier release (default: that of --kvorumctl)
    #[arg(long, value_name = "PATH", requires = "earlier")]
    earlier_kvorumctl: Option<String>,
}

impl ToolFlags {
    /// Fails if a tool of a compared server is missing.
    pub(crate) fn check(&self, comparison: &Comparison) -> Result<()> {
        program::output("--kvorumctl", &self.kvorumctl, "version")?;
        if let Some(earlier) = &self.earlier_kvorumctl {
            program::output("--earlier-kvorumctl", earlier, "version")?;
        }
        if !comparison.kvorum_only {
            program::output("--etcdctl", &self.etcdctl, "version")?;
            program::output("--etcdutl", &self.etcdutl, "version")?;
        }
        Ok(())
    }

    pub(crate) fn of(&self, server: Server) -> Tools {
        let (online, offline) = match (server, &self.earlier_kvorumctl) {
            (Server::Etcd, _) => (&self.etcdctl, &self.etcdutl),
            (Server::Earlier, Some(earlier)) => (earlier, earlier),
            _ => (&self.kvorumctl, &self.kvorumctl),
        };
        Tools { is_etcd: server == Server::Etcd, online: online.clone(), offline: offline.clone() }
    }
}

/// The tools of one server.
#[derive(Clone)]
pub(crate) struct Tools {
    pub is_etcd: bool,
    /// The program with etcdctl's commands.
    pub online: String,
    /// The program with etcdutl's commands.
    pub offline: String,
}

impl Tools {
    pub(crate) async fn back_up(&self, member: &Member, backup: &str) -> Result<()> {
        let endpoints = format!("--endpoints={}", member.endpoint);
        if self.is_etcd {
            return program::run(&self.online, &["snapshot", "save", backup, &endpoints]).await;
        }
        program::run(&self.online, &["backup", "save", &format!("--store=file://{backup}"), &endpoints]).await
    }

    /// Returns the server flags that the target of [`Self::restore`] needs.
    pub(crate) fn restore_flags(&self) -> &'static [&'static str] {
        if self.is_etcd { &[] } else { &["--kvorum-standby"] }
    }

    /// Restores to a prepared cluster, and waits until its members serve. Kvorum restores into running members and
    /// etcd into stopped ones, so both include the start.
    pub(crate) async fn restore(&self, cluster: &mut Cluster, backup: &str) -> Result<()> {
        if self.is_etcd {
            restore_etcd(&self.offline, cluster, backup).await?;
        } else {
            restore_kvorum(&self.online, cluster, backup).await?;
        }
        try_join_all(cluster.members.iter_mut().map(wait_until_serving)).await.map(drop)
    }
}

async fn restore_kvorum(kvorumctl: &str, cluster: &mut Cluster, backup: &str) -> Result<()> {
    cluster.launch().await?;
    let endpoints = cluster.client.endpoints().collect::<Vec<_>>().join(",");
    let store = format!("--store=file://{backup}");
    program::run(kvorumctl, &["backup", "restore", &store, "--endpoints", &endpoints]).await
}

async fn restore_etcd(etcdutl: &str, cluster: &mut Cluster, backup: &str) -> Result<()> {
    let peers = format!("--initial-cluster={}", cluster.initial_cluster());
    let restores = cluster.members.iter().map(async |member| {
        let directory = format!("--data-dir={}", member.data_dir.display());
        let url = format!("--initial-advertise-peer-urls={}", member.peer_url);
        program::run(
            etcdutl,
            &["snapshot", "restore", backup, "--name", &member.name, &directory, &url, &peers],
        )
        .await
    });
    try_join_all(restores).await?;
    cluster.members.iter_mut().try_for_each(Member::start)
}
