//! The operator's process, with the service account and the defaults of `manifests/install.yaml`.

use std::fs::File;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context as _, Result};
use kvorum::client::{Client, Timeouts};
use kvorum_testkit::process::status_field;
use rustix::process::{Pid, Signal, kill_process};
use tokio::process::{Child, Command};

const ADDRESS: &str = "127.0.0.1:8080";

pub(crate) struct Operator {
    process: Child,
    pid: u32,
}

impl Operator {
    pub(crate) fn start(state: &Path) -> Result<Self> {
        let process = Command::new(crate::program("kvorum-operator"))
            .args(["run", "--lease-namespace=kvorum-system", "--listen-address", ADDRESS])
            .env("KUBECONFIG", state.join("operator.kubeconfig"))
            .stdin(Stdio::null())
            .stderr(File::options().create(true).append(true).open(state.join("log/operator.log"))?)
            .spawn()?;
        Ok(Self { pid: process.id().context("the operator has exited")?, process })
    }

    pub(crate) async fn stop(&mut self) -> Result<()> {
        signal(self.pid, Signal::TERM)?;
        self.process.wait().await?;
        Ok(())
    }

    /// `field` is `VmRSS` for the resident memory, or `VmHWM` for its peak.
    pub(crate) fn memory_mib(&self, field: &str) -> Result<f64> {
        Ok(status_field(self.pid.into(), field).context("no memory field")? as f64 / 1024.0)
    }

    /// Returns the user and system time of all threads.
    pub(crate) fn cpu_time(&self) -> Result<Duration> {
        let stat = procfs::process::Process::new(self.pid.try_into()?)?.stat()?;
        Ok(Duration::from_secs(stat.utime + stat.stime) / u32::try_from(procfs::ticks_per_second())?)
    }

    /// Scrapes the metrics and sums the series that start with `prefix`.
    pub(crate) async fn metric(&self, prefix: &str) -> Result<f64> {
        let client = Client::connect([format!("http://{ADDRESS}")], Timeouts::default())?;
        let text = client.http_get("/metrics").await?.text();
        let values = text.lines().filter(|line| line.starts_with(prefix));
        Ok(values.filter_map(|line| line.rsplit(' ').next()?.parse::<f64>().ok()).sum())
    }
}

pub(crate) fn signal(pid: u32, signal: Signal) -> Result<()> {
    Ok(kill_process(Pid::from_raw(pid.try_into()?).context("PID 0")?, signal)?)
}
