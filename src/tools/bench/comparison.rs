//! Which servers a benchmark compares, and the order of their turns.

use anyhow::{Context, Result};

use crate::figures::{self, Figures};
use crate::program::server_version;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Server {
    Kvorum,
    Etcd,
    /// Kvorum without link-time and profile-guided optimization.
    Plain,
    /// An earlier release of Kvorum.
    Earlier,
}

impl Server {
    /// Returns the name of the server's column and of its flag.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Server::Kvorum => "kvorum",
            Server::Etcd => "etcd",
            Server::Plain => "plain",
            Server::Earlier => "earlier",
        }
    }
}

#[derive(clap::Args)]
pub(crate) struct Comparison {
    /// The etcd binary
    #[arg(long, value_name = "PATH", default_value = "etcd")]
    etcd: String,
    /// The kvorum binary
    #[arg(long, value_name = "PATH", default_value = "kvorum")]
    kvorum: String,
    /// The kvorum binary as `make images` builds it, for a column with its own ratio to etcd
    #[arg(long, value_name = "PATH", conflicts_with = "kvorum_only")]
    plain: Option<String>,
    /// The kvorum binary of an earlier release, for a third column
    #[arg(long, value_name = "PATH")]
    pub earlier: Option<String>,
    /// Measure Kvorum without etcd
    #[arg(long)]
    pub kvorum_only: bool,
    /// How often to run each row, on new clusters. The table shows the median and the range
    #[arg(long, value_name = "INT", default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=100))]
    pub rounds: u32,
}

impl Comparison {
    /// Returns the servers in the order of their columns.
    pub(crate) fn servers(&self) -> Vec<Server> {
        let mut servers = vec![Server::Kvorum];
        servers.extend((!self.kvorum_only).then_some(Server::Etcd));
        servers.extend(self.plain.is_some().then_some(Server::Plain));
        servers.extend(self.earlier.is_some().then_some(Server::Earlier));
        servers
    }

    pub(crate) fn names(&self) -> Vec<&'static str> {
        self.servers().into_iter().map(Server::name).collect()
    }

    pub(crate) fn binary(&self, server: Server) -> &str {
        match server {
            Server::Kvorum => &self.kvorum,
            Server::Etcd => &self.etcd,
            Server::Plain => self.plain.as_deref().unwrap_or_default(),
            Server::Earlier => self.earlier.as_deref().unwrap_or_default(),
        }
    }

    /// Lists the servers' versions. Fails if a binary is missing.
    pub(crate) fn versions(&self) -> Result<String> {
        let mut versions = Vec::new();
        for server in self.servers() {
            let version = server_version(&format!("--{}", server.name()), self.binary(server))?;
            let note = if server == Server::Plain { " as `make images` builds it (*plain*)" } else { "" };
            versions.push(version + note);
        }
        Ok(versions.join(", ").replace(" Version:", ""))
    }

    pub(crate) fn header(&self) -> String {
        let header = figures::header(&self.names());
        match self.rounds {
            1 => header,
            rounds => format!("Each figure is the median of {rounds} rounds, with their range.\n\n{header}"),
        }
    }

    /// Returns the column and the server of each turn. Every other round is reversed, so no server always goes first.
    pub(crate) fn turns(&self) -> Vec<(usize, Server)> {
        let mut round: Vec<_> = self.servers().into_iter().enumerate().collect();
        let mut turns = Vec::new();
        for _ in 0..self.rounds {
            turns.extend_from_slice(&round);
            round.reverse();
        }
        turns
    }

    /// Runs all turns of one row, and returns its lines of the table.
    pub(crate) async fn run(
        &self,
        title: &str,
        measure: impl AsyncFn(Server) -> Result<Figures>,
    ) -> Result<String> {
        let mut columns = vec![Figures::new(); self.servers().len()];
        for (column, server) in self.turns() {
            let figures = measure(server).await.with_context(|| format!("{title:?} on {}", server.name()))?;
            columns[column].extend(figures);
        }
        Ok(figures::compare(title, &self.names(), &columns))
    }
}
