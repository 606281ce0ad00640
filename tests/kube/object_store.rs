//! An S3 service for the scenarios: SeaweedFS, reachable only in the test network.

use std::fs::{self, File};
use std::process::{Child, Command, Output, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use kvorum_testkit::programs::program;
use serde_json::{Value, json};
use tempfile::TempDir;

/// A free address on the nodes' bridge.
fn address() -> std::net::IpAddr {
    let is_ipv6 = std::env::var("KVORUM_KUBE_NETWORK").is_ok_and(|network| network == "ipv6");
    if is_ipv6 { [0xfd6b, 0x766f, 0, 0, 0, 0, 0, 9].into() } else { [198, 18, 0, 9].into() }
}

const PORT: u16 = 8333;
const BUCKET: &str = "backups";
const SECRET: &str = "s3-credentials";
const ACCESS_KEY: &str = "test-access-key";
const SECRET_KEY: &str = "test-secret-key";
const START_TIMEOUT: Duration = Duration::from_secs(120);

pub(crate) struct ObjectStore {
    directory: TempDir,
    server: Option<Child>,
}

impl ObjectStore {
    /// Starts the service with an empty bucket.
    pub(crate) async fn start() -> Result<Self> {
        let mut store = Self { directory: tempfile::tempdir()?, server: None };
        let credentials = json!({ "accessKey": ACCESS_KEY, "secretKey": SECRET_KEY });
        let identity = json!({ "name": "test", "credentials": [credentials], "actions": ["Admin"] });
        fs::write(store.directory.path().join("s3.json"), json!({ "identities": [identity] }).to_string())?;
        store.resume().await?;
        Ok(store)
    }

    /// Kills the service and keeps its data.
    pub(crate) fn stop(&mut self) {
        if let Some(mut server) = self.server.take() {
            let _ = server.kill().and_then(|()| server.wait());
        }
    }

    /// Starts the service and waits until it accepts a write.
    pub(crate) async fn resume(&mut self) -> Result<()> {
        let log = self.directory.path().join("log");
        let mut script = Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/kube/object-store.sh"));
        script
            .arg(address().to_string())
            .current_dir(&self.directory)
            .stdout(Stdio::null())
            .stderr(File::create(&log)?);
        let server = self.server.insert(script.spawn()?);
        let start = Instant::now();
        loop {
            // After a restart, this fails because the bucket exists.
            put(BUCKET, "").await?;
            if put(&format!("{BUCKET}/probe"), "ready").await? {
                return Ok(());
            }
            let may_start = server.try_wait()?.is_none() && start.elapsed() < START_TIMEOUT;
            ensure!(may_start, "SeaweedFS did not start:\n{}", fs::read_to_string(&log)?);
            tokio::time::sleep(Duration::from_millis(500)).await;
        }
    }

    /// Returns the manifest of the Secret that [`Self::spec`] refers to.
    pub(crate) fn secret(&self, namespace: &str) -> Value {
        json!({
            "apiVersion": "v1", "kind": "Secret", "metadata": { "name": SECRET, "namespace": namespace },
            "stringData": { "AWS_ACCESS_KEY_ID": ACCESS_KEY, "AWS_SECRET_ACCESS_KEY": SECRET_KEY },
        })
    }

    /// Returns a value for `spec.store`.
    pub(crate) fn spec(&self, prefix: &str) -> Value {
        json!({ "url": format!("s3://{BUCKET}/{prefix}"), "endpoint": endpoint(), "credentialsSecret": SECRET })
    }

    /// Returns the keys of the first thousand objects with this prefix, which must need no URL encoding.
    pub(crate) async fn keys(&self, prefix: &str) -> Result<Vec<String>> {
        let output = request("GET", &format!("{BUCKET}?prefix={prefix}"), "").await?;
        ensure!(output.status.success(), "cannot list {prefix}: {output:?}");
        let listing = String::from_utf8(output.stdout)?;
        Ok(listing
            .split("<Key>")
            .skip(1)
            .filter_map(|rest| Some(rest.split_once('<')?.0.to_owned()))
            .collect())
    }

    pub(crate) async fn read(&self, key: &str) -> Result<Vec<u8>> {
        let output = request("GET", &format!("{BUCKET}/{key}"), "").await?;
        ensure!(output.status.success(), "cannot read {key}: {output:?}");
        Ok(output.stdout)
    }

    pub(crate) async fn overwrite(&self, key: &str, body: &str) -> Result<()> {
        ensure!(put(&format!("{BUCKET}/{key}"), body).await?, "cannot write {key}");
        Ok(())
    }

    pub(crate) async fn remove(&self, key: &str) -> Result<()> {
        let output = request("DELETE", &format!("{BUCKET}/{key}"), "").await?;
        ensure!(output.status.success(), "cannot delete {key}: {output:?}");
        Ok(())
    }

    /// Returns the output of `kvorumctl backup list`.
    pub(crate) async fn list(&self, prefix: &str) -> Result<Value> {
        self.run(prefix, &["list"]).await
    }

    /// Returns the output of a subcommand of `kvorumctl backup`.
    pub(crate) async fn run(&self, prefix: &str, arguments: &[&str]) -> Result<Value> {
        let output = tokio::process::Command::new(program("kvorumctl"))
            .args(["backup", "--write-out=json"])
            .args(arguments)
            .args([format!("--store=s3://{BUCKET}/{prefix}"), format!("--store-endpoint={}", endpoint())])
            .env_clear()
            .envs([("AWS_ACCESS_KEY_ID", ACCESS_KEY), ("AWS_SECRET_ACCESS_KEY", SECRET_KEY)])
            .output()
            .await?;
        ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        Ok(serde_json::from_slice(&output.stdout)?)
    }
}

impl Drop for ObjectStore {
    fn drop(&mut self) {
        self.stop();
    }
}

fn endpoint() -> String {
    format!("http://{}", std::net::SocketAddr::new(address(), PORT))
}

/// Returns whether the request succeeded.
async fn put(path: &str, body: &str) -> Result<bool> {
    Ok(request("PUT", path, body).await?.status.success())
}

/// Sends a signed request.
async fn request(method: &str, path: &str, body: &str) -> Result<Output> {
    let output = tokio::process::Command::new("curl")
        .args(["--fail", "--noproxy", "*", "--max-time", "10", "--aws-sigv4", "aws:amz:us-east-1:s3"])
        .args(["--user", &format!("{ACCESS_KEY}:{SECRET_KEY}"), "--request", method, "--data-raw", body])
        .args(["--header", "x-amz-content-sha256: UNSIGNED-PAYLOAD", "--header", "Content-Type: text/plain"])
        .arg(format!("{}/{path}", endpoint()))
        .output()
        .await?;
    Ok(output)
}
