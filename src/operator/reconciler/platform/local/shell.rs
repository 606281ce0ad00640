//! The files for a second terminal: `env.sh`, which points kvorumctl at the cluster, and `leader.pid`.

use std::path::Path;
use std::{fs, io};

use kvorum_planner::auth::root_secret_name;
use kvorum_planner::tls::client_secret_name;

use super::Local;

/// Brings both files up to date. `leader.pid` exists only while a leader runs.
pub(super) fn update(local: &Local) -> io::Result<()> {
    let (status, cluster, directory) = (local.status.lock(), local.folder.cluster(), local.folder.path());
    let secrets = directory.join("secrets");
    let programs = std::path::absolute(&local.ctl)?;
    let mut lines = vec![
        "unset ETCDCTL_CACERT ETCDCTL_CERT ETCDCTL_KEY ETCDCTL_USER ETCDCTL_PASSWORD".to_owned(),
        format!("export PATH={}:\"$PATH\"", quote(programs.parent().unwrap_or(&programs))),
        format!("export ETCDCTL_ENDPOINTS={}", quote(status.endpoints.join(","))),
    ];
    if status.endpoints.iter().any(|url| url.starts_with("https:")) {
        let own = cluster
            .spec
            .tls
            .as_ref()
            .and_then(|tls| tls.secrets.as_ref())
            .map(|secrets| secrets.client_secret_name.clone());
        let tls = secrets.join(own.unwrap_or_else(|| client_secret_name(&cluster.name)));
        for (name, file) in [("CACERT", "ca.crt"), ("CERT", "tls.crt"), ("KEY", "tls.key")] {
            lines.push(format!("export ETCDCTL_{name}={}", quote(tls.join(file))));
        }
    }
    let password = secrets.join(root_secret_name(&cluster.name)).join("password");
    if (cluster.spec.auth.is_some() || status.auth.is_some()) && password.exists() {
        lines.push(format!("export ETCDCTL_USER=root ETCDCTL_PASSWORD=\"$(cat {})\"", quote(password)));
    }
    // Without endpoints, kvorumctl would fall back to whatever listens on etcd's port.
    if !status.endpoints.is_empty() {
        replace(&directory.join("env.sh"), Some(lines.join("\n") + "\n"))?;
    }
    let leader = status.leader.as_ref().and_then(|name| local.processes.pid(name));
    replace(&directory.join("leader.pid"), leader.map(|pid| format!("{pid}\n")))
}

/// Returns what to try next.
pub(super) fn suggestion(local: &Local, manifest: &Path) -> String {
    let (directory, here) = (local.folder.path(), std::env::current_dir().unwrap_or_default());
    let file = |name| quote(directory.strip_prefix(&here).unwrap_or(directory).join(name));
    format!(
        "in a second terminal, run `. {}`, and then `kvorumctl status` or `kvorumctl top`. Kill the leader with \
         `kill -9 $(cat {})`, or change replicas in {}",
        file("env.sh"),
        file("leader.pid"),
        manifest.display()
    )
}

fn replace(path: &Path, text: Option<String>) -> io::Result<()> {
    match text {
        text if fs::read_to_string(path).ok() == text => Ok(()),
        Some(text) => {
            let partial = path.with_extension("tmp");
            fs::write(&partial, text)?;
            fs::rename(partial, path)
        }
        None => fs::remove_file(path),
    }
}

fn quote(text: impl AsRef<Path>) -> String {
    let text = text.as_ref().to_string_lossy();
    shlex::Quoter::new().allow_nul(true).quote(&text).expect("only NUL can be refused").into_owned()
}
