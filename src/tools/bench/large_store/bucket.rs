//! An S3 bucket in a MinIO server on loopback, and `kvorumctl backup` in a cgroup of a helper Pod's size.

use std::fs;
use std::net::{SocketAddr, TcpListener};
use std::path::PathBuf;
use std::process::Stdio;

use anyhow::{Context, Result};
use serde_json::Value;
use tempfile::TempDir;
use tokio::net::TcpStream;
use tokio::process::{Child, Command};

use crate::cluster::{Cgroup, MemoryLimit, temporary_directory};
use crate::program;
use crate::usage::disk_megabytes;
use crate::wait::{SHORT_TIMEOUT, until};

/// What the operator requests for a helper Pod.
const TOOL_MEMORY_BYTES: u64 = 128 << 20;
const USER: &str = "benchmark";

/// Dropping it kills the server and then deletes its data.
pub(super) struct Bucket {
    _server: Child,
    address: SocketAddr,
    password: String,
    kvorumctl: String,
    limit: MemoryLimit,
    directory: TempDir,
}

impl Bucket {
    pub(super) async fn start(minio: &str, kvorumctl: &str, cgroup: Option<PathBuf>) -> Result<Self> {
        let directory = temporary_directory()?;
        let data = directory.path().join("data");
        fs::create_dir_all(data.join("backups"))?;
        let address = TcpListener::bind("127.0.0.1:0")?.local_addr()?;
        let password = format!("{:032x}", rand::random::<u128>());
        let server = Command::new(minio)
            .args(["server", "--quiet", "--address", &address.to_string()])
            .arg(data)
            .env_clear()
            .env("HOME", directory.path())
            .envs([("MINIO_ROOT_USER", USER), ("MINIO_ROOT_PASSWORD", &password)])
            .envs([("MINIO_BROWSER", "off"), ("MINIO_UPDATE", "off")])
            .stdout(Stdio::null())
            .kill_on_drop(true)
            .spawn()
            .context("starting MinIO")?;
        until("MinIO", SHORT_TIMEOUT, async || Ok(TcpStream::connect(address).await?)).await?;
        let limit = MemoryLimit { bytes: TOOL_MEMORY_BYTES, parent: cgroup };
        Ok(Self { _server: server, address, password, kvorumctl: kvorumctl.to_owned(), limit, directory })
    }

    pub(super) fn gigabytes(&self) -> f64 {
        disk_megabytes(self.directory.path()) / 1e3
    }

    /// Runs a command without a scratch directory. Returns its result, and its peak anonymous memory in MiB.
    pub(super) async fn run(&self, verb: &str, endpoint: &str) -> Result<(Value, u64)> {
        let mut cgroup = Cgroup::create("kvorumctl", &self.limit)?;
        let mut command = cgroup.command(&self.kvorumctl);
        command.env_clear().envs([("AWS_ACCESS_KEY_ID", USER), ("AWS_SECRET_ACCESS_KEY", &self.password)]);
        let endpoints = format!("--endpoints={endpoint}");
        let store = format!("--store-endpoint=http://{}", self.address);
        let scratch = format!("--scratch-dir={}/missing", self.directory.path().display());
        let arguments =
            ["backup", verb, "--store=s3://backups/large", &store, &endpoints, &scratch, "--write-out=json"];
        let output = program::capture_with(command, &self.kvorumctl, &arguments).await?;
        Ok((serde_json::from_slice(&output)?, cgroup.take_peak().unwrap_or(0)))
    }
}
