//! A temporary cluster of Kvorum or etcd on loopback.

mod cgroup;
mod member;
mod network;
pub(crate) mod replace;
mod security;

use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use kvorum_client::{Client, Names, Timeouts, Tls, User};
use tempfile::TempDir;

use crate::output::say;
use crate::wait::{SHORT_TIMEOUT, until};
pub(crate) use cgroup::{Cgroup, MemoryLimit};
pub(crate) use member::Member;
pub(crate) use network::Network;
use network::Proxy;
pub(crate) use security::{COMMON_NAME, as_root, enable_auth, write_certificates};

const DIRECTORY_PREFIX: &str = "kvorum-bench-";

/// What all members of a cluster have in common.
#[derive(Clone, Default)]
pub(crate) struct Spec {
    pub binary: String,
    pub members: usize,
    pub flags: Vec<String>,
    /// Mutual TLS on all ports, and authentication.
    pub is_secure: bool,
    /// Whether the members get this process's `ETCD_*` variables.
    pub inherits_settings: bool,
    /// The limit of each member.
    pub memory_limit: Option<MemoryLimit>,
    /// Without it, the members connect to each other directly.
    pub network: Option<Network>,
    /// Where to keep the data, instead of `$TMPDIR`.
    pub parent: Option<PathBuf>,
}

/// The URLs of one member.
struct Addresses {
    endpoint: String,
    listen_peer_url: String,
    /// The URL of the proxy, if there is one.
    peer_url: String,
    proxy: Option<Proxy>,
}

/// Dropping it kills the members and then deletes their data.
pub(crate) struct Cluster {
    /// A client of the initial members, which retries until its deadline.
    pub client: Client,
    pub members: Vec<Member>,
    pub spec: Spec,
    /// The user of `client`, once a secure cluster has started.
    pub user: Option<User>,
    tls: Tls,
    /// Includes the members that have left, so that no name is used twice.
    members_created: usize,
    directory: TempDir,
}

/// The leader that all members agree on.
pub(crate) struct Leadership {
    /// The position in [`Cluster::members`].
    pub leader: usize,
    pub term: u64,
}

impl Cluster {
    /// Starts the members and waits until they are healthy.
    pub(crate) async fn start(spec: Spec) -> Result<Cluster> {
        let mut cluster = Cluster::prepare(spec)?;
        cluster.launch().await?;
        Ok(cluster)
    }

    /// Configures the members without starting them.
    pub(crate) fn prepare(mut spec: Spec) -> Result<Cluster> {
        let directory = spec.parent.as_deref().map_or_else(temporary_directory, directory_in)?;
        let mut tls = Tls::default();
        if spec.is_secure {
            tls = write_certificates(directory.path()).context("creating certificates")?;
            spec.flags.extend(security::server_flags(directory.path()));
        }
        let addresses = free_addresses(&spec, spec.members)?;
        let timeouts = Timeouts { call: Duration::from_secs(10), ..Timeouts::default() };
        let endpoints = addresses.iter().map(|addresses| &addresses.endpoint);
        let client = Client::connect_with(tls.clone(), Names::default(), endpoints, timeouts)?.patient(true);
        let mut cluster =
            Cluster { client, members: Vec::new(), spec, user: None, tls, members_created: 0, directory };
        for addresses in addresses {
            cluster.create_member(addresses)?;
        }
        cluster.configure(0, "new");
        Ok(cluster)
    }

    /// Starts the members of a prepared cluster and waits until they are healthy.
    pub(crate) async fn launch(&mut self) -> Result<()> {
        self.members.iter_mut().try_for_each(Member::start)?;
        self.wait_until_healthy().await?;
        if self.spec.is_secure {
            let user = enable_auth(&self.client).await?;
            self.client = self.client.clone().as_user(user.clone());
            self.user = Some(user);
        }
        Ok(())
    }

    /// Stops the members in turn with SIGTERM.
    pub(crate) async fn stop(&mut self) -> Result<()> {
        for member in &mut self.members {
            member.stop().await?;
        }
        Ok(())
    }

    /// Returns the value of `--initial-cluster`.
    pub(crate) fn initial_cluster(&self) -> String {
        let peers = self.members.iter().map(|member| format!("{}={}", member.name, member.peer_url));
        peers.collect::<Vec<_>>().join(",")
    }

    /// Prepares a member that joins the others. The caller adds it to the membership and starts it.
    pub(crate) fn prepare_joining_member(&mut self) -> Result<&mut Member> {
        let index = self.members.len();
        self.create_member(free_addresses(&self.spec, 1)?.remove(0))?;
        self.configure(index, "existing");
        Ok(&mut self.members[index])
    }

