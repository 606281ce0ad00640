//! The user's shell. It records every command, so that a failure can print the sequence.

use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::{Result, anyhow};
use kvorum_testkit::programs::program;
use tempfile::TempDir;

use crate::bench::Bench;

/// The variables and programs that all shells share.
pub(super) struct Environment {
    pub(super) bench: &'static Bench,
    /// A checkout of the last release, which commands know as `$OLD`.
    old: TempDir,
    plugin: TempDir,
}

impl Environment {
    pub(super) fn new(bench: &'static Bench, old: TempDir) -> Result<Self> {
        let plugin = tempfile::tempdir()?;
        symlink(program("kubectl-kvorum"), plugin.path().join("kubectl-kvorum"))?;
        Ok(Self { bench, old, plugin })
    }

    /// Returns a chart of the last release or of this one, as a word of a command.
    pub(super) fn chart(&self, name: &str, is_old: bool) -> String {
        if is_old {
            return format!("\"$OLD\"/charts/{name}");
        }
        let chart = self.bench.chart(name);
        quote(&chart.strip_prefix(self.bench.path("")).unwrap_or(Path::new(&chart)).to_string_lossy())
    }

    /// Returns the command's output, or its standard error if it fails.
    pub(super) fn execute(&self, line: &str) -> Result<Result<String, String>> {
        let mut path = self.plugin.path().as_os_str().to_owned();
        path.push(":");
        path.push(self.bench.path_with_tools());
        let output = Command::new("bash")
            .args(["-c", line])
            .current_dir(self.bench.path(""))
            .env("PATH", path)
            .env("KUBECONFIG", self.bench.kubeconfig())
            .env("OLD", self.old.path())
            .env_remove("HELM_KUBECONTEXT")
            .env_remove("HELM_KUBEAPISERVER")
            .stdin(Stdio::null())
            .output()?;
        let decode = |bytes| String::from_utf8_lossy(bytes).trim().to_owned();
        Ok(if output.status.success() { Ok(decode(&output.stdout)) } else { Err(decode(&output.stderr)) })
    }
}

pub(super) struct Shell<'a> {
    pub(super) environment: &'a Environment,
    transcript: Vec<String>,
}

impl<'a> Shell<'a> {
    pub(super) fn new(environment: &'a Environment) -> Self {
        Self { environment, transcript: Vec::new() }
    }

    /// Returns the command's standard error if it fails.
    pub(super) fn attempt(&mut self, line: &str) -> Result<Option<String>> {
        self.record(line);
        let error = self.environment.execute(line)?.err();
        error.iter().for_each(|error| self.comment(error));
        Ok(error)
    }

    pub(super) fn run(&mut self, line: &str) -> Result<()> {
        self.attempt(line)?.map_or(Ok(()), |error| Err(anyhow!("`{line}` failed: {error}")))
    }

    /// Adds a command that has run elsewhere.
    pub(super) fn record(&mut self, line: &str) {
        self.transcript.push(line.to_owned());
    }

    pub(super) fn comment(&mut self, text: &str) {
        self.transcript.extend(text.lines().map(|line| format!("# {line}")));
    }

    pub(super) fn transcript(&self) -> String {
        self.transcript.join("\n")
    }
}

pub(super) fn quote(word: &str) -> String {
    shlex::try_quote(word).expect("a word has no NUL").into_owned()
}
