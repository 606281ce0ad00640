//! Runs one test with its own directory, seed and time limit, and reports a failure.
//!
//! | Variable | Effect |
//! |---|---|
//! | `KVORUM_SEED` | A number replaces the test's fixed seed, and `new` draws one |
//! | `KVORUM_TEST_KEEP` | Keeps the logs and data of a failed test |
//! | `KVORUM_TIMED` | Enforces the limits of [`TestContext::measure`] |
//! | `CI` | `true` makes [`TestContext::skip`] fail the test |

use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::{Duration, Instant};

use rand::SeedableRng;
use rand::rngs::StdRng;
use tempfile::TempDir;

use crate::process::read_log;
use crate::tools::{self, Server};
use crate::wait::report_if_close;

/// How many times longer a test may take on a busy machine than on an idle one.
const BUSY_FACTOR: u32 = 5;

/// The lines of each log that a failure shows.
const LOG_TAIL_LINES: usize = 25;

/// Runs a test that holds for any server with etcd's flags. `limit` is its time on an idle machine.
pub fn server_test(limit: Duration, test: impl AsyncFnOnce(&TestContext)) {
    run(BUSY_FACTOR * limit, Box::new(|ctx, _| Box::pin(test(ctx))));
}

/// Runs a test of what only Kvorum does. It is skipped if `KVORUM_TEST_SERVER` names another server.
pub fn kvorum_test(limit: Duration, test: impl AsyncFnOnce(&TestContext)) {
    if tools::server().is_kvorum {
        server_test(limit, test);
    }
}

/// A test without its type, so that the runtime is compiled once. The second argument only states that the test's
/// captures outlive the context.
type BoxedTest<'t> =
    Box<dyn for<'c> FnOnce(&'c TestContext, &'c &'t ()) -> futures::future::LocalBoxFuture<'c, ()> + 't>;

fn run(limit: Duration, test: BoxedTest<'_>) {
    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_all().build().expect("start a runtime");
    runtime.block_on(async {
        let ctx = TestContext::new();
        let started = Instant::now();
        let result = tokio::time::timeout(limit, test(&ctx, &&())).await;
        assert!(result.is_ok(), "the test did not end within {limit:?}");
        report_if_close("its end", started.elapsed(), limit);
    });
}

/// Returns the seed that `KVORUM_SEED` selects, or else `default`.
pub fn seed_or(default: u64) -> u64 {
    match std::env::var("KVORUM_SEED").as_deref() {
        Err(_) => default,
        Ok("new") => rand::random::<u32>().into(),
        Ok(text) => {
            text.parse().unwrap_or_else(|_| panic!("KVORUM_SEED is {text:?}: use a whole number or \"new\""))
        }
    }
}

/// The resources of one test. Dropping it removes the directory, and reports a failure.
pub struct TestContext {
    /// The server under test.
    pub server: Server,
    name: String,
    dir: TempDir,
    seed: OnceLock<u64>,
    pub(crate) logs: Logs,
}

impl TestContext {
    fn new() -> TestContext {
        let dir = tempfile::Builder::new().prefix("kvorum-test-").tempdir().expect("create a directory");
        let name = std::thread::current().name().unwrap_or("test").to_owned();
        TestContext { server: tools::server(), name, dir, seed: OnceLock::new(), logs: Logs::default() }
    }

    pub fn dir(&self) -> &Path {
        self.dir.path()
    }

    /// Returns the path of a new log file, whose end a failure shows.
    pub fn log_file(&self, name: &str) -> PathBuf {
        self.logs.new_file(self.dir(), name)
    }

    /// Creates an empty directory for one cluster.
    pub fn cluster_dir(&self) -> ClusterDir {
        let dir = tempfile::Builder::new().prefix("cluster-").tempdir_in(self.dir());
        ClusterDir { path: dir.expect("create a directory").keep(), logs: self.logs.clone() }
    }

    /// Makes `seed` the one that a failure reports, and returns it.
    pub fn use_seed(&self, seed: u64) -> u64 {
        self.seed.set(seed).expect("a test has one seed");
        seed
    }

    /// Returns a generator with the test's seed.
    pub fn rng(&self) -> StdRng {
        StdRng::seed_from_u64(*self.seed.get_or_init(|| seed_or(1)))
    }

    /// Adds a line to the test's output.
    #[expect(clippy::print_stderr, reason = "the test runner captures it")]
    pub fn note(&self, text: &str) {
        eprintln!("{}: {text}", self.name);
    }

