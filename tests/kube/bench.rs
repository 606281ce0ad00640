//! The Kubernetes under test and the programs that a user would reach for: kubectl, helm, etcdctl.

use std::ffi::{OsStr, OsString};
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail, ensure};
use kvorum_testkit::programs::program;
use serde_json::Value;
use tokio::runtime::Handle;

use crate::api::Api;

/// Where the clusters under test live.
pub(crate) const NAMESPACE: &str = "kvorum-demo";
/// Where the operator lives.
pub(crate) const SYSTEM: &str = "kvorum-system";
/// Behind a verb of kubectl: the operator's Pods.
pub(crate) const OF_OPERATOR: [&str; 4] =
    ["--namespace", SYSTEM, "--selector", "app.kubernetes.io/name=kvorum-operator"];

pub(crate) struct Bench {
    root: PathBuf,
    tools: PathBuf,
    kubeconfig: PathBuf,
    pub(crate) is_external: bool,
    pub(crate) api: Api,
    started: Instant,
}

impl Bench {
    /// Connects with the `external` kubeconfig, or starts the test Kubernetes. `KVORUM_KUBE_KEEP` reuses a running one.
    pub(crate) fn start(runtime: Handle, external: Option<PathBuf>) -> Result<Bench> {
        let started = Instant::now();
        let root = PathBuf::from(env!("CARGO_MANIFEST_DIR"));
        let home = std::env::var("HOME").unwrap_or_default();
        let tools = std::env::var("KVORUM_TOOLS_BIN").unwrap_or(format!("{home}/.cache/kvorum-tools/bin"));
        let state = std::env::var("KVORUM_KUBE_DIR").unwrap_or("/var/lib/kvorum-kube".into());
        let is_external = external.is_some();
        let kubeconfig = external.unwrap_or_else(|| Path::new(&state).join("kubeconfig"));
        if !(is_external || (keeps() && kubeconfig.exists())) {
            say(started, "starting kubernetes");
            let server = std::env::var("KVORUM_KUBE_SERVER").unwrap_or(program("kvorum").into());
            run(Command::new(root.join("tests/kube/up.sh")).env("KVORUM_KUBE_SERVER", server))?;
        }
        let api = Api::connect(&kubeconfig, runtime)?;
        Ok(Bench { root, tools: tools.into(), kubeconfig, is_external, api, started })
    }

    pub(crate) fn stop(&self) -> Result<()> {
        if !keeps() {
            self.run(&mut Command::new(self.path("tests/kube/down.sh")))?;
        }
        Ok(())
    }

    /// A line of progress with the time since the start.
    pub(crate) fn say(&self, text: impl AsRef<str>) {
        say(self.started, text.as_ref());
    }

    pub(crate) fn path(&self, relative: &str) -> PathBuf {
        self.root.join(relative)
    }

    /// Returns a chart's package in the directory `KVORUM_RELEASE_FILES`, or else the chart in this checkout.
    pub(crate) fn chart(&self, name: &str) -> PathBuf {
        match std::env::var_os("KVORUM_RELEASE_FILES") {
            Some(files) => Path::new(&files).join(format!("{name}-{}.tgz", env!("CARGO_PKG_VERSION"))),
            None => self.path("charts").join(name),
        }
    }

    pub(crate) fn kubeconfig(&self) -> &Path {
        &self.kubeconfig
    }

    pub(crate) fn tool(&self, name: &str) -> Command {
        let mut command = Command::new(self.tools.join(name));
        command.env("KUBECONFIG", &self.kubeconfig);
        // These would select another cluster for helm alone.
        command.env_remove("HELM_KUBECONTEXT").env_remove("HELM_KUBEAPISERVER");
        command
    }

    /// `PATH` with kubectl and the other tools in front.
    pub(crate) fn path_with_tools(&self) -> OsString {
        let inherited = std::env::var_os("PATH").unwrap_or_default();
        [self.tools.as_os_str(), &inherited].join(OsStr::new(":"))
    }

    /// Runs kubectl in the namespace of the tests and returns what it printed.
    pub(crate) fn kubectl(&self, arguments: &[&str]) -> Result<String> {
        self.run(self.tool("kubectl").args(["--namespace", NAMESPACE]).args(arguments))
    }

    pub(crate) fn apply(&self, document: &str) -> Result<String> {
        let output = self.apply_output(document, &[])?;
        success("kubectl apply", &output)?;
        Ok(String::from_utf8_lossy(&output.stdout).into_owned())
    }

    /// Applies a cluster that clients reach without certificates, unless `spec` has `tls`, `auth` or `disable`.
    pub(crate) fn apply_cluster(&self, name: &str, spec: &str) -> Result<()> {
        let mut spec: Value = serde_yaml::from_str(spec)?;
        if ["tls", "auth", "disable"].iter().all(|field| spec.get(field).is_none()) {
            spec["bootstrap"]["plaintext"] = true.into();
        }
        self.apply_exact_cluster(name, &spec.to_string())
    }

