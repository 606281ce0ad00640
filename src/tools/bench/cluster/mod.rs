//! A temporary cluster of Kvorum or etcd on loopback.

mod cgroup;
mod member;
mod security;

use std::net::TcpListener;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use kvorum_client::{Client, Names, Timeouts, Tls};
use tempfile::TempDir;

use crate::output::say;
use crate::wait::{SHORT_TIMEOUT, until};
pub(crate) use cgroup::MemoryLimit;
pub(crate) use member::Member;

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
}

/// Dropping it kills the members and then deletes their data.
pub(crate) struct Cluster {
    /// A client of the initial members, which retries until its deadline.
    pub client: Client,
    pub members: Vec<Member>,
    pub spec: Spec,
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
    pub(crate) async fn start(mut spec: Spec) -> Result<Cluster> {
        let directory = temporary_directory()?;
        let mut tls = Tls::default();
        if spec.is_secure {
            tls = security::write_certificates(directory.path()).context("creating certificates")?;
            spec.flags.extend(security::server_flags(directory.path()));
        }
        let urls = free_urls(&spec, spec.members)?;
        let timeouts = Timeouts { call: Duration::from_secs(10), ..Timeouts::default() };
        let endpoints = urls.iter().map(|[endpoint, _]| endpoint);
        let client = Client::connect_with(tls.clone(), Names::default(), endpoints, timeouts)?.patient(true);
        let mut cluster = Cluster { client, members: Vec::new(), spec, tls, members_created: 0, directory };
        for urls in urls {
            cluster.create_member(urls)?;
        }
        cluster.configure(0, "new");
        cluster.members.iter_mut().try_for_each(Member::start)?;
        cluster.wait_until_healthy().await?;
        if cluster.spec.is_secure {
            let user = security::enable_auth(&cluster.client).await?;
            cluster.client = cluster.client.clone().as_user(user);
        }
        Ok(cluster)
    }

    /// Prepares a member that joins the others. The caller adds it to the membership and starts it.
    pub(crate) fn prepare_joining_member(&mut self) -> Result<&mut Member> {
        let index = self.members.len();
        self.create_member(free_urls(&self.spec, 1)?.remove(0))?;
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

    fn create_member(&mut self, urls: [String; 2]) -> Result<()> {
        let name = format!("m{}", self.members_created);
        self.members.push(Member::new(&self.spec, &self.tls, self.directory.path(), name, urls)?);
        self.members_created += 1;
        Ok(())
    }

    /// Gives the member list and the `--initial-cluster-state` to the members from `first` on.
    fn configure(&mut self, first: usize, state: &str) {
        let peers: Vec<_> =
            self.members.iter().map(|member| format!("{}={}", member.name, member.peer_url)).collect();
        for member in &mut self.members[first..] {
            member.add_flags(["--initial-cluster", &peers.join(","), "--initial-cluster-state", state]);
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
    TempDir::with_prefix("kvorum-bench-")
        .context("creating a data directory; set TMPDIR to a writable directory")
}

/// Returns a client URL and a peer URL for each of `count` members, all on distinct free ports.
fn free_urls(spec: &Spec, count: usize) -> Result<Vec<[String; 2]>> {
    let scheme = if spec.is_secure { "https" } else { "http" };
    let mut held = Vec::new();
    let mut url = || -> Result<String> {
        let listener = TcpListener::bind("127.0.0.1:0").context("finding free ports")?;
        let url = format!("{scheme}://{}", listener.local_addr()?);
        held.push(listener);
        Ok(url)
    };
    (0..count).map(|_| Ok([url()?, url()?])).collect()
}
