//! The tools, run once for one line, with what they wrote.

use std::path::{Path, PathBuf};
use std::process::Stdio;

use kvorum_testkit::programs::program;
use kvorum_testkit::tools::tool;
use kvorum_testkit::wait::WAIT_TIMEOUT;
use kvorum_testkit::wait::{holds, until};
use rustix::process::{Pid, Signal, kill_process};
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncWriteExt, BufReader, Lines};
use tokio::process::{Child, ChildStdout, Command};
use tokio::time::timeout;

use super::story::Step;

/// A real etcdctl, or ours under its name.
#[derive(Clone, Debug)]
pub(super) struct Tool {
    pub(super) name: &'static str,
    path: PathBuf,
    /// Where it takes the endpoints from when a line names none.
    endpoints: Endpoints,
}

#[derive(Clone, Copy, Debug)]
enum Endpoints {
    Variable,
    /// etcdctl 3.5 moves no leader when they come from the variable: it would shadow its own choice.
    Flag,
}

/// What one run wrote and how it ended; no code when it was ended by the test.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Run {
    pub(super) out: Vec<u8>,
    pub(super) err: String,
    pub(super) code: Option<i32>,
}

impl Tool {
    pub(super) fn etcdctl() -> Tool {
        Tool { name: "etcdctl", path: tool("etcdctl"), endpoints: Endpoints::Variable }
    }

    pub(super) fn etcdctl_3_5() -> Tool {
        Tool { name: "etcdctl 3.5", path: tool("etcdctl-3.5"), endpoints: Endpoints::Flag }
    }

    pub(super) fn etcdutl() -> Tool {
        Tool { name: "etcdutl", path: tool("etcdutl"), endpoints: Endpoints::Variable }
    }

    /// Our program, linked as `etcdctl` into `folder`.
    pub(super) fn ours(folder: &Path) -> Tool {
        let path = folder.join("etcdctl");
        if !path.exists() {
            std::os::unix::fs::symlink(program("kvorumctl"), &path).expect("the folder is ours");
        }
        Tool { name: "kvorumctl", path, endpoints: Endpoints::Variable }
    }

    /// Our program under its own name, under which it explains its failures.
    pub(super) fn kvorumctl() -> Tool {
        Tool { name: "kvorumctl", path: program("kvorumctl").into(), endpoints: Endpoints::Variable }
    }

    /// Runs a line that must exit with `code`, and returns the last line of standard error.
    pub(super) async fn error(&self, line: &str, endpoints: &str, code: i32) -> String {
        let run = self.run(&Step::line(line), Some(endpoints)).await;
        assert_eq!(run.code, Some(code), "{} {line}: {}", self.name, run.err);
        run.err.lines().last().unwrap_or_default().to_owned()
    }

    pub(super) async fn run(&self, step: &Step, endpoints: Option<&str>) -> Run {
        let run = timeout(WAIT_TIMEOUT, heard(self.command(step, endpoints), step)).await;
        run.unwrap_or_else(|_| panic!("{}: {} does not end", self.name, step.shown()))
    }

    /// Runs a line that must succeed, and returns its output.
    pub(super) async fn output(&self, line: &str, endpoints: &str) -> String {
        let run = self.run(&Step::line(line), Some(endpoints)).await;
        assert_eq!(run.code, Some(0), "{} {line}: {}", self.name, run.err);
        String::from_utf8_lossy(&run.out).into_owned()
    }

    /// Repeats a line until its output ends with `expected`.
    pub(super) async fn wait_for(&self, line: &str, endpoints: &str, expected: &str) {
        until(&format!("{line:?} to print {expected:?}"), WAIT_TIMEOUT, async || {
            let run = self.run(&Step::line(line), Some(endpoints)).await;
            holds(run.out.ends_with(expected.as_bytes()), (String::from_utf8_lossy(&run.out), &run.err))
        })
        .await;
    }

    pub(super) fn spawn(&self, line: &str, endpoints: &str) -> Background {
        let mut child = self.command(&Step::line(line), Some(endpoints)).spawn().expect("the tool starts");
        Background { lines: BufReader::new(child.stdout.take().expect("it is piped")).lines(), child }
    }

    fn command(&self, step: &Step, endpoints: Option<&str>) -> Command {
        let mut command = Command::new(&self.path);
        for (name, _) in std::env::vars_os() {
            if name.to_string_lossy().starts_with("ETCDCTL_") {
                command.env_remove(name);
            }
        }
        if let Some(endpoints) = endpoints.filter(|_| !step.names_endpoints()) {
            match self.endpoints {
                Endpoints::Variable => command.env("ETCDCTL_ENDPOINTS", endpoints),
                Endpoints::Flag => command.arg(format!("--endpoints={endpoints}")),
            };
        }
        command.args(&step.args).envs(step.env.iter().cloned()).kill_on_drop(true);
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        command
    }
}

/// A running tool. Dropping it kills the process.
pub(super) struct Background {
    child: Child,
    lines: Lines<BufReader<ChildStdout>>,
}

impl Background {
    /// Returns the next line of output, or `None` at its end.
    pub(super) async fn line(&mut self) -> Option<String> {
        timeout(WAIT_TIMEOUT, self.lines.next_line()).await.expect("the tool prints a line").unwrap()
    }

    /// Reads a key and its value in the simple format.
    pub(super) async fn key_value(&mut self) -> (String, String) {
        (self.line().await.expect("a key"), self.line().await.expect("a value"))
    }

    pub(super) fn interrupt(self) -> Background {
        let pid =
            self.child.id().and_then(|id| Pid::from_raw(id.cast_signed())).expect("the tool is running");
        kill_process(pid, Signal::INT).unwrap();
        self
    }

    /// Checks the exit code and the last line of standard error, and that there is no more output.
    pub(super) async fn expect_exit(mut self, code: i32, error: &str) {
        assert_eq!(self.line().await, None);
        let output = self.child.wait_with_output().await.unwrap();
        let stderr = String::from_utf8_lossy(&output.stderr);
        let last = stderr.lines().rfind(|line| !line.starts_with('{')).unwrap_or_default();
        assert_eq!((output.status.code(), last), (Some(code), error));
    }
}

async fn heard(mut command: Command, step: &Step) -> Run {
    let mut child = command.spawn().expect("the tool starts");
    let mut stdin = child.stdin.take().expect("it is piped");
    // A program that has no use for its input may have ended already.
    let _ = stdin.write_all(&step.stdin).await;
    let held_open = step.stdin_stays_open.then_some(stdin);
    if let Some(needle) = &step.until {
        let out = read_until(child.stdout.take().expect("it is piped"), needle).await;
        child.kill().await.expect("it can be ended");
        return Run { out, err: String::new(), code: None };
    }
    let output = child.wait_with_output().await.expect("it can be waited for");
    drop(held_open);
    let err = String::from_utf8(output.stderr).expect("errors are text");
    Run { out: output.stdout, err, code: output.status.code() }
}

/// Whole lines up to the first that holds `needle`.
async fn read_until(out: impl AsyncRead + Unpin, needle: &str) -> Vec<u8> {
    let mut out = BufReader::new(out);
    let mut seen = Vec::new();
    loop {
        let count = out.read_until(b'\n', &mut seen).await.expect("output can be read");
        assert!(count > 0, "{needle:?} never came, only {:?}", String::from_utf8_lossy(&seen));
        if String::from_utf8_lossy(&seen).contains(needle) {
            return seen;
        }
    }
}

#[track_caller]
pub(super) fn assert_contains(text: &str, parts: &[&str]) {
    for part in parts {
        assert!(text.contains(part), "{part:?} is not in:\n{text}");
    }
}