    /// Reports that the test cannot run, because this machine lacks a tool or a permission. Panics if `CI` is `true`.
    pub fn skip(&self, reason: &str) {
        let is_ci = std::env::var("CI").as_deref() == Ok("true");
        assert!(!is_ci, "CI is true, so this test must run, but {reason}");
        self.note(&format!("skipped: {reason}"));
    }

    /// Reports an elapsed time. Only `make timings`, which runs one test at a time, fails if Kvorum exceeds `limit`.
    pub fn measure(&self, what: &str, elapsed: Duration, limit: Duration) {
        self.note(&format!("measured {what}: {elapsed:.1?} (limit {limit:.1?})"));
        let is_enforced = self.server.is_kvorum && std::env::var_os("KVORUM_TIMED").is_some();
        assert!(!is_enforced || elapsed <= limit, "{what} took {elapsed:?}, and the limit is {limit:?}");
    }

    fn failure_report(&self) -> String {
        let mut report = "failed\n".to_owned();
        for path in self.logs.paths() {
            let text = read_log(&path);
            let lines: Vec<&str> = text.lines().collect();
            let tail = lines[lines.len().saturating_sub(LOG_TAIL_LINES)..].join("\n");
            report += &format!("--- the end of {}\n{tail}\n", path.display());
        }
        let seed = self.seed.get().map_or("none".to_owned(), u64::to_string);
        format!(
            "{report}---\nSeed: {seed}\nRepeat it, and keep its logs and data:\n  {}",
            self.repeat_command()
        )
    }

    fn repeat_command(&self) -> String {
        let mut variables: std::collections::BTreeMap<String, String> = std::env::vars_os()
            .filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)))
            .filter(|(name, _)| name.starts_with("KVORUM_"))
            .filter_map(|(name, value)| Some((name, shlex::try_quote(&value).ok()?.into_owned())))
            .collect();
        variables.extend(self.seed.get().map(|seed| ("KVORUM_SEED".to_owned(), seed.to_string())));
        variables.insert("KVORUM_TEST_KEEP".to_owned(), "1".to_owned());
        let variables: String = variables.iter().map(|(name, value)| format!("{name}={value} ")).collect();
        // Cargo names a test program SUITE-HASH.
        let program = std::env::current_exe().unwrap_or_default();
        let program = program.file_name().unwrap_or_default().to_string_lossy();
        let suite = program.split('-').next().unwrap_or_default();
        format!("{variables}cargo test --test {suite} -- --include-ignored --exact {}", self.name)
    }
}

impl Drop for TestContext {
    fn drop(&mut self) {
        if !std::thread::panicking() {
            return;
        }
        self.note(&self.failure_report());
        if std::env::var_os("KVORUM_TEST_KEEP").is_some() {
            self.dir.disable_cleanup(true);
            self.note(&format!("logs and data are kept in {}", self.dir().display()));
        }
    }
}

/// The directory for the members of one cluster. It is removed with the test's directory.
#[derive(Clone)]
pub struct ClusterDir {
    pub path: PathBuf,
    logs: Logs,
}

impl ClusterDir {
    /// Returns the path of a new log file, whose end a failure shows.
    pub fn log_file(&self, name: &str) -> PathBuf {
        self.logs.new_file(&self.path, name)
    }
}

/// The log files that a failure shows.
#[derive(Clone, Default)]
pub(crate) struct Logs(Arc<Mutex<Vec<PathBuf>>>);

impl Logs {
    fn new_file(&self, dir: &Path, name: &str) -> PathBuf {
        let mut paths = self.0.lock().expect("no holder of the lock panics");
        let path = dir.join(format!("{name}.{}.log", paths.len()));
        paths.push(path.clone());
        path
    }

    pub(crate) fn add(&self, path: PathBuf) {
        self.0.lock().expect("no holder of the lock panics").push(path);
    }

    fn paths(&self) -> Vec<PathBuf> {
        self.0.lock().expect("no holder of the lock panics").clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failure_shows_the_seed_the_command_and_the_end_of_each_log() {
        let ctx = TestContext::new();
        ctx.use_seed(42);
        std::fs::write(ctx.log_file("a"), (0..100).map(|line| format!("a{line}\n")).collect::<String>())
            .unwrap();
        std::fs::write(ctx.cluster_dir().log_file("b"), "last words").unwrap();
        let report = ctx.failure_report();
        for part in [
            "\na75\n",
            "\na99\n",
            "last words",
            "Seed: 42",
            "KVORUM_SEED=42 ",
            "--exact context::tests::a_failure",
        ] {
            assert!(report.contains(part), "{part:?} is missing in {report}");
        }
        assert!(!report.contains("\na74\n"));
    }
}