    pub(crate) fn pids(&self) -> Vec<u32> {
        self.members.iter().filter_map(Member::pid).collect()
    }

    pub(crate) async fn leadership(&self) -> Result<Leadership> {
        until("the members to agree on a leader", SHORT_TIMEOUT, async || {
            let (mut seen, mut leader) = (Vec::new(), None);
            for (index, member) in self.members.iter().enumerate() {
                let status = member.client.status().await?;
                if status.header.is_some_and(|header| header.member_id == status.leader) {
                    leader = Some(index);
                }
                seen.push((status.leader, status.raft_term));
            }
            ensure!(seen.iter().all(|one| *one == seen[0]), "their leaders and terms are {seen:?}");
            Ok(Leadership { leader: leader.context("there is no leader")?, term: seen[0].1 })
        })
        .await
    }

    /// Fails if a member has exited.
    pub(crate) fn check_running(&mut self) -> Result<()> {
        self.members.iter_mut().try_for_each(Member::check_running)
    }

    /// Restarts the members that have exited, and waits until the cluster is healthy again.
    pub(crate) async fn repair(&mut self) -> Result<()> {
        if self.check_running().is_ok() {
            return Ok(());
        }
        for member in &mut self.members {
            if member.check_running().is_err() {
                member.start()?;
            }
        }
        self.wait_until_healthy().await
    }

    /// Ends a measurement. If it failed or a member has exited, shows the end of each log, and with `keep_on_failure`
    /// leaves the logs and data on disk.
    pub(crate) fn finish<T>(mut self, outcome: Result<T>, keep_on_failure: bool) -> Result<T> {
        // A crash explains a failure better than the client's error does.
        let outcome = self.check_running().and(outcome);
        if outcome.is_err() {
            self.members.iter().for_each(Member::show_log);
            if keep_on_failure {
                self.directory.disable_cleanup(true);
                say(&format!("logs and data are kept in {}", self.directory.path().display()));
            }
        }
        outcome
    }

    fn create_member(&mut self, addresses: Addresses) -> Result<()> {
        let name = format!("m{}", self.members_created);
        self.members.push(Member::new(&self.spec, &self.tls, self.directory.path(), name, addresses)?);
        self.members_created += 1;
        Ok(())
    }

    /// Gives the member list and the `--initial-cluster-state` to the members from `first` on.
    fn configure(&mut self, first: usize, state: &str) {
        let peers = self.initial_cluster();
        for member in &mut self.members[first..] {
            member.add_flags(["--initial-cluster", &peers, "--initial-cluster-state", state]);
        }
    }

    async fn wait_until_healthy(&mut self) -> Result<()> {
        let start = Instant::now();
        for member in &mut self.members {
            while !member.client.health().await.is_ok_and(|health| health.healthy) {
                member.check_running()?;
                if start.elapsed() > SHORT_TIMEOUT {
                    return Err(member.failure(&format!("is not healthy after {SHORT_TIMEOUT:?}")));
                }
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
        }
        Ok(())
    }
}

pub(crate) fn temporary_directory() -> Result<TempDir> {
    TempDir::with_prefix(DIRECTORY_PREFIX)
        .context("creating a data directory; set TMPDIR to a writable directory")
}

fn directory_in(parent: &Path) -> Result<TempDir> {
    TempDir::with_prefix_in(DIRECTORY_PREFIX, parent)
        .with_context(|| format!("creating a data directory in {}", parent.display()))
}

/// Returns the addresses of `count` members, all on distinct free ports.
fn free_addresses(spec: &Spec, count: usize) -> Result<Vec<Addresses>> {
    let scheme = if spec.is_secure { "https" } else { "http" };
    let bind = || TcpListener::bind("127.0.0.1:0").context("finding free ports");
    let (mut held, mut addresses) = (Vec::new(), Vec::new());
    for _ in 0..count {
        let listeners = [bind()?, bind()?];
        let (client, peer) = (listeners[0].local_addr()?, listeners[1].local_addr()?);
        held.push(listeners);
        let proxy = spec.network.as_ref().map(|network| Proxy::start(network, peer)).transpose()?;
        let advertised = proxy.as_ref().map_or(peer, |proxy| proxy.address);
        let [endpoint, listen_peer_url, peer_url] =
            [client, peer, advertised].map(|address| format!("{scheme}://{address}"));
        addresses.push(Addresses { endpoint, listen_peer_url, peer_url, proxy });
    }
    Ok(addresses)
}
