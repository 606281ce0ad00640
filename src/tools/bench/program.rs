//! Identifies the programs of a benchmark before it starts a cluster, and runs its tools.

use std::process::{Command, Stdio};

use anyhow::{Result, anyhow, ensure};

/// Returns the version line of the server that `flag` names.
pub(crate) fn server_version(flag: &str, binary: &str) -> Result<String> {
    Ok(version_line(&output(flag, binary, "--version")?).to_owned())
}

/// Runs the program that `flag` names with one argument, and returns its standard output.
pub(crate) fn output(flag: &str, binary: &str, argument: &str) -> Result<String> {
    let output = Command::new(binary).arg(argument).stdin(Stdio::null()).output();
    let output = output.map_err(|error| anyhow!("starting {binary:?}: {error}; set {flag} to its path"))?;
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

/// Runs a tool such as kvorumctl until it ends, and fails if it does.
pub(crate) async fn run(binary: &str, arguments: &[&str]) -> Result<()> {
    capture(binary, arguments).await.map(drop)
}

/// Like [`run`], and returns the standard output.
pub(crate) async fn capture(binary: &str, arguments: &[&str]) -> Result<Vec<u8>> {
    capture_with(Command::new(binary), binary, arguments).await
}

/// Like [`capture`], with a command that starts `binary` in its own way.
pub(crate) async fn capture_with(command: Command, binary: &str, arguments: &[&str]) -> Result<Vec<u8>> {
    let mut process = tokio::process::Command::from(command);
    // These variables are meant for the user's own cluster and backups.
    for (variable, _) in std::env::vars_os() {
        if variable.as_encoded_bytes().starts_with(b"ETCDCTL_") {
            process.env_remove(variable);
        }
    }
    let output = process.args(arguments).kill_on_drop(true).output().await?;
    let log = String::from_utf8_lossy(&output.stderr);
    ensure!(
        output.status.success(),
        "{binary} {} failed with {}: {}",
        arguments.join(" "),
        output.status,
        log.trim_end()
    );
    Ok(output.stdout)
}

/// Prefers Kvorum's own version, because its first line reports the etcd version it is compatible with.
fn version_line(output: &str) -> &str {
    let own = output.lines().find(|line| line.starts_with("Kvorum Version:"));
    own.or(output.lines().next()).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn kvorum_is_identified_by_its_own_version() {
        assert_eq!(version_line("etcd Version: 3.7.3\nKvorum Version: 0.2.0\n"), "Kvorum Version: 0.2.0");
        assert_eq!(version_line("etcd Version: 3.7.3\nGit SHA: abc\n"), "etcd Version: 3.7.3");
    }
}
