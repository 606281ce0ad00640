//! A temporary three-member cluster on loopback.

use std::fs;
use std::net::TcpListener;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use kvorum_client::{Client, Names, Timeouts, Tls};

use super::security;
use crate::fail::{Exit, Failure};

const MEMBERS: usize = 3;
const START_TIMEOUT: Duration = Duration::from_secs(30);

/// Dropping it kills the members and deletes their data.
pub(super) struct Cluster {
    members: Vec<Child>,
    endpoints: Vec<String>,
    tls: Tls,
    directory: PathBuf,
}

impl Cluster {
    /// Starts the members and returns a client once they are healthy.
    pub(super) async fn start(
        name: &str,
        binary: &str,
        is_secure: bool,
    ) -> Result<(Cluster, Client), Failure> {
        let cluster = Cluster::spawn(name, binary, is_secure)?;
        let timeouts = Timeouts { call: Duration::from_secs(10), ..Timeouts::default() };
        let client =
            Client::connect_with(cluster.tls.clone(), Names::default(), &cluster.endpoints, timeouts)?;
        let mut client = client.patient(true);
        cluster.wait_until_healthy(&client).await?;
        if is_secure {
            let user = security::enable_auth(&client).await?;
            client = client.as_user(user);
        }
        Ok((cluster, client))
    }

    pub(super) fn pids(&self) -> Vec<u32> {
        self.members.iter().map(Child::id).collect()
    }

    fn spawn(name: &str, binary: &str, is_secure: bool) -> Result<Cluster, Failure> {
        let fail = |what: &str, error: std::io::Error| Failure::new(Exit::Failed, format!("{what}: {error}"));
        let name = format!("versus-etcd-{}-{name}", std::process::id());
        let directory = std::env::temp_dir().join(name);
        fs::create_dir_all(&directory).map_err(|error| fail("creating a data directory", error))?;
        let ports = free_ports(2 * MEMBERS).map_err(|error| fail("finding free ports", error))?;
        let scheme = if is_secure { "https" } else { "http" };
        let url = |port: u16| format!("{scheme}://127.0.0.1:{port}");
        let plan: Vec<_> = (0..MEMBERS).map(|at| format!("m{at}={}", url(ports[MEMBERS + at]))).collect();
        let mut cluster =
            Cluster { members: Vec::new(), endpoints: Vec::new(), tls: Tls::default(), directory };
        let mut tls_flags = Vec::new();
        if is_secure {
            cluster.tls = security::write_certificates(&cluster.directory)
                .map_err(|error| fail("creating certificates", error))?;
            tls_flags = security::server_flags(&cluster.directory);
        }
        for at in 0..MEMBERS {
            let (client, peer) = (url(ports[at]), url(ports[MEMBERS + at]));
            let log = fs::File::create(cluster.directory.join(format!("m{at}.log")));
            let log = log.map_err(|error| fail("creating a log file", error))?;
            let member = Command::new(binary)
                .args(["--name", &format!("m{at}"), "--data-dir"])
                .arg(cluster.directory.join(format!("m{at}")))
                .args(["--listen-client-urls", &client, "--advertise-client-urls", &client])
                .args(["--listen-peer-urls", &peer, "--initial-advertise-peer-urls", &peer])
                .args(["--initial-cluster", &plan.join(","), "--initial-cluster-state", "new"])
                .args(&tls_flags)
                .stdin(Stdio::null())
                .stdout(Stdio::null())
                .stderr(log)
                .spawn()
                .map_err(|error| fail(&format!("starting {binary:?}"), error))?;
            cluster.members.push(member);
            cluster.endpoints.push(client);
        }
        Ok(cluster)
    }

    async fn wait_until_healthy(&self, client: &Client) -> Result<(), Failure> {
        let start = Instant::now();
        for member in client.each() {
            while !member.health().await.is_ok_and(|health| health.healthy) {
                if start.elapsed() > START_TIMEOUT {
                    let at: String = member.endpoints().map(str::to_owned).collect();
                    let log = self.last_log_line();
                    let text =
                        format!("{at} is not healthy after {START_TIMEOUT:?}; last log line of m0: {log}");
                    return Err(Failure::new(Exit::Failed, text));
                }
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
        }
        Ok(())
    }

    fn last_log_line(&self) -> String {
        let log = fs::read_to_string(self.directory.join("m0.log")).unwrap_or_default();
        log.lines().last().unwrap_or("nothing").to_owned()
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        for member in &mut self.members {
            // Killing fails only if the member has already exited.
            let _ = member.kill();
            let _ = member.wait();
        }
        let _ = fs::remove_dir_all(&self.directory);
    }
}

/// Returns distinct free ports.
fn free_ports(count: usize) -> std::io::Result<Vec<u16>> {
    let held: std::io::Result<Vec<_>> = (0..count).map(|_| TcpListener::bind("127.0.0.1:0")).collect();
    held?.iter().map(|listener| Ok(listener.local_addr()?.port())).collect()
}