    /// Applies a cluster with exactly this spec, so the operator's default TLS applies.
    pub(crate) fn apply_exact_cluster(&self, name: &str, spec: &str) -> Result<()> {
        self.apply(&format!(
            "{{apiVersion: kvorum.dev/v1alpha1, kind: KvorumCluster, metadata: {{name: {name}}}, spec: {spec}}}"
        ))
        .map(drop)
    }

    /// Has the API server check the document without keeping it; what it warns of.
    pub(crate) fn apply_dry(&self, document: &str) -> Result<String> {
        let output = self.apply_output(document, &["--dry-run=server"])?;
        success("kubectl apply --dry-run", &output)?;
        Ok(String::from_utf8_lossy(&output.stderr).into_owned())
    }

    /// What kubectl says when it must refuse the document.
    pub(crate) fn refusal(&self, document: &str) -> Result<String> {
        let output = self.apply_output(document, &[])?;
        ensure!(!output.status.success(), "a wrong document was taken:\n{document}");
        Ok(String::from_utf8_lossy(&output.stderr).into_owned())
    }

    fn apply_output(&self, document: &str, more: &[&str]) -> Result<Output> {
        // kubectl 1.31 reads input that starts with a brace as JSON, so it rejects YAML in flow style.
        self.told(&[&["apply", "--filename", "-"], more].concat(), &format!("---\n{document}"))
    }

    /// Runs kubectl with that on its standard input.
    fn told(&self, arguments: &[&str], document: &str) -> Result<Output> {
        let mut child = self
            .tool("kubectl")
            .args(["--namespace", NAMESPACE])
            .args(arguments)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()?;
        child.stdin.take().context("no pipe to kubectl")?.write_all(document.as_bytes())?;
        Ok(child.wait_with_output()?)
    }

    pub(crate) fn helm(&self, arguments: &[&str]) -> Result<String> {
        self.run(self.tool("helm").args(["--namespace", SYSTEM]).args(arguments))
    }

    pub(crate) fn run(&self, command: &mut Command) -> Result<String> {
        run(command)
    }

    /// Asks again and again until the answer is yes; the error names what never came to be.
    pub(crate) fn wait(
        &self,
        what: &str,
        within: Duration,
        mut ask: impl FnMut() -> Result<bool>,
    ) -> Result<()> {
        let deadline = Instant::now() + within;
        loop {
            let last = match ask() {
                Ok(true) => {
                    self.say(what);
                    return Ok(());
                }
                Ok(false) => String::new(),
                Err(error) => format!(": {error:#}"),
            };
            if Instant::now() > deadline {
                bail!("not so within {within:?}: {what}{last}");
            }
            std::thread::sleep(Duration::from_millis(300));
        }
    }

    /// All that helps to understand a failure, on standard error.
    pub(crate) fn explain(&self) {
        let log_of_operator = [&["logs", "--tail", "300"], &OF_OPERATOR[..]].concat();
        let wanted: [(&str, &[&str]); 7] = [
            ("clusters", &["get", "kvorum", "--output", "yaml"]),
            (
                "objects",
                &["get", "pods,persistentvolumeclaims,services,poddisruptionbudgets", "--output", "wide"],
            ),
            ("events", &["get", "events.events.k8s.io", "--sort-by", ".metadata.creationTimestamp"]),
            ("Pods", &["describe", "pods"]),
            ("log of the members", &["logs", "--selector", "kvorum.dev/cluster", "--prefix", "--tail", "30"]),
            (
                "log of the helpers",
                &["logs", "--selector", "kvorum.dev/helper-for", "--prefix", "--tail", "30"],
            ),
            ("log of the operator", &log_of_operator),
        ];
        let mut errors = std::io::stderr().lock();
        for (title, arguments) in wanted {
            let text = self.kubectl(arguments).unwrap_or_else(|error| format!("{error:#}"));
            let _ = writeln!(errors, "\n=== {title} ===\n{text}");
        }
    }
}

/// The folder in `/proc` of the member's process, on whichever node of this machine.
pub(crate) fn process_of(member: &str) -> Result<PathBuf> {
    let name = format!("--name={member}");
    for process in procfs::process::all_processes()?.flatten() {
        // The process may have just ended.
        let Ok(words) = process.cmdline() else { continue };
        if words.first().is_some_and(|program| Path::new(program).ends_with("bin/etcd"))
            && words.contains(&name)
        {
            return Ok(format!("/proc/{}", process.pid).into());
        }
    }
    anyhow::bail!("no process of {member} on this machine")
}

fn say(started: Instant, text: &str) {
    let line = format!("{:6.1} s  {text}\n", started.elapsed().as_secs_f64());
    let _ = std::io::stdout().lock().write_all(line.as_bytes());
}

fn run(command: &mut Command) -> Result<String> {
    let output = command.stdin(Stdio::null()).output().with_context(|| format!("{command:?}"))?;
    success(&format!("{command:?}"), &output)?;
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

fn keeps() -> bool {
    std::env::var_os("KVORUM_KUBE_KEEP").is_some()
}

fn success(what: &str, output: &Output) -> Result<()> {
    ensure!(
        output.status.success(),
        "{what}: {}\n{}{}",
        output.status,
        String::from_utf8_lossy(&output.stdout),
        String::from_utf8_lossy(&output.stderr)
    );
    Ok(())
}
