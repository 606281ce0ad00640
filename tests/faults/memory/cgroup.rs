//! Memory cgroups, v1 or v2.
//!
//! They are created in the directory `KVORUM_TEST_CGROUP`. The default is the test's own cgroup in v1. In v2 it is
//! the parent, because a cgroup with processes cannot have limited children.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::mpsc::{RecvTimeoutError, Sender, channel};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use kvorum_testkit::context::TestContext;
use kvorum_testkit::process::read_log;

const SAMPLE_INTERVAL: Duration = Duration::from_millis(10);

/// Dropping it prints its peak anonymous memory, and asserts that no process was OOM-killed.
pub(super) struct Cgroup<'a> {
    ctx: &'a TestContext,
    name: String,
    path: PathBuf,
    sampler: Option<(Sender<()>, JoinHandle<u64>)>,
}

impl<'a> Cgroup<'a> {
    pub(super) fn new(ctx: &'a TestContext, name: &str, limit_bytes: u64) -> Self {
        let path = parent().join(format!("kvorum-test-{:08x}", rand::random::<u32>()));
        fs::create_dir(&path)
            .expect("create a cgroup; run as root or set KVORUM_TEST_CGROUP to a delegated one");
        let (stop, stopped) = channel();
        let stat = path.join("memory.stat");
        let sampler = thread::spawn(move || {
            let mut peak = 0;
            while stopped.recv_timeout(SAMPLE_INTERVAL) == Err(RecvTimeoutError::Timeout) {
                peak = peak.max(field(&stat, &["rss", "anon"]).unwrap_or(0));
            }
            peak
        });
        let cgroup = Self { ctx, name: name.to_owned(), path: path.clone(), sampler: Some((stop, sampler)) };
        let (limit, swap) = match path.join("memory.max").exists() {
            true => ("memory.max", "memory.swap.max"),
            false => ("memory.limit_in_bytes", "memory.swappiness"),
        };
        fs::write(path.join(limit), limit_bytes.to_string()).expect("set the memory limit");
        if path.join(swap).exists() {
            fs::write(path.join(swap), "0").expect("disable swap");
        }
        cgroup
    }

    /// Rewrites a command so that it starts inside this cgroup.
    pub(super) fn wrap(&self, program: &mut PathBuf, arguments: &mut Vec<String>) {
        let paths = [self.path.join("cgroup.procs"), std::mem::replace(program, "sh".into())];
        let script = ["-c", r#"echo $$ > "$0" && exec "$@""#].map(String::from);
        arguments.splice(..0, script.into_iter().chain(paths.map(|path| path.display().to_string())));
    }
}

impl Drop for Cgroup<'_> {
    fn drop(&mut self) {
        let (stop, sampler) = self.sampler.take().expect("dropped once");
        drop(stop);
        let peak = sampler.join().unwrap_or(0) >> 20;
        let files = ["memory.oom_control", "memory.events"];
        let kills = files.iter().find_map(|file| field(&self.path.join(file), &["oom_kill"]));
        let verdict = if kills > Some(0) { ", OOM-killed" } else { "" };
        self.ctx.note(&format!("{}: peak anonymous memory {peak} MiB{verdict}", self.name));
        let removed = fs::remove_dir(&self.path);
        if !thread::panicking() {
            assert_eq!(kills, Some(0), "OOM kills of {}", self.name);
            removed.expect("remove the cgroup");
        }
    }
}

fn parent() -> PathBuf {
    if let Some(directory) = std::env::var_os("KVORUM_TEST_CGROUP") {
        return directory.into();
    }
    let own = read_log("/proc/self/cgroup".as_ref());
    let find = |controller| own.lines().find_map(|line| Some(Path::new(line.split_once(controller)?.1)));
    match find(":memory:/") {
        Some(v1) => Path::new("/sys/fs/cgroup/memory").join(v1),
        None => Path::new("/sys/fs/cgroup").join(find("::/").and_then(Path::parent).unwrap_or("".as_ref())),
    }
}

fn field(file: &Path, names: &[&str]) -> Option<u64> {
    let text = read_log(file);
    text.lines()
        .filter_map(|line| line.split_once(' '))
        .find(|(name, _)| names.contains(name))?
        .1
        .parse()
        .ok()
}
