//! One server process, which can be killed and started again on the same data.

use std::fs;
use std::os::unix::process::ExitStatusExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Error, Result, anyhow};
use kvorum_client::{Client, Names, Timeouts, Tls};
use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;

use super::cgroup::Cgroup;
use super::network::Proxy;
use super::{Addresses, Spec, temporary_directory};
use crate::output::say;
use crate::wait::{SHORT_TIMEOUT, until};

/// Longer than the servers' own request timeout.
const TIMEOUTS: Timeouts = Timeouts { dial: Duration::from_secs(2), call: Duration::from_secs(20) };
const LOG_LINES_SHOWN: usize = 25;

/// Dropping it kills the process.
pub(crate) struct Member {
    pub name: String,
    pub endpoint: String,
    pub peer_url: String,
    pub data_dir: PathBuf,
    /// A client of this member alone.
    pub client: Client,
    tls: Tls,
    command: Command,
    process: Option<Child>,
    log: PathBuf,
    cgroup: Option<Cgroup>,
    _proxy: Option<Proxy>,
}

impl Member {
    /// Prepares a member without starting it.
    pub(super) fn new(
        spec: &Spec,
        tls: &Tls,
        directory: &Path,
        name: String,
        Addresses { endpoint, listen_peer_url, peer_url, proxy }: Addresses,
    ) -> Result<Member> {
        let (data_dir, log) = (directory.join(&name), directory.join(format!("{name}.log")));
        let cgroup = spec.memory_limit.as_ref().map(|limit| Cgroup::create(&name, limit)).transpose()?;
        let mut command = match &cgroup {
            Some(cgroup) => cgroup.command(&spec.binary),
            None => Command::new(&spec.binary),
        };
        for (variable, _) in std::env::vars_os() {
            if !spec.inherits_settings && variable.as_encoded_bytes().starts_with(b"ETCD_") {
                command.env_remove(variable);
            }
        }
        command
            .args(["--name", &name, "--data-dir"])
            .arg(&data_dir)
            .args(["--listen-client-urls", &endpoint, "--advertise-client-urls", &endpoint])
            .args(["--listen-peer-urls", &listen_peer_url, "--initial-advertise-peer-urls", &peer_url])
            .args(&spec.flags)
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(fs::File::create(&log).context("creating a log file")?);
        let client = Client::connect_with(tls.clone(), Names::default(), [&endpoint], TIMEOUTS)?;
        let tls = tls.clone();
        Ok(Member {
            name,
            endpoint,
            peer_url,
            data_dir,
            client,
            tls,
            command,
            process: None,
            log,
            cgroup,
            _proxy: proxy,
        })
    }

    pub(super) fn add_flags<'a>(&mut self, flags: impl IntoIterator<Item = &'a str>) {
        self.command.args(flags);
    }

    pub(super) fn pid(&self) -> Option<u32> {
        self.process.as_ref().map(Child::id)
    }

    /// Returns a client with its own connection, which is already open.
    pub(crate) async fn connect(&self) -> Result<Client> {
        let client = Client::connect_with(self.tls.clone(), Names::default(), [&self.endpoint], TIMEOUTS)?;
        client.status().await?;
        Ok(client.with_message_limits(usize::MAX, usize::MAX))
    }

    /// Starts a member that is not running.
    pub(crate) fn start(&mut self) -> Result<()> {
        let process =
            self.command.spawn().with_context(|| format!("starting {:?}", self.command.get_program()))?;
        self.process = Some(process);
        Ok(())
    }

    /// Sends SIGTERM and waits for the process to exit. Fails unless it was running and stops cleanly.
    pub(crate) async fn stop(&mut self) -> Result<()> {
        self.check_running()?;
        let process = self.process.as_mut().context("the member has not started")?;
        kill_process(Pid::from_child(process), Signal::TERM)?;
        let status = until("a member to stop", SHORT_TIMEOUT, async || {
            process.try_wait()?.context("it is still running")
        })
        .await?;
        if !status.success() && status.signal() != Some(Signal::TERM.as_raw()) {
            return Err(self.failure(&format!("did not stop cleanly ({status})")));
        }
        self.process = None;
        Ok(())
    }

    /// Sends SIGKILL and waits for the process to exit.
    pub(crate) fn kill(&mut self) {
        if let Some(process) = &mut self.process {
            // Killing fails only if the member has already exited.
            let _ = process.kill();
            let _ = process.wait();
        }
    }

    /// Kills a running member for good. Dropping the result deletes its data.
    ///
    /// A deletion blocks this program's only thread, so it would count as the latency of every request in flight.
    pub(crate) fn retire(mut self) -> Result<TempDir> {
        self.check_running()?;
        self.kill();
        let data = temporary_directory()?;
        fs::rename(&self.data_dir, data.path())
            .with_context(|| format!("moving {}", self.data_dir.display()))?;
        Ok(data)
    }

    /// Fails if the member has exited, or has ever run out of memory.
    pub(crate) fn check_running(&mut self) -> Result<()> {
        if self.cgroup.as_ref().is_some_and(Cgroup::has_oom_kills) {
            return Err(self.failure("was OOM-killed"));
        }
        let status = self.process.as_mut().map(Child::try_wait).transpose()?.flatten();
        status.map_or(Ok(()), |status| Err(self.failure(&format!("exited ({status})"))))
    }

    pub(crate) async fn has_received_snapshot(&self) -> Result<bool> {
        let metrics = self.client.http_get("/metrics").await?.text();
        Ok(metrics
            .lines()
            .any(|line| line.starts_with("etcd_network_snapshot_receive_success") && !line.ends_with(" 0")))
    }

    pub(super) fn failure(&self, problem: &str) -> Error {
        let log = self.read_log();
        anyhow!("{} {problem}; last log line: {}", self.endpoint, log.lines().last().unwrap_or("none"))
    }

    pub(super) fn show_log(&self) {
        let log = self.read_log();
        let lines: Vec<_> = log.lines().collect();
        let end = &lines[lines.len().saturating_sub(LOG_LINES_SHOWN)..];
        if !end.is_empty() {
            say(&format!("the end of {}:\n{}", self.log.display(), end.join("\n")));
        }
    }

    fn read_log(&self) -> String {
        String::from_utf8_lossy(&fs::read(&self.log).unwrap_or_default()).into_owned()
    }
}

impl Drop for Member {
    fn drop(&mut self) {
        self.kill();
    }
}
