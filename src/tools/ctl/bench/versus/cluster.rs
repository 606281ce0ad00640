//! A temporary three-member cluster on loopback.

use std::fs;
use std::net::TcpListener;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use kvorum_client::{Client, Names, Timeouts, Tls};
use tempfile::TempDir;

use super::rows::Scale;
use super::security;
use crate::fail::Failure;

const MEMBERS: usize = 3;
const START_TIMEOUT: Duration = Duration::from_secs(30);
pub(super) const QUOTA_GIB: u64 = 8;

/// Dropping it kills the members and then deletes their data.
pub(super) struct Cluster {
    pub client: Client,
    pub members: Vec<Member>,
    _directory: TempDir,
}

pub(super) struct Member {
    pub endpoint: String,
    command: Command,
    process: Child,
    log: PathBuf,
}

impl Cluster {
    /// Starts the members and waits until they are healthy.
    pub(super) async fn start(
        name: &str,
        binary: &str,
        is_secure: bool,
        scale: Scale,
    ) -> Result<Cluster, Failure> {
        let mut cluster = Cluster::spawn(name, binary, is_secure, scale)?;
        cluster.wait_until_healthy().await?;
        if is_secure {
            let user = security::enable_auth(&cluster.client).await?;
            cluster.client = cluster.client.as_user(user);
        }
        Ok(cluster)
    }

    pub(super) fn pids(&self) -> Vec<u32> {
        self.members.iter().map(|member| member.process.id()).collect()
    }

    /// Returns the indexes of the leader and the two followers, in that order.
    pub(super) async fn roles(&self) -> Result<[usize; MEMBERS], Failure> {
        let leader: String = crate::bench::leader(&self.client).await?.endpoints().collect();
        let mut indexes = std::array::from_fn(|index| index);
        indexes.sort_by_key(|index| self.members[*index].endpoint != leader);
        Ok(indexes)
    }

    /// Fails if a member has exited.
    pub(super) fn check_running(&mut self) -> Result<(), Failure> {
        self.members.iter_mut().try_for_each(Member::check_running)
    }

    /// Restarts the members that have exited, and waits until the cluster is healthy again.
    pub(super) async fn repair(&mut self) -> Result<(), Failure> {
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

    fn spawn(name: &str, binary: &str, is_secure: bool, scale: Scale) -> Result<Cluster, Failure> {
        let fail = |what: &str, error: std::io::Error| Failure::failed(format!("{what}: {error}"));
        let directory = TempDir::with_prefix(format!("versus-etcd-{name}-"))
            .map_err(|error| fail("creating a data directory", error))?;
        let ports = free_ports(2 * MEMBERS).map_err(|error| fail("finding free ports", error))?;
        let scheme = if is_secure { "https" } else { "http" };
        let url = |port: u16| format!("{scheme}://127.0.0.1:{port}");
        let plan: Vec<_> = (0..MEMBERS).map(|at| format!("m{at}={}", url(ports[MEMBERS + at]))).collect();
        let quota = (QUOTA_GIB << 30) * u64::from(scale.limit_factor());
        let mut flags = vec![format!("--quota-backend-bytes={quota}")];
        let mut tls = Tls::default();
        if is_secure {
            tls = security::write_certificates(directory.path())
                .map_err(|error| fail("creating certificates", error))?;
            flags.extend(security::server_flags(directory.path()));
        }
        let mut members = Vec::new();
        for at in 0..MEMBERS {
            let (endpoint, peer) = (url(ports[at]), url(ports[MEMBERS + at]));
            let log = directory.path().join(format!("m{at}.log"));
            let mut command = Command::new(binary);
            command
                .args(["--name", &format!("m{at}"), "--data-dir"])
                .arg(directory.path().join(format!("m{at}")))
                .args(["--listen-client-urls", &endpoint, "--advertise-client-urls", &endpoint])
                .args(["--listen-peer-urls", &peer, "--initial-advertise-peer-urls", &peer])
                .args(["--initial-cluster", &plan.join(","), "--initial-cluster-state", "new"])
                // Otherwise etcd spends CPU on a warning for each request that takes over 100 ms.
                .arg("--log-level=error")
                .args(&flags)
                .stdin(Stdio::null())
                .stdout(Stdio::null())
                .stderr(fs::File::create(&log).map_err(|error| fail("creating a log file", error))?);
            let process = command.spawn().map_err(|error| fail(&format!("starting {binary:?}"), error))?;
            members.push(Member { endpoint, command, process, log });
        }
        let timeouts = Timeouts { call: Duration::from_secs(10), ..Timeouts::default() };
        let endpoints = members.iter().map(|member| &member.endpoint);
        let client = Client::connect_with(tls, Names::default(), endpoints, timeouts)?.patient(true);
        Ok(Cluster { client, members, _directory: directory })
    }

    async fn wait_until_healthy(&mut self) -> Result<(), Failure> {
        let start = Instant::now();
        for (client, member) in self.client.each().zip(&mut self.members) {
            while !client.health().await.is_ok_and(|health| health.healthy) {
                member.check_running()?;
                if start.elapsed() > START_TIMEOUT {
                    return Err(member.failure(&format!("is not healthy after {START_TIMEOUT:?}")));
                }
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
        }
        Ok(())
    }
}

impl Member {
    /// Sends SIGKILL and waits for the process to exit.
    pub(super) fn kill(&mut self) {
        // Killing fails only if the member has already exited.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }

    /// Starts a member that has exited, on the same data.
    pub(super) fn start(&mut self) -> Result<(), Failure> {
        self.process =
            self.command.spawn().map_err(|error| self.failure(&format!("cannot start: {error}")))?;
        Ok(())
    }

    pub(super) fn check_running(&mut self) -> Result<(), Failure> {
        match self.process.try_wait().map_err(Failure::failed)? {
            Some(status) => Err(self.failure(&format!("exited ({status})"))),
            None => Ok(()),
        }
    }

    fn failure(&self, problem: &str) -> Failure {
        let log = fs::read_to_string(&self.log).unwrap_or_default();
        let line = log.lines().last().unwrap_or("none");
        Failure::failed(format!("{} {problem}; last log line: {line}", self.endpoint))
    }
}

impl Drop for Member {
    fn drop(&mut self) {
        self.kill();
    }
}

/// Returns distinct free ports.
fn free_ports(count: usize) -> std::io::Result<Vec<u16>> {
    let held: std::io::Result<Vec<_>> = (0..count).map(|_| TcpListener::bind("127.0.0.1:0")).collect();
    held?.iter().map(|listener| Ok(listener.local_addr()?.port())).collect()
}
